//! What happens to a partition's batches after a round in which the first has failed.
//!
//! A *round* is one attempt for each of the partition's batches in flight. A batch is *in doubt* if
//! the broker may have appended it without the producer knowing. The broker recognizes a retry only
//! by its sequence numbers, which the [pipeline](crate::machine::pipeline) assigns.
//!
//! An *output* is a record that a processor writes for one of its input records. The processor
//! *withdraws* an output that must no longer be written, for example because its input partition
//! was revoked. A *substitute* is sent under the first sequence number of a batch in doubt that has
//! withdrawn outputs. It is a copy of the first outputs that remain in the pipeline.

use std::sync::Arc;

use kafka_types::ErrorCode;

use super::{Event, Writer};
use crate::intake::TopicTotals;
use crate::machine::batch::{BatchId, Run};
use crate::machine::identity::Epochs;
use crate::machine::pipeline::{Pipeline, Sent};
use crate::machine::queue::{QueueId, QueueState};
use crate::machine::{CONCURRENT_BACKOFF, Rejection};
use crate::{Outcome, ProduceError, UnwritableTopic};

/// The one reaction to a round's first failure. [`Writer::apply`] gives the reason for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// The response has named the invalid records, and they have failed.
    OmitInvalid,
    /// The batch is too large or has an invalid record, and the response does not say which.
    Halve,
    /// The batch's only record is too large or invalid.
    FailRecord,
    /// The broker expects other sequence numbers.
    RenewEpoch,
    /// The broker has another batch under the number of a substitute, which is a copy of a batch
    /// without its withdrawn outputs.
    RuleOutSubstitute,
    /// The previous transaction has not written its markers yet.
    AwaitMarkers,
    /// The error is transient.
    Retry,
    /// The partition's later records would meet the same error.
    FailPartition,
    /// The error is permanent, but the partition's later batches may succeed.
    FailBatch,
}

impl Writer {
    /// Chooses and applies the remedy, if a round with a failure has just ended. Otherwise it does
    /// nothing.
    pub(super) fn recover(&mut self, id: QueueId) {
        let Some(rejection) = self.queues[id].pipeline.end_round() else {
            return;
        };
        let Some(first) = self.queues[id].pipeline.first() else {
            return;
        };
        let remedy = if self.queues[id].pipeline.has_forgotten_numbers() {
            // The batches were numbered for the cluster that the producer has left.
            Remedy::RenewEpoch
        } else if self.queues[id].pipeline.substitute().is_some()
            && let Some(remedy) = remedy_for_substitute(&rejection.error)
        {
            remedy
        } else {
            self.remedy(first, &rejection)
        };
        let batch = first.batch();
        let failed = FailedBatch {
            queue: id,
            batch: batch.id(),
            records: batch.len(),
            size: batch.uncompressed_size(),
            is_compressed: batch.is_compressed(),
        };
        self.fail_overtaken_batches(id, &rejection.error);
        self.queues[id].requeue(Pipeline::release_unwritten);
        self.apply(remedy, &failed, *rejection);
    }

