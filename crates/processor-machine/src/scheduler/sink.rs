//! The [`Dispatch`] of `run_sink`: a call is a *write* with records of any partitions, and waits until its batch is due.
//!
//! The [`collector`] knows what could be written next, [`writes`] starts a write, [`search`] narrows a failed one down, and
//! [`partial_writes`] ends a write whose records have different results.

mod batch_size;
mod collector;
mod partial_writes;
mod search;
mod writes;

use std::time::{Duration, Instant};

use self::collector::Track;
pub use self::collector::WriteLimits;
pub(super) use self::collector::{Collector, Writer};
pub use self::partial_writes::{Chain, RecordResult, Remains};
use self::writes::Draft;
use super::dispatch::Dispatch;
use super::route::Route;
use super::work::CallEnd;
use super::{Next, Outcome, RouteId, Scheduler, SlowPartitions, Wait, Work};
use crate::queue::{Batch, Claim};

/// After a write, this many partitions that are still full suffice to show that the next write is due.
const FULL_CHECKS: usize = 32;

/// A sink's state is the route's [`Collector`] and each partition's [`Writer`], which stay empty without a sink.
#[derive(Debug)]
pub(super) struct Sink;

impl<T> Dispatch<T> for Sink {
    fn claim(&self) -> Claim {
        Claim::OnWrite
    }

    fn has_work(&self, scheduler: &Scheduler<T>, route: &Route) -> bool {
        route.collector.has_write(scheduler.is_write_urgent())
    }

    fn wait(&self, scheduler: &Scheduler<T>, id: usize) -> Option<Wait> {
        let (partition, route) = (&scheduler.partitions[id], scheduler.route_of(id));
        if !self.has_work(scheduler, route) {
            Some(Wait::Batch)
        } else {
            (!scheduler.can_start(partition.route)).then_some(Wait::Turn)
        }
    }

    fn makes_partitions_queue(&self) -> bool {
        true
    }

    fn take(&self, scheduler: &mut Scheduler<T>, route: RouteId, now: Instant) -> Option<Work<T>> {
        let own = &scheduler.routes[route.0];
        let turns = own.collector.turns(&own.dependency.writes);
        turns.into_iter().find_map(|track| {
            let collector = &scheduler.routes[route.0].collector;
            let is_due = collector.is_due(track, scheduler.is_write_urgent());
            is_due.then(|| Draft::new(scheduler, route, now).start(track))?
        })
    }

    fn finished(&self, scheduler: &mut Scheduler<T>, id: usize, end: CallEnd<'_>) {
        let CallEnd { call, outcome, .. } = end;
        let writes = &mut scheduler.routes[call.route.0].dependency.writes;
        if outcome != Outcome::Succeeded {
            scheduler.partitions[id].failed_alone(call);
        } else if scheduler.partitions[id].written(call.purpose) && writes.repeated_successfully() {
            self.recovered(scheduler, call.route);
        }
    }

    fn retry(&self, scheduler: &mut Scheduler<T>, id: usize, batch: Batch<T>, end: CallEnd<'_>) {
        scheduler.write_again(id, batch, end);
    }

    fn after_failed_batch(&self) -> Next {
        Next::InParts
    }

    fn stops_all(&self, outcome: Outcome) -> bool {
        outcome == Outcome::Outage
    }

    /// No partition is slower than another, because they share their writes.
    fn slow_partitions(&self, _: &Scheduler<T>) -> Option<SlowPartitions> {
        None
    }

    /// Writes start only in the first half of a drain, which leaves time for a slow one. The next owner reads the unwritten records again.
    fn flush_margin(&self, drain: Duration) -> Option<Duration> {
        Some(drain / 2)
    }

    fn changed(&self, scheduler: &mut Scheduler<T>, id: usize) {
        scheduler.collect(id);
    }

    fn call_ended(&self, scheduler: &mut Scheduler<T>, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        let route = &mut scheduler.routes[call.route.0];
        route.collector.write_ended(end);
        if let Some(step) = route.dependency.writes.ended(call, outcome) {
            let until = now + route.backoff.delay(step, scheduler.jitter.next());
            route.hold(until, outcome == Outcome::Outage);
        } else if outcome == Outcome::Succeeded {
            for id in route.collector.take_acquitted() {
                scheduler.partitions[id].writer.clear();
                scheduler.refresh(id);
            }
        }
    }

    /// A write has freed memory, so partitions that were full can wait for more records again.
    fn settled(&self, scheduler: &mut Scheduler<T>, route: RouteId) {
        for track in [Track::Shared, Track::Trial] {
            let next_full =
                |own: &Scheduler<T>, from| own.routes[route.0].collector.next_full(track, from);
            let (mut from, mut still_full) = (0, 0);
            while still_full < FULL_CHECKS
                && let Some(id) = next_full(scheduler, from)
            {
                scheduler.derive(id);
                still_full += usize::from(next_full(scheduler, id) == Some(id));
                from = id + 1;
            }
        }
    }

    /// Ends all searches, or the parts of the failed writes would be written one by one. The outage explains the failures so far, so a
    /// partition that awaits its turn is not stuck.
    fn recovered(&self, scheduler: &mut Scheduler<T>, route: RouteId) {
        for id in Vec::from_iter(scheduler.by_name.values().copied()) {
            let partition = &mut scheduler.partitions[id];
            if partition.route == route {
                partition.writer.clear();
                partition.writer.is_acquitted = true;
                partition.queue.acquit();
                scheduler.refresh(id);
            }
        }
    }
}

impl<T> Scheduler<T> {
    /// Makes a sink write without waiting for more records.
    pub const fn set_flushing(&mut self, is_flushing: bool) {
        self.is_flushing = is_flushing;
    }

    /// Whether no further record can join a batch.
    const fn is_write_urgent(&self) -> bool {
        self.is_flushing || self.budget.free() == 0
    }

    fn collect(&mut self, id: usize) {
        let (is_full, partition) = (self.is_full(id), &mut self.partitions[id]);
        let route = &mut self.routes[partition.route.0];
        route.collector.collect(id, partition, is_full);
    }
}
