//! Opens a broker connection: connects, negotiates versions and authenticates.

use super::catch_panic::catch_panic;
use super::connect::{Connect, Probation, SetupHistory, Stream};
use super::error::{SetupStep, WireError};
use super::frame::{FrameReader, FrameWriter};
use super::negotiate::{ApiVersionsMap, negotiate};
use super::sasl::{Authenticator, Method};
use kafka_types::Peer;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{ReadHalf, WriteHalf, split};
use tokio::time::{Instant, timeout};

/// The reading half of a connection.
pub type Reader = FrameReader<ReadHalf<Stream>>;
/// The writing half of a connection.
pub type Writer = FrameWriter<WriteHalf<Stream>>;

/// A connection that has completed ApiVersions and any authentication. It closes when both halves
/// are dropped.
pub struct Connection {
    /// Reads responses.
    pub reader: Reader,
    /// Writes requests.
    pub writer: Writer,
    /// The API versions that the broker supports.
    pub versions: ApiVersionsMap,
    /// The correlation id for the next request. The connection setup used the lower ones.
    pub next_correlation_id: i32,
    /// The authenticator of this connection, if the connector has
    /// [credentials](Connect::credentials) or a SASL provider.
    pub authenticator: Option<Authenticator>,
    /// The time after which the connection must re-authenticate before its next request (KIP-368);
    /// `None` if the session does not expire.
    pub authenticate_at: Option<Instant>,
}

impl Connection {
    /// Connects, exchanges ApiVersions and authenticates if the connector has credentials.
    /// `max_len` is the longest response accepted, in bytes.
    ///
    /// `limit` is the timeout for all of this. If the connector has a [`SetupHistory`], its growing
    /// timeout applies instead.
    ///
    /// # Errors
    ///
    /// [`Connect`](WireError::Connect), [`Timeout`](WireError::Timeout), or the error of version
    /// negotiation or authentication. During the backoff after a failed login at this address, the
    /// error of that login is returned without an attempt.
    pub async fn open(
        connector: &dyn Connect,
        peer: Peer,
        client_id: &str,
        max_len: usize,
        limit: Duration,
    ) -> Result<Self, WireError> {
        let no_history = SetupHistory::new(limit, limit);
        let history = connector.setup_history().unwrap_or(&no_history);
        history.logins.admit(&peer.address)?;
        let mut params = history.params(&peer.address);
        let timed_out = |what, after| WireError::Timeout {
            peer: peer.clone(),
            what,
            after,
        };
        let started = Instant::now();
        let mut step = SetupStep::Connect;
        let opening = async {
            let address = &peer.address;
            let connecting =
                catch_panic(|| connector.connect_framed(address.host(), address.port()));
            let (connected, probation) = Probation::capture(connecting).await;
            let connected = connected.unwrap_or_else(|panic| {
                Err(io::Error::other(format!("the connector panicked: {panic}")))
            });
            let stream = connected.map_err(|error| WireError::Connect {
                peer: peer.clone(),
                source: Arc::new(error),
            })?;
            step = SetupStep::ApiVersions;
            let (read, write) = split(stream);
            let mut reader = FrameReader::new(read, peer.clone(), max_len);
            let mut writer = FrameWriter::new(write, peer.clone());
            let meter = connector.meter(&peer);
            reader.meter = meter.clone();
            writer.meter = meter.clone();
            let mut next_correlation_id = 0;
            let negotiating = negotiate(
                &mut reader,
                &mut writer,
                client_id,
                params.api_versions,
                history
                    .cluster_check()
                    .and_then(|check| check.expected(&peer)),
                &mut next_correlation_id,
            );
            let versions = timeout(params.request_timeout, negotiating)
                .await
                .map_err(|_| timed_out("the ApiVersions request", params.request_timeout))??;
            connector.negotiated(&versions);
            let mut authenticator = None;
            let mut authenticate_at = None;
            if let Some(method) = Method::of(connector) {
                step = SetupStep::Authentication;
                let logins = Arc::clone(&history.logins);
                let ours = Authenticator::new(peer.clone(), method, &versions, client_id, logins)?;
                ours.begin(&mut writer);
                writer.flush().await?;
                authenticate_at = ours.exchange(&mut reader, &mut writer).await?;
                authenticator = Some(ours);
            }
            reader.probation = probation;
            if let Some(meter) = meter {
                meter.established(&versions);
            }
            Ok(Self {
                reader,
                writer,
                versions,
                next_correlation_id,
                authenticator,
                authenticate_at,
            })
        };
        let result = timeout(params.timeout, opening).await;
        let result = result.unwrap_or_else(|_| Err(timed_out(step.name(), params.timeout)));
        let error = match history.logins.record(&peer.address, result) {
            Ok(opened) => {
                history.succeeded(&peer.address, started.elapsed());
                return Ok(opened);
            }
            Err(error) => error,
        };
        if error.is_misrouted()
            && let Some(check) = history.cluster_check()
        {
            check.rejection.notify_one();
        }
        let disconnected = matches!(
            error,
            WireError::ClosedAtOnce { .. } | WireError::Lost { .. }
        );
        // With TLS 1.3, the rejection of a client certificate arrives in place of the response to
        // ApiVersions, and says nothing about that request's version.
        if disconnected && step == SetupStep::ApiVersions && !error.is_failed_login() {
            params.lower_api_versions();
        }
        connector.setup_failed(&peer);
        history.failed(&peer.address, params);
        Err(error)
    }
}
