use super::connect::{ProvisionalRefusal, Refusal};
use super::malformed::Malformed;
use super::sasl::{AuthenticationError, Mechanism};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::VersionRange;
use kafka_types::{ErrorCode, Peer};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A connection or request failure. Cheap to clone, because every caller waiting on a connection
/// receives it.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// No connection could be made.
    #[error("cannot connect to {peer}: {source}")]
    Connect {
        /// The broker.
        peer: Peer,
        /// The cause, such as a DNS failure, a refused connection or
        /// `socket.connection.setup.timeout.ms`.
        source: Arc<io::Error>,
    },
    /// The deadline of a call, or of opening the connection, passed. The connection was closed.
    #[error(
        "{peer} did not complete {what} within {} ms; it is overloaded, stalled or unreachable ({})",
        after.as_millis(),
        timeout_setting(what)
    )]
    Timeout {
        /// The broker.
        peer: Peer,
        /// The request.
        what: &'static str,
        /// The elapsed time, including queueing and writing.
        after: Duration,
    },
    /// The broker closed the connection between two frames, as it does when it stops or after
    /// `connections.max.idle.ms`.
    #[error("{peer} closed the connection")]
    Closed {
        /// The broker.
        peer: Peer,
    },
    /// The broker closed a new connection without responding.
    #[error(
        "{peer} closed the connection without responding to {to}, the first request; check security.protocol (does the \
         listener require TLS or SASL?) and that it is a Kafka broker, 0.10 or later"
    )]
    ClosedAtOnce {
        /// The broker.
        peer: Peer,
        /// The request.
        to: &'static str,
    },
    /// Reading or writing failed.
    #[error("connection to {peer} lost while {doing}: {source}")]
    Lost {
        /// The broker.
        peer: Peer,
        /// "reading" or "writing".
        doing: &'static str,
        /// The I/O error.
        source: Arc<io::Error>,
    },
    /// The connection ended inside a frame.
    #[error("{peer} closed the connection inside a frame: {missing} of {of} bytes are missing")]
    Truncated {
        /// The broker.
        peer: Peer,
        /// Bytes not received.
        missing: usize,
        /// Length of the part that was being read: 4 for a frame's length, else the frame's body.
        of: usize,
    },
    /// An invalid frame length.
    #[error(
        "{peer} announced a frame of {claimed} bytes (\"{}\"), expected 4 to {limit}; is it a Kafka broker?",
        claimed.to_be_bytes().escape_ascii()
    )]
    FrameLength {
        /// The broker.
        peer: Peer,
        /// The announced length.
        claimed: i32,
        /// The maximum accepted length.
        limit: usize,
    },
    /// The first bytes were those of an HTTP server.
    #[error(
        "{peer} is an HTTP server, not a Kafka broker; check the port in bootstrap.servers or advertised.listeners"
    )]
    HttpServer {
        /// The server.
        peer: Peer,
    },
    /// A TLS listener responded to a plaintext request.
    #[error(
        "{peer} speaks TLS on this port; set security.protocol to SSL or SASL_SSL, or use the port of the plaintext listener"
    )]
    TlsServer {
        /// The server.
        peer: Peer,
    },
    /// A response has an unexpected correlation id.
    #[error(
        "{peer} sent a response with correlation id {got}, expected {expected:?}; the connection was closed"
    )]
    Correlation {
        /// The broker.
        peer: Peer,
        /// The expected id; `None` if no request was in flight.
        expected: Option<i32>,
        /// The id in the response.
        got: i32,
    },
    /// A response's counts or lengths do not match its size.
    #[error("{peer} sent a malformed response: {source}; the connection was closed")]
    Malformed {
        /// The broker.
        peer: Peer,
        /// What is wrong with it, and where.
        source: Malformed,
    },
    /// A response has a valid layout but invalid content, such as a name that is not UTF-8.
    #[error(
        "{peer} sent a response to {api:?} v{version} that cannot be decoded: {reason}; the connection was closed"
    )]
    Decode {
        /// The broker.
        peer: Peer,
        /// The request.
        api: ApiKey,
        /// Version of the request.
        version: i16,
        /// The decoder's error message.
        reason: Arc<str>,
    },
    /// The request cannot be encoded in the negotiated version. Nothing was sent; the connection
    /// remains usable.
    #[error("cannot encode the {api:?} v{version} request for {peer}: {reason}")]
    Encode {
        /// The broker.
        peer: Peer,
        /// The request.
        api: ApiKey,
        /// Version of the request.
        version: i16,
        /// The encoder's error message.
        reason: Arc<str>,
    },
    /// Broker and client have no version of an API in common. Nothing was sent; the connection
    /// remains usable.
    #[error("{peer} {}", versions(*api, *ours, *theirs))]
    UnsupportedVersion {
        /// The broker.
        peer: Peer,
        /// The API.
        api: ApiKey,
        /// Versions that this client supports.
        ours: VersionRange,
        /// Versions that the broker offers, `None` if it does not have the API.
        theirs: Option<VersionRange>,
    },
    /// ApiVersions returned an error code.
    #[error("{peer} rejected ApiVersions v{version}: {code}")]
    Refused {
        /// The broker.
        peer: Peer,
        /// Version of the request.
        version: i16,
        /// The error code of the response.
        code: ErrorCode,
    },
    /// The address leads to another cluster than the client's. The connection was closed.
    #[error(
        "{peer} leads to another cluster: its id is {:?}, not {expected:?}; if this lasts, correct bootstrap.servers or \
         advertised.listeners",
        found.as_deref().unwrap_or_default()
    )]
    OtherCluster {
        /// The broker that the connection was meant for.
        peer: Peer,
        /// The id of the client's cluster.
        expected: Arc<str>,
        /// The id in the response, if it had one.
        found: Option<Arc<str>>,
    },
    /// The broker at this address is not the one that the metadata names (KIP-1242).
    #[error(
        "{peer} leads to another cluster or node (REBOOTSTRAP_REQUIRED); if this lasts, correct advertised.listeners, or set \
         metadata.cluster.check.enable=false for a proxy that leads several brokers' addresses to one node"
    )]
    OtherBroker {
        /// The broker that the connection was meant for.
        peer: Peer,
    },
    /// The broker responded to a request with an error code.
    #[error("{api:?} request to {peer} failed: {code}")]
    Rejected {
        /// The broker.
        peer: Peer,
        /// The request.
        api: ApiKey,
        /// The error in the response.
        code: ErrorCode,
    },
    /// A request has no response at a deadline of the caller that is shorter than
    /// `request.timeout.ms`.
    #[error("{peer} did not respond to {api:?} within {} ms ({limit})", after.as_millis())]
    NoResponse {
        /// The broker.
        peer: Peer,
        /// The request.
        api: ApiKey,
        /// How long the caller waited.
        after: Duration,
        /// The setting that the deadline comes from.
        limit: &'static str,
    },
    /// SASL authentication failed.
    #[error("{mechanism} authentication with {peer} failed: {reason}")]
    Authentication {
        /// The broker.
        peer: Peer,
        /// `sasl.mechanism`.
        mechanism: Mechanism,
        /// The cause.
        reason: AuthenticationError,
    },
    /// There is no schema to validate this API's responses, which is a bug in this client. Nothing
    /// was sent.
    #[error("cannot send {api:?}: this client has no schema to validate the response")]
    Unguarded {
        /// The API.
        api: ApiKey,
    },
    /// The client has ended the connection, because its runtime shuts down or it has moved to
    /// another cluster.
    #[error("the connection to {peer} was shut down")]
    ShutDown {
        /// The broker.
        peer: Peer,
    },
    /// A response has begun to arrive, and is taking long.
    #[error(
        "the {api:?} response of {peer} is arriving slowly: {received} of {size} bytes in {} s ({} bytes/s); check the network",
        after.as_secs(),
        *received as u64 / after.as_secs().max(1)
    )]
    #[non_exhaustive]
    SlowResponse {
        /// The broker.
        peer: Peer,
        /// The request.
        api: ApiKey,
        /// The bytes that have arrived.
        received: usize,
        /// The size of the response.
        size: usize,
        /// The time since its first bytes arrived.
        after: Duration,
    },
}

