//! The scheduler's state of one partition.
//!
//! A partition's unfinished records are kept in *segments*, which are arrays of entries with one
//! buffer for the bytes of the small records. A finished record's entry stays until its whole
//! segment is freed or compacted. A record is *staged* from the end of its last handler call until
//! its outputs are durable. A *slot* is the right to run one of a route's concurrent handler calls.
//! A *permit* is the retry budget's consent to one call that is likely to fail. A *probe* is a call
//! that tests whether an outage has ended. The *overdraft* is the one record that the processor may
//! hold beyond its memory budget.
//!
//! A record is *fresh* if it waits for its first attempt, and no earlier record of its key blocks
//! it. A partition's *gate* limits which of its records may start while outputs fill the memory. A
//! *sink* is a handler that stores batches with records of any partitions, and its calls are
//! *writes*. A *drain* is the time in which a partition's calls may end before it is released. A
//! *deferred* record is an overdraft that was dropped from memory, and will be read again. A record
//! is *stale* if the consumer's position has jumped back since its admission, so that no commit
//! depends on it.

use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::acquisition::Acquired;
use super::admission::DeferredRecord;
use super::delay::Delay;
use super::drain::Closing;
use super::ends::End;
use super::rounds::Backlog;
use super::staging::{Backpressure, Objects, Stage};
use super::work::Purpose;
use super::{Limits, RouteId, Wait};
use crate::budget::Budget;
use crate::queue::{Batch, PendingRecord, Queue};
use crate::retries::{Attempt, PartitionRetries};
use crate::segments::{Receipt, Segments, Stored};
use crate::tracker::Tracker;

/// The least slot time of a call, so that partitions take turns even if the clock does not advance.
const SHORTEST_CALL: Duration = Duration::from_nanos(100);

/// Finished records may take one part in this many of a partition's memory before the others are
/// copied out of their segments.
const WASTE: u64 = 32;

/// One partition's state. It outlives its assignment while handlers are running, so that they keep
/// their keys if the partition is assigned again.
#[derive(Debug)]
pub(super) struct Partition<T> {
    pub(super) name: TopicPartition,
    /// The scheduler's id of the partition's topic.
    pub(super) topic: usize,
    pub(super) route: RouteId,
    pub(super) assigned: Assigned,
    /// How often the partition was revoked, which identifies its current assignment.
    pub(super) revocations: u64,
    /// The records that wait for a call, except those in backoff.
    pub(super) queue: Queue<T>,
    /// The partition's permits, and the counts of its failed records.
    pub(super) retries: PartitionRetries,
    /// The records that are waiting, running or in backoff.
    pub(super) pending: usize,
    /// What the partition counts against the budget.
    pub(super) bytes: u64,
    /// The part of `bytes` that finished records take in segments with unfinished ones.
    waste: u64,
    /// The running calls that have records of the partition.
    pub(super) running: usize,
    /// What a share group knows about the partition's records; unused in a consumer group.
    pub(super) acquired: Acquired,
    /// The running calls that are [detached](super::Scheduler::detach).
    pub(super) detached: usize,
    /// The counts and the state of the staged records.
    pub(super) stage: Stage,
    /// The staged records that their entries in the segments cannot describe.
    pub(super) objects: Objects<T>,
    /// The open transactions that include the partition.
    pub(super) selections: usize,
    /// Until when a drain lets the partition start calls.
    pub(super) closing: Option<Closing>,
    /// The fetched size of the batch that the consumer has partly delivered.
    pub(super) batch_bytes: u64,
    /// For how long the partition has used slots. Simultaneous calls count once.
    pub(super) slot_time: Duration,
    /// The moving average of the durations of the partition's calls.
    pub(super) call_time: Option<Duration>,
    /// When a record last finished or had its first attempt, other than as a probe.
    pub(super) advanced_at: Option<Instant>,
    // The rest is derived by `Scheduler::refresh`.
    /// Why none of the partition's records is ready.
    pub(super) wait: Option<Wait>,
    pub(super) gate: Backpressure,
    /// The partition has a claim to a slot, or a running call.
    pub(super) is_active: bool,
    /// The records that the partition contributes to `Route::fresh`.
    pub(super) counted_fresh: usize,
}

/// What a revocation forgets.
#[derive(Debug, Default)]
pub(super) struct Assigned {
    /// `None` while the partition is not assigned.
    pub(super) tracker: Option<Tracker>,
    /// Whether records may start. A drain or a shutdown closes the partition.
    pub(super) is_open: bool,
    /// The scheduler has paused the partition in the consumer, which is not the application's
    /// pause.
    pub(super) is_paused: bool,
    /// The partition is being handed back, so it takes no more records, and a sink writes those
    /// that it has without waiting.
    pub(super) is_draining: bool,
    /// Where the partition stops under `until_end`.
    pub(super) end: End,
    pub(super) delay: Delay,
    /// The receipt and the error of the partition's lowest failing record.
    pub(super) last_error: Option<(Receipt, String)>,
    /// Whether the consumer has fetched records of the partition that it has yet to deliver.
    pub(super) backlog: Backlog,
    /// The scheduler's sequence number when the partition last took records.
    pub(super) served: u64,
    /// The memory for the partition's next record, if that did not fit.
    pub(super) needed: Option<u64>,
    /// The partition's place in the queue for the overdraft.
    pub(super) claim: Option<u64>,
    pub(super) deferred: Option<DeferredRecord>,
    /// The highest finished offset, and the time of the latest finish.
    pub(super) last_finish: Option<(i64, Instant)>,
}

