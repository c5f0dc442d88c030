//! Holds the failed calls until their backoffs end.
//!
//! A failed call then waits in its partition's queue until it may start. A *slot* is the right to
//! run one of a route's concurrent handler calls.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{EndedCall, PartitionRetries, Retries};
use crate::queue::{Batch, PendingRecord, Queue};
use crate::{Outcome, Retry};

/// Calls and the ids of their partitions, by the end of the backoff and the number of the first
/// record.
pub(super) type Backoffs<T> = BTreeMap<(Instant, u64), (usize, Batch<T>)>;

/// A call whose records need another one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unfinished {
    pub(crate) call: EndedCall,
    pub(crate) outcome: Outcome,
    pub(crate) retry: Retry,
    /// The least slot time that the call counts for. Under a rate limit, a call counts for as long
    /// as it uses up that limit.
    pub(crate) least_time: Duration,
}

impl PartitionRetries {
    /// Queues a call whose backoff has ended at `due`.
    pub(crate) fn queue_retry<T>(&mut self, queue: &mut Queue<T>, batch: Batch<T>, due: Instant) {
        // While the record waits in the queue, a partition that failures have nearly filled may
        // still choose it to be given up early.
        self.failures.awaits_retry(&batch.first, due);
        queue.push_retry(batch);
    }
}

impl<T> Retries<T> {
    /// Retries the call whole, after a backoff whose jitter comes from `random`. Returns the end of
    /// that backoff; `None` if the records wait in the queue for an earlier one of their key.
    pub(crate) fn back_off(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        mut batch: Batch<T>,
        end: &Unfinished,
        random: u64,
    ) -> Option<Instant> {
        let outcome = end.outcome;
        let backoff = self.routes[partition.route.index()].policy.backoff;
        let backoff = match outcome {
            Outcome::Abandoned => backoff.longest(random),
            _ => backoff.delay(batch.first.retries(), random),
        };
        let delay = match end.retry {
            Retry::Backoff => backoff,
            Retry::Within(limit) => backoff.min(limit),
            Retry::After(delay) => delay,
        };
        for record in batch.records_mut() {
            record.count_backoff(matches!(end.retry, Retry::After(_)));
            if matches!(outcome, Outcome::Failed | Outcome::Named) {
                record.isolate();
            }
            // Only the first unfinished record of a key *holds* it, so each key counts once in an
            // outage.
            let is_outage = outcome == Outcome::Outage && record.holds_key;
            self.record_failed(partition, record, is_outage, end);
        }
        if batch.first.holds_key || matches!(outcome, Outcome::Outage | Outcome::Overloaded) {
            let due = end.call.ended + delay;
            self.retry_at(partition, batch, due);
            return Some(due);
        }
        // A retry would overtake the earlier record that holds the key.
        for record in batch.into_records() {
            queue.push(record);
        }
        None
    }

    /// Notes a record that must be retried. With `is_outage`, its key counts as failing.
    pub(crate) fn record_failed(
        &mut self,
        partition: &PartitionRetries,
        record: &mut PendingRecord<T>,
        is_outage: bool,
        end: &Unfinished,
    ) {
        let time = match end.outcome {
            Outcome::Abandoned => Duration::ZERO,
            _ => end.call.duration().max(end.least_time),
        };
        // The record's part of the call's time is the expected cost of its retry.
        let micros = time.as_micros() / u128::from(end.call.size);
        record.failed_mut().slot_micros = u32::try_from(micros).unwrap_or(u32::MAX);
        let budget = &mut self.routes[partition.route.index()].budget;
        budget.failed(partition.topic, record, is_outage, time, end.call.ended);
    }

    /// Puts a failed call into a backoff that ends at `due`.
    pub(crate) fn retry_at(
        &mut self,
        partition: &mut PartitionRetries,
        mut batch: Batch<T>,
        due: Instant,
    ) {
        partition.failures.backs_off(&mut batch, due);
        let number = batch.first.receipt.number;
        self.backoffs.insert((due, number), (partition.id, batch));
    }

    /// When the first backoff ends.
    pub(crate) fn next_backoff_end(&self) -> Option<Instant> {
        self.backoffs.keys().next().map(|(due, _)| *due)
    }

    #[inline]
    pub(crate) fn has_backoffs(&self) -> bool {
        !self.backoffs.is_empty()
    }

    /// Takes a call whose backoff has ended, with the id of its partition and the time of that end.
    /// The caller passes it to [`PartitionRetries::queue_retry`].
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<(usize, Batch<T>, Instant)> {
        let first = self.backoffs.first_entry()?;
        let (due, _) = *first.key();
        if due > now {
            return None;
        }
        let (id, batch) = first.remove();
        Some((id, batch, due))
    }

    /// Takes the call whose backoff ends at `due`, and whose first record has this number.
    pub(crate) fn take_backoff(&mut self, due: Instant, number: u64) -> Option<Batch<T>> {
        let (_, batch) = self.backoffs.remove(&(due, number))?;
        Some(batch)
    }

    /// Takes the calls in backoff that `is_removed` selects by their partition's id and by their
    /// records.
    pub(crate) fn extract_backoffs(
        &mut self,
        is_removed: impl Fn(usize, &Batch<T>) -> bool,
    ) -> Vec<(usize, Batch<T>)> {
        let is_removed = |_: &_, (id, batch): &mut _| is_removed(*id, batch);
        let removed = self.backoffs.extract_if(.., is_removed);
        removed.map(|(_, entry)| entry).collect()
    }

    /// Takes the calls that back off after an outage, in the partitions whose ids `has_recovered`
    /// selects. A delay that the handler has chosen continues.
    pub(crate) fn extract_outage(
        &mut self,
        has_recovered: impl Fn(usize) -> bool,
    ) -> Vec<(usize, Batch<T>)> {
        self.extract_backoffs(|id, batch| {
            has_recovered(id) && batch.first.is_in_outage() && !batch.first.has_delay()
        })
    }
}
