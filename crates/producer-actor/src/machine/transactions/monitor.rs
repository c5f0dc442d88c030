//! Observes the writes of an isolating transaction, so that its failure can be attributed to
//! records, to partitions or to a quota.
//!
//! A transaction is *isolating* if its caller omits the causes of a failure from the next one; see
//! [`Producer::transact_isolating`](crate::Producer::transact_isolating).
//!
//! A *suspect* is a partition that was unavailable in an earlier transaction. The writer tries it
//! first, and its first failure ends the transaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::machine::queue::{Destination, Queue, QueueState};
use crate::machine::writer::{Settled, Writer};
use crate::{Cause, SendFailure, TransientCause, Unavailable, UnwritableTopic, WriteReport};

/// The longest time for which a partition may keep failing. A leader election takes less, and
/// should not cost an abort.
const LONGEST_FAILURE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct WriteMonitor {
    /// The partitions that have failed the transaction.
    blamed: BTreeMap<Destination, Unavailable>,
    /// When the writes began, until they end.
    pub(super) writing_since: Option<Instant>,
    /// `transaction.timeout.ms`.
    timeout: Duration,
}

impl WriteMonitor {
    /// Passes the suspects to the writer. This must precede the admission of the transaction's
    /// records, so that those without a key avoid the suspects.
    pub(super) fn begin(
        writer: &mut Writer,
        suspects: Vec<Unavailable>,
        timeout: Duration,
    ) -> Self {
        writer.suspects = suspects.into_iter().map(by_destination).collect();
        Self {
            timeout,
            ..Self::default()
        }
    }

    /// Completes the report of the transaction that began at `started`.
    pub(super) fn end(self, writer: &mut Writer, started: Instant, report: &mut WriteReport) {
        writer.suspects.clear();
        report.unavailable = self.blamed.into_values().collect();
        report.total_time = writer.now - started;
        report.timeout = self.timeout;
        report.rejected.sort_by_key(|failure| failure.index);
        report.unwritten.sort_unstable();
    }

    /// Adds the result of some records to the report. Returns whether the records themselves are
    /// the cause of a failure. The writes then continue, so that one abort finds all such records.
    pub(super) fn settled(
        &mut self,
        writer: &Writer,
        settled: &Settled,
        report: &mut WriteReport,
    ) -> bool {
        // The last record has its result, so the writes have ended.
        if !writer.has_records()
            && let Some(since) = self.writing_since.take()
        {
            report.write_time = Some(writer.now - since);
            report.throttle_left = match writer.throttle() {
                Some((until, _)) => until - writer.now,
                None => Duration::ZERO,
            };
        }
        let indices = settled.runs.iter().flat_map(|run| run.indices.iter());
        match settled.cause() {
            None => {}
            Some(Cause::Write(error)) if writer.is_rejection(error) => {
                report
                    .rejected
                    .extend(indices.map(|at| SendFailure::new(at, *error.clone())));
                // The topic is reported as unavailable, so that the caller holds back further
                // records for it. A steady stream of them would abort every transaction.
                if error.unwritable_topic().is_some() {
                    let mut found = unavailable(writer, &settled.to);
                    found.error = Some(*error.clone());
                    let (to, found) = by_destination(found);
                    self.blamed.insert(to, found);
                }
                return true;
            }
            Some(_) => report.unwritten.extend(indices),
        }
        false
    }

    /// Until when a quota keeps records from being sent.
    pub(super) fn throttled_until(&self, writer: &Writer) -> Option<Instant> {
        let leaders =
            pending(writer).filter_map(|queue| writer.brokers.get(&writer.leader(queue)?));
        let throttles = leaders.filter_map(|broker| broker.throttle(writer.now));
        throttles.map(|(until, _)| until).max()
    }

    /// Whether a request that the queue waits for has had no response for half of the transaction
    /// timeout.
    fn is_silent(&self, writer: &Writer, queue: &Queue) -> bool {
        writer.brokers.iter().any(|(node, broker)| {
            let is_overdue = broker
                .busy_since()
                .is_some_and(|since| writer.now - since >= self.timeout / 2);
            if !is_overdue {
                return false;
            }
            let mut in_flight = broker.in_flight.iter().flat_map(|request| &request.batches);
            writer.leader(queue) == Some(*node)
                || in_flight.any(|(id, _)| writer.queues[*id].destination == queue.destination)
        })
    }

