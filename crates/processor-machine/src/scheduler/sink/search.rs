//! Narrows a sink's failed write, or a failed call of `run_batches`, down to its cause.
//!
//! A failed write of several partitions is repeated with half as many. A failed write of one
//! partition returns its records to the queue as suspects, which are written in halves, oldest
//! first. A record's attempts begin when it is alone in a write. Only an outage of the whole write
//! delays the whole sink.
//!
//! A sink spaces its writes while they keep failing. The calls of `run_batches` run beside those of
//! healthy partitions, so there only the failed records wait. The parts of its batches that have
//! timed out take at most half of the slots, because each halving can take another timeout.
//!
//! A partition's suspects join full batches again after three of their calls have succeeded in a
//! row, or after a record that had failed alone has succeeded.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. This
//! narrowing is a *search*. A *suspect* shares a call only with records of the same `batch_limit`,
//! until it is *acquitted* and has no limit again. A record is *named* if the handler has reported
//! it as faulty. A *probe* is a call that tests whether an outage has ended.

use std::time::Duration;

use actor_kit::Jitter;

use super::collector::{Collector, WriteFailures, WriteState, Writer};
use crate::index::Index;
use crate::queue::{Batch, Queue, UNLIMITED};
use crate::scheduler::partition::Partition;
use crate::scheduler::turns::half;
use crate::scheduler::work::{Call, CallEnd, Purpose};
use crate::scheduler::{Outcome, Retry, RouteId, Scheduler};

/// The successes in a row that acquit a partition's suspects. While a search approaches a bad
/// record, every second of its calls fails. Among dense bad records, two often succeed in a row, and
/// each acquittal would restart the search from a full batch.
const ACQUITTING_SUCCESSES: u8 = 3;

/// The calls of `run_batches` that repeat a part of a batch that has timed out.
#[derive(Debug, Default)]
pub(in crate::scheduler) struct TimedOutParts {
    running: usize,
    /// The running parts have half of the slots, so no further one starts.
    is_at_limit: bool,
    /// The partitions in which such a part waits.
    waiting: Index<()>,
}

impl TimedOutParts {
    /// Applies the limit to a partition's queue, which may have changed.
    pub(in crate::scheduler) fn update<T>(&mut self, id: usize, queue: &mut Queue<T>) {
        queue.hold_timed_out(self.is_at_limit);
        self.waiting.set(id, queue.has_timed_out().then_some(()));
    }
}

impl<T> Partition<T> {
    /// Notes that the sink has stored records of the partition, so that its next ones may share a
    /// write again.
    pub(super) const fn written(&mut self) {
        self.writer.write_state = WriteState::Clear;
        self.writer.failures = WriteFailures::None;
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
    /// Counts a successful call of the partition's suspects. Each further success acquits again,
    /// because some suspects may return from a backoff only later.
    #[cold]
    pub(in crate::scheduler) fn suspects_succeeded(&mut self, id: usize, call: &Call) {
        // The handler has rejected other records of this call.
        if call.is_divided() {
            return;
        }
        let Partition { writer, queue, .. } = &mut self.partitions[id];
        writer.successes = writer.successes.saturating_add(1);
        if writer.successes >= ACQUITTING_SUCCESSES {
            queue.acquit_unnamed();
        }
    }

    /// Counts a call that repeats a part of a batch that has timed out.
    #[cold]
    pub(in crate::scheduler) fn timed_out_part_started(&mut self, route: RouteId) {
        self.routes[route.0].timed_out_parts.running += 1;
        self.limit_timed_out_parts(route);
    }

    #[cold]
    pub(in crate::scheduler) fn timed_out_part_ended(&mut self, route: RouteId) {
        self.routes[route.0].timed_out_parts.running -= 1;
        self.limit_timed_out_parts(route);
    }

    /// Holds or releases the waiting parts, if the running ones have reached or left their limit.
    fn limit_timed_out_parts(&mut self, route: RouteId) {
        let route = &mut self.routes[route.0];
        let limit = half(route.concurrency()).max(1);
        let parts = &mut route.timed_out_parts;
        let is_at_limit = parts.running >= limit;
        if parts.is_at_limit == is_at_limit {
            return;
        }
        parts.is_at_limit = is_at_limit;
        for id in Vec::from_iter(parts.waiting.iter().map(|(_, id)| *id)) {
            self.derive(id);
        }
    }

    /// Acquits the partition's suspects after a record that had failed alone has succeeded. The
    /// store was at fault then, and probably for the other suspects too. If so many writes had
    /// failed that they suggested an outage, the searches of all the route's partitions end.
    pub(super) fn recovered(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        partition.queue.acquit();
        let route = partition.route;
        if self.routes[route.0].failed_writes.repeated_successfully() {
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
        let outage = WriteFailures::OneOutage(route.failed_writes.recoveries);
        partition.writer.is_acquitted = false;
        let failures = &mut partition.writer.failures;
        // An outage explains the partition's failures only if all of them have met that same
        // outage.
        *failures = match outcome {
            Outcome::Outage if [WriteFailures::None, outage].contains(failures) => outage,
            _ => WriteFailures::Unexplained,
        };
        partition.writer.successes = 0;
        let is_halved = outcome == Outcome::Failed && call.partitions == 1 && call.records > 1;
        // A search keeps its turn until a record has failed alone. If the searches took turns at
        // each halving, the circuit breaker would wait long for such a record as evidence.
        let keeps_turn = is_halved && batch.first.is_suspect();
        if call.purpose != Purpose::Retry && !keeps_turn {
            partition.writer.search_place = self.last_call_id;
        }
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
            Outcome::Outage if !self.retries.is_breaker_open(call.route) => UNLIMITED,
            _ => partition.writer.narrow_down(call),
        };
        let backoff = route.backoff;
        let is_in_outage = outcome == Outcome::Unavailable;
        let is_halved_batch = is_halved && !route.is_sink();
        let is_first_failure = batch.first.retries() == 0;
        // The records of one write get the same jitter, so that they can share the next.
        let jitter = Jitter::new(call.number).next();
        // In reverse order, each record returns to the front of its key's list, so no other record
        // has to move.
        for (index, mut record) in (0..batch.len()).rev().zip(batch.into_records().rev()) {
            self.record_failed(id, &mut record, is_in_outage, end);
            record.batch_limit = record.batch_limit.min(limit);
            record.has_timed_out = is_halved_batch && call.has_timed_out;
            if outcome == Outcome::Named {
                record.isolate();
            }
            let delay = match call.retry {
                // The handler has chosen the delay.
                Retry::After(delay) => delay,
                _ if is_in_outage => backoff.delay(record.retries(), jitter),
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
