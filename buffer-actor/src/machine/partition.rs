//! The state of one assigned partition: its custody, its position and its buffered records.

use std::collections::VecDeque;
use std::time::Instant;

use actor_kit::Derived;
use kafka_types::{NodeId, TopicPartition};

use super::FetchFailures;
use super::reset::ResetCause;
use crate::fetch_sizes::PartitionSize;
use crate::ids::{FetchEpoch, PartitionId, TicketId};
use crate::model::{Effect, EpochEnd, Item, Origin, ResetTo};

/// The partition's fetch position, or the reason why it has none yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Position {
    /// The committed offset is being looked up at the group's coordinator.
    Committed,
    /// The offset is being looked up with ListOffsets.
    Wanted(ResetTo),
    /// There is no position and the reset policy is `none`, so the application must seek.
    Missing,
    /// The fetch position.
    At(i64),
}

/// Whether the fetch position is consistent with the leader's log (KIP-320).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Validity {
    /// No divergence is known, or the position cannot be validated.
    Valid,
    /// An OffsetForLeaderEpoch request is in flight to validate the position.
    Asked {
        /// Only a result that carries this fetch epoch is accepted.
        epoch: FetchEpoch,
        /// The divergence offset that an earlier validation of this position has found.
        divergence: Option<EpochEnd>,
    },
    /// The leader's log diverges below the position, or the leader does not know the leader epoch
    /// of the fetched records. Records that are already buffered are still delivered. Only then is
    /// the position moved or an error reported.
    Diverged(Option<EpochEnd>),
}

impl Validity {
    /// The divergence offset of a truncation that the position has not followed yet.
    pub(super) const fn divergence(self) -> Option<EpochEnd> {
        match self {
            Self::Valid => None,
            Self::Asked { divergence, .. } | Self::Diverged(divergence) => divergence,
        }
    }
}

/// A follower that the partition is fetched from instead of the leader (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Replica {
    pub(super) node: NodeId,
    pub(super) until: Instant,
}

/// The leader's watermarks from the response in which it last redirected the consumer to a
/// follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LeaderEnd {
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
}

/// Whether a request may include the partition now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// No request may include the partition, for example because it is paused, so it is removed
    /// from its fetch session.
    Excluded,
    /// A request in flight has custody (I1).
    Held(TicketId),
    /// The partition has reached its prefetch limit. It is fetched again once the application has
    /// taken some records.
    AtCredit,
    /// The partition can be fetched at this offset.
    Ready(i64),
}

