//! Narrows a sink's failed write, or a failed call of `run_batches`, down to its cause.
//!
//! A failed write of several partitions is repeated with half as many. A failed write of one
//! partition returns its records to the queue as suspects, which are written in halves, oldest
//! first. A record's attempts begin when it is alone in a write. Only an outage of the whole write
//! delays the whole sink.
//!
//! A sink spaces its writes while they keep failing. The calls of `run_batches` run beside those of
//! healthy partitions, so there only the failed records wait.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. This
//! narrowing is a *search*. A *suspect* shares a call only with records of the same `batch_limit`,
//! until it is *acquitted* and has no limit again. A record is *named* if the handler has reported
//! it as faulty. A *probe* is a call that tests whether an outage has ended.

use std::time::Duration;

use actor_kit::Jitter;

use super::collector::{Collector, FailedRecord, WriteFailures, WriteState, Writer};
use crate::queue::{Batch, UNLIMITED};
use crate::scheduler::dependency::FailedWrites;
use crate::scheduler::partition::Partition;
use crate::scheduler::work::{Call, CallEnd, Purpose};
use crate::scheduler::{Outcome, Retry, Scheduler};

/// While no write succeeds, a partition's search continues through this many failed ones before
/// another partition's turn. That reaches several single records, which the circuit breaker needs
/// as evidence.
const SEARCH_STREAK: u8 = 16;

/// A failed write of one partition. If all its records succeed in smaller writes, none of them was
/// at fault.
#[derive(Debug, Clone, Copy)]
pub(super) struct Halved {
    /// The numbers of the write's first and last record. Other searches run beside this one, and
    /// their successes prove nothing.
    first: u64,
    last: u64,
    /// The write's records that have yet to succeed.
    left: usize,
}

impl Halved {
    fn new<T>(batch: &Batch<T>) -> Self {
        Self {
            first: batch.first.receipt.number,
            last: batch.rest.last().unwrap_or(&batch.first).receipt.number,
            left: batch.len(),
        }
    }

    /// Counts those records of a successful `batch` that were in the failed write.
    fn succeeded<T>(&mut self, batch: &Batch<T>) {
        let numbers = self.first..=self.last;
        let own = batch
            .records()
            .filter(|record| numbers.contains(&record.receipt.number));
        self.left = self.left.saturating_sub(own.count());
    }
}

impl<T> Partition<T> {
    /// Notes that the sink has stored records of the partition, so that its next ones may share a
    /// write again.
    pub(super) fn written(&mut self) {
        let Self { writer, queue, .. } = self;
        writer.write_state = WriteState::Clear;
        writer.search_streak = 0;
        writer.failures = WriteFailures::None;
        // The record that has failed alone explains the failed write, so the other suspects are
        // presumed good. That is presumed only once per search, which ends with its last suspect.
        if writer.failed_record == FailedRecord::Found {
            writer.failed_record = FailedRecord::NotAlone;
            queue.acquit_unnamed();
        } else if queue.suspects() == 0 {
            writer.failed_record = FailedRecord::Unknown;
        }
    }

    /// Moves the partition to `last_place`, the end of the queue of searches, after a failed write.
    /// While the whole store may be down, a partition with suspects keeps its place for
    /// `SEARCH_STREAK` failures. A search also keeps its turn while its parts succeed, so that a
    /// partition without a faulty record soon shares writes again.
    fn pass_search_on(&mut self, writes: &FailedWrites, last_place: u64) {
        let Self { writer, queue, .. } = self;
        if writes.may_be_down() && queue.suspects() > 0 && writer.search_streak < SEARCH_STREAK {
            writer.search_streak += 1;
        } else {
            writer.search_place = last_place;
            writer.search_streak = 0;
        }
    }

    /// Notes that a record has failed in a call without others, or was given up. If that was its
    /// first such call and suspects remain, it counts as a record that the search has found.
    pub(super) fn failed_alone(&mut self, call: &Call) {
        let Self { writer, queue, .. } = self;
        writer.halved = None;
        if call.purpose == Purpose::FirstAttempt && queue.suspects() > 0 {
            writer.failed_record = match writer.failed_record {
                FailedRecord::Unknown => FailedRecord::Found,
                FailedRecord::Found | FailedRecord::NotAlone => FailedRecord::NotAlone,
            };
        }
    }
}

impl Collector {
    /// Notes the size of a successful write, or whether a failed one had only one partition.
    pub(super) fn write_ended(&mut self, CallEnd { call, outcome, now }: CallEnd<'_>) {
        match outcome {
            Outcome::Succeeded => self.batch_size.stored(call.records, now),
            Outcome::Failed if call.purpose == Purpose::FirstAttempt => {
                self.has_found_partition = call.partitions == 1;
            }
            _ => {}
        }
    }

    /// Returns the partitions that may share a write again after a success. If the latest failed
    /// write had one partition, those are the others of the larger write that failed before it. It
    /// returns none while several partitions have a search, because each acquittal would then
    /// restart the halving.
    pub(super) fn take_acquitted(&mut self) -> Vec<usize> {
        let has_found_partition = std::mem::take(&mut self.has_found_partition);
        if has_found_partition && self.searches.len() <= 1 {
            self.split().collect()
        } else {
            Vec::new()
        }
    }
}

