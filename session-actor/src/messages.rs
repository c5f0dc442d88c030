//! The messages that a session actor receives and sends. All are one-way.

use std::sync::Arc;

use actix::Message;
use buffer_actor::{Grant, Lane, Ticket};
use kafka_types::NodeId;
pub use metadata_actor::messages::{LeadersTold, NodeReached, RefreshMetadata};
use tokio::sync::oneshot;

use crate::fetch_session::SessionState;
use crate::table::PartitionTable;

/// Fetch -> Session: send a request. The lane must be idle (I2).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct StartJob {
    /// The request to send.
    pub job: LaneJob,
    /// The topic and index of each partition in the grant.
    pub table: Arc<PartitionTable>,
}

/// The kinds of request that a lane sends.
#[derive(Debug)]
pub enum LaneJob {
    /// Send a granted request.
    Fetch {
        /// The partitions, offsets and limits of the request.
        grant: Grant,
        /// The guard that gives this lane the exclusive right to fetch those partitions.
        ticket: Ticket,
    },
    /// Keep the session alive.
    Touch,
}

/// Session -> Fetch: the lane can take a request. It is sent after [`FetchDone`](buffer_actor::messages::FetchDone) (I7).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneIdle {
    /// The broker.
    pub node: NodeId,
    /// The lane of that broker.
    pub lane: Lane,
    /// The state of the lane's fetch session. The planner keeps a live session from being evicted, and passes a refusal on to the
    /// buffer.
    pub session: SessionState,
}

/// Session -> Fetch: the lane cannot be used until it sends [`LaneIdle`].
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneUnavailable {
    /// The broker.
    pub node: NodeId,
    /// The lane of that broker.
    pub lane: Lane,
}

/// Session -> Fetch: the actor stopped without a [`CloseLane`], for example after a panic.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneLost {
    /// The broker.
    pub node: NodeId,
    /// The lane of that broker.
    pub lane: Lane,
}

/// Fetch -> Session: end the session at the broker, then stop.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CloseLane {
    /// The lane drops this sender when it has closed.
    pub done: oneshot::Sender<()>,
}
