//! Routes the events of `run_sink` and `run_batches` to their route's [`Batching`], and carries out
//! its decisions.
//!
//! A *sink* is the handler of `run_sink`, and a *write* is one of its calls. A *search* repeats the
//! records of a failed call in smaller calls, to find the one that caused the failure. A *slot* is
//! the right to run one of the concurrent calls. A *permit* is the retry budget's consent to one
//! call that is likely to fail. The *overdraft* is the one record that the processor may hold
//! beyond its memory budget.

use std::time::{Duration, Instant};

use actor_kit::Jitter;

use super::drain::SchedulerPhase;
use super::partition::Partition;
use super::route::Route;
use super::work::{Call, CallEnd, Owner, Purpose};
use super::{Fault, Mark, Outcome, OverloadSignal, Retry, RouteId, Scheduler, Work};
use crate::batching::{AfterWrite, Batching, CallKind, Cause, Delay, Ended, Offer, Part, Repeat};
use crate::queue::Batch;
use crate::retries::Attempt;

/// After a write, this many partitions that are still full suffice to show that the next write is
/// due.
const FULL_CHECKS: usize = 32;

pub(super) fn cause_of(fault: &Fault<'_>) -> Cause {
    match fault.mark {
        _ if fault.strain == Some(OverloadSignal::TimedOut) => Cause::Timeout,
        Some(Mark::Permanent) => Cause::Permanent,
        Some(Mark::Outage) => Cause::Outage,
        None => Cause::Unknown,
    }
}

impl Call {
    /// Describes the call for [`Batching`].
    const fn with_outcome(&self, outcome: Outcome) -> Ended {
        Ended {
            kind: match self.purpose {
                Purpose::FirstAttempt | Purpose::Dismissal => CallKind::Batch,
                Purpose::Retry => CallKind::Retry,
                Purpose::Confirmation => CallKind::Confirmation,
            },
            outcome,
            cause: self.cause,
            records: self.records,
            partitions: self.partitions,
            is_divided: self.is_divided(),
        }
    }
}

impl<T> Partition<T> {
    /// Whether failed writes keep the partition `id` out of the shared ones.
    pub(super) fn has_failed_writes(&self, id: usize, route: &Route) -> bool {
        self.retries.is_failing() || route.batching.has_failed(id, &self.queue)
    }
}

impl<T> Scheduler<T> {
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
    pub(super) fn offer(&mut self, id: usize) {
        let partition = &self.partitions[id];
        let is_ready = partition.wait.is_none();
        let offer = Offer {
            has_fresh: is_ready && partition.startable_fresh() > 0,
            has_retry: is_ready && partition.has_startable_retry(),
            is_full: self.is_full(id),
            is_draining: partition.assigned.is_draining,
            is_down: partition.retries.is_failing(),
        };
        let received_at = |receipt| partition.tracker()?.received_at(receipt);
        let batching = &mut self.routes[partition.route.0].batching;
        batching.offer(id, &partition.queue, offer, received_at);
    }

    /// Takes a slot and the records of the sink's next write.
    pub(super) fn start_write(&mut self, route: RouteId, now: Instant) -> Option<Work<T>> {
        let number = self.last_call_id + 1;
        let is_urgent = self.is_write_urgent();
        let mut draft = self.routes[route.0].batching.draft(number, is_urgent, now);
        let mut parts: Vec<(Owner, Batch<T>)> = Vec::new();
        while let Some(part) = self.routes[route.0].batching.next_part(&mut draft) {
            let (id, batch) = match part {
                Part::Retry(id) => (id, self.partitions[id].pop_retry()),
                Part::Records(id) => {
                    let least_bytes = self.overdraft_bytes(id);
                    let partition = &mut self.partitions[id];
                    let batching = &mut self.routes[route.0].batching;
                    let batch = batching.take(&mut draft, id, &mut partition.queue, least_bytes);
                    if batch.is_some() {
                        partition.advanced_at = Some(now);
                        // In an outage, a partition needs a permit for each write.
                        partition.retries.spend(Attempt::First);
                    }
                    (id, batch)
                }
            };
            if let Some(batch) = batch {
                let owner = self.run(id, &batch);
                parts.push((owner, batch));
                self.derive(id);
            } else {
                // Keys were found to be held, which changes what the partition can offer.
                self.refresh(id);
            }
        }
        let records = parts.iter().map(|(_, batch)| batch.len()).sum();
        let partitions = parts.len();
        let mut parts = parts.into_iter();
        let (owner, batch) = parts.next()?;
        let purpose = match self.routes[route.0].batching.write_started(&draft) {
            CallKind::Batch => Purpose::FirstAttempt,
            CallKind::Retry => Purpose::Retry,
            CallKind::Confirmation => Purpose::Confirmation,
        };
        let mut call = self.begin_call(route, purpose, records, now);
        call.partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        let mut work = Work::new(call, owner, batch);
        work.others.extend(parts);
        Some(work)
    }