impl Writer {
    /// Halves the partitions of a failed write, or its records if it had only one partition.
    /// Returns the `batch_limit` for this partition's records.
    fn narrow_down(&mut self, call: &Call) -> u32 {
        self.write_state = WriteState::Doubted(call.partitions.div_ceil(2) as usize);
        self.is_split = call.partitions > 1;
        if self.is_split {
            UNLIMITED
        } else {
            u32::try_from(call.records.div_ceil(2)).unwrap_or(UNLIMITED - 1)
        }
    }
}

impl<T> Scheduler<T> {
    /// Counts the successful records of a halved write, and acquits the partition's suspects once
    /// all have succeeded. That continues until the partition's next failure, because some suspects
    /// may return from a backoff only later.
    #[cold]
    pub(in crate::scheduler) fn suspects_succeeded(&mut self, id: usize, batch: &Batch<T>) {
        if let Some(halved) = &mut self.partitions[id].writer.halved {
            halved.succeeded(batch);
            if halved.left == 0 {
                self.recovered(id);
            }
        }
    }

    /// Acquits the partition's suspects once all records of a failed write have succeeded. The
    /// store was at fault then, and probably for the other suspects too. If so many writes had
    /// failed that they suggested an outage, the searches of all the route's partitions end.
    pub(super) fn recovered(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        partition.queue.acquit();
        let route = partition.route;
        if self.routes[route.0]
            .dependency
            .writes
            .repeated_successfully()
        {
            self.end_searches(route);
        }
    }

    /// Returns the records that the partition `id` had in an unsuccessful write or batch to its
    /// queue, at once or after a backoff, and limits the size of their next call. A single record
    /// with an error backs off as it does without a sink.
    pub(in crate::scheduler) fn write_again(
        &mut self,
        id: usize,
        mut batch: Batch<T>,
        end: CallEnd<'_>,
    ) {
        let CallEnd { call, outcome, now } = end;
        let partition = &mut self.partitions[id];
        let route = &self.routes[call.route.0];
        let outage = WriteFailures::OneOutage(route.dependency.writes.recoveries);
        partition.writer.is_acquitted = false;
        let failures = &mut partition.writer.failures;
        // An outage explains the partition's failures only if all of them have met that same
        // outage.
        *failures = match outcome {
            Outcome::Outage if [WriteFailures::None, outage].contains(failures) => outage,
            _ => WriteFailures::Unexplained,
        };
        if call.purpose != Purpose::Retry {
            partition.pass_search_on(&route.dependency.writes, self.last_call_id);
        }
        if outcome == Outcome::Failed && call.records == 1 {
            partition.failed_alone(call);
        }
        let is_halved = outcome == Outcome::Failed && call.partitions == 1 && call.records > 1;
        partition.writer.halved = is_halved.then(|| Halved::new(&batch));
        // The most records of the next write that has one of these records.
        let limit = match outcome {
            // A sink's named record gets a write of its own, which confirms that it is faulty.
            Outcome::Named if route.is_sink() => 1,
            Outcome::Named => {
                batch.first.batch_limit = 1;
                return self.back_off(id, batch, end);
            }
            // These records are not at fault, so the write makes no suspects of them.
            Outcome::Abandoned | Outcome::Unavailable => UNLIMITED,
            // A single record leaves nothing to halve.
            _ if call.records == 1 => return self.back_off(id, batch, end),
            // No record is at fault in an outage. But an open circuit breaker, which takes ordinary
            // errors for an outage, may be wrong. The search then continues at the pace of the
            // probes.
            Outcome::Outage if !route.is_breaker_open() => UNLIMITED,
            // Each halving would hold a slot until another timeout. A sink halves instead, because
            // its size may be the cause.
            _ if call.has_timed_out && !route.is_sink() => 1,
            _ => partition.writer.narrow_down(call),
        };
        let backoff = route.backoff;
        let is_in_outage = outcome == Outcome::Unavailable;
        let is_halved_batch = is_halved && !route.is_sink();
        let is_first_failure = batch.first.retries == 0;
        // The records of one write get the same jitter, so that they can share the next.
        let jitter = Jitter::new(call.number).next();
        // In reverse order, each record returns to the front of its key's list, so no other record
        // has to move.
        for (index, mut record) in (0..batch.len()).rev().zip(batch.into_records().rev()) {
            self.record_failed(id, &mut record, is_in_outage, end);
            record.batch_limit = record.batch_limit.min(limit);
            record.is_isolated |= outcome == Outcome::Named;
            let delay = match call.retry {
                // The handler has chosen the delay.
                Retry::After(delay) => delay,
                _ if is_in_outage => backoff.delay(record.retries, jitter),
                // A failure of a few milliseconds would otherwise reach the single records, and use
                // their attempts.
                _ if is_halved_batch && is_first_failure => backoff.delay(0, jitter),
                // The second half waits for the retry budget, or a partition full of bad records
                // would take the others' slots. The first half does not, so that the circuit
                // breaker soon gets single records as evidence.
                _ if is_halved_batch && index >= limit as usize => Duration::ZERO,
                // Any other record needs no backoff of its own.
                _ => {
                    self.partitions[id].queue.put_back(record);
                    continue;
                }
            };
            record.has_delay = matches!(call.retry, Retry::After(_));
            if record.has_delay || is_in_outage {
                record.retries = record.retries.saturating_add(1);
            } else {
                // A search counts as one retry, or the record that it finds would begin with the
                // longest backoff.
                record.retries = record.retries.max(1);
            }
            // A record that waits for an earlier one of its key needs no timer.
            if let Some(delayed) = self.partitions[id].queue.delay(record) {
                self.retry_at(now + delay, id, delayed);
            }
        }
    }
}