/// Which request in flight may advance the partition's position (I1).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Custody {
    /// No request has custody.
    Free,
    /// This request of lane 2 has custody.
    Request(TicketId),
    /// Lane 1 of this node has custody, through whichever request it has in flight. Custody passes
    /// from one request of the fetch session to the next until the partition's state changes.
    Session(NodeId),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Partition<D> {
    pub(super) name: TopicPartition,
    /// The fetch epoch. Requests of an older epoch are stale.
    pub(super) epoch: FetchEpoch,
    /// The data epoch: records fetched under an older epoch are stale. A leader change raises only
    /// the fetch epoch, so records from the old leader stay valid.
    pub(super) data_epoch: FetchEpoch,
    pub(super) position: Position,
    /// Leader epoch of the last record before the fetch position, if that is known.
    pub(super) offset_epoch: Option<i32>,
    pub(super) validity: Validity,
    /// The position began at the group's committed offset, and no seek or reset has followed.
    pub(super) is_from_commit: Derived<bool>,
    /// The position is the result of a reset, and must be [committed first](super::start).
    pub(super) awaits_commit: Derived<bool>,
    pub(super) reset_cause: Derived<Option<ResetCause>>,
    pub(super) paused: bool,
    pub(super) size: PartitionSize,
    /// The request that has custody in the current epoch.
    pub(super) custody: Custody,
    /// The partition should be fetched without delay, because it has just become fetchable or has
    /// just returned records on lane 2. If lane 1 is busy, lane 2 fetches it with a maximum wait of
    /// zero. The next request for the partition clears the flag.
    pub(super) eager: bool,
    /// The partition's last request on lane 2 failed, so the partition waits for lane 1. That keeps
    /// a broken second connection from being retried endlessly. Lane 2 is tried again after an
    /// event such as a seek or a resume.
    pub(super) quick_failed: bool,
    /// The partition was in a request since the watchdog's last check.
    pub(super) asked: bool,
    /// The partition got a Fetch error and has had no successful response since. Only lane 2
    /// fetches it, because a broker responds to an error at once, which would cut short lane 1's
    /// long poll for the healthy partitions. The same applies to a position beyond the last stable
    /// offset.
    pub(super) is_recovering: bool,
    /// The partition's queue may hold a temporary error, such as a missing leader, which is removed
    /// undelivered if a fetch succeeds first.
    pub(super) has_transient_error: bool,
    /// The partition is not fetched before this time.
    pub(super) backoff_until: Option<Instant>,
    /// The end of its latest backoff for a [quota](super::sizing). That one counts as a lack of
    /// credit, so it keeps the fetch session.
    pub(super) yields_until: Derived<Option<Instant>>,
    /// The number of consecutive errors.
    pub(super) failures: u32,
    /// Only the diagnostic report reads this. It is boxed, because healthy partitions have none.
    pub(super) fetch_failures: Derived<Option<Box<FetchFailures>>>,
    /// The partition has an unreadable batch. Nothing after it is fetched until the application
    /// seeks.
    pub(super) blocked: bool,
    pub(super) queue: VecDeque<Item<D>>,
    /// The bytes in `queue`, which are compared with the partition's credit.
    pub(super) queued_bytes: u64,
    /// The first completed fetch in `queue` was leased to the reader and then put back, after a
    /// pause or a seek. Evicting it may free no memory, because the reader or the application may
    /// still hold some of its records.
    pub(super) requeued: bool,
    /// The bytes that are leased to the reader and not finished yet.
    pub(super) leased_bytes: u64,
    /// The reader holds unread records of the partition.
    pub(super) held_by_reader: bool,
    /// The partition is already in the machine's queue of partitions that have records or an error
    /// for the reader.
    pub(super) listed: bool,
    /// The node that the partition is fetched from, according to the planner's latest partition
    /// lists. It is `None` if no list contains the partition, and after a leader or replica change
    /// until the planner offers a lane of the new node.
    pub(super) home: Option<NodeId>,
    /// The partition's leader epoch as the planner last reported it, or -1 if unknown.
    pub(super) leader_epoch: i32,
    /// The follower that the partition is fetched from, if any.
    pub(super) replica: Option<Replica>,
    /// The watermarks that the leader reported when it redirected the consumer to a follower. They
    /// are kept because a lagging follower reports lower ones, which would understate the end of
    /// the partition.
    pub(super) leader_end: Option<LeaderEnd>,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    /// The sequence number of the last Fetch response that had records for the partition. It lets a
    /// request list the least recently served partitions first.
    pub(super) served: u64,
    /// The partition is already in the list of modified partitions, so it need not be added again.
    /// Lane 1's next Fetch request is derived from the previous one by updating only the partitions
    /// in that list.
    pub(super) changed: Derived<bool>,
}

impl<D> Partition<D> {
    /// Removes a temporary error, such as a missing leader, from the partition's queue before the
    /// application has seen it. If the failure continues, the error is queued again later.
    pub(super) fn withdraw_transient_error(&mut self) {
        if std::mem::take(&mut self.has_transient_error) {
            self.queue.retain(|item| !matches!(item, Item::Error(_)));
        }
    }

    pub(super) fn new(
        name: TopicPartition,
        epoch: FetchEpoch,
        position: Position,
        size: PartitionSize,
    ) -> Self {
        Self {
            name,
            epoch,
            data_epoch: epoch,
            position,
            offset_epoch: None,
            validity: Validity::Valid,
            is_from_commit: Derived(false),
            awaits_commit: Derived(false),
            reset_cause: Derived(None),
            paused: false,
            size,
            custody: Custody::Free,
            eager: true,
            quick_failed: false,
            asked: false,
            is_recovering: false,
            has_transient_error: false,
            backoff_until: None,
            yields_until: Derived(None),
            failures: 0,
            fetch_failures: Derived(None),
            blocked: false,
            queue: VecDeque::new(),
            queued_bytes: 0,
            requeued: false,
            leased_bytes: 0,
            held_by_reader: false,
            listed: false,
            home: None,
            leader_epoch: -1,
            replica: None,
            leader_end: None,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            served: 0,
            changed: Derived(false),
        }
    }

