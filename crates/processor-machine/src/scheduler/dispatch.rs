//! The two ways in which records become calls: [`PerPartition`], and a [`Sink`](super::sink::Sink). Each route has one, and
//! the scheduler uses it only through this trait.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use super::drain::Life;
use super::rounds::Backlog;
use super::route::Route;
use super::turns::half;
use super::work::{CallEnd, Purpose};
use super::{Next, Outcome, RouteId, Scheduler, SlowPartitions, Wait, Work};
use crate::queue::{Batch, Claim};

/// `id` is always a partition's. The methods that have a default are events that only a sink follows.
pub(super) trait Dispatch<T>: Debug + Sync {
    /// Whether a record blocks the later ones of its key from its admission on, or only once it is in a call.
    fn claim(&self) -> Claim;

    /// Whether [`take`](Self::take) has records.
    fn has_work(&self, scheduler: &Scheduler<T>, route: &Route) -> bool;

    /// Why a partition does not have the next call, although it has a ready record and its route has a slot.
    fn wait(&self, scheduler: &Scheduler<T>, id: usize) -> Option<Wait>;

    /// Whether a long wait for a slot is normal even without a rate limit, so that the health does not report it.
    fn makes_partitions_queue(&self) -> bool;

    /// Takes a slot and the records of the route's next call.
    fn take(&self, scheduler: &mut Scheduler<T>, route: RouteId, now: Instant) -> Option<Work<T>>;

    /// Follows up on one partition's records of a call that has finished them.
    fn finished(&self, scheduler: &mut Scheduler<T>, id: usize, end: CallEnd<'_>);

    /// Schedules another call for one partition's records of a call that has not finished them.
    fn retry(&self, scheduler: &mut Scheduler<T>, id: usize, batch: Batch<T>, end: CallEnd<'_>);

    /// How a failed call of several records is retried.
    fn after_failed_batch(&self) -> Next;

    /// Whether a call with this outcome suggests that the calls of all other partitions would fail too.
    fn stops_all(&self, outcome: Outcome) -> bool;

    /// The partitions whose calls take much longer than another's.
    fn slow_partitions(&self, scheduler: &Scheduler<T>) -> Option<SlowPartitions>;

    /// How long before the end of a drain of this length the last collected records start; `None` if none are collected.
    fn flush_margin(&self, drain: Duration) -> Option<Duration>;

    /// The partition's state has changed.
    fn changed(&self, _: &mut Scheduler<T>, _id: usize) {}

    /// A call has returned its slot.
    fn call_ended(&self, _: &mut Scheduler<T>, _: CallEnd<'_>) {}

    /// All records of that call are settled.
    fn settled(&self, _: &mut Scheduler<T>, _: RouteId) {}

    /// A success has closed the circuit breaker after a long outage.
    fn recovered(&self, _: &mut Scheduler<T>, _: RouteId) {}
}

/// A call has records of one partition, and starts as soon as it has a slot.
#[derive(Debug)]
pub(super) struct PerPartition;

impl<T> Dispatch<T> for PerPartition {
    fn claim(&self) -> Claim {
        Claim::OnArrival
    }

    /// A partition whose next records are about to be admitted keeps its turn meanwhile, or a slow partition would take its slot.
    fn has_work(&self, scheduler: &Scheduler<T>, route: &Route) -> bool {
        (route.turns.first())
            .is_some_and(|turn| scheduler.partitions[turn.partition].wait.is_none())
    }

    fn wait(&self, scheduler: &Scheduler<T>, id: usize) -> Option<Wait> {
        let first = scheduler.route_of(id).turns.first();
        let is_first = first.is_some_and(|turn| turn.partition == id);
        (!is_first || !scheduler.can_start(scheduler.partitions[id].route)).then_some(Wait::Turn)
    }

    fn makes_partitions_queue(&self) -> bool {
        false
    }

    fn take(&self, scheduler: &mut Scheduler<T>, route: RouteId, now: Instant) -> Option<Work<T>> {
        let id = scheduler.routes[route.0].turns.first()?.partition;
        scheduler.start_call(id, now)
    }

    fn finished(&self, scheduler: &mut Scheduler<T>, id: usize, end: CallEnd<'_>) {
        let partition = &scheduler.partitions[id];
        let calls = partition.running - partition.detached + 1;
        let route = &mut scheduler.routes[end.call.route.0];
        if end.outcome != Outcome::Succeeded {
            route.turns.failed(id);
        } else if calls >= half(route.max_concurrency()) {
            route.turns.succeeded_at_half(id, end.now);
        }
        expect_traffic(scheduler, id, end.now);
    }

    fn retry(&self, scheduler: &mut Scheduler<T>, id: usize, batch: Batch<T>, end: CallEnd<'_>) {
        scheduler.routes[end.call.route.0].turns.failed(id);
        scheduler.back_off(id, batch, end);
        // A share group's record has spent a delivery attempt, so its first call needs no permit.
        let is_first = end.call.purpose != Purpose::Retry && scheduler.acquisition.is_none();
        if end.outcome == Outcome::Outage && is_first {
            scheduler.partitions[id].permits.failed(end.call.size);
        }
    }

    fn after_failed_batch(&self) -> Next {
        Next::Singly
    }

    fn stops_all(&self, _: Outcome) -> bool {
        false
    }

    fn slow_partitions(&self, scheduler: &Scheduler<T>) -> Option<SlowPartitions> {
        let acquisition = scheduler.acquisition.as_ref()?;
        acquisition.slow_partitions(&scheduler.partitions, &scheduler.routes[RouteId::ONLY.0])
    }

    fn flush_margin(&self, _: Duration) -> Option<Duration> {
        None
    }
}

impl<T> Scheduler<T> {
    /// Takes a slot and the partition's next records.
    #[inline]
    pub(super) fn start_call(&mut self, id: usize, now: Instant) -> Option<Work<T>> {
        let partition = &mut self.partitions[id];
        let (route, waiting) = (partition.route, partition.queue.len());
        let (batch, purpose) = partition.pop(self.routes[route.0].batch_size)?;
        if batch.first.retries == 0 && !partition.permits.is_failing() {
            partition.advanced_at = Some(now);
        }
        expect_traffic(self, id, now);
        let mut call = self.begin_call(route, purpose, batch.len(), now);
        let (owner, own) = (self.run(id, &batch), &mut self.routes[route.0]);
        call.turn_place = (own.turn).call_started((id, call.number), waiting.max(own.fresh), now);
        if call.turn_place <= 1 {
            self.derive(id);
        }
        Some(Work::new(call, owner, batch))
    }
}

/// Keeps slots free for a partition that has no further record to start.
#[inline]
fn expect_traffic<T>(scheduler: &mut Scheduler<T>, id: usize, now: Instant) {
    let partition = &scheduler.partitions[id];
    if partition.queue.len() == 0
        && (partition.assigned.backlog == Backlog::None || partition.is_delayed())
        && scheduler.life == Life::Running
    {
        scheduler.routes[partition.route.0].turns.caught_up(id, now);
    }
}
