//! Routes the ends of calls, the changes of partitions and the time to [`Retries`], and carries out
//! its results.
//!
//! A *permit* is the retry budget's consent to one call that is likely to fail. A *probe* is a call
//! that tests whether an outage has ended. A *route* is a set of partitions that share a handler
//! and its limits. A *slot* is the right to run one of a route's concurrent handler calls. The
//! *overdraft* is the one record that the processor may hold beyond its memory budget.
//!
//! [`Retries`]: crate::retries::Retries

use std::time::Instant;

use actor_kit::earlier;

use super::batches::cause_of;
use super::partition::Partition;
use super::rate::Limiter;
use super::staging::Backpressure;
use super::work::{Call, CallEnd, CallStage};
use super::{Fault, Next, RouteId, Scheduler, Work};
use crate::batching::Cause;
use crate::queue::{Batch, Dispatch, PendingRecord};
use crate::retries::{
    Circumstances, Judgement, Occupancy, ProbeResult, Relieved, Unfinished, Waiting,
};
use crate::tracker::Tracker;

/// The result of [`Scheduler::failed`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Verdict<T> {
    /// What happens to the records.
    pub next: Next,
    /// With [`Next::GiveUp`], the record. It still counts as running.
    pub given_up: Option<Work<T>>,
}

impl<T> Scheduler<T> {
    /// Returns the call's slot while its record keeps running, as while the application stores its
    /// dead letter. The result is always `true`.
    pub fn detach(&mut self, work: &mut Work<T>, now: Instant) -> bool {
        self.returned(work, now);
        let id = work.owner.partition;
        let call = &mut work.call;
        if !call.is_detached {
            call.is_detached = true;
            self.charge_slot(id, now.saturating_duration_since(call.started));
            self.partitions[id].detached += 1;
        }
        if call.stage == CallStage::Returned {
            call.stage = CallStage::Detached;
            self.routes[call.route.0].running -= 1;
            // The limit on the parts of timed-out batches counts slots, and this call has none now.
            if std::mem::take(&mut call.repeats_timeout) {
                self.timed_out_part_ended(call.route);
            }
        }
        self.refresh(id);
        true
    }

    /// Ends a call that has failed, and schedules its retry unless its record must be given up.
    pub fn failed(&mut self, mut work: Work<T>, fault: Fault<'_>, now: Instant) -> Verdict<T> {
        self.returned(&mut work, now);
        self.note_error(&work, fault.text);
        let cause = cause_of(&fault);
        work.call.cause = Some(cause);
        self.call_failed(&work.call, now);
        // The size of a sink's later writes adapts to the failure.
        let route = &mut self.routes[work.call.route.0];
        let retry_at = now + route.backoff.max();
        route.batching.call_failed(work.len(), cause, retry_at);
        let judgement = self.judge(&mut work, fault, now);
        // An unmarked error may come from a dependency that is still down.
        let has_bad_record = judgement.next == Next::InParts && cause == Cause::Permanent;
        let result = if has_bad_record {
            ProbeResult::Succeeded
        } else {
            ProbeResult::Failed
        };
        self.end_probes(&work, result);
        let id = work.owner.partition;
        // A commit can store the start of the retry deadline, so the partition has changed.
        if judgement.counts_for_deadline
            && let Some(tracker) = &mut self.partitions[id].assigned.tracker
        {
            tracker.failed(work.first.receipt, fault.at);
            self.changes.add(id);
        }
        if let Some(until) = judgement.hold_until {
            self.routes[work.call.route.0].hold(until, false);
        }
        work.call.retry = judgement.retry;
        let next = judgement.next;
        let given_up = if next == Next::GiveUp {
            work.call.is_given_up_early = judgement.is_early;
            Some(work)
        } else {
            self.settle(work, judgement.outcome, now);
            None
        };
        Verdict { next, given_up }
    }

    /// Reports a call that has not succeeded as a whole, since it may have been a probe of any of
    /// its partitions.
    pub(super) fn end_probes(&mut self, work: &Work<T>, result: ProbeResult) {
        let others = work.others.iter().map(|(owner, _)| owner);
        for owner in std::iter::once(&work.owner).chain(others) {
            let partition = &mut self.partitions[owner.partition].retries;
            self.retries.end_probe(partition, result);
        }
    }

    /// Reports a failed call to the adaptive limit, and asks what follows for its records.
    fn judge(&mut self, work: &mut Work<T>, fault: Fault<'_>, now: Instant) -> Judgement {
        let call = work.call.ended(now);
        let route = &mut self.routes[work.call.route.0];
        let rejected = || self.retries.rejected(work.call.route, &call);
        // An adaptive limit may take the failure as a sign of overload.
        let is_relieved = match fault.strain {
            Some(cause) => route.adapt_to_overload(&work.call, cause, rejected, now),
            None => false,
        };
        let partition = &mut self.partitions[work.owner.partition];
        let tracker = partition.tracker();
        let receipt = work.first.receipt;
        let circumstances = Circumstances {
            call,
            records: work.len(),
            latest_call: self.last_call_id,
            is_revoked: partition.revocations != work.owner.revocations,
            is_relieved,
            has_first_attempts: route.fresh + route.first_attempts > 0,
            received_at: tracker.and_then(|tracker| tracker.received_at(receipt)),
            failing_since: tracker.and_then(|tracker| tracker.failing_since(receipt)),
        };
        let Partition { retries, queue, .. } = partition;
        self.retries
            .judge(retries, queue, &mut work.first, fault, &circumstances)
    }

