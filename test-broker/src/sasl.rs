//! The broker side of SASL on one connection: the requests allowed before authentication, the
//! exchange itself, and the session lifetime (KIP-43, KIP-152, KIP-368).

mod scram;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;

use self::scram::{Hash, Scram};

/// The credentials that the cluster accepts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    /// The passwords by user name.
    pub(crate) users: BTreeMap<String, String>,
    pub(crate) tokens: BTreeSet<String>,
    /// Whether the broker acts as an impostor, which accepts every login without knowing the
    /// password.
    pub(crate) is_impostor: bool,
}

/// The SASL settings of all listeners.
#[derive(Clone, Debug, Default)]
pub(crate) struct SaslSettings {
    /// `sasl.enabled.mechanisms`; empty if authentication is off.
    pub(crate) mechanisms: Vec<String>,
    /// `connections.max.reauth.ms`.
    pub(crate) max_reauth: Option<Duration>,
}

/// The authentication state of a connection.
#[derive(Debug)]
pub(crate) enum Client {
    Unauthenticated,
    /// The handshake has selected a mechanism.
    MechanismChosen(Mechanism),
    Challenged(Box<Scram>),
    /// The token was rejected, and the client must acknowledge the error (RFC 7628).
    TokenRejected,
    Rejected,
    /// The client is authenticated until this time since broker startup, or indefinitely.
    Authenticated {
        until: Option<Duration>,
    },
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Mechanism {
    Plain,
    Scram(Hash),
    OAuthBearer,
}

impl Mechanism {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "PLAIN" => Self::Plain,
            "SCRAM-SHA-256" => Self::Scram(Hash::Sha256),
            "SCRAM-SHA-512" => Self::Scram(Hash::Sha512),
            "OAUTHBEARER" => Self::OAuthBearer,
            _ => return None,
        })
    }
}

/// The result of one SASL message from the client.
enum SaslStep {
    Continue(Client, Vec<u8>),
    Accept(Vec<u8>),
    Reject(&'static str),
}

impl Client {
    pub(crate) fn new(settings: &SaslSettings) -> Self {
        if settings.mechanisms.is_empty() {
            Self::Authenticated { until: None }
        } else {
            Self::Unauthenticated
        }
    }

    /// Whether the client may send this request now; otherwise the connection is closed. An expired
    /// session is closed only at its next request.
    pub(crate) fn may_send(&self, api: ApiKey, now: Duration) -> bool {
        match self {
            Self::Unauthenticated => matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake),
            Self::MechanismChosen(_) | Self::Challenged(_) | Self::TokenRejected => {
                api == ApiKey::SaslAuthenticate
            }
            Self::Authenticated { until: Some(until) } if *until <= now => {
                api == ApiKey::SaslHandshake
            }
            Self::Authenticated { .. } => true,
            Self::Rejected => false,
        }
    }

    /// Whether authentication has failed, so that the connection closes after the response.
    pub(crate) const fn is_rejected(&self) -> bool {
        matches!(self, Self::Rejected)
    }

    pub(crate) fn handshake(
        &mut self,
        settings: &SaslSettings,
        request: &SaslHandshakeRequest,
    ) -> SaslHandshakeResponse {
        let listed = settings.mechanisms.iter();
        let listed = listed
            .map(|name| StrBytes::from_string(name.clone()))
            .collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(listed);
        if settings.mechanisms.is_empty() {
            return response.with_error_code(ResponseError::IllegalSaslState.code());
        }
        let name = request.mechanism.as_str();
        let is_offered = settings.mechanisms.iter().any(|offered| offered == name);
        match Mechanism::named(name).filter(|_| is_offered) {
            Some(mechanism) => {
                *self = Self::MechanismChosen(mechanism);
                response
            }
            None => {
                *self = Self::Rejected;
                response.with_error_code(ResponseError::UnsupportedSaslMechanism.code())
            }
        }
    }

    pub(crate) fn authenticate(
        &mut self,
        settings: &SaslSettings,
        credentials: &Credentials,
        now: Duration,
        request: &SaslAuthenticateRequest,
    ) -> SaslAuthenticateResponse {
        let message = &*request.auth_bytes;
        let step = match std::mem::replace(self, Self::Rejected) {
            Self::MechanismChosen(Mechanism::Plain) => plain(credentials, message),
            Self::MechanismChosen(Mechanism::OAuthBearer) => token(credentials, message),
            Self::MechanismChosen(Mechanism::Scram(hash)) => {
                match Scram::begin(hash, credentials, message) {
                    Some((scram, challenge)) => {
                        SaslStep::Continue(Self::Challenged(Box::new(scram)), challenge)
                    }
                    None => SaslStep::Reject(hash.failure_message()),
                }
            }
            Self::Challenged(scram) => match scram.end(message) {
                Some(signature) => SaslStep::Accept(signature),
                None => SaslStep::Reject(scram.hash.failure_message()),
            },
            Self::TokenRejected => SaslStep::Reject(INVALID_TOKEN),
            other @ (Self::Unauthenticated | Self::Rejected | Self::Authenticated { .. }) => {
                *self = other;
                return SaslAuthenticateResponse::default()
                    .with_error_code(ResponseError::IllegalSaslState.code());
            }
        };
        let response = SaslAuthenticateResponse::default();
        match step {
            SaslStep::Continue(next, bytes) => {
                *self = next;
                response.with_auth_bytes(Bytes::from(bytes))
            }
            SaslStep::Accept(bytes) => {
                let lifetime = settings.max_reauth;
                *self = Self::Authenticated {
                    until: lifetime.map(|lifetime| now + lifetime),
                };
                let lifetime = lifetime.unwrap_or_default().as_millis();
                response
                    .with_auth_bytes(Bytes::from(bytes))
                    .with_session_lifetime_ms(i64::try_from(lifetime).unwrap_or(i64::MAX))
            }
            SaslStep::Reject(reason) => response
                .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                .with_error_message(Some(StrBytes::from_static_str(reason))),
        }
    }
}

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

fn plain(credentials: &Credentials, message: &[u8]) -> SaslStep {
    let mut parts = message.split(|byte| *byte == 0).skip(1).map(str::from_utf8);
    let (Some(Ok(name)), Some(Ok(password)), None) = (parts.next(), parts.next(), parts.next())
    else {
        return SaslStep::Reject("Invalid SASL/PLAIN response: expected 3 tokens");
    };
    let known = credentials.users.get(name);
    if credentials.is_impostor || known.is_some_and(|known| known == password) {
        SaslStep::Accept(Vec::new())
    } else {
        SaslStep::Reject("Authentication failed: Invalid username or password")
    }
}

fn token(credentials: &Credentials, message: &[u8]) -> SaslStep {
    let text = str::from_utf8(message).unwrap_or_default();
    let token = text.strip_prefix("n,,\u{1}auth=Bearer ");
    let token = token.and_then(|rest| rest.split('\u{1}').next());
    if token.is_some_and(|token| credentials.tokens.contains(token)) {
        SaslStep::Accept(Vec::new())
    } else {
        SaslStep::Continue(Client::TokenRejected, INVALID_TOKEN.into())
    }
}
