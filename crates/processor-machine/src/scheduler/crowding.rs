//! Makes room in a partition that failures have nearly filled.
//!
//! A record is *stuck* if it has failed, or waits for a key that is failing. Stuck records cost the
//! healthy ones nothing until they exhaust the partition's memory or its commit metadata. A
//! partition is *crowded* when they are about to keep it from admitting or committing.
//!
//! The retry budget alone would let that happen whenever records fail faster than it retries them.
//! While other calls succeed, a crowded partition therefore *hurries* its oldest retry if that
//! record's end is near: the retry starts next, and needs no permit.
//!
//! With [`WhenFull::GiveUp`], it otherwise *sacrifices* its oldest failed record whose key has been
//! failing for [`GRACE`]: it hurries that, even out of a backoff, and makes the call the record's
//! last. Giving the record up without a call would lose those that an outage has left behind,
//! although they would succeed by now.
//!
//! A *permit* is the retry budget's consent to one call that is likely to fail. The *overdraft* is
//! the one record that the processor may hold beyond its memory budget. A key's *onset* is the time
//! of its first failure since its last success.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! partition's *gate* limits which of its records may start while outputs fill the memory. A *slot*
//! is the right to run one of a route's concurrent handler calls.

mod failures;
mod relief;

use std::time::{Duration, Instant};

pub(super) use self::failures::Failures;
use self::failures::{Failed, GiveUpStatus};
pub(super) use self::relief::Relief;
use super::dependency::Blame;
use super::partition::Partition;
use super::staging::Backpressure;
use super::{Fault, Mark, RouteId, Scheduler, Source, Work};
use crate::commit_metadata::room_for_holes;
use crate::queue::{Batch, Onset};
use crate::tracker::Tracker;

/// Stuck records crowd a partition at this fraction of its commit metadata. The rest is for the
/// records that pass them.
const METADATA_PART: (usize, usize) = (3, 4);

/// The stuck records of all partitions may take one part in this many of the memory. A member then
/// has room for those of another member too. It must read all of them before a record can succeed.
const STUCK_MEMORY_PARTS: u64 = 3;

/// Stuck records are the reason why a partition is full if they are this fraction of its records.
const FULL_PART: (usize, usize) = (2, 3);

/// A record's end is near if it has at most this many attempts left. Many more are a way to wait
/// for a recovery, like a deadline.
const FEW_ATTEMPTS: u32 = 16;

/// No record is given up early until its key has been failing for this long, so a shorter outage
/// costs none. The price is that a partition must hold the failures of this time, or else wait.
const GRACE: Duration = Duration::from_secs(10);

/// What a route does when failures are about to fill a partition.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// Each record keeps its attempts and its deadline, and later records wait for room.
    #[default]
    Wait,
    /// The oldest failed records are given up.
    GiveUp,
}

/// What is known about a call of one record that has failed, and will be retried.
#[derive(Debug, Clone, Copy)]
pub(super) struct Setback<'a> {
    pub(super) fault: Fault<'a>,
    /// Whether the failure counts as the record's fault or as an outage.
    pub(super) blame: Blame,
    pub(super) attempts_left: u32,
    /// The rest of the record's retry deadline.
    pub(super) time_left: Option<Duration>,
}

/// Why a crowded partition hurries no retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    /// No waiting record may end yet.
    NoRecord,
    /// A record could end, but only once another call has succeeded.
    NoSuccess,
}

/// A retry to hurry, and the calls that it is likely to cause.
struct Hurried<T> {
    batch: Batch<T>,
    calls: u32,
}

impl<T> Partition<T> {
    /// The failed records that are not sacrificed, and the records that wait for a failing key.
    fn stuck_records(&self) -> usize {
        self.assigned.failures.staying() + self.queue.behind_failures()
    }

    /// The memory of the stuck records, and of the staged ones that wait for them. Each is taken to
    /// have the partition's average size.
    fn stuck_bytes(&self) -> u64 {
        let stuck = self.stuck_records() + self.stage.behind_unfinished();
        self.bytes.saturating_mul(stuck as u64) / self.records().max(1) as u64
    }

    /// Whether the holes of the stuck records crowd commit metadata of this length. A *hole* is a
    /// gap between the ranges of finished offsets that the metadata lists.
    fn is_metadata_crowded(&self, limit: usize) -> bool {
        let span = self.tracker().map_or(0, Tracker::span);
        let part = limit * METADATA_PART.0 / METADATA_PART.1;
        room_for_holes(part, self.stuck_records(), span) == 0
    }
}