    /// Reports the slot time of a call that has returned an error or has timed out.
    pub(super) fn call_failed(&mut self, call: &Call, now: Instant) {
        // A call whose output is rejected has returned its slot long ago.
        if matches!(call.stage, CallStage::Detached | CallStage::WithoutSlot) {
            return;
        }
        let slots = self.routes[call.route.0].concurrency();
        self.retries
            .call_failed(call.route, &call.ended(now), slots);
    }

    /// Reports one record of a successful call.
    #[inline]
    pub(super) fn record_succeeded(
        &mut self,
        id: usize,
        record: &PendingRecord<T>,
        end: CallEnd<'_>,
    ) {
        let capacity = self.routes[end.call.route.0].capacity();
        let call = end.call.ended(end.now);
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        self.retries
            .record_succeeded(retries, queue, record, &call, capacity);
    }

    fn unfinished(&self, end: CallEnd<'_>) -> Unfinished {
        let route = &self.routes[end.call.route.0];
        Unfinished {
            call: end.call.ended(end.now),
            outcome: end.outcome,
            retry: end.call.retry,
            least_time: route.spacing(self.limiter.as_ref()) * route.slots().count,
        }
    }

    /// Reports a record that must be retried. With `is_outage`, its key counts as failing.
    pub(super) fn record_failed(
        &mut self,
        id: usize,
        record: &mut PendingRecord<T>,
        is_outage: bool,
        end: CallEnd<'_>,
    ) {
        let end = self.unfinished(end);
        let partition = &self.partitions[id].retries;
        self.retries
            .record_failed(partition, record, is_outage, &end);
    }

    /// Retries the call whole, after its backoff.
    pub(super) fn back_off(&mut self, id: usize, batch: Batch<T>, end: CallEnd<'_>) {
        let end = self.unfinished(end);
        let random = self.jitter.next();
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        if let Some(due) = self.retries.back_off(retries, queue, batch, &end, random) {
            self.note_backoff(id, due);
        }
    }

    /// Puts a failed call into a backoff that ends at `due`.
    pub(super) fn retry_at(&mut self, due: Instant, id: usize, batch: Batch<T>) {
        self.retries
            .retry_at(&mut self.partitions[id].retries, batch, due);
        self.note_backoff(id, due);
    }

    /// Notes the end of the overdraft's backoff, if the partition holds it. The overdraft may be
    /// dropped meanwhile, and is then found by this time.
    fn note_backoff(&mut self, id: usize, due: Instant) {
        if let Some(overdraft) = &mut self.overdraft
            && overdraft.partition == id
        {
            overdraft.retry_at = Some(due);
        }
    }

    /// Ends the backoffs of the calls that `is_removed` selects by their partition's id and state,
    /// and by their records.
    pub(super) fn extract_backoffs(
        &mut self,
        is_removed: impl Fn(usize, &Partition<T>, &Batch<T>) -> bool,
    ) -> Vec<(usize, Batch<T>)> {
        self.retries
            .extract_backoffs(|id, batch| is_removed(id, &self.partitions[id], batch))
    }

    /// Retries what failed during the breaker's outage at once. Poison records are singled out only
    /// while others are still succeeding.
    #[cold]
    pub(super) fn retry_all(&mut self, route: RouteId) {
        let has_recovered = |id: usize| self.partitions[id].route == route;
        let waiting = self.retries.extract_outage(has_recovered);
        for (id, batch) in waiting {
            self.partitions[id].queue.push_retry(batch);
            self.refresh(id);
        }
        // The outage explains the failed batches, so they are no longer retried in parts.
        if self.routes[route.0].dispatch != Dispatch::Single {
            self.end_searches(route);
        }
    }

    /// Closes an open breaker whose route has no record left. Its next poison record would
    /// otherwise count as an outage.
    pub(super) fn close_unfounded_breaker(&mut self, id: RouteId) {
        if self.retries.is_breaker_open(id) && !self.has_unfinished(id) {
            self.retries.reset_breaker(id);
        }
    }

    /// Whether the route has a record that still needs a call, including one that was dropped from
    /// memory and will be read again.
    pub(super) fn has_unfinished(&self, route: RouteId) -> bool {
        let mut own = self
            .partitions
            .iter()
            .filter(|(_, partition)| partition.route == route);
        own.any(|(_, partition)| partition.pending > 0 || partition.assigned.deferred.is_some())
    }

