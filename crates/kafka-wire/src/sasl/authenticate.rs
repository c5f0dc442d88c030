//! Runs a SASL exchange on a connection: SaslHandshake selects the mechanism, and SaslAuthenticate
//! carries its messages (KIP-152).
//!
//! This module also interprets the error codes of the exchange, and computes when re-authentication
//! is due.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Message, StrBytes, VersionRange};
use sha2::{Sha256, Sha512};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::error::printable;
use super::oauthbearer::OAuthBearer;
use super::plain::Plain;
use super::scram::Scram;
use super::{
    AuthenticationError, BuiltIn, Conversation, Credentials, Exchange, Mechanism, Provider, Token,
    TokenSource,
};
use crate::catch_panic::catch_panic;
use crate::connect::{Connect, Logins};
use crate::control;
use crate::frame::{FrameReader, FrameWriter};
use crate::negotiate::{ApiVersionsMap, read_response};
use crate::{ErrorCode, Peer, RequestHeader, WireError, guard, header};

/// Only v1 is supported, which brokers have since Kafka 1.0. After a v0 handshake, SASL messages
/// would lack Kafka's request headers.
const HANDSHAKE: VersionRange = VersionRange { min: 1, max: 1 };

/// The handshake's correlation id; the following messages count up from it. Other requests count up
/// from 0, so their responses cannot be mistaken for these (KAFKA-9854). This limits an exchange to
/// seven messages.
const FIRST_ID: i32 = i32::MAX - 7;

/// Amazon MSK enforces its connection rate limit with SASL_AUTHENTICATION_FAILED and this message.
const RATE_LIMIT: &str = "too many connects";

/// How a connector authenticates.
pub(crate) enum Method {
    BuiltIn(Credentials),
    Provided(Arc<dyn Provider>),
}

impl Method {
    pub(crate) fn of(connector: &dyn Connect) -> Option<Self> {
        let built_in = connector.credentials().cloned().map(Self::BuiltIn);
        built_in.or_else(|| connector.sasl_provider().cloned().map(Self::Provided))
    }

    fn mechanism(&self) -> Mechanism {
        match self {
            Self::BuiltIn(credentials) => credentials.mechanism(),
            Self::Provided(provider) => provider.mechanism(),
        }
    }
}

/// Authenticates a new connection, and re-authenticates before its session expires (KIP-368). No
/// other request may be in flight meanwhile.
pub struct Authenticator {
    peer: Peer,
    method: Method,
    client_id: Box<str>,
    /// The encoded SaslHandshake request.
    handshake: Bytes,
    /// The negotiated version of SaslAuthenticate.
    version: i16,
    logins: Arc<Logins>,
}

impl Authenticator {
    pub(crate) fn new(
        peer: Peer,
        method: Method,
        versions: &ApiVersionsMap,
        client_id: &str,
        logins: Arc<Logins>,
    ) -> Result<Self, WireError> {
        let version = versions.choose(ApiKey::SaslHandshake, HANDSHAKE)?;
        let name = StrBytes::from_static_str(method.mechanism().as_str());
        let request = SaslHandshakeRequest::default().with_mechanism(name);
        let header = RequestHeader {
            correlation_id: FIRST_ID,
            client_id,
        };
        let api = ApiKey::SaslHandshake;
        let mut frame = BytesMut::new();
        header::append_request(&peer, api, version, header, &request, &mut frame)?;
        Ok(Self {
            version: versions
                .choose(ApiKey::SaslAuthenticate, SaslAuthenticateRequest::VERSIONS)?,
            peer,
            method,
            client_id: client_id.into(),
            handshake: frame.freeze(),
            logins,
        })
    }

    /// Queues the first request. [`finish`](Self::finish) reads the next frame as its response.
    pub fn begin<W: AsyncWrite + Unpin>(&self, writer: &mut FrameWriter<W>) {
        writer.queue().extend_from_slice(&self.handshake);
    }

