//! Makes room in a partition that failures have nearly filled.
//!
//! A record is *stuck* if it has failed, or waits for a key that is failing. Stuck records cost the healthy ones nothing until they
//! exhaust the partition's memory or its commit metadata. A partition is *crowded* when they take three quarters of either.
//!
//! The retry budget alone would let that happen whenever records fail faster than it retries them. A crowded partition therefore
//! *hurries* its oldest retry if that record's end is near: the retry starts next, and needs no permit.
//!
//! With [`WhenFull::GiveUp`], it otherwise hurries its oldest failed record, even out of a backoff, and makes that call the record's
//! last. Giving the record up without a call would lose those that an outage has left behind, although they would succeed by now.

mod credit;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(super) use self::credit::Credit;
use super::dependency::Blame;
use super::partition::Partition;
use super::staging::Backpressure;
use super::work::Call;
use super::{RouteId, Scheduler, Source, Work};
use crate::commit_metadata::room_for_holes;
use crate::queue::Batch;

/// Stuck records crowd a partition at this fraction of a limit. The rest is for the records that pass them.
const CROWDED: (u64, u64) = (3, 4);

/// A record's end is near if it has at most this many attempts left. Many more are a way to wait for a recovery, like a deadline.
const FEW_ATTEMPTS: u32 = 16;

/// No record is given up early until its key has been failing for this long. A backlog of few keys always fills the memory, and an
/// error that passes must still get its retries.
const GRACE: Duration = Duration::from_secs(1);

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
pub(super) struct Setback {
    pub(super) blame: Blame,
    /// The handler has returned a result. A delivery may instead be dropped before the application has seen it.
    pub(super) is_definite: bool,
    pub(super) attempts_left: u32,
    /// The rest of its retry deadline.
    pub(super) time_left: Option<Duration>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Failed {
    /// The time from which its end is near; `None` if its latest failure was not its own, or it has no end.
    ends_from: Option<Instant>,
    /// The time from which it may be given up early; `None` if its latest failure was not its own.
    expendable_from: Option<Instant>,
    /// Its next call is its last.
    is_sacrificed: bool,
}

/// A partition's failed records.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// By their numbers.
    records: BTreeMap<u64, Failed>,
    /// Those that may be given up early, with the ends of their backoffs. An entry stays when its retry starts, until it is examined.
    candidates: BTreeMap<u64, Instant>,
    /// How many records are [sacrificed](Failed::is_sacrificed). They no longer count as stuck, or each start would add another.
    sacrificed: usize,
    /// The partition would give a record up, if a success paid for it.
    pub(super) lacks_credit: bool,
}

impl Failures {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The record needs no further call.
    #[inline]
    pub(super) fn remove(&mut self, number: u64) {
        if !self.is_empty() {
            self.take(number);
        }
    }

    fn take(&mut self, number: u64) -> Option<Failed> {
        let failed = self.records.remove(&number)?;
        self.candidates.remove(&number);
        if failed.is_sacrificed {
            self.sacrificed -= 1;
        }
        // An empty map keeps its last node.
        if self.is_empty() {
            *self = Self::default();
        }
        Some(failed)
    }

    /// Whether the record's latest call was to be its last.
    pub(super) fn is_sacrificed(&self, number: u64) -> bool {
        (self.records.get(&number)).is_some_and(|failed| failed.is_sacrificed)
    }

    pub(super) fn backs_off<T>(&mut self, batch: &Batch<T>, due: Instant) {
        // A record that has failed alone can join a batch again, whose failure is not its own.
        if batch.len() > 1 || batch.first.is_delayed || batch.first.is_in_outage {
            for job in batch.jobs() {
                let number = job.receipt.number;
                if self.take(number).is_some() {
                    self.records.insert(number, Failed::default());
                }
            }
        // A delay that the handler has chosen is never cut short.
        } else if !batch.first.has_delay {
            self.awaits_retry(batch.first.receipt.number, due);
        }
    }

    /// The record waits for a retry at `due`, which may be started earlier.
    pub(super) fn awaits_retry(&mut self, number: u64, due: Instant) {
        if (self.records.get(&number)).is_some_and(|failed| failed.expendable_from.is_some()) {
            self.candidates.insert(number, due);
        }
    }
}

impl<T> Partition<T> {
    fn stuck_records(&self) -> usize {
        let failures = &self.assigned.failures;
        failures.records.len() - failures.sacrificed + self.queue.behind_failures()
    }

    /// Whether the holes of the stuck records crowd commit metadata of this length.
    fn is_metadata_crowded(&self, limit: usize) -> bool {
        let span = self.tracker().map_or(0, |tracker| tracker.span());
        let part = limit * CROWDED.0 as usize / CROWDED.1 as usize;
        room_for_holes(part, self.stuck_records(), span) == 0
    }
}

