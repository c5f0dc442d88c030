//! Decides how many records each partition takes from the consumer.
//!
//! The intake works in [rounds](super::rounds). It requests a [`quota`](Scheduler::quota) for each
//! partition that has leased records, admits what fits, and calls
//! [`end_round`](Scheduler::end_round). The rest stays with the consumer.
//!
//! A record that fits neither its partition's share nor the pool becomes the *overdraft*, of which
//! there is one at a time. The consumer's position stays before it. If it fails while another
//! partition needs the overdraft, its copy can therefore be dropped and made again later. Stuck
//! partitions thus cannot stop a healthy one, however large the records are.
//!
//! The terms of this module:
//!
//! - Each partition has a *share* of the memory budget, and the *pool* is the memory that any
//!   partition may use beyond its share.
//! - A partition's *lease* is its fetched records that the consumer has ready to deliver.
//! - A *route* is a set of partitions that share a handler and its limits.
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - A record is *fresh* if it waits for its first attempt, and no earlier record of its key blocks
//!   it.
//! - A *probe* is a call that tests whether an outage has ended.
//! - A route is *stopped* while it is paused or must wait.
//! - A *job* is a processor that stops at the end of its topics.

mod arrivals;

use std::time::Instant;

use buffer_actor::JumpCause;
use kafka_types::TopicPartition;

pub use self::arrivals::{Arrival, Incoming};
use super::changes::List;
use super::partition::Partition;
use super::rounds::Backlog;
use super::route::Route;
use super::{Due, Limits, LogView, Scheduler, Source, Wait};
use crate::budget::Budget;
use crate::queue::PendingRecord;
use crate::retries::Attempts;
use crate::segments::Receipt;
use crate::tracker::Position;

/// The most that a partition may take from the consumer in one intake round.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Quota {
    /// The record limit, which is exceeded only to finish a decompressed batch.
    pub records: usize,
    /// The limit that such a batch must not exceed either.
    #[doc(hidden)]
    pub max_records: usize,
    /// The memory that those records may take.
    pub bytes: u64,
    /// The records that the partition may take, if its route has a delay.
    pub due: Option<Due>,
}

/// The decision about a record that exceeds its partition's quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Oversized {
    /// Let the consumer deliver the record.
    Deliver,
    /// Pass a copy to [`Scheduler::admit_overdraft`], and leave the record with the consumer.
    Overdraw,
    /// Leave the record with the consumer until there is room.
    Wait,
}

/// The bytes that a partition may add, from its share and from the pool.
struct MemoryRoom {
    /// The size of the largest record that fits.
    total: u64,
    /// The part of `total` that one round may take, which leaves some of the pool to the round's
    /// other partitions.
    round: u64,
}

/// The one record beyond the budget. Its partition has no other pending record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Overdraft {
    /// The id of the record's partition.
    pub(super) partition: usize,
    /// The number of the record's receipt.
    pub(super) number: u64,
    /// The record's size, which the budget does not count.
    pub(super) bytes: u64,
    /// The end of the record's latest backoff.
    pub(super) retry_at: Option<Instant>,
    /// The consumer's position has jumped since the record was admitted, so the consumer will not
    /// offer it as the same record again.
    is_passed: bool,
}

/// A failed overdraft whose copy was dropped. The consumer offers the record again, and it then
/// continues with its attempts.
#[derive(Debug, Clone, Copy)]
pub(super) struct DeferredRecord {
    receipt: Receipt,
    attempts: Attempts,
    /// The end of the record's backoff; `None` once that has passed.
    pub(super) retry_at: Option<Instant>,
}

impl Route {
    /// A partition takes records while it has fewer fresh ones than this. A whole poll lets the
    /// copying overlap with the handling.
    #[inline]
    fn low_water(&self, limits: &Limits) -> usize {
        self.enough().max(limits.poll_records)
    }
}