    /// Completes the exchange. Returns when to re-authenticate, or `None` if the session does not
    /// expire.
    pub async fn finish<R, W>(
        &self,
        reader: &mut FrameReader<R>,
        writer: &mut FrameWriter<W>,
    ) -> Result<Option<Instant>, WireError>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let result = self.exchange(reader, writer).await;
        self.logins.record(&self.peer.address, result)
    }

    /// Like [`finish`](Self::finish), for a new connection, whose whole setup counts as one login.
    pub(crate) async fn exchange(
        &self,
        reader: &mut FrameReader<impl AsyncRead + Unpin>,
        writer: &mut FrameWriter<impl AsyncWrite + Unpin>,
    ) -> Result<Option<Instant>, WireError> {
        let body = read_response(reader, FIRST_ID).await?;
        let handshake: SaslHandshakeResponse =
            self.decode(ApiKey::SaslHandshake, HANDSHAKE.max, body)?;
        self.check_handshake(&handshake)?;
        let authenticating = pin!(self.authenticate(reader, writer));
        catch_panic(|| authenticating).await.map_err(|panic| {
            self.failed(AuthenticationError::Provider(format!(
                "the SASL mechanism panicked: {panic}"
            )))
        })?
    }

    async fn authenticate(
        &self,
        reader: &mut FrameReader<impl AsyncRead + Unpin>,
        writer: &mut FrameWriter<impl AsyncWrite + Unpin>,
    ) -> Result<Option<Instant>, WireError> {
        let credentials = match &self.method {
            Method::BuiltIn(credentials) => credentials,
            Method::Provided(provider) => {
                let mut conversation = provider.start(self.peer.address.host());
                return self.converse(reader, writer, &mut *conversation).await;
            }
        };
        let mut bearer = None;
        let exchange: Box<dyn Exchange> = match credentials {
            Credentials::Plain(login) => Box::new(Plain::new(login)),
            Credentials::ScramSha256(login) => Box::new(Scram::<Sha256>::new(login, nonce())),
            Credentials::ScramSha512(login) => Box::new(Scram::<Sha512>::new(login, nonce())),
            Credentials::OAuthBearer(source) => {
                let token = obtain(&**source)
                    .await
                    .map_err(|reason| self.failed(reason))?;
                let (_, token) = bearer.insert((source, token));
                Box::new(OAuthBearer::new(token))
            }
        };
        let result = self.converse(reader, writer, &mut BuiltIn(exchange)).await;
        if let Some((source, token)) = &bearer
            && let Err(WireError::Authentication {
                reason: AuthenticationError::Refused(_),
                ..
            }) = &result
        {
            source.rejected(token);
        }
        result
    }

    async fn converse(
        &self,
        reader: &mut FrameReader<impl AsyncRead + Unpin>,
        writer: &mut FrameWriter<impl AsyncWrite + Unpin>,
        conversation: &mut dyn Conversation,
    ) -> Result<Option<Instant>, WireError> {
        let mut next = conversation.step(None).await;
        let mut lifetime = 0;
        let mut correlation_id = FIRST_ID;
        while let Some(message) = next.map_err(|reason| self.failed(reason))? {
            correlation_id = correlation_id.checked_add(1).ok_or_else(|| {
                self.failed(AuthenticationError::Impostor(
                    "the SASL exchange has too many steps",
                ))
            })?;
            let response = self
                .round_trip(reader, writer, correlation_id, message)
                .await?;
            next = conversation.step(Some(&response.auth_bytes)).await;
            lifetime = response.session_lifetime_ms;
        }
        let lifetime = u64::try_from(lifetime).ok().filter(|ms| *ms > 0);
        let renewal = lifetime.map(|ms| renewal(Duration::from_millis(ms), fastrand::f64()));
        // A lifetime that overflows the clock never expires.
        Ok(renewal.and_then(|after| Instant::now().checked_add(after)))
    }

    fn check_handshake(&self, response: &SaslHandshakeResponse) -> Result<(), WireError> {
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok(()),
            ErrorCode::UNSUPPORTED_SASL_MECHANISM => {
                let offered = response.mechanisms.iter().take(20);
                let offered = offered.map(|name| printable(name)).collect();
                Err(self.failed(AuthenticationError::Mechanism { offered }))
            }
            code => Err(self.failed(error_for_code(code, None))),
        }
    }

    async fn round_trip<R, W>(
        &self,
        reader: &mut FrameReader<R>,
        writer: &mut FrameWriter<W>,
        correlation_id: i32,
        message: Vec<u8>,
    ) -> Result<SaslAuthenticateResponse, WireError>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let api = ApiKey::SaslAuthenticate;
        let version = self.version;
        let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(message));
        let header = RequestHeader {
            correlation_id,
            client_id: &self.client_id,
        };
        let out = writer.queue();
        header::append_request(&self.peer, api, version, header, &request, out)?;
        writer.flush().await?;
        let body = read_response(reader, correlation_id).await?;
        let response: SaslAuthenticateResponse = self.decode(api, version, body)?;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok(response),
            code => Err(self.failed(error_for_code(code, response.error_message.as_deref()))),
        }
    }

    fn decode<T: Decodable + HeaderVersion>(
        &self,
        api: ApiKey,
        version: i16,
        body: Bytes,
    ) -> Result<T, WireError> {
        let schema = guard::response(api).ok_or(WireError::Unguarded { api })?;
        control::decode(&self.peer, api, schema, version, body)
    }

    fn failed(&self, reason: AuthenticationError) -> WireError {
        WireError::Authentication {
            peer: self.peer.clone(),
            mechanism: self.method.mechanism(),
            reason,
        }
    }
}

async fn obtain(source: &dyn TokenSource) -> Result<Token, AuthenticationError> {
    let obtaining = pin!(async {
        source.token().await.map_err(|reason| {
            if source.is_denied() {
                AuthenticationError::TokenDenied(reason)
            } else {
                AuthenticationError::NoToken(reason)
            }
        })
    });
    catch_panic(|| obtaining).await.map_err(|panic| {
        AuthenticationError::NoToken(format!("the token source panicked: {panic}"))
    })?
}

/// The time until re-authentication, for a `random` between 0 and 1. As in the Java client it is 85
/// to 95 % of the session's lifetime, which leaves a margin and spreads the clients out.
///
/// The minimum is one second, because a broker rejects faster re-authentication. With a token that
/// is about to expire, the broker may therefore close the connection, and the client opens another.
fn renewal(lifetime: Duration, random: f64) -> Duration {
    let after = lifetime.mul_f64(0.85 + 0.1 * random);
    after.max(Duration::from_secs(1))
}

fn error_for_code(code: ErrorCode, message: Option<&str>) -> AuthenticationError {
    match code {
        ErrorCode::SASL_AUTHENTICATION_FAILED => {
            let message = printable(message.unwrap_or("no error message"));
            if message.to_ascii_lowercase().contains(RATE_LIMIT) {
                AuthenticationError::TemporarilyRefused(message)
            } else {
                AuthenticationError::Refused(message)
            }
        }
        ErrorCode::ILLEGAL_SASL_STATE => AuthenticationError::NotWanted,
        code => AuthenticationError::Failed(code),
    }
}

/// Generates an unpredictable nonce of 192 bits.
pub(super) fn nonce() -> String {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    let mut random = [0; 24];
    getrandom::fill(&mut random).expect("the operating system has random numbers");
    BASE64_STANDARD.encode(random)
}
