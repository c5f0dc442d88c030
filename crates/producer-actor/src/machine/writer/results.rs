//! Gives records their results, and applies their deadlines.
//!
//! A *run* is consecutive records of one batch that belong to one caller. Records are *settled*
//! when they get their result. An application gets that through a *receipt*. An *output* is a
//! record that a processor writes for an input record, which its *ticket* names. The processor
//! *withdraws* an output that must no longer be written.
//!
//! A *rejection* is an error that a record has caused, or a missing or denied topic whose policy is
//! [`UnwritableTopic::Reject`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Writer;
use crate::machine::batch::{Batch, Encoded, Run};
use crate::machine::queue::{Destination, Queue, QueueId};
use crate::{Cause, Failure, Outcome, ProduceError, Ticket, UnwritableTopic, Written};

/// What has happened in the writer.
#[derive(Debug)]
pub(crate) enum Event {
    Settled(Settled),
    /// A Produce response has arrived, with this throttle time.
    Responded(Duration),
    /// The latest Produce response has acknowledged records that had no result.
    Acknowledged,
    /// A Produce request got no response, so it may still arrive.
    ResponseLost,
    /// A batch has met CONCURRENT_TRANSACTIONS.
    MetConcurrent,
    /// A partition will try again after a failure.
    Retried,
}

/// A failure, with the bytes of its batch if a receipt can still return one of the records.
type FailedRuns = (Failure, Option<Arc<Encoded>>);

/// Runs of one batch that have the same result.
#[derive(Debug)]
pub(crate) struct Settled {
    pub(crate) runs: Vec<Run>,
    /// The ticket of each record that is a processor's output.
    pub(crate) tickets: Vec<Ticket>,
    pub(crate) to: Destination,
    /// The size of the whole batch, after any compression.
    pub(crate) batch_bytes: usize,
    /// The place of the batch's first record; or else the failure, with the batch if a receipt can
    /// still return a record.
    pub(crate) result: Result<Written, FailedRuns>,
}

impl Settled {
    /// Why the records have failed.
    pub(crate) fn cause(&self) -> Option<&Cause> {
        self.result
            .as_ref()
            .err()
            .map(|(failure, _)| &failure.cause)
    }

    /// Whether the records have failed by themselves, and were not withdrawn.
    pub(crate) fn has_failed(&self) -> bool {
        self.cause()
            .is_some_and(|cause| !matches!(cause, Cause::Aborted))
    }
}

#[derive(Debug, Default)]
pub(in crate::machine) struct Results {
    /// The number of records without a result.
    pub(super) pending: usize,
    /// The events that the machine has yet to dispatch.
    pub(in crate::machine) events: Vec<Event>,
}

impl Results {
    /// Reports all of a batch's records that have no result as written. `first` is the place of its
    /// first record.
    pub(super) fn written(&mut self, to: &Destination, batch: &mut Batch, first: Written) {
        let runs = batch.take_all();
        self.settle(to, batch, runs, Ok(first));
    }

    /// Fails `runs`, which have been taken from `batch`.
    pub(super) fn failed(
        &mut self,
        to: &Destination,
        batch: &mut Batch,
        runs: Vec<Run>,
        outcome: Outcome,
        cause: &Cause,
    ) {
        // A receipt returns its record with the error, so the bytes are kept if one still exists.
        let mut promises = runs.iter().flat_map(|run| &run.receipts);
        let has_receipts = promises.any(|promise| promise.has_receipts());
        let records = has_receipts.then(|| batch.encoded());
        let failure = Failure::new(&to.topic, cause.clone(), outcome);
        self.settle(to, batch, runs, Err((failure, records)));
    }

    /// Reports the result of `runs`, which have been taken from `batch`, as one event.
    fn settle(
        &mut self,
        to: &Destination,
        batch: &Batch,
        runs: Vec<Run>,
        result: Result<Written, FailedRuns>,
    ) {
        if runs.is_empty() {
            return;
        }
        self.pending -= runs.iter().map(Run::count).sum::<usize>();
        let mut tickets = Vec::new();
        for run in &runs {
            tickets.extend_from_slice(batch.tickets(run));
        }
        self.events.push(Event::Settled(Settled {
            runs,
            tickets,
            to: to.clone(),
            batch_bytes: batch.size(),
            result,
        }));
    }
}

impl Writer {
    /// Whether any record has no result.
    pub(crate) const fn has_records(&self) -> bool {
        self.results.pending > 0
    }

