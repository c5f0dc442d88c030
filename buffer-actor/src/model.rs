//! The plain values that the buffer, the planner, the sessions and the reader exchange.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Derived};
use kafka_types::{NodeId, TopicPartition};

use crate::error::PartitionError;
use crate::ids::{FetchEpoch, Lane, PartitionId, TakeId, TicketId};
use crate::policy::Policy;

/// The buffer's part of the configuration. The names follow the Java client's keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BufferConfig {
    /// `buffer.memory`: the budget in bytes for all fetched data (KIP-81).
    pub buffer_memory: u64,
    /// `fetch.min.bytes`: the amount of data that a broker waits for before it responds to a long
    /// poll.
    pub fetch_min_bytes: u32,
    /// `fetch.max.bytes`: the byte limit of one request.
    pub fetch_max_bytes: u32,
    /// `max.partition.fetch.bytes`. Up to twice as much is prefetched per partition.
    pub max_partition_fetch_bytes: u32,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`: the backoff of a partition whose fetch
    /// returned an error.
    pub retry: Backoff,
    /// `request.timeout.ms`. A response is discarded after it has waited half of this time for
    /// memory.
    pub request_timeout: Duration,
    /// `metadata.max.age.ms`: how long a follower is fetched from before the partition returns to
    /// its leader (KIP-392).
    pub metadata_max_age: Duration,
    /// How long a partition may be fetchable without a request before the watchdog logs a warning.
    pub unasked_limit: Duration,
    /// `auto.offset.reset`.
    pub reset: ResetPolicy,
    /// How to fetch from a node while some of its partitions have buffered records.
    pub policy: Policy,
}

/// The value of `auto.offset.reset`: where a partition starts that has never had a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ResetPolicy {
    /// Start at the first offset of the log.
    Earliest,
    /// Start at the end of the log.
    Latest,
    /// Start at the first record that is no older than this (KIP-1106), or at the end if none is.
    Since(Duration),
    /// Report an error to the application, also for a partition that has lost its position.
    None,
}

/// The target of an offset lookup (ListOffsets).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ResetTo {
    /// The start of the log (ListOffsets timestamp -2).
    Earliest,
    /// The end of the log (ListOffsets timestamp -1).
    Latest,
    /// The first record that is no older than this at the time of the request, or the end of the
    /// log if there is none.
    Since(Duration),
}

/// Where a newly assigned partition starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Start {
    /// The partition starts at the given offset.
    Offset(i64),
    /// At the group's committed offset, or by the reset policy if there is none. This requires a
    /// group, because the partition has no position until
    /// [`LookUpCommitted`](crate::messages::LookUpCommitted) gets its response.
    Committed,
    /// At the position that the reset policy selects.
    Reset,
}

/// A group's committed offset for a partition, as OffsetFetch returns it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CommittedOffset {
    /// The next offset to read. A negative value means that nothing was committed.
    pub offset: i64,
    /// The leader epoch of the last record before the committed offset, if the commit included one
    /// (KIP-320).
    pub leader_epoch: Option<i32>,
}

impl CommittedOffset {
    /// The result of a lookup for a partition without an offset, in a topic that is not new to the
    /// group.
    #[doc(hidden)]
    pub const MISSING: Self = Self {
        offset: -2,
        leader_epoch: None,
    };
}

/// A partition that the planner wants to fetch from a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Candidate {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch from the metadata, or -1 if unknown (KIP-320).
    pub leader_epoch: i32,
}

/// One partition of a granted request. The lane must send exactly these values (I3).
#[doc(alias = "FetchPartition")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ask {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's fetch epoch at the time of the grant. The partition's part of the response
    /// is ignored if the epoch has changed when it arrives.
    pub epoch: FetchEpoch,
    /// The offset to send.
    pub offset: i64,
    /// The current leader epoch to send.
    pub leader_epoch: i32,
    /// The partition's byte limit to send.
    pub max_bytes: i32,
    /// The partition is not fetched by this request, because the other lane has custody. It is
    /// listed at its high watermark with a byte limit of 0, only to keep it in the fetch session.
    /// Any records that the broker sends for it are discarded.
    pub parked: bool,
    /// The sequence number of the last response that had records for the partition. A full Fetch
    /// request lists partitions in ascending order of this number, so that the least recently
    /// served come first (KIP-74).
    pub served: u64,
}

/// How long a broker may wait for records before it sends an empty response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MaxWait {
    /// The broker responds at once.
    Zero,
    /// The broker waits only briefly, because the client may soon need this lane for a different
    /// request.
    Short,
    /// The broker may wait for the whole of `fetch.max.wait.ms`, which makes the request a long
    /// poll.
    Full,
    /// The broker may wait longer than `fetch.max.wait.ms` if the request is sent without a fetch
    /// session. That saves traffic, because each such request lists every partition. The buffer
    /// chooses this wait only if it delays no record: `fetch.min.bytes` is at most 1, and lane 2
    /// serves partitions that become fetchable meanwhile.
    #[doc(alias = "Extended")]
    Patient,
}

/// The Fetch request that a lane may send: the buffer's response to a reservation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Grant {
    /// Identifies the request, which has custody of all its partitions that are not parked.
    pub ticket: TicketId,
    /// The node to fetch from.
    pub node: NodeId,
    /// The node's connection to use.
    pub lane: Lane,
    /// The version number of the planner's partition list for which the request was granted. If the
    /// planner has built a newer list since, it cancels the grant instead of sending the request.
    pub plan: u64,
    /// For how long the broker may wait for data.
    pub max_wait: MaxWait,
    /// The request's byte limit to send.
    pub max_bytes: u32,
    /// The bytes of the budget that are reserved for the response, including its headers.
    pub reserved: u64,
    /// The partitions to request, shared with the buffer's own record of the request.
    pub asks: Arc<Vec<Ask>>,
    /// For lane 1, how `asks` differs from the previous grant; `None` if that is unknown.
    pub changes: Derived<Option<Changes>>,
}

/// How a grant for lane 1 differs from the previous one. Partitions in neither list are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Changes {
    /// The ticket of lane 1's previous grant, to which these changes are relative.
    pub since: TicketId,
    /// The entries of [`Grant::asks`] that may be new or changed.
    pub asks: Vec<Ask>,
    /// Partitions that are not in this grant and must leave the fetch session. The list may include
    /// partitions that were not in the previous grant either.
    pub gone: Vec<PartitionId>,
}

/// One partition's part of a Fetch response, as the session passes it to the buffer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PartitionReply<D> {
    /// The partition.
    pub partition: PartitionId,
    /// The fetch epoch of the request.
    pub epoch: FetchEpoch,
    /// The broker's error code, 0 for none.
    pub error_code: i16,
    /// The high watermark, or -1 if unknown.
    pub high_watermark: i64,
    /// The last stable offset, or -1 if unknown.
    pub last_stable_offset: i64,
    /// The log start offset, or -1 if unknown.
    pub log_start_offset: i64,
    /// The replica to fetch from instead of the responding broker, if it named one (KIP-392).
    pub preferred_replica: Option<NodeId>,
    /// Where the broker's log diverges from the fetched records, if the broker reported that (Fetch
    /// v12).
    pub diverging: Option<EpochEnd>,
    /// The records, if the response had any.
    pub fetched: Option<Fetched<D>>,
}

/// One partition's records in a response, with the results of scanning their batch headers.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Fetched<D> {
    /// Bytes of the records field.
    pub bytes: u32,
    /// The offset after the last whole batch: the last offset in its header plus 1, even if
    /// compaction has removed records.
    pub next_offset: i64,
    /// The leader epoch of the last whole batch, if it has one (KIP-320).
    pub leader_epoch: Option<i32>,
    /// The size of the largest whole batch in bytes.
    pub largest_batch: u32,
    /// The defect, if any, that the scan found in the batches: corrupt bytes, or no whole batch.
    pub flaw: Flaw,
    /// The records, which the buffer does not inspect.
    pub data: D,
}

/// A defect that the scan of a partition's batch headers found.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[doc(alias = "BatchDefect")]
pub enum Flaw {
    /// The scan of the batch headers found no defect.
    None,
    /// The scan found bytes that are not a valid batch. The reader reports the error when it
    /// reaches them, and nothing after them is fetched.
    Corrupt,
    /// The response has bytes for the partition but no whole batch. Only brokers older than Fetch
    /// v3 should do that, because newer ones return the first batch whole (KIP-74).
    NoWholeBatch {
        /// The size of the first batch in bytes, according to its length field.
        needed: u64,
    },
}

/// How a granted request ended.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Outcome<D> {
    /// The broker responded, and the session accepted the response.
    Reply(Vec<PartitionReply<D>>),
    /// No usable response came, because of a disconnect, a timeout, a rejection or a session error.
    /// Custody is freed and no position moves.
    Failed,
    /// The response waited too long for memory, and was read and discarded.
    Discarded,
    /// No request was sent, because the planner's partition list had changed since the grant, or
    /// because the ticket was dropped unused.
    Abandoned,
}

/// The response that a completed fetch came from. It is one allocation, which is freed only when
/// all of its partitions' records are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Origin {
    /// The ticket of the request.
    pub ticket: TicketId,
    /// The size of the response in bytes.
    pub bytes: u64,
    /// The number of partitions for which the response had records.
    pub parts: u32,
}

/// A completed fetch: one partition's records from one response, queued in the buffer or leased to
/// the reader.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Completed<D> {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's fetch epoch or data epoch, whichever was greater, when the records were
    /// buffered. They are stale once the partition's data epoch exceeds this value.
    pub epoch: FetchEpoch,
    /// The first offset to deliver, initially the requested one.
    pub from: i64,
    /// The leader epoch of the last record before `from`, if known.
    pub from_epoch: Option<i32>,
    /// The offset after these records.
    pub next: i64,
    /// The bytes that count against the partition's credit.
    pub bytes: u32,
    /// The response whose memory these records share.
    pub origin: Origin,
    /// The records.
    pub data: D,
}

/// An entry of a partition's queue. Entries are delivered in the order in which they arrived.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Item<D> {
    /// Records.
    Data(Completed<D>),
    /// An error that the application must see.
    Error(PartitionError),
}

/// The reader's request for records.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TakeRequest<D> {
    /// Identifies the take, so that its result can be matched to it.
    pub id: TakeId,
    /// How many responses to its takes the reader has received. If the buffer has sent more, the
    /// reader has yet to see a lease and could not list it in `holding`. The buffer keeps such a
    /// lease open, because later records of its partitions could otherwise be delivered first.
    pub received: u64,
    /// The partitions of which the reader still has unread records. The buffer leases no further
    /// records of these partitions.
    pub holding: Vec<PartitionId>,
    /// Unread records of paused partitions, which the reader returns to the buffer.
    pub returned: Vec<Completed<D>>,
    /// How long to wait for records. With `None`, the buffer responds at once.
    pub until: Option<Instant>,
}

/// The result of a [`TakeRequest`]: at most one completed fetch per partition, the least recently
/// served partition first.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lease<D> {
    /// Records and errors, in delivery order.
    pub items: Vec<Item<D>>,
}

/// The kind of a lookup at a partition's leader.
#[doc(alias = "LookupKind")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sought {
    /// An offset such as the start or end of the log (ListOffsets).
    End(ResetTo),
    /// The end offset of the given leader epoch (OffsetForLeaderEpoch, KIP-320). It validates a
    /// position whose preceding record has that epoch: a position beyond the end offset means that
    /// the log was truncated.
    EpochEnd(i32),
}

/// The end of a leader epoch in the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct EpochEnd {
    /// The largest leader epoch in the leader's log that does not exceed the requested epoch.
    pub leader_epoch: i32,
    /// The offset after the last record of that leader epoch.
    pub offset: i64,
}

/// A leader's response to the validation of a position (KIP-320).
#[doc(alias = "OffsetForLeaderEpoch")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EpochAnswer {
    /// The leader knows the requested epoch or an older one, and returned that epoch's end offset.
    Ends(EpochEnd),
    /// The leader does not know the epoch.
    Undefined,
    /// The leader cannot validate positions, because it lacks OffsetForLeaderEpoch version 3, the
    /// first that consumers may use.
    Unsupported,
}

/// An offset lookup or a validation to send to a partition's leader.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Lookup {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's topic and index.
    pub name: TopicPartition,
    /// The partition's fetch epoch when the lookup began. The result is ignored if that epoch has
    /// changed, for example by a seek.
    pub epoch: FetchEpoch,
    /// What to look up: an offset such as the start or end of the log, or the end offset of a
    /// leader epoch.
    pub sought: Sought,
}

/// A request to look up the group's committed offset for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LookupCommitted {
    /// The partition.
    pub partition: PartitionId,
    /// The partition's topic and index.
    pub name: TopicPartition,
    /// The partition's data epoch when the lookup began. The result is ignored if that epoch has
    /// changed, for example by a seek. A leader change keeps the data epoch, so it does not
    /// invalidate the coordinator's result.
    pub epoch: FetchEpoch,
}

/// An output of the buffer's state machine, which the shell performs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Effect<D> {
    /// To the planner: a reservation was granted.
    Granted(Grant),
    /// To the planner and the metadata actor: the assignment changed.
    Assignment {
        /// The newly assigned partitions.
        added: Vec<(PartitionId, TopicPartition)>,
        /// The partitions that are no longer assigned.
        removed: Vec<PartitionId>,
    },
    /// To the reader: the records and errors that its take receives, which may be none.
    Answer(TakeId, Lease<D>),
    /// To the metadata actor: send this lookup to the partition's leader.
    Lookup(Lookup),
    /// To the coordinator: look up the group's committed offset.
    LookupCommitted(LookupCommitted),
    /// To the metadata actor: the metadata of this partition's topic is stale. The second field is
    /// the broker whose rejection of a Fetch request has shown that, if any.
    RefreshMetadata(TopicPartition, Option<NodeId>),
    /// To the session whose response waits for memory: the memory is reserved, so read the
    /// response.
    ReadReply(TicketId),
    /// To the session whose response waited too long for memory: read the response and discard it.
    DiscardReply(TicketId),
    /// To the reader: a seek, a pause, an assignment change or new records may affect it, so it
    /// must check the shared state before it delivers another record.
    Changed,
    /// For the shared state: the partition has a new position, and records of older epochs are
    /// stale.
    Position {
        /// The partition.
        partition: PartitionId,
        /// The partition's new data epoch. Records fetched under an older epoch are stale.
        data_epoch: FetchEpoch,
        /// The next offset to deliver; `None` while it is being looked up.
        offset: Option<i64>,
        /// The leader epoch of the last record before the new position, if known.
        leader_epoch: Option<i32>,
    },
    /// For the shared state: whether the partition is paused.
    Paused(PartitionId, bool),
    /// For the shared state: the log offsets that a response reported.
    Watermarks {
        /// The partition.
        partition: PartitionId,
        /// The high watermark, or -1 if unknown.
        high_watermark: i64,
        /// The last stable offset, or -1 if unknown.
        last_stable_offset: i64,
        /// The log start offset, or -1 if unknown.
        log_start_offset: i64,
    },
    /// To the planner: fetch this partition from a follower (KIP-392), or from its leader again. It
    /// is not fetched until the planner offers a node for it.
    ReadFrom(PartitionId, Option<NodeId>),
    /// The shell must log a warning that the leader's log was truncated below the partition's
    /// position. The next effect is the [`Position`](Self::Position) at which the partition
    /// resumes, once its buffered records were delivered or a seek has discarded them.
    Truncated {
        /// The partition.
        name: TopicPartition,
        /// The partition's fetch position before it resumes.
        offset: i64,
        /// The divergence offset; `None` if the leader does not know the epoch of the fetched
        /// records.
        end: Option<EpochEnd>,
    },
    /// The shell must log a warning that the partition's position was out of range.
    Reset {
        /// The partition.
        name: TopicPartition,
        /// The position that the leader has rejected.
        rejected: i64,
        /// The offset at which the partition resumes.
        log_start: i64,
    },
    /// The shell must log that a partition without an offset begins with a backlog.
    StartedAtOldest {
        /// The partition.
        name: TopicPartition,
        /// The offset at which it starts.
        offset: i64,
        /// The end of the backlog.
        high_watermark: i64,
    },
    /// The shell must log a warning that a partition's fetch returned an error. The buffer handles
    /// that error without reporting it to the application.
    #[doc(alias = "FetchError")]
    Troubled {
        /// The partition.
        name: TopicPartition,
        /// The broker's error code.
        error_code: i16,
        /// The fetch offset.
        offset: i64,
    },
}

/// The list of partitions that the planner wants to fetch from one node. The planner and the buffer
/// share one allocation of it.
pub type Candidates = Arc<[Candidate]>;