impl<T> Scheduler<T> {
    /// Notes since when the failed record's key has been failing, from when the record's retry may
    /// be hurried, and whether the record may be sacrificed. Call it before the call is settled.
    pub(super) fn note_setback(&mut self, work: &Work<T>, setback: Setback<'_>, now: Instant) {
        let partition = &mut self.partitions[work.owner.partition];
        let record = &work.first;
        // A share group acquires records only as fast as its calls end, and it has no metadata.
        // A call from before a revocation says nothing about the current assignment.
        if self.limits.source == Source::ShareGroup
            || partition.revocations != work.owner.revocations
        {
            return;
        }
        let failures = &mut partition.assigned.failures;
        let number = record.receipt.number;
        let own = failures.get(number).map(|failed| failed.onset);
        let mut onset = partition.queue.onset(record).or(own).unwrap_or(Onset {
            latest_call: self.last_call_id,
            errors_since: None,
        });
        // A failure that the handler has explained suggests no bad record, so the grace begins
        // again with the key's next ordinary one.
        if setback.fault.is_ordinary() {
            onset.errors_since.get_or_insert(now);
        } else {
            onset.errors_since = None;
        }
        // After a reported outage, only a later success shows that the dependency works.
        if setback.fault.mark == Some(Mark::Outage) {
            onset.latest_call = self.last_call_id;
        }
        partition.queue.key_failed(record, onset);
        let route = &mut self.routes[partition.route.0];
        route.relief.failed(&work.call, now);
        // `ends_from` is the time from which the record's end is near.
        let ends_from = match setback.blame {
            Blame::Record if setback.attempts_left <= FEW_ATTEMPTS => Some(now),
            // With many attempts left, only the retry deadline can end the record soon.
            Blame::Record => setback.time_left.and_then(|left| now.checked_add(left)),
            // The failure is not known to be the record's fault, so it brings the end no nearer.
            Blame::Undecided | Blame::Outage => None,
        };
        let status = match (route.limits.when_full, onset.errors_since) {
            (WhenFull::GiveUp, Some(since)) => GiveUpStatus::Expendable(since + GRACE),
            (WhenFull::GiveUp, None) | (WhenFull::Wait, _) => GiveUpStatus::Protected,
        };
        let failed = Failed {
            onset,
            ends_from,
            status,
        };
        failures.set(number, failed);
    }

    fn is_crowded(&self, id: usize) -> bool {
        self.partitions[id].is_metadata_crowded(self.limits.metadata) || self.is_memory_crowded(id)
    }

    /// Whether stuck records keep the partition from admitting, or take more of the memory than all
    /// partitions together may lose to them.
    fn is_memory_crowded(&self, id: usize) -> bool {
        let partition = &self.partitions[id];
        // Outputs that wait for a stuck record keep the partition's other records from starting.
        if partition.stage.behind_unfinished() > 0 && self.gate(id) != Backpressure::Open {
            return true;
        }
        if self.is_full(id) {
            let stuck = partition.stuck_records() + partition.stage.behind_unfinished();
            return stuck * FULL_PART.1 >= partition.records().max(1) * FULL_PART.0;
        }
        let most = self.limits.bytes / STUCK_MEMORY_PARTS;
        // A partition with less than an equal part has not caused the shortage, and giving its
        // records up would free little.
        let equal_part = most / self.partitions.len() as u64;
        self.stuck_bytes >= most && partition.stuck_bytes() >= equal_part
    }

    /// Counts the partition's stuck records, and lets it wait for its turn to hurry a retry if they
    /// crowd it.
    #[cold]
    pub(super) fn request_room(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        self.stuck_bytes -= std::mem::take(&mut partition.counted_stuck_bytes);
        if partition.assigned.failures.is_empty() {
            return;
        }
        partition.counted_stuck_bytes = partition.stuck_bytes();
        self.stuck_bytes += partition.counted_stuck_bytes;
        let Partition {
            assigned,
            queue,
            route,
            ..
        } = &mut self.partitions[id];
        let failures = &mut assigned.failures;
        let route = *route;
        // A partition that awaits a success is content with less room, which must not make it seem
        // less crowded.
        let awaits_success = std::mem::take(&mut failures.awaits_success);
        // A partition hurries one retry at a time.
        if queue.hurried_retry().is_none()
            && (queue.has_retry() || failures.has_candidates())
            && self.is_crowded(id)
        {
            self.partitions[id].assigned.failures.awaits_success = awaits_success;
            self.routes[route.0].relief.join(id);
        }
    }

    /// Hurries the retries whose turn has come. The start of each lets its partition join the line
    /// again.
    #[inline]
    pub(super) fn make_room(&mut self, route: RouteId, now: Instant) {
        while let Some(id) = self.routes[route.0].relief.take_turn(now) {
            // The partition may have been removed since it joined the line, and its id reused.
            if self
                .partitions
                .get(id)
                .is_some_and(|partition| partition.route == route)
            {
                self.relieve(id, now);
            }
        }
    }

