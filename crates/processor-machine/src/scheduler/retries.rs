//! The backoff of failed calls.
//!
//! A failed call waits until its backoff ends, and then in its partition's queue until it may
//! start. A *permit* is the retry budget's consent to one call that is likely to fail. A *probe* is
//! a call that tests whether an outage has ended. A *route* is a set of partitions that share a
//! handler and its limits. A *slot* is the right to run one of a route's concurrent handler calls.

use std::collections::BTreeMap;
use std::time::Instant;

use actor_kit::earlier;

use super::partition::Partition;
use super::rate::Limiter;
use super::route::Route;
use super::work::CallEnd;
use super::{Outcome, Retry, RouteId, Scheduler};
use crate::queue::{Batch, Dispatch};

/// Calls and their partitions, by the end of the backoff and the number of the first record.
pub(super) type Backoffs<T> = BTreeMap<(Instant, u64), (usize, Batch<T>)>;

impl<T> Scheduler<T> {
    /// Ends the backoffs of the calls that `is_removed` selects by their partition's id and state,
    /// and by their records.
    pub(super) fn extract_backoffs(
        &mut self,
        is_removed: impl Fn(usize, &Partition<T>, &Batch<T>) -> bool,
    ) -> Vec<(usize, Batch<T>)> {
        let is_removed = |_: &_, (id, batch): &mut _| is_removed(*id, &self.partitions[*id], batch);
        let removed = self.backoffs.extract_if(.., is_removed);
        removed.map(|(_, entry)| entry).collect()
    }

    /// Retries the call whole, after its backoff.
    pub(super) fn back_off(&mut self, id: usize, mut batch: Batch<T>, end: CallEnd<'_>) {
        let outcome = end.outcome;
        let retry = end.call.retry;
        let now = end.now;
        let backoff = self.route_of(id).backoff;
        let backoff = match outcome {
            Outcome::Abandoned => backoff.longest(self.jitter.next()),
            _ => backoff.delay(batch.first.retries(), self.jitter.next()),
        };
        let delay = match retry {
            Retry::Backoff => backoff,
            Retry::Within(limit) => backoff.min(limit),
            Retry::After(delay) => delay,
        };
        let due = now + delay;
        for record in batch.records_mut() {
            record.count_backoff(matches!(retry, Retry::After(_)));
            if matches!(outcome, Outcome::Failed | Outcome::Named) {
                record.isolate();
            }
            // Only the first unfinished record of a key *holds* it, so each key counts once in an
            // outage.
            let is_outage = outcome == Outcome::Outage && record.holds_key;
            self.record_failed(id, record, is_outage, end);
        }
        if batch.first.holds_key || matches!(outcome, Outcome::Outage | Outcome::Overloaded) {
            return self.retry_at(due, id, batch);
        }
        // A retry would overtake the earlier record that holds the key.
        for record in batch.into_records() {
            self.partitions[id].queue.push(record);
        }
    }

    /// Retries what failed during the breaker's outage at once. Poison records are singled out only
    /// while others are still succeeding.
    #[cold]
    pub(super) fn retry_all(&mut self, route: RouteId) {
        let waiting = self.extract_backoffs(|_, partition, batch| {
            partition.route == route && batch.first.is_in_outage() && !batch.first.has_delay()
        });
        for (id, batch) in waiting {
            self.partitions[id].queue.push_retry(batch);
            self.refresh(id);
        }
        // The outage explains the failed batches, so they are no longer retried in parts.
        if self.routes[route.0].dispatch != Dispatch::Single {
            self.end_searches(route);
        }
    }

    /// Puts a failed call into a backoff that ends at `due`.
    pub(super) fn retry_at(&mut self, due: Instant, id: usize, batch: Batch<T>) {
        // The overdraft, the one record beyond the memory budget, may be dropped during its
        // backoff. Its entry in `backoffs` is then found by this time.
        if let Some(overdraft) = self
            .overdraft
            .as_mut()
            .filter(|overdraft| overdraft.partition == id)
        {
            overdraft.retry_at = Some(due);
        }
        self.partitions[id].assigned.failures.backs_off(&batch, due);
        self.backoffs
            .insert((due, batch.first.receipt.number), (id, batch));
    }

    /// When to call [`end_backoffs`](Self::end_backoffs).
    pub fn next_retry(&self) -> Option<Instant> {
        let shared = self.limiter.as_ref().and_then(Limiter::reopens_at);
        let ends = self.routes.iter().map(Route::next_wait_end);
        let next = ends.fold(shared, earlier);
        // Every access to the scheduler passes here, and usually nothing is scheduled.
        if self.backoffs.is_empty() && self.delays.waiting.is_empty() {
            return next;
        }
        earlier(next, self.next_scheduled())
    }

    /// When the first backoff or delay ends.
    #[inline(never)]
    fn next_scheduled(&self) -> Option<Instant> {
        let retry = self.backoffs.keys().next().map(|(due, _)| *due);
        let delay = self.delays.waiting.first().map(|(due, _)| *due);
        earlier(retry, delay)
    }

    /// Ends the backoffs and other waits that are due, and grants the permits for retries and
    /// probes.
    pub fn end_backoffs(&mut self, now: Instant) {
        while let Some(first) = self.backoffs.first_entry() {
            let (due, _) = *first.key();
            if due > now {
                break;
            }
            let ((_, number), (id, batch)) = first.remove_entry();
            // While the record waits in the queue, a partition that failures have nearly filled may
            // still choose it to be given up early.
            self.partitions[id]
                .assigned
                .failures
                .awaits_retry(number, due);
            self.partitions[id].queue.push_retry(batch);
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