impl<T> Partition<T> {
    /// Whether the partition has less than its part of the records that are [enough](Route::enough)
    /// for its route. The partitions that claim a slot have equal parts, and a part is at least one
    /// batch.
    pub(super) fn is_running_low(&self, routes: &[Route]) -> bool {
        let fresh = self.queue.fresh();
        let route = &routes[self.route.0];
        fresh < route.batch_size
            || fresh.saturating_mul(route.slot_claims.len().max(1)) < route.enough()
    }

    /// The room that the partition waits for. It continues only with room for more than one record,
    /// so that each finished record does not cause a round. Returns `None` if no record has failed
    /// to fit.
    #[inline]
    pub(super) fn awaited_bytes(&self, budget: &Budget) -> Option<u64> {
        let needed = self.assigned.needed?;
        let share = budget.share();
        let awaited = if self.records() == 0 {
            needed
        } else if self.retries.awaits_success() {
            // Only a new record's success can pay for more room.
            needed
        } else if self.assigned.is_paused {
            // The partition's batch must be fetched again, which is not worthwhile for a small part
            // of it.
            needed.max((self.batch_bytes / 4).clamp(share / 4, share))
        } else {
            needed.max(share / 4)
        };
        Some(awaited)
    }
}

impl<T> Scheduler<T> {
    /// The bytes that the partition may add now. Only a partition that is running low may use the
    /// pool: reading ahead is no reason for it, and a stopped route would only keep the pool from
    /// the others.
    fn room(&self, id: usize) -> MemoryRoom {
        let partition = &self.partitions[id];
        let route = self.route_of(id);
        let budget = &self.budget;
        // The running calls will fill this part of the share.
        let promised = self
            .expected_bytes(id)
            .unwrap_or(0)
            .saturating_mul(partition.running as u64);
        let reserved = budget.reserved(partition.bytes.saturating_add(promised));
        let left = if partition.is_running_low(&self.routes) && !route.is_stopped() {
            self.pool_left_by(id)
        } else {
            budget.pool()
        };
        // A partition with few records may use the whole pool, but thousands of those would fill it
        // with records that only wait. Outputs would then find no room, and each transaction would
        // commit a few records and reopen the gates of all partitions.
        let may_crowd_pool = partition.records() < route.enough()
            && (route.fresh >= route.low_water(&self.limits)
                || (route.has_outputs && partition.stage.count == 0));
        let left_by_round = if may_crowd_pool {
            left.max(budget.pool() / 2)
        } else {
            left
        };
        MemoryRoom {
            total: reserved + budget.pool_free().saturating_sub(left),
            // One round takes at most half of what the partition may use of the pool.
            round: reserved + budget.pool_free().saturating_sub(left_by_round) / 2,
        }
    }

    /// The part of the pool that the partition must leave to work that can run.
    ///
    /// Records that wait for a key, a batch or a write would otherwise fill the pool. Another
    /// partition could then not fill the slots, and the outputs of the waiting records themselves
    /// would find no room.
    pub(super) fn pool_left_by(&self, id: usize) -> u64 {
        let partition = &self.partitions[id];
        let route = self.route_of(id);
        // A batch can be larger than the memory, so only a route without neighbours may use
        // everything to fill one. `needed` is the number of records that keep the slots busy.
        let needed = if self.routes.len() == 1 {
            route.enough()
        } else {
            2 * route.concurrency()
        };
        // Below this many records, the partition may use the whole pool.
        let fewest = if route.has_outputs { 1 } else { needed };
        if route.has_outputs && partition.queue.fresh() > 0 && !partition.retries.is_probing() {
            // The records that are ready need the pool for their outputs.
            self.budget.pool()
        } else if partition.records() < fewest {
            0
        } else if route.has_outputs && partition.pending < needed {
            // Inputs that left the pool short would make the partition wait for the write of each
            // single record.
            self.budget.pool() / 8
        } else if route.has_outputs || partition.detached > 0 || self.staging.has_outputs() {
            self.budget.pool() / 2
        } else {
            self.budget.pool() / 8
        }
    }