    /// Chooses the remedy for the rejection of the round's `first` batch.
    fn remedy(&self, first: &Sent, rejection: &Rejection) -> Remedy {
        let batch = first.batch();
        let error = &rejection.error;
        if error.is_caused_by_record() {
            return match batch.len() {
                _ if !rejection.records.is_empty() => Remedy::OmitInvalid,
                1 => Remedy::FailRecord,
                _ => Remedy::Halve,
            };
        }
        if let ProduceError::RequestTooLarge { .. } = error {
            // A single record fails only after half of the delivery timeout, because a closed
            // connection is no proof of a limit. The partition's later records keep the other half.
            let is_overdue = |run: &Run| {
                run.is_at_most_once() && self.now - run.admitted >= self.config.delivery_timeout / 2
            };
            return match batch.len() {
                1 if batch.runs().front().is_some_and(is_overdue) => Remedy::FailBatch,
                1 => Remedy::Retry,
                _ => Remedy::Halve,
            };
        }
        let is_transactional = self.identity.epochs() == Epochs::Coordinator;
        let is_idempotent = first.producer().is_some() && !is_transactional;
        match error.rejection() {
            Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID)
                if is_idempotent =>
            {
                Remedy::RenewEpoch
            }
            Some(ErrorCode::CONCURRENT_TRANSACTIONS) if is_transactional => Remedy::AwaitMarkers,
            _ if self.is_retried(error) => Remedy::Retry,
            _ if self.policy_for(error) == Some(UnwritableTopic::Reject) => Remedy::FailPartition,
            _ => Remedy::FailBatch,
        }
    }

    /// Carries out a remedy. The batches that are known not to be in the log have left the pipeline
    /// and wait as unsent ones, so any that it still has are in doubt.
    fn apply(&mut self, remedy: Remedy, failed: &FailedBatch, rejection: Rejection) {
        let id = failed.queue;
        let error = rejection.error;
        match remedy {
            // The broker rejects a whole batch for one invalid record. The records that it named
            // have failed, but are still in the batch's bytes, so an unchanged retry would be
            // rejected again.
            Remedy::OmitInvalid => self.divide(failed, usize::MAX, &error),
            Remedy::Halve => {
                // No broker names the record that makes a batch too large, and one before Kafka 2.4
                // names no invalid record. Failing the batch would fail valid records, so halving
                // continues until the cause is alone.
                self.divide(failed, failed.records / 2, &error);
                match &error {
                    // The topic's later batches would exceed its `max.message.bytes` too.
                    ProduceError::TooLarge { topic, .. } => {
                        self.cluster.limit(topic, failed.size / 2)
                    }
                    // The broker has closed the connection, which it also does when it stops.
                    ProduceError::RequestTooLarge { .. } => self.back_off(id, error),
                    _ => {}
                }
            }
            Remedy::FailRecord => {
                // The record is alone, so it is the cause. If an earlier attempt is in doubt, the
                // batch is still in the pipeline, and `divide` must find out whether the later
                // batches can keep their numbers.
                self.fail_batch(failed, &error);
                self.divide(failed, usize::MAX, &error);
                // The broker checks the compressed size, from which nothing follows for records
                // that have not been compressed yet.
                if matches!(error, ProduceError::TooLarge { .. }) && !failed.is_compressed {
                    self.fail_larger_records(id, failed.size, &error);
                }
            }
            Remedy::RenewEpoch => {
                // The broker has lost the producer's state or expects other numbers, so it would
                // reject every unchanged retry. It accepts number 0 in a higher epoch, and then
                // rejects late requests of the old one. It would not recognize a batch in doubt
                // under new numbers, so an application's records in doubt fail instead of being
                // written twice.
                // `remedy_for_substitute` gives the reason for a rejected substitute.
                self.release_pipeline(id, &error);
                self.queues[id].pipeline.renew_epoch();
                self.back_off(id, error);
            }
            // The substitute was out of order, so the broker has an earlier transmission under its
            // number. Those are repeated unchanged until the broker acknowledges one as a
            // duplicate. New numbers would write its outputs twice.
            Remedy::RuleOutSubstitute => self.queues[id].pipeline.rule_out_substitute(),
            Remedy::AwaitMarkers => {
                // The broker has appended nothing, and accepts the batch once the previous
                // transaction's markers are written. That takes milliseconds, so the backoff is
                // short, the leader is kept, and no failure is reported.
                self.count_retry(failed);
                self.results.events.push(Event::MetConcurrent);
                let queue = &mut self.queues[id];
                let backoff = CONCURRENT_BACKOFF.delay(queue.failures, self.jitter.next());
                queue.state = QueueState::BackingOff(self.now + backoff);
                queue.failures = queue.failures.saturating_add(1);
            }
            Remedy::Retry => {
                // A batch in doubt keeps its bytes and its numbers, so a broker that has appended
                // it acknowledges the retry as a duplicate. A newer leader in the response
                // (KIP-951) gets the retry at once.
                self.count_retry(failed);
                let to = &self.queues[id].destination;
                let has_new_leader = self.cluster.replace_leader(to, rejection.leader);
                if has_new_leader {
                    self.results.events.push(Event::Retried);
                } else {
                    self.back_off(id, error);
                }
            }
            // The topic is missing or denied, and the policy is to reject its records. Each later
            // batch would cost a request and meet the same error.
            Remedy::FailPartition => self.fail_queue(id, &error),
            Remedy::FailBatch => {
                // No retry can succeed, but the batch may be in the log. If later records took its
                // numbers, the broker would acknowledge them as a duplicate and drop them. If they
                // skipped its numbers, the broker might reject the gap. They therefore start a new
                // epoch.
                self.fail_batch(failed, &error);
                // After a permanent failure of the connection, the next batch looks its leader up
                // again.
                if let ProduceError::Connection { .. } = error {
                    self.cluster
                        .replace_leader(&self.queues[id].destination, None);
                }
                self.release_pipeline(id, &error);
                self.queues[id].pipeline.renew_epoch();
            }
        }
    }

    /// Adds the failed batch's records to the metrics of retries.
    fn count_retry(&mut self, failed: &FailedBatch) {
        let added = TopicTotals {
            retried: failed.records as u64,
            ..TopicTotals::default()
        };
        self.totals.retried += added.retried;
        let topic = Arc::clone(&self.queues[failed.queue].destination.topic);
        self.count(&topic, added);
    }

    /// Rebuilds the failed batch without the records that have a result, and with at most
    /// `first_records` in its first part. A batch in doubt is divided within the pipeline, which
    /// finds out whether it is in the log. If that is impossible, the batches give up their
    /// sequence numbers.
    fn divide(&mut self, failed: &FailedBatch, first_records: usize, error: &ProduceError) {
        let pipeline = &mut self.queues[failed.queue].pipeline;
        if let Some(in_doubt) = pipeline.first() {
            // A closed connection proves nothing about the records, so it is no reason to omit any
            // from a batch in doubt.
            let may_divide = error.is_caused_by_record() || !in_doubt.batch().has_gaps();
            if may_divide {
                let divided = pipeline.divide_first(&mut self.pool, usize::MAX, first_records);
                if divided.is_ok() {
                    return;
                }
            }
            self.release_pipeline(failed.queue, error);
        }
        self.queues[failed.queue].rebuild(&mut self.pool, failed.batch, usize::MAX, first_records);
    }

    /// Fails the records of the failed batch, and of no other.
    fn fail_batch(&mut self, failed: &FailedBatch, error: &ProduceError) {
        self.queues[failed.queue].reset_failures();
        self.fail(failed.queue, &error.into(), |batch, _| {
            if batch.id() == failed.batch {
                batch.take_all()
            } else {
                Vec::new()
            }
        });
    }

    /// Fails an application's records that a retry would put behind later ones. A broker that
    /// accepts a batch behind a rejected one has lost the producer's state, so it would not
    /// recognize the retry of any other batch either.
    fn fail_overtaken_batches(&mut self, id: QueueId, cause: &ProduceError) {
        let queue = &self.queues[id];
        let overtaken = queue.pipeline.iter().filter(|sent| sent.is_overtaken());
        let overtaken = Vec::from_iter(overtaken.map(|sent| sent.batch().id()));
        if overtaken.is_empty() {
            return;
        }
        let code = ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
        let reason = Some("a later batch was written first");
        let error = ProduceError::from_code(&queue.destination.topic, code, reason);
        self.fail(id, &(&error).into(), |batch, _| {
            if overtaken.contains(&batch.id()) {
                batch.take_where(Run::is_at_most_once)
            } else {
                Vec::new()
            }
        });
        self.release_pipeline(id, cause);
    }

    /// Fails the partition's unsent records that take at least the `size` of one that the broker
    /// has just rejected. Each would cost a round of requests, in which the records after it are
    /// rejected too.
    fn fail_larger_records(&mut self, id: QueueId, size: usize, error: &ProduceError) {
        self.queues[id].rebuild_above(&mut self.pool, size - 1);
        self.fail(id, &error.into(), |batch, outcome| {
            if outcome == Outcome::NotWritten && batch.size() >= size {
                batch.take_all()
            } else {
                Vec::new()
            }
        });
    }
}

/// The remedy after the failure of a substitute; `None` if the error would have met the original
/// batch too.
fn remedy_for_substitute(error: &ProduceError) -> Option<Remedy> {
    // The broker already has an earlier transmission under the substitute's number.
    if error.rejection() == Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) {
        return Some(Remedy::RuleOutSubstitute);
    }
    // The ordinary remedies for these errors divide or fail the pipeline's first batch, but the
    // broker has rejected the substitute, which has other records. All outputs are therefore sent
    // again in a new epoch, in ordinary batches to which those remedies apply.
    let concerns_records =
        error.is_caused_by_record() || matches!(error, ProduceError::RequestTooLarge { .. });
    concerns_records.then_some(Remedy::RenewEpoch)
}

/// The first batch of a round, as it was transmitted.
struct FailedBatch {
    queue: QueueId,
    batch: BatchId,
    records: usize,
    /// The size before compression.
    size: usize,
    is_compressed: bool,
}
