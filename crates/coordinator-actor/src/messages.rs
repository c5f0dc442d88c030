//! The messages that the coordinator actor receives and sends.
//!
//! Each description begins with the sender and the recipient. A message is one-way unless it has a
//! result or a `reply` channel.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use actix::Message;
use buffer_actor::PartitionState;
use kafka_types::TopicPartition;
use tokio::sync::oneshot;

use crate::changes::Changes;
use crate::commit::{BoundOffsets, CommitOutcome};
use crate::error::GroupError;
use crate::model::{
    EventId, GroupMetadata, LeaveOption, OffsetAndMetadata, Offsets, RebalanceEvent, Subscription,
};
use crate::stats::GroupCounts;

/// Handle -> Coordinator: replaces the subscription, and joins the group if necessary. Fails if a
/// classic member's pattern is invalid.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), GroupError>")]
pub struct Subscribe(pub Subscription);

/// Handle -> Coordinator: like [`Subscribe`], for a pattern that also covers topics that the
/// application has named. Those keep the errors and the health of a subscription by name.
#[doc(hidden)]
#[derive(Debug, Message)]
#[rtype(result = "Result<(), GroupError>")]
#[non_exhaustive]
pub struct SubscribeNamed {
    /// What the group learns.
    pub subscription: Subscription,
    /// All topics that the application has named.
    pub named: BTreeSet<Arc<str>>,
}

impl SubscribeNamed {
    /// Creates the message. `subscription` must cover `named`.
    pub const fn new(subscription: Subscription, named: BTreeSet<Arc<str>>) -> Self {
        Self {
            subscription,
            named,
        }
    }
}

/// Handle -> Coordinator: revokes all partitions and leaves the group.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Unsubscribe;

/// Handle -> Coordinator: requests a rebalance, with this reason. It has no effect under KIP-848.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct EnforceRebalance(pub String);

/// Handle -> Coordinator: confirms that the application and its listener have handled the rebalance
/// event with this id, and all earlier events.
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

/// Selects the offsets that a [`Commit`] message commits: explicit offsets, or those after the
/// delivered records.
#[derive(Debug)]
pub enum ToCommit {
    /// Offsets that the application chose. The commit fails if this member does not own one of the
    /// partitions.
    Chosen(Offsets),
    /// Commits the offsets after the records that had been delivered when the application called
    /// commit, as read by [`given`](crate::given). The actor adds partitions that are being
    /// revoked, and omits those that this member no longer owns.
    #[doc(alias = "Delivered")]
    Given(Offsets),
    /// Commits the offsets after the records that have been delivered by the time that the actor
    /// handles the message. It is used when the commit was queued behind earlier calls of the
    /// application, which may still change those offsets.
    #[doc(alias = "DeliveredByNow")]
    GivenByNow,
}

/// Handle -> Coordinator: commits offsets like [`Commit`], but each offset carries its topic id, so
/// that it cannot be committed to a recreated topic.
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
    /// Creates the message from the offsets to commit, an optional timeout and the channel for the
    /// outcome.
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

/// Selects the offsets that a [`CommitBound`] message commits: explicit offsets, or those after the
/// delivered records.
#[derive(Debug)]
#[non_exhaustive]
pub enum Selection {
    /// Commits offsets that the application passed explicitly. The commit fails if this member does
    /// not own one of the partitions.
    Chosen(BoundOffsets),
    /// Commits the offsets after the records that had been delivered when the application called
    /// commit. The actor adds partitions that are being revoked, and omits those that this member
    /// no longer owns.
    Delivered(BoundOffsets),
    /// Commits the offsets after the records that have been delivered by the time that the actor
    /// handles the message, rather than by the time of the application's call.
    DeliveredByNow,
    /// Like `Delivered`, without the offsets that the group already has from this member.
    #[doc(hidden)]
    Changed(Changes),
}

/// Handle -> Coordinator: returns whether commits are currently held back because the member is
/// joining or leaving the group. After a [`Close`], the member waits only briefly for a join, and
/// then sends those commits.
#[derive(Debug, Default, Message)]
#[rtype(result = "bool")]
#[non_exhaustive]
pub struct AreCommitsHeld;

/// Handle -> Coordinator: the consumer now delivers through one stream per partition. Revocations
/// must then wait for the reader, as they do for a listener, and commits carry only stored offsets.
#[doc(hidden)]
#[derive(Debug, Default, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct UsePartitionStreams;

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

/// Facade -> Coordinator: returns whether a [`Close`] that has finished has made its commit.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), GroupError>")]
pub struct GetCloseResult;

/// Handle -> Coordinator: returns the member id and generation as of the last poll, for a
/// transactional producer.
#[derive(Debug, Message)]
#[rtype(result = "GroupMetadata")]
pub struct GetGroupMetadata;

/// Processor -> Coordinator: the member's offsets are committed in transactions, with their topic
/// ids where the brokers allow.
#[doc(hidden)]
#[derive(Debug, Default, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct UseTransactions;

/// Telemetry -> Coordinator: returns the member id. Unlike [`GetGroupMetadata`], it does not
/// announce a transactional producer.
#[doc(hidden)]
#[derive(Debug, Default, Message)]
#[rtype(result = "Arc<str>")]
#[non_exhaustive]
pub struct GetMemberId;

/// Handle -> Coordinator: returns the group metrics.
#[derive(Debug, Message)]
#[rtype(result = "GroupCounts")]
pub struct GetGroupCounts;

/// Coordinator -> reader: a rebalance event. The current or next poll handles it before delivering
/// any record, and then sends [`Confirm`].
#[derive(Debug)]
pub struct Rebalance {
    /// The id that the reader sends back in `Confirm` after it has handled the event.
    pub id: EventId,
    /// The rebalance event that the reader must handle.
    pub event: RebalanceEvent,
    /// The shared state of each partition that the event revokes or reports as lost, from which the
    /// reader can read the partition's delivered offsets. Empty for other events.
    #[doc(alias = "revoked")]
    pub going: Vec<Arc<PartitionState>>,
}

/// Coordinator -> facade: a group error that the next `poll` returns once. Fatal errors, which
/// every poll returns, reach the reader through [`LastingFailure`](crate::LastingFailure) instead.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct GroupFailed(pub GroupError);

/// Handle -> Coordinator: like [`SubscribeNamed`], but a consumer without a subscription first runs
/// the future. Its commits have no member id, so the coordinator accepts them only while the group
/// is empty.
#[doc(hidden)]
#[derive(Message)]
#[rtype(result = "Result<(), GroupError>")]
pub struct SubscribeAfter(
    pub Pin<Box<dyn Future<Output = ()> + Send>>,
    pub SubscribeNamed,
);

/// Handle -> Coordinator: lists the partitions that have an offset. Unlike [`FetchCommitted`], it
/// does not wait for an open transaction, whose partitions are listed with `None`.
#[doc(hidden)]
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ListCommitted(pub oneshot::Sender<Result<Committed, GroupError>>);

/// Handle -> Coordinator: renews the offsets that are due, even if the application commits nothing.
#[doc(hidden)]
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct RenewOffsets;