    /// The number of records without a result, and the topic of one of them.
    pub(crate) fn pending(&self) -> (u64, Arc<str>) {
        let queue = self.queues.iter().find(|queue| queue.oldest().is_some());
        let topic = queue.map(|queue| Arc::clone(&queue.destination.topic));
        (self.results.pending as u64, topic.unwrap_or_default())
    }

    pub(crate) fn has_records_for(&self, topic: &str) -> bool {
        self.queues.has_topic(topic)
    }

    /// Fails the selected records at once. Those that have been transmitted stay in their batches,
    /// and may still be written.
    pub(crate) fn fail_where(&mut self, is_failed: impl Fn(&Run) -> bool, cause: &Cause) {
        for id in self.queues.select(|queue| queue.oldest().is_some()) {
            self.fail(id, cause, |batch, _| batch.take_where(&is_failed));
        }
    }

    /// Like [`fail_where`](Self::fail_where), for a processor's outputs. Once all failed outputs
    /// have been withdrawn, the writer sends batches again.
    pub(crate) fn withdraw(&mut self, tickets: &BTreeSet<Ticket>) {
        self.failed_outputs.retain(|it| !tickets.contains(it));
        for id in self.queues.select(|queue| queue.oldest().is_some()) {
            self.fail(id, &Cause::Aborted, |batch, _| batch.take_outputs(tickets));
        }
    }

    /// Fails the runs that `take` removes from each of the queue's batches. `take` also gets the
    /// outcome that the batch's records would have.
    pub(super) fn fail(
        &mut self,
        id: QueueId,
        cause: &Cause,
        take: impl Fn(&mut Batch, Outcome) -> Vec<Run>,
    ) {
        let to = self.queues[id].destination.clone();
        self.queues[id].take_runs(|batch, outcome| {
            let runs = take(batch, outcome);
            self.results.failed(&to, batch, runs, outcome, cause);
        });
    }

    /// When the queue's oldest record reaches `delivery.timeout.ms`, if records have that deadline.
    /// It applies even while a request is in flight.
    pub(super) fn expiry(&self, queue: &Queue) -> Option<Instant> {
        let deadline = self.config.intake.deadline?;
        queue.oldest()?.admitted.checked_add(deadline)
    }

    /// When the retries for the queue's oldest record end. An ambiguous error, such as a missing
    /// topic, becomes final then. A request in flight runs to its own timeout, because the broker
    /// may be about to acknowledge it.
    pub(in crate::machine) fn retries_end(&self, queue: &Queue) -> Option<Instant> {
        if queue.pipeline.is_in_flight() {
            return None;
        }
        let oldest = queue.oldest()?;
        // The records wait for their missing or denied topic without a limit.
        if self.policy_of(queue) == Some(UnwritableTopic::Wait) {
            return None;
        }
        let since = queue.ambiguous_since()?.max(oldest.admitted);
        // The time starts again after a period in which the processor's outputs could not be sent.
        let since = self.window.attempts_since(since, self.now)?;
        since.checked_add(self.config.delivery_timeout)
    }

    /// Fails the records that have reached their deadline or the end of their retries.
    pub(in crate::machine) fn expire(&mut self) {
        // A transaction that has given up a batch with an unknown outcome has no valid sequence
        // number for that partition. The partition's unsent records fail now, because waiting
        // cannot help.
        self.fail_spent_epochs();
        let now = self.now;
        let timeout = self.config.delivery_timeout;
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        // A queue is selected by its oldest record, so only the runs that are old enough expire.
        for id in self.queues.select(|queue| is_due(self.expiry(queue))) {
            let deadline = self.config.intake.deadline.unwrap_or_default();
            let cause = Cause::Expired(self.queues[id].last_error().cloned().map(Box::new));
            self.fail(id, &cause, |batch, _| {
                batch.take_while(|run| now - run.admitted >= deadline)
            });
        }
        for id in self.queues.select(|queue| is_due(self.retries_end(queue))) {
            let error = match self.queues[id].last_error().cloned() {
                // A lasting error, such as a missing topic, says more than a timeout would.
                Some(last) if !last.is_retriable() => last,
                last => ProduceError::TimedOut {
                    topic: Arc::clone(&self.queues[id].destination.topic),
                    after: timeout,
                    last: last.map(Box::new),
                },
            };
            let is_old = |run: &Run| now - run.admitted >= timeout;
            // After a rejection, the partition's newer records would meet the same error, so they
            // fail too. Any other error may end, so the newer records keep the rest of their time.
            if self.is_rejection(&error) {
                self.fail_queue(id, &error);
            } else {
                self.fail(id, &(&error).into(), |batch, _| batch.take_while(is_old));
            }
        }
    }
}
