//! The [`Dispatch`] of `run_sink`: a call is a *write* with records of any partitions, and waits until its batch is due.
//!
//! The [`collector`] knows what could be written next, [`writes`] starts a write and narrows a failed one down, and
//! [`partial_writes`] ends a write whose records have different results.

mod collector;
mod partial_writes;
mod writes;

use std::time::{Duration, Instant};

pub use self::collector::WriteLimits;
pub(super) use self::collector::{Collector, Writer};
pub use self::partial_writes::{Chain, RecordResult, Remains};
use super::dispatch::Dispatch;
use super::route::Route;
use super::work::Call;
use super::{Next, Outcome, RouteId, Scheduler, SlowPartitions, Wait, Work};
use crate::queue::{Batch, Claim};

/// Its state is the route's [`Collector`] and each partition's [`Writer`], which stay empty without a sink.
#[derive(Debug)]
pub(super) struct Sink;

impl<T> Dispatch<T> for Sink {
    fn claim(&self) -> Claim {
        Claim::OnWrite
    }

    fn has_work(&self, scheduler: &Scheduler<T>, route: &Route) -> bool {
        scheduler.has_write(route)
    }

    fn wait(&self, scheduler: &Scheduler<T>, id: usize) -> Option<Wait> {
        if scheduler
            .route_of(id)
            .collector
            .holds_back(&scheduler.partitions[id])
        {
            Some(Wait::Outage)
        } else {
            (!scheduler.has_write(scheduler.route_of(id)))
                .then_some(Wait::Batch)
                .or_else(|| {
                    (!scheduler.can_start(scheduler.partitions[id].route)).then_some(Wait::Turn)
                })
        }
    }

    fn makes_partitions_queue(&self) -> bool {
        true
    }

    fn take(&self, scheduler: &mut Scheduler<T>, route: RouteId, now: Instant) -> Option<Work<T>> {
        scheduler.start_write(route, now)
    }

    fn finished(
        &self,
        scheduler: &mut Scheduler<T>,
        id: usize,
        call: &Call,
        outcome: Outcome,
        _: Instant,
    ) {
        if outcome == Outcome::Succeeded {
            scheduler.written(id, call.purpose);
        } else {
            scheduler.failed_alone(id, call);
        }
    }

    fn retry(
        &self,
        scheduler: &mut Scheduler<T>,
        id: usize,
        batch: Batch<T>,
        call: &Call,
        outcome: Outcome,
        now: Instant,
    ) {
        scheduler.write_again(id, batch, call, outcome, now);
    }

    fn after_failed_batch(&self) -> Next {
        Next::InParts
    }

    fn stops_all(&self, outcome: Outcome) -> bool {
        outcome == Outcome::Outage
    }

    /// The partitions share their writes, and so their times.
    fn slow_partitions(&self, _: &Scheduler<T>) -> Option<SlowPartitions> {
        None
    }

    /// Writes start only in the first half, which leaves time for a slow one. The next owner reads the unwritten records again.
    fn flush_margin(&self, drain: Duration) -> Option<Duration> {
        Some(drain / 2)
    }

    fn changed(&self, scheduler: &mut Scheduler<T>, id: usize) {
        scheduler.collect(id);
    }

    fn call_ended(
        &self,
        scheduler: &mut Scheduler<T>,
        call: &Call,
        outcome: Outcome,
        now: Instant,
    ) {
        scheduler.pace_writes(call, outcome, now);
    }

    fn settled(&self, scheduler: &mut Scheduler<T>, route: RouteId) {
        scheduler.collect_again(route);
    }

    fn recovered(&self, scheduler: &mut Scheduler<T>, route: RouteId) {
        scheduler.acquit_all(route);
    }
}
