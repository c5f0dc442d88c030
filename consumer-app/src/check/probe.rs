//! Connects to one address, and attributes a failure to a step.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, JoinGroupRequest,
    ListOffsetsRequest, MetadataRequest, MetadataResponse, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::Request;
use kafka_wire::connect::Connect;
use kafka_wire::control::{ControlClient, MAX_RESPONSE_BYTES};
use kafka_wire::{ErrorCode, Peer, WireError};
use tokio::time::{Instant, timeout};

use super::trace::{self, Progress, TracedStack};
use super::{Finding, Step, Subject};
use crate::config::{ConsumerConfig, GroupProtocol, unmapped};

/// After a disconnect, the connector tries the host's next address and an older version of
/// ApiVersions, as it does for a consumer.
const ATTEMPTS: usize = 3;

pub(super) struct Prober {
    pub(super) config: ConsumerConfig,
    pub(super) connector: Arc<dyn Connect>,
    pub(super) timeout: Duration,
    /// Whether there is a DNS step. A custom connector resolves names itself.
    pub(super) resolves: bool,
    pub(super) has_transactions: bool,
}

/// A broker that passed all steps.
pub(super) struct Reached {
    pub(super) client: ControlClient,
    pub(super) metadata: MetadataResponse,
}

/// Why a broker did not pass all steps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unreached {
    OtherCluster,
    Failed,
}

impl Prober {
    pub(super) async fn probe(&self, peer: Peer) -> (Vec<Finding>, Result<Reached, Unreached>) {
        let (result, progress) = self.attempts(&peer).await;
        let subject = Subject::Broker(peer.clone());
        let passed = |step| Some(subject.passed(step, progress.get(&step)?));
        let mut findings: Vec<_> = self.steps().map_while(passed).collect();
        let error = match result {
            Some(Ok(reached)) => return (findings, Ok(reached)),
            Some(Err(error)) => Some(error),
            None => None,
        };
        let unreached = match error {
            Some(WireError::OtherCluster { .. }) => Unreached::OtherCluster,
            _ => Unreached::Failed,
        };
        let pending = self.steps().nth(findings.len()).unwrap_or(Step::Metadata);
        let (step, detail) = match error {
            Some(error) => self.explain(&peer, pending, &error),
            None => (
                pending,
                format!("{}; {}", self.timed_out(), remedy(&peer, pending)),
            ),
        };
        // The subject already names the broker.
        let detail = detail.replace(&peer.to_string(), "the server");
        findings.retain(|finding| finding.step < step);
        findings.push(subject.failed(step, detail));
        (findings, Err(unreached))
    }