    /// Whether the partition has room for a record of this size.
    pub(super) fn fits(&self, id: usize, bytes: u64) -> bool {
        bytes <= self.room(id).total
    }

    pub(super) fn holds_overdraft(&self, id: usize) -> bool {
        self.overdraft
            .is_some_and(|overdraft| overdraft.partition == id)
    }

    /// Lets another record be the overdraft, if this one is. Returns its size, or else 0.
    #[inline]
    pub(super) fn end_overdraft(&mut self, record: &PendingRecord<T>) -> u64 {
        let ended = self
            .overdraft
            .take_if(|overdraft| overdraft.number == record.receipt.number);
        ended.map_or(0, |overdraft| overdraft.bytes)
    }

    /// Whether a record may become the overdraft. That requires that there is none, or that the
    /// present one can be dropped: it is in no call or write, and it waits for a retry or for its
    /// stopped route.
    pub(super) fn can_overdraw(&self) -> bool {
        self.overdraft.is_none_or(|overdraft| {
            let partition = &self.partitions[overdraft.partition];
            let is_ready = partition.queue.fresh() > 0 || partition.retries.allows_retry();
            !partition.is_busy() && (!is_ready || self.route_of(overdraft.partition).is_stopped())
        })
    }

    /// Whether memory or the commit metadata keeps the partition from taking records.
    pub(super) fn is_full(&self, id: usize) -> bool {
        let partition = &self.partitions[id];
        if self.holds_overdraft(id)
            || partition.is_deferred_in_backoff()
            || partition.metadata_room(&self.limits) == 0
        {
            return true;
        }
        // A record that does not fit can still become the overdraft of an empty partition.
        partition.awaited_bytes(&self.budget).is_some_and(|bytes| {
            !self.fits(id, bytes)
                && (partition.records() > 0
                    || self.route_of(id).is_stopped()
                    || !self.can_overdraw())
        })
    }

    /// Whether the partition should take records now. One that an outage has stopped reads ahead,
    /// so that probes can reach keys behind the failing ones.
    pub(super) fn wants_records(&self, id: usize) -> bool {
        let partition = &self.partitions[id];
        partition.is_reading()
            && (partition.queue.fresh() < self.route_of(id).low_water(&self.limits)
                || partition.retries.is_probing())
            && !self.is_full(id)
    }

    /// Wakes the intake if the partition needs a round or a resume. Returns whether the partition
    /// has run out of records and expects more from the next round.
    pub(super) fn request_records(&mut self, id: usize) -> bool {
        let partition = &self.partitions[id];
        // A round is unnecessary if the consumer has no records of the partition. A paused
        // partition may need a resume even then.
        if (partition.assigned.backlog == Backlog::None && !partition.assigned.is_paused)
            || !self.wants_records(id)
        {
            return false;
        }
        // `park` may have stopped the consumer from offering the partition's records.
        self.recall_lease(id);
        let partition = &self.partitions[id];
        if partition.assigned.is_paused {
            if self.partitions[id].is_running_low(&self.routes) {
                self.set_paused(id, false);
            }
            return false;
        }
        let is_empty = partition.queue.len() == 0;
        // While the route has many fresh records, the handlers have enough to do until the next
        // periodic round.
        self.is_intake_due |=
            is_empty || self.route_of(id).fresh < self.route_of(id).low_water(&self.limits);
        // New records could not start during an outage, or while unacknowledged writes fill the
        // memory.
        is_empty && !partition.retries.is_probing() && partition.wait != Some(Wait::SideWrites)
    }

    /// Whether the intake should begin a round.
    pub const fn is_intake_due(&self) -> bool {
        self.is_intake_due
    }

    /// Whether the handlers have more records than they can start. In a consumer group, one such
    /// route suffices, and a paused route counts too.
    pub fn is_saturated(&self) -> bool {
        match self.limits.source {
            Source::Log => self
                .routes
                .iter()
                .any(|route| route.fresh >= route.enough() || route.is_paused()),
            Source::ShareGroup => self.vacancies() == 0,
        }
    }