    /// Hurries one retry of the partition, if it is still crowded and has a record that may end.
    #[cold]
    fn relieve(&mut self, id: usize, now: Instant) {
        let partition = &mut self.partitions[id];
        let route = partition.route;
        let failures = &mut partition.assigned.failures;
        let has_awaited_success = std::mem::take(&mut failures.awaits_success);
        if partition.queue.hurried_retry().is_some() || !self.is_crowded(id) {
            return;
        }
        // If neither way finds a record, `NoSuccess` prevails, because a success would then help.
        let found = match self.take_ending(id, now) {
            Ok(hurried) => Ok(hurried),
            Err(obstacle) => self.sacrifice(id, now).map_err(|other| other.max(obstacle)),
        };
        match found {
            Ok(Hurried { batch, calls }) => {
                let route = &mut self.routes[route.0];
                route
                    .relief
                    .hurried(batch.first.slot_time() * calls, route.slots().count, now);
                self.partitions[id].queue.hurry(batch);
                self.refresh(id);
            }
            Err(Obstacle::NoSuccess) => {
                self.partitions[id].assigned.failures.awaits_success = true;
                // While it awaits a success, the partition is content with less room, so it may now
                // take records.
                if !has_awaited_success {
                    self.refresh(id);
                }
                self.routes[route.0].relief.await_success(id);
            }
            Err(Obstacle::NoRecord) => {}
        }
    }

    /// Takes the oldest retry that is due, if its record's end is near and a later call has
    /// succeeded. In a full outage, hurrying would only add dead letters.
    fn take_ending(&mut self, id: usize, now: Instant) -> Result<Hurried<T>, Obstacle> {
        let Partition {
            assigned,
            queue,
            route,
            ..
        } = &mut self.partitions[id];
        let number = queue.oldest_retry().ok_or(Obstacle::NoRecord)?.number;
        let failed = assigned
            .failures
            .get(number)
            .filter(|failed| failed.ends_from.is_some_and(|at| at <= now))
            .ok_or(Obstacle::NoRecord)?;
        if !self.routes[route.0].relief.has_overtaken(failed.onset) {
            return Err(Obstacle::NoSuccess);
        }
        let batch = queue.take_retry(number).ok_or(Obstacle::NoRecord)?;
        Ok(Hurried { batch, calls: 1 })
    }

    /// Takes the oldest record that may be given up early, if a success pays for it.
    fn sacrifice(&mut self, id: usize, now: Instant) -> Result<Hurried<T>, Obstacle> {
        let Partition {
            assigned,
            queue,
            route,
            ..
        } = &mut self.partitions[id];
        // A partition that is being handed back needs no more room.
        if !assigned.is_open || assigned.is_draining {
            return Err(Obstacle::NoRecord);
        }
        let is_waiting =
            |number, due| self.backoffs.contains_key(&(due, number)) || queue.has_retry_of(number);
        let candidate = assigned.failures.oldest_candidate(now, is_waiting);
        let Some((number, due)) = candidate else {
            // Nothing else may happen in a full partition until a long backoff ends.
            if let Some(end) = assigned.failures.next_grace_end() {
                self.routes[route.0].relief.await_grace(id, end);
            }
            return Err(Obstacle::NoRecord);
        };
        let mut failed = assigned.failures.get(number).ok_or(Obstacle::NoRecord)?;
        // A record is paid for only once.
        if failed.status != GiveUpStatus::Sacrificed {
            self.pay_for_sacrifice(id, failed.onset)?;
            failed.status = GiveUpStatus::Sacrificed;
        }
        let partition = &mut self.partitions[id];
        partition.assigned.failures.set(number, failed);
        let batch = match self.backoffs.remove(&(due, number)) {
            Some((_, batch)) => batch,
            None => partition
                .queue
                .take_retry(number)
                .ok_or(Obstacle::NoRecord)?,
        };
        // The next record of its key will probably fail too.
        Ok(Hurried { batch, calls: 2 })
    }

    /// Spends the credit of one success.
    fn pay_for_sacrifice(&mut self, id: usize, onset: Onset) -> Result<(), Obstacle> {
        let route = &mut self.routes[self.partitions[id].route.0];
        // An open breaker takes the failures for an outage, unless a later call has succeeded.
        if route.is_breaker_open() && !route.relief.has_overtaken(onset) {
            return Err(Obstacle::NoSuccess);
        }
        let is_paid = route.relief.spend();
        if !is_paid {
            return Err(Obstacle::NoSuccess);
        }
        Ok(())
    }
}
