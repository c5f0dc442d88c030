//! The messages that the buffer receives and sends.
//!
//! A message is one-way unless it is marked as a *call*, whose sender awaits the result. Messages
//! between two actors arrive in the order in which they were sent.
//!
//! The *planner* chooses the broker for each partition. A *lane* is one of the two fetch
//! connections to a broker, and a *session* is the actor that runs it. The *reader* runs inside
//! `poll`, and a *handle* makes the application's other calls. `docs/glossary.md` has the other
//! terms, and `ARCHITECTURE.md` the invariants I1 to I9.

use std::time::Instant;

use actix::{Message, Recipient};
use kafka_types::{NodeId, TopicPartition};
use tokio::sync::oneshot;

use crate::error::PartitionError;
use crate::ids::{FetchEpoch, Lane, PartitionId, TicketId};
use crate::machine::NotAssigned;
use crate::model::{
    Candidates, CommittedOffset, EpochAnswer, Grant, Lookup, LookupCommitted, Outcome, ResetTo,
    Start, TakeRequest,
};
use crate::records::{FetchedRecords, LeasedItem};
use crate::ticket::Ticket;

/// Planner -> Buffer: offers an idle lane for fetching these partitions. The buffer keeps the offer
/// until it can grant a request, and then responds with [`Granted`]. A new offer replaces any
/// earlier one for the same lane.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Reserve {
    /// The broker to fetch from.
    pub node: NodeId,
    /// The idle lane of that broker.
    pub lane: Lane,
    /// The version number of the planner's partition list. The grant repeats it, so that the
    /// planner can recognize a grant for an outdated list.
    pub plan: u64,
    /// The partitions to fetch from this broker.
    pub candidates: Candidates,
    /// The broker has rejected a fetch session, so each request of lane 1 lists every partition
    /// ([`MaxWait::Patient`](crate::MaxWait)).
    pub refused: bool,
}

/// Planner -> Buffer: cancels a lane's [`Reserve`] that has not been granted yet.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Withdraw {
    /// The broker.
    pub node: NodeId,
    /// The lane that is no longer offered.
    pub lane: Lane,
}

/// Planner -> Buffer: these partitions have a new leader. It is sent before any [`Reserve`] that
/// lists them for that leader.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeadersChanged(pub Vec<PartitionId>);

/// Metadata -> Buffer: the bootstrap servers now lead to a cluster with another id.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ClusterChanged;

/// Metadata -> Buffer: the topic of these partitions was deleted and recreated under the same name
/// (KIP-516).
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct TopicIdChanged {
    /// The assigned partitions of the topic.
    pub partitions: Vec<PartitionId>,
    /// Whether the topic id changed while the partitions were assigned, or possibly before.
    pub change: IdChange,
}

impl TopicIdChanged {
    /// Creates the message that the topic id of `partitions` has changed.
    pub const fn new(partitions: Vec<PartitionId>, change: IdChange) -> Self {
        Self { partitions, change }
    }
}

/// When a topic's id changed, relative to the assignment of its partitions to this consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum IdChange {
    /// The topic id changed after the partitions were assigned, so their positions belong to the
    /// old topic.
    WhileAssigned,
    /// The topic id changed at about the time of the assignment, so it is unclear which topic the
    /// positions belong to. If a Fetch for the partitions has already succeeded, the positions
    /// count as the old topic's. Otherwise only the committed offsets are looked up again.
    AroundAssignment,
}

/// Buffer -> Planner: grants a Fetch request. If the message is dropped unhandled, its ticket
/// cancels the grant.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Granted {
    /// The partitions, offsets and limits to request.
    pub grant: Grant,
    /// The guard that holds the exclusive right to fetch the granted partitions.
    pub ticket: Ticket,
}

/// Buffer -> Planner, Metadata: the assignment changed. It is sent before any [`Granted`] that
/// includes an added partition.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct AssignmentChanged {
    /// The newly assigned partitions.
    pub added: Vec<(PartitionId, TopicPartition)>,
    /// The partitions that are no longer assigned.
    pub removed: Vec<PartitionId>,
}

/// Session -> Buffer: a granted request has ended. The session sends this before it reports its
/// lane idle to the planner (I7).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct FetchDone {
    /// The request's ticket.
    pub ticket: Ticket,
    /// How the request ended.
    pub outcome: Outcome<FetchedRecords>,
    /// The size of the response in bytes. It counts against the budget until the response's last
    /// slice is dropped.
    pub received: u64,
}

/// [`Ticket`] -> Buffer: a ticket was dropped unused, so its partitions may be granted again (I4).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Abandoned(pub TicketId);

