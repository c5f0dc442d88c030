//! Opens a broker connection: connects, negotiates versions, authenticates and checks the cluster.

use super::catch_panic::catch_panic;
use super::connect::{ClusterCheck, Connect, Probation, SetupHistory, Stream};
use super::error::{SetupStep, WireError};
use super::frame::{FrameReader, FrameWriter};
use super::header::{self, RequestHeader};
use super::negotiate::{ApiVersionsMap, CLUSTER_CHECK_SINCE, negotiate, read_response};
use super::sasl::{Authenticator, Method};
use super::{control, guard};
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::{Message, VersionRange};
use kafka_types::Peer;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{ReadHalf, WriteHalf, split};
use tokio::time::{Instant, timeout};

/// The versions of Metadata whose responses have the cluster id.
const METADATA_WITH_ID: VersionRange = VersionRange {
    min: 2,
    max: MetadataRequest::VERSIONS.max,
};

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
    /// Connects, exchanges ApiVersions and authenticates if the connector has credentials. If
    /// the client knows its cluster's id, only a connection to that cluster opens.
    /// `max_len` is the longest response accepted, in bytes.
    ///
    /// `limit` is the timeout for all of this. If the connector has a [`SetupHistory`], its growing
    /// timeout applies instead.
    ///
    /// # Errors
    ///
    /// [`Connect`](WireError::Connect), [`Timeout`](WireError::Timeout), or the error of version
    /// negotiation, authentication or the cluster check. During the backoff after a failed login at
    /// this address, the error of that login is returned without an attempt.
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
            let check = history.cluster_check();
            writer.stay = check.map(ClusterCheck::stay);
            let method = Method::of(connector);
            // Before a login, Kafka accepts an ApiVersions request whichever broker it names.
            let expected = match (check, &method) {
                (Some(check), None) => check.expected(&peer),
                _ => None,
            };
            let negotiating = negotiate(
                &mut reader,
                &mut writer,
                client_id,
                params.api_versions,
                expected,
                &mut next_correlation_id,
            );
            let versions = timeout(params.request_timeout, negotiating)
                .await
                .map_err(|_| timed_out("the ApiVersions request", params.request_timeout))??;
            connector.negotiated(&versions);
            let mut authenticator = None;
            let mut authenticate_at = None;
            if let Some(method) = method {
                step = SetupStep::Authentication;
                let logins = Arc::clone(&history.logins);
                let ours = Authenticator::new(peer.clone(), method, &versions, client_id, logins)?;
                ours.begin(&mut writer);
                writer.flush().await?;
                authenticate_at = ours.exchange(&mut reader, &mut writer).await?;
                authenticator = Some(ours);
            }
            let mut opened = Self {
                reader,
                writer,
                versions,
                next_correlation_id,
                authenticator,
                authenticate_at,
            };
            if let Some(check) = check {
                let has_broker_checked = opened.versions.accepted_version == CLUSTER_CHECK_SINCE;
                if check.has_id() && !has_broker_checked {
                    step = SetupStep::ClusterCheck;
                    let response = opened.describe_cluster(client_id).await?;
                    check.verify(&peer, &response)?;
                }
                check.negotiated(&opened.versions);
            }
            opened.reader.probation = probation;
            if let Some(meter) = meter {
                meter.established(&opened.versions);
            }
            Ok(opened)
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

    async fn describe_cluster(&mut self, client_id: &str) -> Result<MetadataResponse, WireError> {
        let api = ApiKey::Metadata;
        let peer = self.reader.peer().clone();
        let version = self.versions.choose(api, METADATA_WITH_ID)?;
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let header = RequestHeader {
            correlation_id,
            client_id,
        };
        let request = request_without_topics();
        header::append_request(&peer, api, version, header, &request, self.writer.queue())?;
        self.writer.flush().await?;
        let frame = read_response(&mut self.reader, correlation_id).await?;
        let schema = guard::response(api).ok_or(WireError::Unguarded { api })?;
        control::decode(&peer, api, schema, version, frame)
    }
}

/// A Metadata request that reveals nothing to another cluster, and creates nothing there.
pub(crate) fn request_without_topics() -> MetadataRequest {
    MetadataRequest::default().with_topics(Some(Vec::new()))
}