    /// Updates the permits that the partition waits for.
    #[inline]
    pub(super) fn request_permits(&mut self, id: usize) {
        let partition = &self.partitions[id];
        if !partition.retries.uses_permits() && !partition.queue.has_retry() {
            return;
        }
        let is_open = partition.assigned.is_open;
        let waiting = Waiting {
            // The overdraft's first attempt needs no permit.
            first_attempt: is_open && partition.queue.fresh() > 0 && !self.holds_overdraft(id),
            retry: is_open && partition.has_due_retry(),
        };
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        self.retries.request_permits(retries, queue, waiting);
    }

    /// Hurries the retries whose turn has come, and grants the permits that the route's budget can
    /// pay for.
    #[inline]
    pub(super) fn grant_permits(&mut self, route: RouteId, now: Instant) {
        // A partition that failures have nearly filled may start a retry without a permit.
        while let Some(id) = self.retries.next_crowded(route, now) {
            self.relieve(route, id, now);
        }
        while let Some(turn) = self
            .retries
            .next_turn(route, || self.routes[route.0].slots(), now)
        {
            let id = turn.partition;
            let slots = self.routes[route.0].slots();
            let Partition { retries, queue, .. } = &mut self.partitions[id];
            let is_served = self.retries.grant(turn, retries, queue, slots, now);
            if !is_served {
                return;
            }
            self.refresh(id);
        }
    }

    fn occupancy(&self, id: usize) -> Occupancy {
        let partition = &self.partitions[id];
        Occupancy {
            records: partition.records(),
            bytes: partition.bytes,
            staged: partition.stage.behind_unfinished(),
            span: partition.tracker().map_or(0, Tracker::span),
            is_full: self.is_full(id),
            is_gated: self.gate(id) != Backpressure::Open,
            needs_room: partition.assigned.is_open && !partition.assigned.is_draining,
            partitions: self.partitions.len(),
        }
    }

    /// Lets a partition that failures have nearly filled wait for its turn to hurry a retry.
    #[cold]
    pub(super) fn request_room(&mut self, id: usize) {
        let has_awaited_success = self.partitions[id].retries.stop_awaiting_success();
        let occupancy = self.occupancy(id);
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        self.retries
            .request_room(retries, queue, &occupancy, has_awaited_success);
    }

    /// Hurries one retry of the partition, if it still needs the room.
    #[cold]
    fn relieve(&mut self, route: RouteId, id: usize, now: Instant) {
        // The partition may have been removed since it joined the line, and its id reused.
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if partition.route != route {
            return;
        }
        let has_awaited_success = partition.retries.stop_awaiting_success();
        let occupancy = self.occupancy(id);
        let slots = self.routes[route.0].slots().count;
        let Partition { retries, queue, .. } = &mut self.partitions[id];
        match self.retries.relieve(retries, queue, &occupancy, slots, now) {
            Relieved::Hurried => self.refresh(id),
            Relieved::AwaitsSuccess => {
                // While it awaits a success, the partition is content with less room, so it may now
                // take records.
                if !has_awaited_success {
                    self.refresh(id);
                }
                self.retries.await_success(&self.partitions[id].retries);
            }
            Relieved::Unchanged => {}
        }
    }

    /// When to call [`end_backoffs`](Self::end_backoffs).
    pub fn next_retry(&self) -> Option<Instant> {
        let mut next = self.limiter.as_ref().and_then(Limiter::reopens_at);
        for (index, route) in self.routes.iter().enumerate() {
            next = earlier(next, route.next_wait_end());
            next = earlier(
                next,
                self.retries.next_check(RouteId(index), || route.slots()),
            );
        }
        // Every access to the scheduler passes here, and usually nothing is scheduled.
        if !self.retries.has_backoffs() && self.delays.waiting.is_empty() {
            return next;
        }
        earlier(next, self.next_scheduled())
    }

    /// When the first backoff or delay ends.
    #[inline(never)]
    fn next_scheduled(&self) -> Option<Instant> {
        let retry = self.retries.next_backoff_end();
        let delay = self.delays.waiting.first().map(|(due, _)| *due);
        earlier(retry, delay)
    }

    /// Ends the backoffs and other waits that are due, and grants the permits for retries and
    /// probes.
    pub fn end_backoffs(&mut self, now: Instant) {
        while let Some((id, batch, due)) = self.retries.pop_due(now) {
            let Partition { retries, queue, .. } = &mut self.partitions[id];
            retries.queue_retry(queue, batch, due);
            self.refresh(id);
        }
        // A delay keeps a partition's next record from starting before it is old enough.
        self.end_delays(now);
        for id in (0..self.routes.len()).map(RouteId) {
            let route = &mut self.routes[id.0];
            route.end_waits(self.limiter.as_mut(), now);
            // If hanging calls have all the slots of an adaptive concurrency limit, it adds one.
            route.adapt(|adaptive| adaptive.check(now));
            // In a long turn, one partition has the route to itself while its calls return at once.
            // A call that blocks its thread cannot report that it waits, so this timer ends the
            // turn.
            if route.long_turn.is_blocked(now) {
                self.waited(id);
            }
            self.grant_permits(id, now);
        }
    }
}