/// Session -> Buffer: a response is longer than its reservation. The buffer responds with
/// [`MemoryDecision`], now or later.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct NeedMemory {
    /// The request that the response belongs to.
    pub ticket: TicketId,
    /// The bytes by which the response exceeds its reservation.
    pub more: u64,
    /// The session that waits for the decision.
    pub session: Recipient<MemoryDecision>,
}

/// Buffer -> Session: the response to [`NeedMemory`].
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct MemoryDecision {
    /// The request whose response waits unread.
    pub ticket: TicketId,
    /// True if the memory is now reserved. If false, the session must read the response and discard
    /// it.
    pub keep: bool,
}

/// [`Memory`](crate::Memory) -> Buffer: bytes were released while the buffer was waiting for
/// memory. Any thread may send it.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct MemoryReleased;

/// Reader -> Buffer: requests records. The reader keeps the receiving end of `reply` across polls,
/// so a cancelled poll loses no records. If the buffer has nothing to deliver, the reader may store
/// this message in the [`TakeSlot`](crate::TakeSlot) instead of sending it, which avoids waking the
/// actor.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Take {
    /// The partitions of which the reader still holds records, and the take's deadline. The buffer
    /// overwrites the `id` field with a new take id.
    pub request: TakeRequest<FetchedRecords>,
    /// The channel for the leased records and errors.
    pub reply: oneshot::Sender<Vec<LeasedItem>>,
}

/// Reader -> Buffer: a batch of this partition cannot be decoded, so nothing after it is fetched
/// until the application seeks.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Block {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of the leased records that contain the undecodable batch. The message is ignored
    /// if a seek has since raised the partition's data epoch above it.
    pub epoch: FetchEpoch,
}

/// Reader -> Buffer: the reader was dropped, so its leases end.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ReaderGone;

/// Handle, Coordinator -> Buffer, *call*: replaces the assignment, and completes when the new one
/// is in effect. For a manual assignment, the handle first waits until the coordinator has ended
/// any subscription and released the group's partitions ([`Commands`](crate::Commands)). For a
/// partition that is already assigned, [`Start::Offset`] is a [`Seek`].
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct Assign(pub Vec<(TopicPartition, Start)>);

/// Handle -> Buffer, *call*: sets the position of an assigned partition.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), NotAssigned>")]
pub struct Seek {
    /// The partition.
    pub partition: TopicPartition,
    /// The new position.
    pub to: SeekTo,
}

/// Handle -> Buffer, *call*: a [`Seek`] that cannot undo another. It applies only if the partition
/// is still in the data epoch in which the caller chose the target, and returns whether it did.
#[doc(hidden)]
#[derive(Debug, Message)]
#[rtype(result = "bool")]
#[non_exhaustive]
pub struct SeekInEpoch {
    pub(crate) seek: Seek,
    pub(crate) data_epoch: FetchEpoch,
}

impl SeekInEpoch {
    /// Makes `seek` depend on `data_epoch`.
    pub const fn new(seek: Seek, data_epoch: FetchEpoch) -> Self {
        Self { seek, data_epoch }
    }
}

/// The target of a [`Seek`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeekTo {
    /// Seek to the given offset.
    Offset(i64),
    /// An offset, and the leader epoch of the record before it. The position is first validated
    /// against the leader's log (KIP-320).
    #[doc(alias = "OffsetAndEpoch")]
    Behind(i64, i32),
    /// A position that must be looked up, such as the start or end of the log.
    End(ResetTo),
}

/// Handle -> Buffer, *call*: pauses or resumes partitions. If one of them is not assigned, none is
/// changed.
#[derive(Debug, Message)]
#[rtype(result = "Result<(), NotAssigned>")]
pub struct Pause {
    /// The partitions.
    pub partitions: Vec<TopicPartition>,
    /// True to pause, false to resume.
    pub paused: bool,
}

/// Buffer -> Metadata: requests offset lookups or validations at the partitions' leaders. The
/// response is [`PositionsFound`] or [`EpochsEnd`], or [`ReportError`] for a failure that the
/// application must see. Each lookup is retried until it succeeds or a newer lookup of the
/// partition replaces it.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LookUp(pub Vec<Lookup>);

/// Buffer -> Coordinator: requests the group's committed offsets ([`Start::Committed`]). The
/// response is [`CommittedFound`], or [`ReportError`] for a failure that the application must see.
/// Each lookup is retried until it succeeds, a newer one replaces it, or the partition is
/// unassigned. A seek does not cancel the lookup; the buffer then ignores its result.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LookUpCommitted(pub Vec<LookupCommitted>);

/// Coordinator -> Buffer: the group's committed offsets; `None` if nothing was committed. Each
/// carries the partition's data epoch from when its lookup began, so that the buffer can ignore it
/// after a seek. The results of one response arrive together, so that one Fetch request can include
/// all of their partitions.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct CommittedFound(pub Vec<(PartitionId, FetchEpoch, Option<CommittedOffset>)>);

