//! The messages that the coordinator actor receives and sends.
//!
//! Each description begins with the sender and the recipient. A message is one-way unless it has a result or a `reply`
//! channel.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use buffer_actor::PartitionState;
use kafka_types::TopicPartition;
use tokio::sync::oneshot;

use crate::commit::{BoundOffsets, CommitOutcome};
use crate::error::GroupError;
use crate::model::{
    EventId, GroupMetadata, LeaveOption, OffsetAndMetadata, Offsets, RebalanceEvent, Subscription,
};
use crate::stats::GroupCounts;

/// Handle -> Coordinator: replaces the subscription, and joins the group if necessary. Fails if a classic member's
/// pattern is invalid.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), GroupError>")]
pub struct Subscribe(pub Subscription);

/// Handle -> Coordinator: revokes all partitions and leaves the group.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Unsubscribe;

/// Handle -> Coordinator: requests a rebalance, with this reason. It has no effect under KIP-848.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct EnforceRebalance(pub String);

/// Handle -> Coordinator: confirms that the application and its listener have handled the rebalance event with this id,
/// and all earlier events.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Confirm(pub EventId);

/// Handle -> Coordinator: commits offsets.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Commit {
    /// The offsets to commit.
    pub offsets: ToCommit,
    /// The channel that receives the commit's result.
    pub reply: oneshot::Sender<Result<(), GroupError>>,
}

/// The offsets of a [`Commit`].
#[derive(Debug)]
pub enum ToCommit {
    /// Offsets that the application chose. The commit fails if this member does not own one of the partitions.
    Chosen(Offsets),
    /// The offsets after the records that had been delivered at the time of the call, from [`given`](crate::given).
    /// Partitions that are being revoked are added, and those that this member no longer owns are omitted.
    #[doc(alias = "Delivered")]
    Given(Offsets),
    /// Like [`Given`](Self::Given), commits the offsets after the delivered records, but reads them when the actor
    /// handles the message. It is used when the commit was queued behind the application's earlier calls.
    #[doc(alias = "DeliveredByNow")]
    GivenByNow,
}

/// Handle -> Coordinator: commits offsets like [`Commit`], but each offset carries its topic id, so that it cannot be
/// committed to a recreated topic.
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct CommitBound {
    /// The offsets to commit.
    pub offsets: Selection,
    /// The commit's timeout, if it is shorter than `default.api.timeout.ms`.
    pub timeout: Option<Duration>,
    /// The channel that receives the commit's outcome, with an error for each failed partition.
    pub reply: oneshot::Sender<CommitOutcome>,
}

impl CommitBound {
    /// Creates the message.
    pub const fn new(
        offsets: Selection,
        timeout: Option<Duration>,
        reply: oneshot::Sender<CommitOutcome>,
    ) -> Self {
        Self {
            offsets,
            timeout,
            reply,
        }
    }
}

/// The offsets of a [`CommitBound`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Selection {
    /// Offsets that the application chose, as in [`ToCommit::Chosen`].
    Chosen(BoundOffsets),
    /// The delivered offsets at the time of the call, as in [`ToCommit::Given`].
    Delivered(BoundOffsets),
    /// The delivered offsets when the message is handled, as in [`ToCommit::GivenByNow`].
    DeliveredByNow,
}

/// Handle -> Coordinator: returns whether commits are waiting for the end of a rebalance. A [`Close`] ends that wait.
#[derive(Debug, Default, Message)]
#[rtype(result = "bool")]
#[non_exhaustive]
pub struct AreCommitsHeld;

/// The group's committed offsets by partition; `None` for a partition without one.
pub type Committed = BTreeMap<TopicPartition, Option<OffsetAndMetadata>>;

/// Handle -> Coordinator: fetches the group's committed offsets.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct FetchCommitted {
    /// The partitions, or `None` for all that have a committed offset.
    pub partitions: Option<Vec<TopicPartition>>,
    /// The channel that receives the committed offsets, or the error.
    pub reply: oneshot::Sender<Result<Committed, GroupError>>,
}

/// Facade -> Coordinator: makes the final automatic commit, if enabled, and leaves the group.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Close {
    /// Whether the member leaves the group.
    pub option: LeaveOption,
    /// The time limit for the whole close.
    pub timeout: Duration,
    /// The actor drops this sender when the close has finished.
    pub done: oneshot::Sender<()>,
}

/// Handle -> Coordinator: returns the member id and generation as of the last poll, for a transactional producer.
#[derive(Debug, Message)]
#[rtype(result = "GroupMetadata")]
pub struct GetGroupMetadata;

/// Handle -> Coordinator: returns the group metrics.
#[derive(Debug, Message)]
#[rtype(result = "GroupCounts")]
pub struct GetGroupCounts;

/// Coordinator -> reader: a rebalance event. The current or next poll handles it before delivering any record, and then
/// sends [`Confirm`].
#[derive(Debug)]
pub struct Rebalance {
    /// The id that the reader sends back in `Confirm` after it has handled the event.
    pub id: EventId,
    /// The rebalance event that the reader must handle.
    pub event: RebalanceEvent,
    /// The states of the revoked or lost partitions, which hold their delivered offsets.
    #[doc(alias = "revoked")]
    pub going: Vec<Arc<PartitionState>>,
}

/// Coordinator -> facade: an error that fails the next `poll`. An error that fails every poll goes into the
/// [`LastingFailure`](crate::LastingFailure) instead.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct GroupFailed(pub GroupError);