impl<T> Partition<T> {
    pub(super) fn new(
        name: TopicPartition,
        topic: usize,
        route: RouteId,
        queue: Queue<T>,
        retries: PartitionRetries,
    ) -> Self {
        Self {
            name,
            topic,
            route,
            assigned: Assigned::default(),
            revocations: 0,
            queue,
            retries,
            pending: 0,
            bytes: 0,
            waste: 0,
            running: 0,
            acquired: Acquired::default(),
            detached: 0,
            stage: Stage::default(),
            objects: Objects::new(),
            selections: 0,
            batch_bytes: 0,
            slot_time: Duration::ZERO,
            call_time: None,
            advanced_at: None,
            wait: Some(Wait::Closed),
            closing: None,
            gate: Backpressure::Open,
            is_active: false,
            counted_fresh: 0,
        }
    }

    pub(super) const fn tracker(&self) -> Option<&Tracker> {
        self.assigned.tracker.as_ref()
    }

    /// The entries of the partition's unfinished and stale records.
    pub(super) fn stored(&self) -> impl Iterator<Item = Stored<'_>> {
        self.tracker()
            .into_iter()
            .flat_map(Tracker::all)
            .flat_map(|all| all.from(0))
    }

    /// Updates the budget with the memory that finished records still take in the segments.
    #[inline]
    pub(super) fn charge_waste(&mut self, budget: &mut Budget) {
        let waste = self
            .tracker()
            .map_or(0, |tracker| tracker.all().map(Segments::waste).sum());
        budget.release(&mut self.bytes, self.waste);
        self.waste = waste;
        budget.charge(&mut self.bytes, waste);
    }

    /// Frees the memory of finished records, if they take enough to be worth copying the unfinished
    /// ones into new segments.
    pub(super) fn compact(&mut self, budget: &mut Budget) {
        let is_wasteful = self.waste > self.bytes / WASTE;
        for segments in self.assigned.tracker.iter_mut().flat_map(Tracker::all_mut) {
            // A tombstone here is the entry of a finished record that had its own allocation.
            // `waste` does not count those, and the budget allows for only one per unfinished
            // record.
            if is_wasteful || segments.excess_tombstones() > 0 {
                segments.compact();
            }
        }
        self.charge_waste(budget);
    }

    /// The records in memory, including the staged ones.
    pub(super) const fn records(&self) -> usize {
        self.pending + self.stage.count
    }

    /// Whether one of the partition's records is in a handler, or waits for the acknowledgement of
    /// a write.
    pub(super) fn is_busy(&self) -> bool {
        self.running > 0 || self.stage.writing > 0
    }

    /// Whether this reception of the record has not finished, and no rewind or revocation has made
    /// it stale.
    pub(super) fn is_unfinished(&self, receipt: Receipt) -> bool {
        self.tracker()
            .is_some_and(|tracker| tracker.is_unfinished(receipt))
    }

    /// Ends the assignment, and returns the waiting records. The records in a call or in backoff
    /// are not among them.
    pub(super) fn revoke(&mut self) -> impl Iterator<Item = PendingRecord<T>> + use<T> {
        self.assigned = Assigned::default();
        self.revocations += 1;
        self.objects.clear();
        self.retries.revoke();
        self.queue.take_all()
    }

    /// Whether the partition takes records when it has room.
    #[inline]
    pub(super) fn is_reading(&self) -> bool {
        self.assigned.is_open && !self.assigned.is_draining && self.may_read() && !self.is_delayed()
    }

    /// How many more records the partition's commit metadata allows. It is `usize::MAX` if the
    /// metadata sets no limit.
    #[inline]
    pub(super) fn metadata_room(&self, limits: &Limits) -> usize {
        /// A full partition waits for room for more than `limit / STEP` records, or each finished
        /// record would cause an intake round.
        const STEP: usize = 256;
        let (Some(limit), Some(tracker)) = (limits.binding_metadata, &self.assigned.tracker) else {
            return usize::MAX;
        };
        match tracker.room(limit) {
            room if room > limit / STEP => room,
            // Only a new record's success can pay for more room.
            room @ 1.. if self.retries.awaits_success() => room,
            // A single record overtakes nothing, so it needs no metadata.
            _ if self.pending + self.stage.writing == 0 => 1,
            _ => 0,
        }
    }

    /// Whether the partition's next record is not due yet.
    #[inline]
    pub(super) const fn is_delayed(&self) -> bool {
        self.assigned.delay.until.is_some()
    }

    #[inline]
    pub(super) fn is_deferred_in_backoff(&self) -> bool {
        self.assigned
            .deferred
            .is_some_and(|record| record.retry_at.is_some())
    }

    /// The first attempts that may start.
    pub(super) fn startable_fresh(&self) -> usize {
        match self.gate {
            Backpressure::Open if self.retries.allows_first_attempt() => self.queue.fresh(),
            Backpressure::OldestFresh => 1,
            Backpressure::Open | Backpressure::OldestRetry | Backpressure::Closed => 0,
        }
    }

    /// Whether a retry lacks nothing but its permit.
    pub(super) const fn has_due_retry(&self) -> bool {
        matches!(self.gate, Backpressure::Open | Backpressure::OldestRetry)
            && self.queue.has_retry()
    }

    /// Whether the retry that the gate lets pass is hurried, to make room.
    fn is_retry_hurried(&self) -> bool {
        self.queue.hurried_retry().is_some_and(|hurried| {
            self.gate == Backpressure::Open || self.queue.oldest_retry() == Some(hurried)
        })
    }

    pub(super) fn has_startable_retry(&self) -> bool {
        self.has_due_retry() && (self.retries.allows_retry() || self.is_retry_hurried())
    }

    /// Takes the retry that [may start](Self::has_startable_retry).
    pub(super) fn pop_retry(&mut self) -> Option<Batch<T>> {
        if !self.is_retry_hurried() {
            self.retries.spend(Attempt::Retry);
        }
        match self.gate {
            Backpressure::OldestRetry => self.queue.pop_oldest_retry(),
            _ => self.queue.pop_retry(),
        }
    }

    /// Takes the records of the next call. A retry goes first, because the retry budget has already
    /// made it wait for its turn. `has_rate` says that a rate limit applies.
    #[inline]
    pub(super) fn pop(&mut self, batch_size: usize, has_rate: bool) -> Option<(Batch<T>, Purpose)> {
        // A probe takes the newest record that can start.
        if self.retries.is_probing() {
            self.queue.examine(usize::MAX);
        }
        if self.gate == Backpressure::OldestFresh {
            return Some((self.queue.pop_single()?, Purpose::FirstAttempt));
        }
        if self.has_startable_retry() {
            return Some((self.pop_retry()?, Purpose::Retry));
        }
        // `newest` is the index of the last fresh record. Without one, nothing can start.
        let newest = self.startable_fresh().checked_sub(1)?;
        let batch = match batch_size {
            1 if self.retries.is_probing() => self.queue.pop_nth(newest),
            // Under a rate limit, one key's backlog would otherwise get all calls.
            1 if has_rate => self.queue.pop_alternating(),
            1 => self.queue.pop_single(),
            _ => self.queue.pop_fresh(batch_size),
        };
        self.retries.spend(Attempt::First);
        Some((batch?, Purpose::FirstAttempt))
    }

    /// Adds a call to the partition's slot time. A call counts for at least `spacing`, the time for
    /// which it uses up a rate limit. Otherwise a partition with short calls would get the whole
    /// limit.
    pub(super) fn charge_slot(&mut self, duration: Duration, spacing: Duration) {
        // Simultaneous calls count once, so each adds only its part.
        let share = match self.running - self.detached {
            0 | 1 => duration,
            calls => duration / u32::try_from(calls).unwrap_or(u32::MAX),
        };
        self.slot_time += share.max(spacing).max(SHORTEST_CALL);
    }

    /// Stops counting a call as running, and gives its duration a weight of an eighth in the mean.
    pub(super) fn end_call(&mut self, duration: Duration) {
        let mean = self.call_time.unwrap_or(duration);
        let mean = mean.as_nanos() as u64;
        let latest = duration.as_nanos() as u64;
        self.call_time = Some(Duration::from_nanos(mean - mean / 8 + latest / 8));
        self.running -= 1;
    }

    pub(super) fn finish(&mut self, receipt: Receipt, now: Instant) {
        if let Some(tracker) = &mut self.assigned.tracker {
            tracker.finish(receipt);
        }
        self.advance(receipt, now);
    }

    /// Notes that the record needs no further call.
    pub(super) fn advance(&mut self, receipt: Receipt, now: Instant) {
        let offset = receipt.offset;
        let assigned = &mut self.assigned;
        assigned
            .last_error
            .take_if(|(failed, _)| *failed == receipt);
        let highest = assigned.last_finish.map_or(offset, |(highest, _)| highest);
        assigned.last_finish = Some((highest.max(offset), now));
        self.advanced_at = Some(now);
    }

    /// For how long the partition has not advanced; zero if it only waits for a slot.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        match self.advanced_at {
            Some(at) if self.is_busy() || self.counted_fresh == 0 => {
                now.saturating_duration_since(at)
            }
            _ => Duration::ZERO,
        }
    }
}