    /// Whether partitions have failed for so long that the transaction should end without waiting
    /// for its timeout.
    pub(super) fn should_end(&self, writer: &Writer) -> bool {
        let mut should_end = false;
        let longest = LONGEST_FAILURE.min(self.timeout / 5);
        let is_writing = self.writing_since.is_some();
        for queue in pending(writer) {
            let is_suspect = writer.suspects.contains_key(&queue.destination);
            should_end |= match &queue.failing {
                // Only a request of an earlier transaction can be in flight before the writes have
                // begun.
                _ if is_suspect && !is_writing && self.is_silent(writer, queue) => true,
                // This suspect may have recovered, which another one's failure must not hide.
                None if is_suspect && is_writing => return false,
                // If the data can name any topic, each transaction could otherwise wait for another
                // missing one.
                Some(failing) if matches!(queue.state, QueueState::BackingOff(_)) => {
                    let is_unwritable = writer
                        .policy_of(queue)
                        .is_some_and(|policy| policy != UnwritableTopic::Fail);
                    // Any other partition must have failed repeatedly, and for long enough.
                    let has_lasted = queue.failures > 1 && writer.now - failing.since >= longest;
                    is_unwritable || is_suspect || has_lasted
                }
                _ => false,
            };
        }
        should_end
    }

    /// Reports the partitions that are failing or silent, and returns the first. The records for a
    /// topic fail if it has been missing for longer than the delivery timeout, over all
    /// transactions, unless they wait for it.
    pub(super) fn blame(&mut self, writer: &mut Writer) -> Option<TransientCause> {
        let mut first = None;
        let limit = writer.config.delivery_timeout;
        let is_blamed = |queue: &Queue| queue.failing.is_some() || self.is_silent(writer, queue);
        let blamed = writer
            .queues
            .select(|queue| queue.oldest().is_some() && is_blamed(queue));
        for id in blamed {
            let queue = &writer.queues[id];
            let (to, mut found) = by_destination(unavailable(writer, &queue.destination));
            // Each abort empties the queue, so a suspect carries its failures from one transaction
            // to the next.
            let earlier = writer.suspects.get(&to);
            let earlier_since = earlier.and_then(|suspect| suspect.ambiguous_since);
            let earlier_failures = earlier.map_or(0, |suspect| suspect.failures);
            found.error = queue.last_error().cloned();
            found.failures = earlier_failures.saturating_add(queue.failures);
            found.ambiguous_since = queue
                .ambiguous_since()
                .map(|since| earlier_since.unwrap_or(since));
            let has_lasted = found
                .ambiguous_since
                .is_some_and(|since| writer.now - since >= limit);
            // `retries_end` is `None` if the policy makes the records wait, or if a request is in
            // flight.
            if has_lasted
                && writer.retries_end(queue).is_some()
                && let Some(error) = &found.error
            {
                writer.fail_queue(id, error);
            }
            first.get_or_insert_with(|| Box::new(found.clone()));
            self.blamed.insert(to, found);
        }
        first.map(TransientCause::Unavailable)
    }
}

/// The queues with records of the current transaction. A queue may also have only batches of an
/// earlier one, whose records have their results.
pub(super) fn pending(writer: &Writer) -> impl Iterator<Item = &Queue> {
    writer.queues.iter().filter(|it| it.oldest().is_some())
}

/// An entry of the report for this destination, without an error.
fn unavailable(writer: &Writer, to: &Destination) -> Unavailable {
    let count = writer.cluster.count(&to.topic);
    Unavailable::new(Arc::clone(&to.topic), to.partition.zip(count))
}

fn by_destination(found: Unavailable) -> (Destination, Unavailable) {
    let partition = found.partition.map(|(partition, _)| partition);
    (Destination::new(&found.topic, partition), found)
}