    /// Returns how much a partition with leased records may take in this round; `None` if it takes
    /// nothing. `batch_bytes` is the fetched size of the batch that the consumer has begun to
    /// deliver.
    ///
    /// `view` is called only if its route has a delay, so other routes read no clock.
    pub fn quota(
        &mut self,
        name: &TopicPartition,
        batch_bytes: u64,
        view: impl FnOnce() -> LogView,
    ) -> Option<Quota> {
        let id = *self.by_name.get(name)?;
        let due = self.due(id, view);
        self.set_backlog(id, Backlog::Offered);
        self.changes.add(id);
        self.partitions[id].batch_bytes = batch_bytes;
        if !self.wants_records(id) {
            self.derive(id);
            return None;
        }
        // If the next record still does not fit, `oversized` notes its size again.
        self.partitions[id].assigned.needed = None;
        let route = self.route_of(id);
        let limits = &self.limits;
        let max_records = self.partitions[id].metadata_room(&self.limits);
        Some(Quota {
            max_records,
            records: limits.poll_records.max(route.batch_size).min(max_records),
            bytes: self.room(id).round,
            due,
        })
    }

    /// Compares the commit from which a partition was taken over with its log end. Returns whether
    /// its ranges were discarded.
    #[doc(hidden)]
    pub fn check_log_end(&mut self, name: &TopicPartition, end: Position) -> bool {
        let Some(&id) = self.by_name.get(name) else {
            return false;
        };
        self.changes.add(id);
        let tracker = self.partitions[id].assigned.tracker.as_mut();
        tracker.is_some_and(|tracker| tracker.check_log_end(end))
    }

    /// Applies a jump of the consumer's position. A jump is a change that no record explains, such
    /// as a seek, a reset or a truncation.
    pub fn follow(&mut self, name: &TopicPartition, to: Position, cause: JumpCause) {
        let Some(&id) = self.by_name.get(name) else {
            return;
        };
        self.changes.add(id);
        let partition = &mut self.partitions[id];
        let bound = partition.bound();
        let Some(tracker) = &mut partition.assigned.tracker else {
            return;
        };
        // The consumer may have delivered records after a job's end, which were dropped. Following
        // its position would commit them although no handler has seen them.
        if tracker.next_offset() == Some(bound) && to.offset >= bound && cause == JumpCause::Lookup
        {
            return tracker.follow(Position::new(bound, to.leader_epoch), cause);
        }
        // After a rewind, offsets that were already read are read again, possibly from another log.
        let is_rewind = tracker.next_offset() > Some(to.offset) || cause == JumpCause::NewTopic;
        tracker.follow(to, cause);
        // The consumer never delivered the deferred record. After the jump, that record is either
        // skipped or offered as a new one.
        if let Some(deferred) = partition.assigned.deferred.take() {
            tracker.finish(deferred.receipt);
        }
        let assigned = &mut partition.assigned;
        // These values describe records from before the jump.
        assigned.needed = None;
        assigned.claim = None;
        assigned.last_finish = None;
        assigned.last_error = None;
        self.revision += 1;
        // No commit depends on the records from before a rewind, so those that wait for a
        // transaction are dropped.
        self.prune_stage(id);
        self.delays.reset(id, &mut self.partitions[id], is_rewind);
        if is_rewind {
            self.reset_end(id);
        }
        if let Some(overdraft) = self
            .overdraft
            .as_mut()
            .filter(|overdraft| overdraft.partition == id)
        {
            overdraft.is_passed = true;
        }
        self.refresh(id);
    }

