//! The two ways in which records become calls.

use std::time::Instant;

use super::collector::Collector;
use super::work::{Call, Purpose};
use super::{Next, Outcome, RouteId, Scheduler, Work};
use crate::queue::Batch;

#[derive(Debug)]
pub(super) enum Dispatch {
    /// A call has records of one partition, and starts as soon as it has a slot.
    PerPartition,
    /// A call is a [write](super::writes) with records of any partitions, and waits until its batch is due.
    Sink(Box<Collector>),
}

impl Dispatch {
    pub(super) fn after_failed_batch(&self) -> Next {
        self.collector().map_or(Next::Singly, |_| Next::InParts)
    }

    pub(super) fn collector(&self) -> Option<&Collector> {
        match self {
            Self::PerPartition => None,
            Self::Sink(collector) => Some(collector),
        }
    }

    pub(super) fn collector_mut(&mut self) -> Option<&mut Collector> {
        match self {
            Self::PerPartition => None,
            Self::Sink(collector) => Some(collector),
        }
    }
}

impl<T> Scheduler<T> {
    /// Whether [`take`](Self::take) has records. A partition whose next records are about to be admitted keeps its turn meanwhile,
    /// or a slow partition would take its slot.
    #[inline]
    pub(super) fn has_work(&self, route: &super::Route) -> bool {
        match &self.dispatch {
            Dispatch::PerPartition => (route.turns.first())
                .is_some_and(|turn| self.partitions[turn.partition].wait.is_none()),
            Dispatch::Sink(collector) => self.has_write(collector),
        }
    }

    /// Takes a slot and the records of the route's next call.
    pub(super) fn take(&mut self, route: RouteId, now: Instant) -> Option<Work<T>> {
        if let Dispatch::Sink(_) = self.dispatch {
            return self.start_write(now);
        }
        let id = self.routes[route.0].turns.first()?.partition;
        let is_exempt = self.holds_overdraft(id);
        let partition = &mut self.partitions[id];
        let (batch, purpose) =
            partition.pop(self.limits.batch_size, is_exempt, &mut self.jitter)?;
        if purpose == Purpose::FirstAttempt && batch.first.retries == 0 {
            partition.advanced_at = Some(now);
        }
        let mut call = self.begin_call(route, purpose, batch.len(), now);
        let route = &mut self.routes[route.0];
        call.is_solo = route.solo.begin(call.number, route.fresh, now);
        Some(Work::new(call, self.run(id, &batch), batch))
    }

    /// Schedules another call for one partition's records of a call that has not finished them.
    pub(super) fn retry(
        &mut self,
        id: usize,
        batch: Batch<T>,
        call: &Call,
        outcome: Outcome,
        now: Instant,
    ) {
        match self.dispatch {
            Dispatch::PerPartition => {
                self.back_off(id, batch, outcome, call.retry, now);
                if outcome == Outcome::Outage {
                    self.met_outage(id, call.purpose, now);
                }
            }
            Dispatch::Sink(_) => self.write_again(id, batch, call, outcome, now),
        }
    }
}