impl<T> Scheduler<T> {
    /// Registers a failure before its call is settled.
    pub(super) fn note_setback(&mut self, work: &Work<T>, setback: Setback, now: Instant) {
        let (partition, job) = (&mut self.partitions[work.owner.partition], &work.first);
        // A share group acquires records only as fast as its calls end, and it has no metadata.
        if self.limits.source == Source::ShareGroup
            || partition.revocations != work.owner.revocations
        {
            return;
        }
        self.clock = self.clock.max(Some(now));
        let (failures, number) = (&mut partition.assigned.failures, job.receipt.number);
        let earlier = failures.take(number).and_then(|it| it.expendable_from);
        let key_since = partition.queue.key_failed(job, now);
        let route = &mut self.routes[partition.route.0];
        route.credit.failed(&work.call);
        let is_expendable = route.limits.when_full == WhenFull::GiveUp
            && setback.blame == Blame::Record
            && setback.is_definite;
        let ends_from = match setback.blame {
            Blame::Record if setback.attempts_left <= FEW_ATTEMPTS => Some(now),
            Blame::Record => setback.time_left.and_then(|left| now.checked_add(left)),
            Blame::Undecided | Blame::Outage => None,
        };
        let failed = Failed {
            ends_from,
            expendable_from: is_expendable.then(|| earlier.unwrap_or(key_since + GRACE)),
            is_sacrificed: false,
        };
        failures.records.insert(number, failed);
    }

    /// Reports one record of a successful call.
    #[inline]
    pub(super) fn earn_credit(&mut self, route: RouteId, call: &Call) {
        if self.routes[route.0].limits.when_full == WhenFull::GiveUp {
            self.routes[route.0].credit.succeeded(call);
        }
    }

    /// Passes the route's credit to the partitions that wait for it. Others may have stopped, so that nothing else would visit them.
    #[inline]
    pub(super) fn pass_credit(&mut self, route: RouteId) {
        while let Some(id) = self.routes[route.0].credit.next_waiting() {
            if self.partitions.contains(id) {
                self.refresh(id);
            }
        }
    }

    fn is_crowded(&self, id: usize) -> bool {
        self.partitions[id].is_metadata_crowded(self.limits.metadata) || self.is_memory_crowded(id)
    }

    /// The limit is the partition's share, and what it can get of half of the pool. Records with outputs get no more than that.
    fn is_memory_crowded(&self, id: usize) -> bool {
        let (partition, budget) = (&self.partitions[id], &self.budget);
        let staged = partition.stage.behind_unfinished();
        // These outputs keep the partition's other records from starting.
        if staged > 0 && self.gate(id) != Backpressure::Open {
            return true;
        }
        let free = match self.is_full(id) {
            true => 0,
            false => {
                budget.reserved(partition.bytes)
                    + budget.pool_free().saturating_sub(budget.pool() / 2)
            }
        };
        let stuck = (partition.stuck_records() + staged) as u64;
        // The overdraft has no size in the budget.
        let bytes = partition.bytes.max(1);
        let stuck_bytes = bytes.saturating_mul(stuck) / partition.records().max(1) as u64;
        stuck_bytes.saturating_mul(CROWDED.1) >= (bytes + free).saturating_mul(CROWDED.0)
    }

    /// Hurries a retry of a partition with failed records, if it is crowded. Its start leads here again for the next one.
    #[cold]
    pub(super) fn make_room(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        if partition.queue.hurried_retry().is_some() {
            return;
        }
        let failures = &mut partition.assigned.failures;
        failures.lacks_credit = false;
        if (partition.queue.has_retry() || !failures.candidates.is_empty())
            && self.is_crowded(id)
            && let Some(batch) = self.take_ending(id).or_else(|| self.sacrifice(id))
        {
            self.partitions[id].queue.hurry(batch);
        }
    }

    /// Takes the oldest retry that is due, if its record's end is near.
    fn take_ending(&mut self, id: usize) -> Option<Batch<T>> {
        let partition = &mut self.partitions[id];
        let number = partition.queue.oldest_retry()?.number;
        let ends_from = partition
            .assigned
            .failures
            .records
            .get(&number)?
            .ends_from?;
        if ends_from > self.clock? {
            return None;
        }
        partition.queue.take_retry(number)
    }

    /// Takes the oldest record that may be given up early, if a success pays for it.
    fn sacrifice(&mut self, id: usize) -> Option<Batch<T>> {
        let Partition {
            assigned,
            queue,
            route,
            ..
        } = &mut self.partitions[id];
        // A partition that is being handed back needs no more room.
        if !assigned.is_open || assigned.is_draining {
            return None;
        }
        let failures = &mut assigned.failures;
        loop {
            let (&number, &due) = failures.candidates.first_key_value()?;
            let is_waiting =
                self.backoffs.contains_key(&(due, number)) || queue.has_retry_of(number);
            if !is_waiting {
                failures.candidates.remove(&number);
                continue;
            }
            let failed = failures.records.get_mut(&number)?;
            if failed.expendable_from? > self.clock? {
                return None;
            }
            if !failed.is_sacrificed {
                if !self.routes[route.0].credit.spend(id) {
                    failures.lacks_credit = true;
                    return None;
                }
                failed.is_sacrificed = true;
                failures.sacrificed += 1;
            }
            failures.candidates.remove(&number);
            let in_backoff = self.backoffs.remove(&(due, number));
            return (in_backoff.map(|(_, batch)| batch)).or_else(|| queue.take_retry(number));
        }
    }
}
