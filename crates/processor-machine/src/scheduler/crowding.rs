//! Makes room in a partition that failures have nearly filled.
//!
//! A record is *stuck* if it has failed, or waits for a key that is failing. Stuck records cost the healthy ones nothing until they
//! exhaust the partition's memory or its commit metadata. A partition is *crowded* when they take three quarters of either.
//!
//! The retry budget alone would let that happen whenever records fail faster than it retries them. A crowded partition therefore
//! *hurries* its oldest retry if that record's end is near: the retry starts next, and needs no permit.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::dependency::Blame;
use super::partition::Partition;
use super::{Scheduler, Source, Work};
use crate::commit_metadata::room_for_holes;

/// Stuck records crowd a partition at this fraction of a limit. The rest is for the records that pass them.
const CROWDED: (u64, u64) = (3, 4);

/// A record's end is near if it has at most this many attempts left. Many more are a way to wait for a recovery, like a deadline.
const FEW_ATTEMPTS: u32 = 16;

/// What is known about a call of one record that has failed, and will be retried.
#[derive(Debug, Clone, Copy)]
pub(super) struct Setback {
    pub(super) blame: Blame,
    pub(super) attempts_left: u32,
    /// The rest of its retry deadline.
    pub(super) time_left: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
struct Failed {
    /// The time from which its end is near; `None` if its latest failure was not its own, or it has no end.
    ends_from: Option<Instant>,
}

/// A partition's failed records.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// By their numbers.
    records: BTreeMap<u64, Failed>,
}

impl Failures {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The record needs no further call.
    #[inline]
    pub(super) fn remove(&mut self, number: u64) {
        if !self.is_empty() && self.records.remove(&number).is_some() && self.is_empty() {
            // An empty map keeps its last node.
            *self = Self::default();
        }
    }
}

impl<T> Partition<T> {
    fn stuck_records(&self) -> usize {
        self.assigned.failures.records.len() + self.queue.behind_failures()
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
        partition.queue.key_failed(job, now);
        let ends_from = match setback.blame {
            Blame::Record if setback.attempts_left <= FEW_ATTEMPTS => Some(now),
            Blame::Record => setback.time_left.and_then(|left| now.checked_add(left)),
            Blame::Undecided | Blame::Outage => None,
        };
        (partition.assigned.failures.records).insert(job.receipt.number, Failed { ends_from });
    }

    fn is_crowded(&self, id: usize) -> bool {
        self.partitions[id].is_metadata_crowded(self.limits.metadata) || self.is_memory_crowded(id)
    }

    /// The limit is the partition's share, and what it can get of half of the pool. Records with outputs get no more than that.
    fn is_memory_crowded(&self, id: usize) -> bool {
        let (partition, budget) = (&self.partitions[id], &self.budget);
        let free = match self.is_full(id) {
            true => 0,
            false => {
                budget.reserved(partition.bytes)
                    + budget.pool_free().saturating_sub(budget.pool() / 2)
            }
        };
        let stuck = (partition.stuck_records() + partition.stage.behind_unfinished()) as u64;
        // The overdraft has no size in the budget.
        let bytes = partition.bytes.max(1);
        let stuck_bytes = bytes.saturating_mul(stuck) / partition.records().max(1) as u64;
        stuck_bytes.saturating_mul(CROWDED.1) >= (bytes + free).saturating_mul(CROWDED.0)
    }

    /// Hurries a retry of a partition with failed records, if it is crowded. Its start leads here again for the next one.
    #[cold]
    pub(super) fn make_room(&mut self, id: usize) {
        let partition = &self.partitions[id];
        if partition.queue.hurried_retry().is_none()
            && let Some(oldest) = partition.queue.oldest_retry()
            && let Some(failed) = partition.assigned.failures.records.get(&oldest.number)
            && failed.ends_from.is_some_and(|at| Some(at) <= self.clock)
            && self.is_crowded(id)
            && let queue = &mut self.partitions[id].queue
            && let Some(batch) = queue.take_retry(oldest.number)
        {
            queue.hurry(batch);
        }
    }
}
