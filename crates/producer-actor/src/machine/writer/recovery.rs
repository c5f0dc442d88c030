//! What happens to a partition's batches after a round in which the first has failed.

use std::sync::Arc;

use kafka_types::ErrorCode;

use super::{Event, Writer};
use crate::machine::batch::{BatchId, Run};
use crate::machine::identity::Epochs;
use crate::machine::pipeline::{Pipeline, Sent};
use crate::machine::queue::{QueueId, State};
use crate::machine::{CONCURRENT_BACKOFF, Rejection};
use crate::{Outcome, ProduceError, UnwritableTopic};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remedy {
    /// The response has named the invalid records, and they have failed.
    OmitInvalid,
    /// No broker names the record that makes a batch too large, and one before Kafka 2.4 names no invalid record.
    Halve,
    /// The batch's only record is too large or invalid.
    FailRecord,
    /// The broker expects other sequence numbers.
    RenewEpoch,
    /// The broker rejects any batch that has sequence numbers, with this code.
    OmitSequences(ErrorCode),
    /// The broker has another batch under the number of a substitute.
    RuleOutSubstitute,
    /// The previous transaction has not written its markers yet.
    AwaitMarkers,
    Retry,
    /// The partition's later records would meet the same error.
    FailPartition,
    FailBatch,
}

impl Writer {
    /// Does nothing unless a round with a failure has just ended.
    pub(super) fn recover(&mut self, id: QueueId) {
        let Some(rejection) = self.queues[id].pipeline.end_round() else {
            return;
        };
        let Some(first) = self.queues[id].pipeline.first() else {
            return;
        };
        let remedy = if self.queues[id].pipeline.substitute().is_some()
            && let Some(remedy) = remedy_for_substitute(&rejection.error)
        {
            remedy
        } else {
            self.remedy(first, &rejection)
        };
        let batch = first.batch();
        let failed = Failed {
            queue: id,
            batch: batch.id(),
            records: batch.len(),
            size: batch.uncompressed_size(),
            is_compressed: batch.is_compressed(),
        };
        self.fail_overtaken_batches(id, &rejection.error);
        self.queues[id].requeue(Pipeline::release_unwritten);
        self.apply(remedy, &failed, *rejection);
        self.withdraw_plain_retry(id);
    }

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
            // The later records of the partition keep the other half of their time.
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
            Some(
                code @ (ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT),
            ) if is_idempotent && !self.config.intake.needs_idempotence => {
                Remedy::OmitSequences(code)
            }
            Some(ErrorCode::CONCURRENT_TRANSACTIONS) if is_transactional => Remedy::AwaitMarkers,
            _ if self.is_retried(error) => Remedy::Retry,
            _ if self.policy_for(error) == Some(UnwritableTopic::Reject) => Remedy::FailPartition,
            _ => Remedy::FailBatch,
        }
    }

    fn apply(&mut self, remedy: Remedy, failed: &Failed, rejection: Rejection) {
        let id = failed.queue;
        let error = rejection.error;
        match remedy {
            Remedy::OmitInvalid => self.divide(failed, usize::MAX, &error),
            Remedy::Halve => {
                self.divide(failed, failed.records / 2, &error);
                match &error {
                    ProduceError::TooLarge { topic, .. } => {
                        self.cluster.limit(topic, failed.size / 2)
                    }
                    ProduceError::RequestTooLarge { .. } => self.back_off(id, error),
                    _ => {}
                }
            }
            Remedy::FailRecord => {
                self.fail_batch(failed, &error);
                self.divide(failed, usize::MAX, &error);
                if matches!(error, ProduceError::TooLarge { .. }) && !failed.is_compressed {
                    self.fail_larger_records(id, failed.size, &error);
                }
            }
            Remedy::RenewEpoch => {
                self.dissolve(id, &error);
                self.queues[id].pipeline.renew_epoch();
                self.back_off(id, error);
            }
            Remedy::OmitSequences(code) => {
                let topic = Arc::clone(&self.queues[id].destination.topic);
                self.refused(Some(topic), code);
                self.dissolve(id, &error);
            }
            Remedy::RuleOutSubstitute => self.queues[id].pipeline.rule_out_substitute(),
            Remedy::AwaitMarkers => {
                self.totals.retried += failed.records as u64;
                self.results.events.push(Event::MetConcurrent);
                let queue = &mut self.queues[id];
                let backoff = CONCURRENT_BACKOFF.delay(queue.failures, self.jitter.next());
                queue.state = State::BackingOff(self.now + backoff);
                queue.failures = queue.failures.saturating_add(1);
            }
            Remedy::Retry => {
                self.totals.retried += failed.records as u64;
                let to = &self.queues[id].destination;
                let has_new_leader = self.cluster.replace_leader(to, rejection.leader);
                if has_new_leader {
                    self.results.events.push(Event::Retried);
                } else {
                    self.back_off(id, error);
                }
            }
            Remedy::FailPartition => self.fail_queue(id, &error),
            Remedy::FailBatch => {
                self.fail_batch(failed, &error);
                if let ProduceError::Connection { .. } = error {
                    self.cluster
                        .replace_leader(&self.queues[id].destination, None);
                }
                self.dissolve(id, &error);
                self.queues[id].pipeline.renew_epoch();
            }
        }
    }

    /// Rebuilds the failed batch without the records that have a result, and with at most `first_records` in its first part.
    fn divide(&mut self, failed: &Failed, first_records: usize, error: &ProduceError) {
        let pipeline = &mut self.queues[failed.queue].pipeline;
        if let Some(in_doubt) = pipeline.first() {
            // A closed connection proves nothing about the records, so it is no reason to omit any from a batch in doubt.
            let may_divide = error.is_caused_by_record() || !in_doubt.batch().has_gaps();
            if may_divide {
                let divided = pipeline.divide_first(&mut self.pool, usize::MAX, first_records);
                if divided.is_ok() {
                    return;
                }
            }
            self.dissolve(failed.queue, error);
        }
        self.queues[failed.queue].rebuild(&mut self.pool, failed.batch, usize::MAX, first_records);
    }

    fn fail_batch(&mut self, failed: &Failed, error: &ProduceError) {
        self.queues[failed.queue].reset_failures();
        self.fail(failed.queue, &error.into(), |batch, _| {
            if batch.id() == failed.batch {
                batch.take_all()
            } else {
                Vec::new()
            }
        });
    }

    /// Fails an application's records that a retry would put behind later ones. A broker that accepts a batch behind a rejected one
    /// has lost the producer's state, so it would not recognize the retry of any other batch either.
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
        self.dissolve(id, cause);
    }

    /// Fails the partition's unsent records that take at least the `size` of one that the broker has just rejected. Each would cost
    /// a round of requests, in which the records after it are rejected too.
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

/// `None` if the error would have met the batch itself too.
fn remedy_for_substitute(error: &ProduceError) -> Option<Remedy> {
    if error.rejection() == Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) {
        return Some(Remedy::RuleOutSubstitute);
    }
    let concerns_records =
        error.is_caused_by_record() || matches!(error, ProduceError::RequestTooLarge { .. });
    concerns_records.then_some(Remedy::RenewEpoch)
}

/// The first batch of a round, as it was transmitted.
struct Failed {
    queue: QueueId,
    batch: BatchId,
    records: usize,
    size: usize,
    is_compressed: bool,
}