    /// The consumer has delivered all records before `to`.
    pub fn advance(&mut self, name: &TopicPartition, to: Position) {
        let Some(&id) = self.by_name.get(name) else {
            return;
        };
        let partition = &mut self.partitions[id];
        let offset = to.offset.min(partition.bound());
        let Some(tracker) = &mut partition.assigned.tracker else {
            return;
        };
        tracker.advance(Position { offset, ..to });
        self.changes.add(id);
        // Compaction has removed a deferred record that the position has passed.
        let deferred = &mut partition.assigned.deferred;
        if let Some(gone) = deferred.take_if(|record| record.receipt.offset < offset) {
            tracker.finish(gone.receipt);
        }
    }

    /// Decides about the partition's next record, which needs more `bytes` than its quota allows.
    pub fn oversized(
        &mut self,
        name: &TopicPartition,
        offset: i64,
        leader_epoch: Option<i32>,
        key: Option<&[u8]>,
        bytes: u64,
        now: Instant,
    ) -> Oversized {
        let Some(&id) = self.by_name.get(name) else {
            return Oversized::Wait;
        };
        // Freeing the memory of finished records may make room.
        self.partitions[id].compact(&mut self.budget);
        let partition = &self.partitions[id];
        let deferred = partition.assigned.deferred;
        let tracker = partition.tracker();
        let is_deferred = deferred.is_some_and(|record| record.receipt.offset == offset);
        let is_known = tracker.is_some_and(|tracker| tracker.is_known(offset, leader_epoch, key));
        // A record that needs no call, or is beyond a job's end, is dropped and takes no memory.
        // The quota is only a part of the room, so the record may also fit after all.
        if (is_known && !is_deferred) || offset >= partition.bound() || self.fits(id, bytes) {
            return Oversized::Deliver;
        }
        // Only an empty partition may claim the overdraft. Any other frees memory when its records
        // finish.
        if partition.records() == 0 && !self.route_of(id).is_stopped() {
            self.sequence += 1;
            let assigned = &mut self.partitions[id].assigned;
            let claim = *assigned.claim.get_or_insert(self.sequence);
            self.changes.add_to(List::Waiters, id);
            if self.can_overdraw() {
                let Some(earlier) = self.claimant_before(claim) else {
                    self.defer_overdraft();
                    return Oversized::Overdraw;
                };
                // An earlier claim goes first, so its partition gets a turn in the next round.
                self.recall_lease(earlier);
            }
        }
        let partition = &mut self.partitions[id];
        partition.assigned.needed = Some(bytes);
        // A partition that has never started a record counts as stalling from now on.
        partition.advanced_at.get_or_insert(now);
        self.refresh(id);
        Oversized::Wait
    }

    /// Drops the copy of the overdraft if it cannot start, and keeps its attempts. The record stays
    /// unfinished, and the consumer offers it again.
    pub(super) fn defer_overdraft(&mut self) {
        let Some(overdraft) = self.overdraft else {
            return;
        };
        if !self.can_overdraw() {
            return;
        }
        let id = overdraft.partition;
        // The record is in backoff, or else it is the only one in its partition's queue.
        let in_backoff = overdraft
            .retry_at
            .and_then(|due| self.retries.take_backoff(due, overdraft.number));
        let queue = &mut self.partitions[id].queue;
        let batch = in_backoff
            .or_else(|| queue.pop_retry())
            .or_else(|| queue.pop_nth(0));
        let Some(mut record) = batch.map(|batch| batch.first) else {
            return;
        };
        self.remove(id, &mut record);
        let partition = &mut self.partitions[id];
        match &mut partition.assigned.tracker {
            // The consumer will not offer this reception again, so it would hold the commits back
            // permanently.
            Some(tracker) if overdraft.is_passed => tracker.finish(record.receipt),
            tracker => {
                if let Some(tracker) = tracker {
                    tracker.unfinished.drop_record(record.receipt.number);
                }
                partition.assigned.deferred = Some(DeferredRecord {
                    receipt: record.receipt,
                    attempts: record.attempts(),
                    retry_at: overdraft.retry_at,
                });
            }
        }
        self.refresh(id);
    }
}