/// A step of opening a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SetupStep {
    Connect,
    ApiVersions,
    Authentication,
    ClusterCheck,
}

impl SetupStep {
    const ALL: [Self; 4] = [
        Self::Connect,
        Self::ApiVersions,
        Self::Authentication,
        Self::ClusterCheck,
    ];

    /// The `what` of a [`WireError::Timeout`].
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Connect => "the connection setup",
            Self::ApiVersions => "ApiVersions",
            Self::Authentication => "authentication",
            Self::ClusterCheck => "the check of its cluster id",
        }
    }
}

fn timeout_setting(what: &str) -> &'static str {
    if SetupStep::ALL.iter().any(|step| step.name() == what) {
        "socket.connection.setup.timeout.ms, socket.connection.setup.timeout.max.ms"
    } else {
        "request.timeout.ms"
    }
}

fn versions(api: ApiKey, ours: VersionRange, theirs: Option<VersionRange>) -> String {
    let VersionRange { min, max } = ours;
    match theirs {
        Some(range) => format!(
            "supports {api:?} {}..{}, this client {min}..{max}; upgrade the older side",
            range.min, range.max
        ),
        // Every broker supports Metadata.
        None if api == ApiKey::Metadata => {
            "does not support Metadata, so it is not a broker; is it the port of a controller?"
                .to_owned()
        }
        None => {
            format!("does not support {api:?} (this client needs {min}..{max}); upgrade the broker")
        }
    }
}