    /// Sends a request. The error is the detail of a finding.
    pub(super) async fn call<R>(
        &self,
        client: &ControlClient,
        request: &R,
    ) -> Result<R::Response, String>
    where
        R: Request<Response: Send + 'static>,
    {
        let calling = client.call(request, self.config.request_timeout());
        match timeout(self.timeout, calling).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!(
                "{}: {}; {OVERLOADED}",
                client.peer(),
                self.timed_out()
            )),
        }
    }

    fn timed_out(&self) -> String {
        format!("no response within {} ms", self.timeout.as_millis())
    }

    fn steps(&self) -> impl Iterator<Item = Step> {
        let protocol = self.config.security_protocol();
        let steps = [
            self.resolves.then_some(Step::Dns),
            Some(Step::Tcp),
            protocol.uses_tls().then_some(Step::Tls),
            Some(Step::Versions),
            protocol.uses_sasl().then_some(Step::Sasl),
            Some(Step::Metadata),
        ];
        steps.into_iter().flatten()
    }

    /// The result and progress of the last attempt. There is no result after a timeout.
    async fn attempts(&self, peer: &Peer) -> (Option<Result<Reached, WireError>>, Progress) {
        let started = Instant::now();
        let mut attempt = 1;
        loop {
            let remaining = self.timeout.saturating_sub(started.elapsed());
            match trace::record(timeout(remaining, self.connect(peer))).await {
                (Ok(Err(error @ (WireError::ClosedAtOnce { .. } | WireError::Lost { .. }))), _)
                    if error.is_retriable() && attempt < ATTEMPTS =>
                {
                    attempt += 1
                }
                (result, progress) => return (result.ok(), progress),
            }
        }
    }

    async fn connect(&self, peer: &Peer) -> Result<Reached, WireError> {
        let connector = TracedStack(&*self.connector);
        let config = &self.config;
        let limit = config.request_timeout();
        let client = ControlClient::connect(
            &connector,
            peer.clone(),
            config.client_id(),
            MAX_RESPONSE_BYTES,
            limit,
        )
        .await?;
        trace::completed(
            Step::Sasl,
            format!("authenticated with {}", config.sasl_mechanism()),
        );
        self.require_apis(&client)?;
        let no_topics = MetadataRequest::default().with_topics(Some(Vec::new()));
        let metadata = client.call(&no_topics, limit).await?;
        let code = match ErrorCode(metadata.error_code) {
            ErrorCode::NONE if metadata.brokers.is_empty() => ErrorCode::BROKER_NOT_AVAILABLE,
            code => code,
        };
        if code != ErrorCode::NONE {
            return Err(WireError::Rejected {
                peer: peer.clone(),
                api: ApiKey::Metadata,
                code,
            });
        }
        let cluster = metadata.cluster_id.as_deref().unwrap_or("without an id");
        trace::completed(
            Step::Metadata,
            format!("cluster {cluster}, brokers: {}", metadata.brokers.len()),
        );
        Ok(Reached { client, metadata })
    }

    fn require_apis(&self, client: &ControlClient) -> Result<(), WireError> {
        client.version::<MetadataRequest>()?;
        client
            .versions()
            .choose(ApiKey::Fetch, kafka_wire::fetch::VERSIONS)?;
        client.version::<ListOffsetsRequest>()?;
        if self.config.group_id().is_some() {
            client.version::<FindCoordinatorRequest>()?;
            client.version::<OffsetFetchRequest>()?;
            client.version::<OffsetCommitRequest>()?;
            match self.config.group_protocol() {
                GroupProtocol::Classic => client.version::<JoinGroupRequest>()?,
                GroupProtocol::Consumer => client.version::<ConsumerGroupHeartbeatRequest>()?,
                other => unmapped(other),
            };
        }
        Ok(())
    }

    /// The step at fault, which may precede the `pending` one, and the cause with its remedy.
    fn explain(&self, peer: &Peer, pending: Step, error: &WireError) -> (Step, String) {
        let protocol = self.config.security_protocol();
        let remedy = remedy(peer, pending);
        match error {
            WireError::TlsServer { .. } => (Step::Tls, error.to_string()),
            // With TLS 1.3, the rejection of a client certificate arrives after the handshake.
            WireError::Connect { source, .. } | WireError::Lost { source, .. }
                if !error.is_retriable() =>
            {
                (pending.min(Step::Tls), source.to_string())
            }
            WireError::Connect { source, .. }
                if pending == Step::Tls && source.kind() == std::io::ErrorKind::UnexpectedEof =>
            {
                (
                    pending,
                    format!("the broker closed the connection during the handshake; {remedy}"),
                )
            }
            WireError::Connect { source, .. } => (pending, format!("{source}; {remedy}")),
            // A SASL listener accepts only ApiVersions before authentication.
            WireError::ClosedAtOnce { .. } | WireError::Lost { .. }
                if pending == Step::Metadata && !protocol.uses_sasl() =>
            {
                let needed = if protocol.uses_tls() {
                    "SASL_SSL"
                } else {
                    "SASL_PLAINTEXT"
                };
                let detail = format!(
                    "the broker disconnected after ApiVersions, as a listener that requires SASL does; set \
                     security.protocol={needed}, sasl.mechanism and the credentials"
                );
                (Step::Sasl, detail)
            }
            WireError::UnsupportedVersion {
                api: ApiKey::ConsumerGroupHeartbeat,
                ..
            } => (
                Step::Versions,
                format!("{error}, or set group.protocol=classic"),
            ),
            WireError::UnsupportedVersion { .. } | WireError::OtherBroker { .. } => {
                (Step::Versions, error.to_string())
            }
            WireError::OtherCluster { .. } => (Step::Metadata, error.to_string()),
            WireError::Authentication {
                mechanism, reason, ..
            } => (Step::Sasl, format!("{mechanism}: {reason}")),
            WireError::ClosedAtOnce { .. } | WireError::HttpServer { .. } => {
                (pending, error.to_string())
            }
            _ => (pending, format!("{error}; {remedy}")),
        }
    }
}

const OVERLOADED: &str = "check the broker's load and log";

/// The remedy for an error that has none of its own.
fn remedy(peer: &Peer, step: Step) -> &'static str {
    match step {
        Step::Dns | Step::Tcp if peer.node.is_some() => {
            "the bootstrap server works, but this advertised listener is unreachable: set the broker's advertised.listeners to an \
             address that this machine can reach, or check that the broker is running and no firewall blocks it"
        }
        Step::Dns => "correct bootstrap.servers or this machine's resolver",
        Step::Tcp => {
            "check the host and port in bootstrap.servers, that the broker is running and that no firewall blocks it"
        }
        Step::Tls => {
            "if this is a plaintext listener, set security.protocol to PLAINTEXT or SASL_PLAINTEXT, or use the TLS port; if it \
             requires mTLS, set a client certificate"
        }
        Step::Versions => {
            "check that the port is a Kafka listener and that security.protocol matches it"
        }
        Step::Sasl => {
            "check the broker's log, and that the identity provider or KDC, if any, is reachable"
        }
        Step::Config | Step::Metadata | Step::Access => OVERLOADED,
    }
}
