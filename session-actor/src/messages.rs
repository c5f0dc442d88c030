//! What is sent to a session, and what it sends. All are tells.

use std::sync::Arc;

use actix::Message;
use buffer_actor::{Grant, Lane, Ticket};
use kafka_types::NodeId;
pub use metadata_actor::messages::{LeadersTold, NodeReached, RefreshMetadata};
use tokio::sync::oneshot;

use crate::fetch_session::SessionState;
use crate::table::PartitionTable;

/// Fetch -> Session: ask for this. Only to an idle lane (I2).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct StartJob {
    /// What to do.
    pub job: LaneJob,
    /// The names of what the grant speaks of.
    pub table: Arc<PartitionTable>,
}

/// What a lane may be told to do.
#[derive(Debug)]
pub enum LaneJob {
    /// Send a granted request.
    Fetch {
        /// What to ask for.
        grant: Grant,
        /// The right to ask for it.
        ticket: Ticket,
    },
    /// Keep the session alive.
    Touch,
}

/// Session -> Fetch: the lane may be given a request. After [`FetchDone`](buffer_actor::messages::FetchDone) (I7).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneIdle {
    /// The node.
    pub node: NodeId,
    /// Its lane.
    pub lane: Lane,
    /// What the lane has at its broker: a session that a long rest would cost, or one that was refused.
    pub session: SessionState,
}

/// Session -> Fetch: the lane cannot be used until it says that it is idle.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneUnavailable {
    /// The node.
    pub node: NodeId,
    /// Its lane.
    pub lane: Lane,
}

/// Session -> Fetch: the actor ended without having been told to.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LaneLost {
    /// The node.
    pub node: NodeId,
    /// Its lane.
    pub lane: Lane,
}

/// Fetch -> Session: end the session at the broker, then stop.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CloseLane {
    /// Dropped when it is done.
    pub done: oneshot::Sender<()>,
}
