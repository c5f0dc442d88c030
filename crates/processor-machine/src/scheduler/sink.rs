//! The calls of `run_sink`. Its handler, the *sink*, stores batches of records. A call is a *write*
//! with records of any partitions, and waits until its batch is due.
//!
//! The [`collector`] knows what could be written next, [`writes`] starts a write, and [`search`]
//! narrows a failed one down. A sink's state is its route's [`Collector`] and each partition's
//! [`Writer`]. The calls of `run_batches` use the search too, but no collector.
//!
//! A *search* repeats the records of a failed write in smaller writes, to find the one that caused
//! the failure. Those records are *suspects*, until they are *acquitted* and may join full writes
//! again. A *track* is a kind of write, such as a shared batch or a retry. A *slot* is the right to
//! run one of the concurrent calls. A partition is *full* if it has no room for more records.

mod batch_size;
mod collector;
mod search;
mod writes;

use std::time::Instant;

use self::collector::Track;
pub use self::collector::WriteLimits;
pub(super) use self::collector::{Collector, Writer};
pub(super) use self::search::TimedOutParts;
use self::writes::WriteDraft;
use super::drain::SchedulerPhase;
use super::work::{CallEnd, Purpose};
use super::{Outcome, RouteId, Scheduler, Work};

/// After a write, this many partitions that are still full suffice to show that the next write is
/// due.
const FULL_CHECKS: usize = 32;

impl<T> Scheduler<T> {
    /// Takes a slot and the records of the first track that is due.
    pub(super) fn start_write(&mut self, route: RouteId, now: Instant) -> Option<Work<T>> {
        let state = &self.routes[route.0];
        for track in state.collector.track_order(&state.failed_writes) {
            let collector = &self.routes[route.0].collector;
            if !collector.is_due(track, self.is_write_urgent()) {
                continue;
            }
            // A track that is due has no write if all its records wait for their keys.
            if let Some(work) = WriteDraft::start(self, route, track, now) {
                return Some(work);
            }
        }
        None
    }

    /// Updates the search in one partition whose records a write or a batch has finished.
    pub(super) fn write_finished(&mut self, id: usize, end: CallEnd<'_>) {
        let CallEnd { call, outcome, .. } = end;
        // The record was given up, which counts as a failure.
        if outcome != Outcome::Succeeded {
            self.partitions[id].writer.successes = 0;
            return;
        }
        // A record that has failed before is now stored, so the store was at fault.
        if matches!(call.purpose, Purpose::Retry | Purpose::Confirmation) {
            self.recovered(id);
        }
        self.partitions[id].written();
    }

    /// Follows up on a write that has returned its slot: a failure may hold all writes back, and a
    /// success may let partitions share a write again.
    pub(super) fn write_ended(&mut self, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        let route = &mut self.routes[call.route.0];
        route.collector.write_ended(end);
        // While the whole store may be failing, all writes wait for a backoff.
        if let Some(step) = route.failed_writes.ended(call, outcome) {
            let until = now + route.backoff.delay(step, self.jitter.next());
            route.hold(until, outcome == Outcome::Outage);
        } else if outcome == Outcome::Succeeded {
            for id in route.collector.take_acquitted() {
                self.partitions[id].writer.clear();
                self.refresh(id);
            }
        }
    }

    /// Checks which partitions are still full after records have finished. The others no longer
    /// make a write due, and can wait for more records again.
    pub(super) fn review_full(&mut self, route: RouteId) {
        for track in [Track::Shared, Track::Trial] {
            let next_full =
                |scheduler: &Self, from| scheduler.routes[route.0].collector.next_full(track, from);
            let mut from = 0;
            let mut still_full = 0;
            while still_full < FULL_CHECKS
                && let Some(id) = next_full(self, from)
            {
                // This removes the partition from the full ones if it has room again.
                self.derive(id);
                if next_full(self, id) == Some(id) {
                    still_full += 1;
                }
                from = id + 1;
            }
        }
    }

    /// Ends all searches of the route after an outage, or the parts of the failed writes would be
    /// written one by one. The outage explains the failures so far, so a partition that awaits its
    /// turn is not reported as stuck.
    pub(super) fn end_searches(&mut self, route: RouteId) {
        let is_sink = self.routes[route.0].is_sink();
        for id in Vec::from_iter(self.by_name.values().copied()) {
            let partition = &mut self.partitions[id];
            if partition.route == route {
                partition.writer.clear();
                partition.writer.is_acquitted = is_sink;
                partition.queue.acquit_all();
                self.refresh(id);
            }
        }
    }

    /// Makes a sink write without waiting for more records.
    pub const fn set_flushing(&mut self, is_flushing: bool) {
        self.is_flushing = is_flushing;
    }

    /// Whether a sink must write without waiting for more records: the caller is flushing, the
    /// processor is stopping, or the memory has no room for another record.
    pub(super) const fn is_write_urgent(&self) -> bool {
        self.is_flushing
            || !matches!(self.phase, SchedulerPhase::Running)
            || self.budget.free() == 0
    }

    /// Updates the partition's contribution to its sink's next write.
    pub(super) fn collect(&mut self, id: usize) {
        let is_full = self.is_full(id);
        let partition = &mut self.partitions[id];
        let route = &mut self.routes[partition.route.0];
        route.collector.collect(id, partition, is_full);
    }
}