    /// Whether the partition's credit has no room for another fetch. The credit is normally two
    /// fetches.
    pub(super) fn is_at_credit(&self) -> bool {
        self.size.is_at_credit(self.queued_bytes, self.leased_bytes)
    }

    /// Whether a request may include the partition, given the request that has custody of it.
    pub(super) fn readiness(&self, holder: Option<TicketId>) -> Readiness {
        if self.paused
            || self.blocked
            || self
                .backoff_until
                .is_some_and(|until| Some(until) != self.yields_until.0)
        {
            return Readiness::Excluded;
        }
        if !matches!(self.validity, Validity::Valid) || self.awaits_commit.0 {
            return Readiness::Excluded;
        }
        let Position::At(offset) = self.position else {
            return Readiness::Excluded;
        };
        if let Some(ticket) = holder {
            Readiness::Held(ticket)
        } else if self.is_at_credit() || self.backoff_until.is_some() {
            Readiness::AtCredit
        } else {
            Readiness::Ready(offset)
        }
    }

    /// Whether the partition has undelivered records, in its queue or in the reader's lease.
    pub(super) fn is_buffered(&self) -> bool {
        self.queued_bytes > 0 || self.leased_bytes > 0
    }

    /// Whether the partition has buffered records, or the reader still holds a lease on it, even
    /// one that counts as zero bytes.
    pub(super) fn has_unread(&self) -> bool {
        self.is_buffered() || self.held_by_reader
    }

    /// Builds the effect that reports a known truncation, for a jump of the position.
    pub(super) fn truncation(&self) -> Option<Effect<D>> {
        let Position::At(offset) = self.position else {
            return None;
        };
        let end = match self.validity {
            Validity::Diverged(end) => end,
            Validity::Asked { divergence, .. } => Some(divergence?),
            Validity::Valid => return None,
        };
        let name = self.name.clone();
        Some(Effect::Truncated { name, offset, end })
    }

    /// Returns the Fetch response that the partition's newest buffered records came from.
    pub(super) fn newest_origin(&self) -> Option<Origin> {
        self.queue.iter().rev().find_map(|item| match item {
            Item::Data(completed) => Some(completed.origin),
            Item::Error(_) => None,
        })
    }

    /// Builds the effect that publishes the partition's watermarks. If a lagging follower reported
    /// lower ones than the leader did, the leader's are used.
    pub(super) fn watermarks(&self, id: PartitionId) -> Effect<D> {
        let (high, stable) = self
            .leader_end
            .map_or((-1, -1), |end| (end.high_watermark, end.last_stable_offset));
        Effect::Watermarks {
            partition: id,
            high_watermark: self.high_watermark.max(high),
            last_stable_offset: self.last_stable_offset.max(stable),
            log_start_offset: self.log_start_offset,
        }
    }

    /// Frees the partition from the custody of whichever request has it.
    pub(super) fn release(&mut self) {
        // If a request had custody, the partition is recorded as recently requested. Otherwise the
        // watchdog's next check could wrongly find that it has had no Fetch request.
        self.asked |= self.custody != Custody::Free;
        self.custody = Custody::Free;
    }

    /// Makes requests in flight stale, and frees the partition to be fetched under the new epoch.
    pub(super) fn invalidate_requests(&mut self, epoch: FetchEpoch) {
        self.epoch = epoch;
        self.release();
        self.eager = true;
        self.backoff_until = None;
        self.failures = 0;
        self.is_recovering = false;
    }

    /// Moves the position. Requests in flight and all buffered or leased records become stale.
    pub(super) fn jump(&mut self, epoch: FetchEpoch, position: Position) {
        self.invalidate_requests(epoch);
        self.data_epoch = epoch;
        self.size.interrupted();
        self.position = position;
        self.is_from_commit.0 = false;
        self.awaits_commit.0 = false;
        self.reset_cause.0 = None;
        self.offset_epoch = None;
        self.validity = Validity::Valid;
        self.blocked = false;
        self.queue.clear();
        self.requeued = false;
        self.queued_bytes = 0;
        self.leased_bytes = 0;
        self.held_by_reader = false;
    }
}