impl WireError {
    /// The broker, if one was involved.
    pub const fn peer(&self) -> Option<&Peer> {
        match self {
            Self::Connect { peer, .. }
            | Self::Timeout { peer, .. }
            | Self::Closed { peer }
            | Self::ClosedAtOnce { peer, .. }
            | Self::Lost { peer, .. }
            | Self::Truncated { peer, .. }
            | Self::FrameLength { peer, .. }
            | Self::HttpServer { peer }
            | Self::TlsServer { peer }
            | Self::Correlation { peer, .. }
            | Self::Malformed { peer, .. }
            | Self::Decode { peer, .. }
            | Self::Encode { peer, .. }
            | Self::UnsupportedVersion { peer, .. }
            | Self::Refused { peer, .. }
            | Self::OtherCluster { peer, .. }
            | Self::OtherBroker { peer }
            | Self::Rejected { peer, .. }
            | Self::NoResponse { peer, .. }
            | Self::SlowResponse { peer, .. }
            | Self::Authentication { peer, .. }
            | Self::ShutDown { peer } => Some(peer),
            Self::Unguarded { .. } => None,
        }
    }

    /// Whether a retry on a new connection, to this broker or another, may succeed. Other errors
    /// need a change to the configuration, the request or the server.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect { source, .. } | Self::Lost { source, .. } => !Refusal::is(source),
            Self::Timeout { .. }
            | Self::NoResponse { .. }
            | Self::SlowResponse { .. }
            | Self::Closed { .. }
            | Self::ClosedAtOnce { .. }
            | Self::Truncated { .. }
            | Self::Correlation { .. }
            | Self::OtherCluster { .. }
            | Self::OtherBroker { .. }
            | Self::ShutDown { .. } => true,
            Self::Refused { code, .. } | Self::Rejected { code, .. } => code.is_retried(),
            Self::Authentication { reason, .. } => reason.is_retriable(),
            Self::FrameLength { .. }
            | Self::HttpServer { .. }
            | Self::TlsServer { .. }
            | Self::Malformed { .. }
            | Self::Decode { .. }
            | Self::Encode { .. }
            | Self::UnsupportedVersion { .. }
            | Self::Unguarded { .. } => false,
        }
    }

    /// Whether the error is retriable at first, but final once it has lasted for
    /// `default.api.timeout.ms`.
    #[doc(hidden)]
    pub const fn is_ambiguous(&self) -> bool {
        match self {
            Self::Refused { code, .. }
            | Self::Rejected { code, .. }
            | Self::Authentication {
                reason: AuthenticationError::Failed(code),
                ..
            } => code.is_ambiguous(),
            _ => false,
        }
    }

    /// Whether SASL has failed, or either side has rejected the other's certificate or settings.
    #[doc(hidden)]
    pub fn is_failed_login(&self) -> bool {
        match self {
            Self::Connect { source, .. } | Self::Lost { source, .. } => {
                Refusal::is(source) || ProvisionalRefusal::is(source)
            }
            Self::Authentication { .. } => true,
            _ => false,
        }
    }

    /// Whether this is a failed login that is not retriable.
    #[doc(hidden)]
    pub fn is_final_rejection(&self) -> bool {
        self.is_failed_login() && !self.is_retriable()
    }

    /// Makes a final rejection retriable. Other errors pass unchanged.
    pub(crate) fn into_provisional(mut self) -> Self {
        match &mut self {
            Self::Connect { source, .. } | Self::Lost { source, .. } if Refusal::is(source) => {
                *source = Arc::new(ProvisionalRefusal::error(source));
            }
            Self::Authentication { reason, .. } if !reason.is_retriable() => {
                *reason = reason.to_provisional();
            }
            _ => {}
        }
        self
    }

    /// Whether the address leads to another node or cluster than the metadata names.
    #[doc(hidden)]
    pub const fn is_misrouted(&self) -> bool {
        matches!(self, Self::OtherCluster { .. } | Self::OtherBroker { .. })
    }
}