    /// The size of the partition's overdraft, whose record counts no bytes in the budget; 0 if it
    /// has none.
    fn overdraft_bytes(&self, id: usize) -> u64 {
        match self.overdraft {
            Some(overdraft) if overdraft.partition == id => overdraft.bytes,
            _ => 0,
        }
    }

    /// Follows up on a write that has returned its slot: a failure may hold all writes back, and a
    /// success may let partitions share a write again.
    pub(super) fn write_ended(&mut self, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        let route = &mut self.routes[call.route.0];
        match route.batching.write_ended(call.with_outcome(outcome), now) {
            AfterWrite::BackOff(step) => {
                let until = now + route.backoff.delay(step, self.jitter.next());
                route.hold(until, outcome == Outcome::Outage);
            }
            AfterWrite::Continue(changed) => {
                for id in changed {
                    self.refresh(id);
                }
            }
        }
    }

    /// Checks which partitions are still full after records have finished. The others no longer
    /// make a write due, and can wait for more records again.
    pub(super) fn review_full(&mut self, route: RouteId) {
        for batch in 0..Batching::BATCHES {
            let next_full =
                |scheduler: &Self, from| scheduler.routes[route.0].batching.next_full(batch, from);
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

    /// Counts a call that repeats a part of a batch that has timed out.
    #[cold]
    pub(super) fn timed_out_part_started(&mut self, route: RouteId) {
        let route = &mut self.routes[route.0];
        for id in route.batching.part_started(route.concurrency()) {
            self.derive(id);
        }
    }

    #[cold]
    pub(super) fn timed_out_part_ended(&mut self, route: RouteId) {
        let route = &mut self.routes[route.0];
        for id in route.batching.part_ended(route.concurrency()) {
            self.derive(id);
        }
    }

    /// Reports a successful call whose records of the partition were in a search.
    #[cold]
    pub(super) fn suspects_succeeded(&mut self, id: usize, call: &Call) {
        let queue = &mut self.partitions[id].queue;
        let batching = &mut self.routes[call.route.0].batching;
        batching.suspects_succeeded(id, queue, call.with_outcome(Outcome::Succeeded));
    }

    /// Reports one partition's records that a write or a batch has finished.
    pub(super) fn write_finished(&mut self, id: usize, end: CallEnd<'_>) {
        let CallEnd { call, outcome, .. } = end;
        let queue = &mut self.partitions[id].queue;
        let batching = &mut self.routes[call.route.0].batching;
        let has_outage_ended = batching.finished(id, queue, call.with_outcome(outcome));
        if has_outage_ended {
            self.end_searches(call.route);
        }
    }

    /// Ends all searches of the route after an outage.
    pub(super) fn end_searches(&mut self, route: RouteId) {
        for id in Vec::from_iter(self.by_name.values().copied()) {
            let partition = &mut self.partitions[id];
            if partition.route == route {
                let batching = &mut self.routes[route.0].batching;
                batching.end_search(id, &mut partition.queue);
                self.refresh(id);
            }
        }
    }

    /// Returns the records that the partition `id` had in an unsuccessful write or batch to its
    /// queue, at once or after a backoff. A single record with an error backs off as it does
    /// without a sink.
    pub(super) fn write_again(&mut self, id: usize, mut batch: Batch<T>, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        let route = &mut self.routes[call.route.0];
        let is_breaker_open = self.retries.is_breaker_open(call.route);
        let ended = call.with_outcome(outcome);
        let batching = &mut route.batching;
        let repeat = batching.unfinished(id, &mut batch, ended, self.last_call_id, is_breaker_open);
        let Repeat::Singly { half, delays } = repeat else {
            return self.back_off(id, batch, end);
        };
        let backoff = route.backoff;
        let is_in_outage = outcome == Outcome::Unavailable;
        // The records of one write get the same jitter, so that they can share the next.
        let jitter = Jitter::new(call.number).next();
        // In reverse order, each record returns to the front of its key's list, so no other record
        // has to move.
        for (index, mut record) in (0..batch.len()).rev().zip(batch.into_records().rev()) {
            self.record_failed(id, &mut record, is_in_outage, end);
            let own_delay = if index < half { delays[0] } else { delays[1] };
            let delay = match (call.retry, own_delay) {
                // The handler has chosen the delay.
                (Retry::After(delay), _) => delay,
                (_, Delay::OwnBackoff) => backoff.delay(record.retries(), jitter),
                (_, Delay::ShortestBackoff) => backoff.delay(0, jitter),
                (_, Delay::RetryBudget) => Duration::ZERO,
                (_, Delay::None) => {
                    self.partitions[id].queue.put_back(record);
                    continue;
                }
            };
            let has_delay = matches!(call.retry, Retry::After(_));
            if has_delay || is_in_outage {
                record.count_backoff(has_delay);
            } else {
                record.count_search();
            }
            // A record that waits for an earlier one of its key needs no timer.
            if let Some(delayed) = self.partitions[id].queue.delay(record) {
                self.retry_at(now + delay, id, delayed);
            }
        }
    }
}
