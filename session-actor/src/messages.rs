//! The messages that a session actor receives and sends. All are one-way.

use std::sync::Arc;

use actix::Message;
use buffer_actor::{Grant, Lane, Ticket};
use kafka_types::NodeId;
pub use metadata_actor::messages::{LeadersTold, NodeReached, RefreshMetadata};
use tokio::sync::oneshot;

use crate::fetch_session::SessionState;
use crate::table::PartitionTable;

/// The planner sends this to a session actor to start a request. The lane must be idle (I2).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct StartJob {
    /// The request to send.
    pub job: LaneJob,
    /// The topic and partition index of each `PartitionId` in the grant.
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

/// A session actor sends this to the planner when its lane can take a request. It follows the
/// [`FetchDone`](buffer_actor::messages::FetchDone) of the previous request (I7).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneIdle {
    /// The broker that the lane connects to.
    pub node: NodeId,
    /// Which of the broker's two lanes is idle.
    pub lane: Lane,
    /// The state of the lane's fetch session. If a session exists, the planner schedules touches so
    /// that the broker does not evict it. If the broker refused to create one, the planner passes
    /// that on to the buffer, which may then allow longer polls.
    pub session: SessionState,
}

/// A session actor sends this to the planner after a failure. The lane cannot be used until it
/// sends [`LaneIdle`].
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneUnavailable {
    /// The broker that the lane connects to.
    pub node: NodeId,
    /// Which of the broker's two lanes is unavailable.
    pub lane: Lane,
}

/// The planner receives this when a session actor stops without a [`CloseLane`], for example after
/// a panic.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneLost {
    /// The broker that the lane was connected to.
    pub node: NodeId,
    /// Which of the broker's two lanes has stopped.
    pub lane: Lane,
}

/// The planner sends this to make a session actor close its fetch session at the broker and then
/// stop.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CloseLane {
    /// The lane drops this sender when it has closed.
    pub done: oneshot::Sender<()>,
}
