//! What the machine is told, and what it answers.

use std::time::{Duration, Instant};

#[cfg(doc)]
use crate::fetch_session::FetchSession;
use crate::fetch_session::{Plan, SessionState};
use buffer_actor::{EpochEnd, Fetched, Grant, Outcome, PartitionId, TicketId};
use kafka_types::NodeId;
use metadata_actor::messages::NewLeader;

/// What the lane is to ask.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Job {
    /// A granted request.
    Fetch(Grant),
    /// Keep the session alive; what comes is thrown away.
    Touch,
}

/// A request to write.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Request {
    /// Session and partitions.
    pub plan: Plan,
    /// How long the broker may wait for data.
    pub max_wait: Duration,
    /// The request's limit, bytes.
    pub max_bytes: u32,
}

/// An answer after decoding, its partitions resolved by [`FetchSession::topic`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Answer<D> {
    /// Top-level error code, 0 for none.
    pub error_code: i16,
    /// 0 for none.
    pub session_id: i32,
    /// The broker wants to be left alone for so long (KIP-219).
    pub throttle: Duration,
    /// What it says of each partition.
    pub partitions: Vec<AnswerPartition<D>>,
    /// Who leads partitions that it refuses, if it knows (KIP-951).
    pub leaders: Vec<NewLeader>,
}

/// One partition of an [`Answer`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AnswerPartition<D> {
    /// Which; `None` for one that nobody asked for.
    pub partition: Option<PartitionId>,
    /// Its error code, 0 for none.
    pub error_code: i16,
    /// -1 if unknown.
    pub high_watermark: i64,
    /// -1 if unknown.
    pub last_stable_offset: i64,
    /// -1 if unknown.
    pub log_start_offset: i64,
    /// The replica to read from, if it names one (KIP-392).
    pub preferred_replica: Option<NodeId>,
    /// Where its log and ours part, if it says so.
    pub diverging: Option<EpochEnd>,
    /// Its records.
    pub fetched: Option<Fetched<D>>,
}

/// What the shell must do or tell.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect<D> {
    /// Open a connection and agree on versions.
    Connect,
    /// Say anew who we are on the connection that is open (KIP-368).
    Authenticate,
    /// Write this; the next frame is its answer.
    Send(Request),
    /// Read the body of the answer whose length came.
    Read,
    /// Read the body of the answer without keeping it.
    Skip,
    /// Drop the connection.
    Disconnect,
    /// To the buffer: the answer of this ticket is so many bytes longer than what is reserved.
    NeedMore(TicketId, u64),
    /// To the buffer: a granted request ended. Always before [`Effect::Idle`] (I7).
    Done(TicketId, Outcome<D>, u64),
    /// To the planner: the lane may be given a request. What it has at its broker.
    Idle(SessionState),
    /// To the planner: the lane cannot be used for a while.
    Unavailable,
    /// To metadata: leaders or topic ids may have changed.
    RefreshMetadata,
    /// To metadata: these leaders have.
    LeadersTold(Vec<NewLeader>),
    /// For the log: the session was lost or refused; the reason.
    SessionTrouble(&'static str),
}

/// An open connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Opened {
    /// The broker speaks Fetch v13 or newer, so topics may go by id.
    pub ids_allowed: bool,
    /// From then on nothing may be asked before the broker was told anew who we are.
    pub authenticate_at: Option<Instant>,
}