/// Buffer -> Metadata: the metadata of this partition's topic is stale and should be refreshed.
/// The second field is the broker whose rejection of a Fetch request has shown that, if any.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct MetadataStale(pub TopicPartition, pub Option<NodeId>);

/// Metadata -> Buffer: the offsets that ListOffsets returned. Each carries the partition's fetch
/// epoch from when its lookup began, so that the buffer can ignore it after a seek. The results of
/// one response arrive together, so that one Fetch request can include all of their partitions.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct PositionsFound(pub Vec<(PartitionId, FetchEpoch, i64)>);

/// Metadata -> Buffer: the leader epochs of the offsets in the next [`PositionsFound`].
#[doc(hidden)]
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct PositionEpochs(pub Vec<(PartitionId, FetchEpoch, i32)>);

/// Metadata -> Buffer: the end offsets of leader epochs (OffsetForLeaderEpoch), each with the fetch
/// epoch of its lookup. The results of one response arrive together.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct EpochsEnd(pub Vec<(PartitionId, FetchEpoch, EpochAnswer)>);

/// Buffer -> Planner: each partition must be fetched from the given follower or, for `None`, from
/// its leader again (KIP-392). The planner responds with a [`Reserve`] whose new list includes the
/// partition. It offers the leader if it does not know the follower.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct ReadFrom(pub Vec<(PartitionId, Option<NodeId>)>);

/// Metadata, Coordinator -> Buffer: an error that `poll` must return for a partition, such as a
/// missing topic or a failed offset lookup. The message is repeated until the failure ends.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct ReportError {
    /// The partition.
    pub partition: TopicPartition,
    /// The error for `poll` to return.
    pub error: PartitionError,
}

/// Metadata, Coordinator, Handle -> Buffer: ends a waiting poll, so that the reader notices an
/// event outside the buffer, such as a rebalance, a failure or a close.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct WakeReader;

/// Handle -> Buffer, *call*: returns the position of an assigned partition, waiting for its lookup
/// if necessary.
#[derive(Debug, Message)]
#[rtype(result = "Result<i64, NoPosition>")]
pub struct AwaitPosition {
    /// The partition.
    pub partition: TopicPartition,
    /// How long to wait for the position.
    pub limit: std::time::Duration,
}

/// Why [`AwaitPosition`] returned no position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoPosition {
    /// The partition is not assigned, or was unassigned during the wait.
    #[error(transparent)]
    NotAssigned(#[from] NotAssigned),
    /// The position was not found within the limit.
    #[error("{0}: the position lookup timed out; check that the partition's leader is reachable")]
    TimedOut(TopicPartition),
}

/// Any sender -> Buffer, *call*: returns the buffer's counters, its memory use and the fetch state
/// of each partition.
#[derive(Debug, Message)]
#[rtype(result = "BufferStatus")]
pub struct GetStatus;

/// The response to [`GetStatus`].
#[derive(Debug, Clone, PartialEq, Eq, actix::MessageResponse)]
pub struct BufferStatus {
    /// Cumulative event counters.
    pub counters: crate::machine::BufferCounters,
    /// Bytes of the budget in use.
    pub memory_used: u64,
    /// The size of the budget in bytes (`buffer.memory`).
    pub memory_limit: u64,
    /// Bytes of the budget that the application holds in delivered records.
    pub memory_kept: u64,
    /// The total time during which a request or a response waited for memory.
    pub budget_depleted: std::time::Duration,
    /// The total time during which a node's session waited because a partition had reached its
    /// prefetch limit.
    pub credit_depleted: std::time::Duration,
    /// Messages delivered to the buffer's mailbox.
    pub messages: u64,
    /// The number of partitions that have been fetchable for too long without a request, as of the
    /// watchdog's last check.
    pub unasked: usize,
    /// For each assigned partition, whether it has a request in flight, and if not, why.
    pub reasons: Vec<(TopicPartition, crate::machine::Reason)>,
}

/// Session -> Buffer: a broker throttles this client (KIP-219), so its partitions are expected to
/// go without Fetch requests.
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct Throttled {
    /// The broker.
    pub node: NodeId,
    /// When the throttle time ends.
    pub until: Instant,
}

impl Throttled {
    /// Creates the message that the broker `node` throttles this client until `until`.
    pub const fn new(node: NodeId, until: Instant) -> Self {
        Self { node, until }
    }
}

/// From the next [`Assign`] on, makes each partition's fetches small enough for those of all
/// partitions to fit in the budget. It suits a reader that leaves the records of many partitions
/// waiting.
#[derive(Debug, Clone, Copy, Default, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub struct DivideBudget {}
