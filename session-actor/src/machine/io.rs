//! The inputs and effects of a lane's state machine.

use std::time::{Duration, Instant};

#[cfg(doc)]
use crate::fetch_session::FetchSession;
use crate::fetch_session::{Plan, SessionState};
use buffer_actor::{EpochEnd, Fetched, Grant, Outcome, PartitionId, TicketId};
use kafka_types::NodeId;
use metadata_actor::messages::NewLeader;

/// The request that a lane is to send.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Job {
    /// A Fetch request that the buffer granted.
    Fetch(Grant),
    /// A request that only keeps the session alive. Any records in its response are discarded.
    Touch,
}

/// A Fetch request for the shell to encode and write.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Request {
    /// The session fields and the partitions.
    pub plan: Plan,
    /// How long the broker may wait for data.
    pub max_wait: Duration,
    /// The byte limit for the whole response.
    pub max_bytes: u32,
}

/// A decoded Fetch response, whose partitions were identified with [`FetchSession::topic`].
#[doc(alias = "FetchResponse")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Answer<D> {
    /// The top-level error code, or 0 for none.
    pub error_code: i16,
    /// The session id, or 0 for none.
    pub session_id: i32,
    /// The throttle time, during which the lane must send no request (KIP-219).
    pub throttle: Duration,
    /// The result for each partition.
    pub partitions: Vec<AnswerPartition<D>>,
    /// The new leaders of the partitions that have a leader error, if the broker named them
    /// (KIP-951).
    pub leaders: Vec<NewLeader>,
}

/// One partition of an [`Answer`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AnswerPartition<D> {
    /// The partition, or `None` if it was not requested.
    pub partition: Option<PartitionId>,
    /// The partition's error code, or 0 for none.
    pub error_code: i16,
    /// The high watermark, or -1 if unknown.
    pub high_watermark: i64,
    /// The last stable offset, or -1 if unknown.
    pub last_stable_offset: i64,
    /// The log start offset, or -1 if unknown.
    pub log_start_offset: i64,
    /// The replica that the broker redirects the consumer to, if any (KIP-392).
    pub preferred_replica: Option<NodeId>,
    /// The epoch and offset at which the broker's log diverges from the records already read, if
    /// the response reports one.
    pub diverging: Option<EpochEnd>,
    /// The partition's records, if any.
    pub fetched: Option<Fetched<D>>,
}

/// An action that the shell must perform for the machine.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect<D> {
    /// Open a connection and negotiate API versions.
    Connect,
    /// Re-authenticate on the open connection (KIP-368).
    Authenticate,
    /// Write this request. The next frame is its response.
    Send(Request),
    /// Read the body of the response whose length has arrived.
    Read,
    /// Read and discard the body of the response whose length has arrived.
    Skip,
    /// Drop the connection.
    Disconnect,
    /// Request more memory from the buffer, because a response is larger than the memory reserved
    /// for it. The values are the request's ticket and the number of extra bytes needed.
    NeedMore(TicketId, u64),
    /// Send the buffer the outcome of a granted request and the bytes received. This always
    /// precedes [`Effect::Idle`] (I7).
    Done(TicketId, Outcome<D>, u64),
    /// Notify the planner that the lane can take a request, and report the state of its session.
    Idle(SessionState),
    /// Notify the planner that the lane is backing off after a failure.
    Unavailable,
    /// Request a metadata refresh, because leaders or topic ids may have changed.
    RefreshMetadata,
    /// Send the metadata actor the new leaders that a response reported.
    #[doc(alias = "NewLeaders")]
    LeadersTold(Vec<NewLeader>),
    /// Log and count that an established fetch session was lost, for this reason.
    SessionTrouble(&'static str),
}

/// An open connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Opened {
    /// Whether the broker supports Fetch v13 or later, which identifies topics by id.
    pub ids_allowed: bool,
    /// When the connection's SASL session is due for renewal. From then on, the lane must
    /// re-authenticate before it sends a request.
    pub authenticate_at: Option<Instant>,
}
