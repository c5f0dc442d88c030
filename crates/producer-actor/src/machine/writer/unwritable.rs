//! Applies [`UnwritableTopic`] to the records for a topic that is missing or denied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};

use super::Writer;
use crate::machine::queue::{Queue, Route, Run, State};
use crate::{AbortCause, ProduceError, TransientCause, UnwritableTopic};

/// The topics that have been missing for a whole delivery timeout, and when each is forgotten. Their records fail after one lookup.
/// Otherwise a caller that writes one record at a time would wait for the whole timeout for each.
pub(super) type MissingTopics = BTreeMap<Arc<str>, Instant>;

impl Writer {
    /// `None` if the error does not report an unwritable topic.
    pub(super) fn policy_for(&self, error: &ProduceError) -> Option<UnwritableTopic> {
        let topic = error.unwritable_topic()?;
        Some(match self.config.awaited_topics.contains(topic) {
            true => UnwritableTopic::Wait,
            false => self.config.unwritable_topic,
        })
    }

    /// The policy for the queue's latest failure.
    pub(super) fn policy_of(&self, queue: &Queue) -> Option<UnwritableTopic> {
        self.policy_for(queue.last_error.as_ref()?)
    }

    /// Whether the error fails only the records that have met it, and not a whole isolating transaction.
    pub(super) fn is_rejection(&self, error: &ProduceError) -> bool {
        error.is_caused_by_record() || self.policy_for(error) == Some(UnwritableTopic::Reject)
    }

    /// Whether the records are sent again after this error.
    pub(super) fn is_retried(&self, now: Instant, error: &ProduceError) -> bool {
        match (self.policy_for(error), error) {
            (Some(UnwritableTopic::Wait), _) => true,
            (Some(UnwritableTopic::Reject), ProduceError::UnknownTopic { topic }) => {
                (self.missing_topics.get(topic)).is_none_or(|until| *until <= now)
            }
            _ => error.is_transient(),
        }
    }

    pub(super) fn retry_or_fail(&mut self, now: Instant, route: &Route, error: ProduceError) {
        match self.is_retried(now, &error) {
            true => self.back_off(now, route, error),
            false => self.fail_queue(now, route, &error),
        }
    }

    /// Fails all records of a queue.
    pub(super) fn fail_queue(&mut self, now: Instant, route: &Route, error: &ProduceError) {
        let is_rejection = self.is_rejection(error);
        if is_rejection && matches!(error, ProduceError::UnknownTopic { .. }) {
            let memory = (self.config.metadata_max_age).max(self.config.delivery_timeout);
            self.missing_topics.retain(|_, until| now < *until);
            (self.missing_topics)
                .extend((now.checked_add(memory)).map(|until| (Arc::clone(&route.topic), until)));
        }
        self.queue(route).state = State::Ready;
        if self.queues[route]
            .runs()
            .any(|run| self.is_parcel(run.call))
        {
            if let Some(first) = self.queue(route).sent.pop_front() {
                self.rebatch(route, first, error);
            }
            for run in self.queue(route).waiting.take_all() {
                self.fail_records(run.call, run.indices.into_iter(), error);
            }
        } else if is_rejection && self.is_watched() {
            self.note_rejecting(route, error);
            let queue = self.queue(route);
            let sent = std::mem::take(&mut queue.sent)
                .into_iter()
                .flat_map(|batch| batch.runs);
            for run in sent.chain(queue.waiting.take_all()) {
                self.fail_records(run.call, run.indices.into_iter(), error);
            }
        } else {
            for record in Vec::from_iter(self.queue(route).runs().map(Run::first)) {
                self.fail(record, error.clone());
            }
        }
    }

    /// Restarts the deadlines of the calls that wait for a topic. Without idempotence they would expire as soon as it appears.
    pub(super) fn extend_wait(&mut self, now: Instant, route: &Route, error: &ProduceError) {
        if !self.sequences.is_plain(&route.topic)
            || self.policy_for(error) != Some(UnwritableTopic::Wait)
        {
            return;
        }
        for run in self.queues.get(route).into_iter().flat_map(Queue::runs) {
            if let Some(call) = self.calls.get_mut(&run.call) {
                call.enqueued = now;
            }
        }
    }

    /// Treats the partitions that AddPartitionsToTxn has denied as if Produce had. Returns the cause of the abort; `None` if none was
    /// denied, or if the denial is fatal.
    pub(in crate::machine) fn partitions_denied(
        &mut self,
        now: Instant,
        rejected: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> Option<AbortCause> {
        const CODE: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let denied = rejected.iter().filter(|(_, code)| **code == CODE);
        let denied = Vec::from_iter(denied.map(|(partition, _)| {
            let (topic, partition) = (partition.shared_topic(), Some(partition.partition()));
            let error = ProduceError::from_code(&topic, CODE, None);
            (Route { topic, partition }, error)
        }));
        let is_fatal = |(_, error): &(Route, ProduceError)| {
            !(self.is_retried(now, error) || (self.is_rejection(error) && self.is_watched()))
        };
        if denied.is_empty() || denied.iter().any(is_fatal) {
            return None;
        }
        for (route, error) in denied {
            // A request of an earlier transaction still owns the queue, and its response will report the same.
            if self.queue(&route).state != State::InFlight {
                self.retry_or_fail(now, &route, error);
            }
        }
        let unavailable = self.blame_partitions(now).map(Box::new);
        // A revocation may already have withdrawn the records.
        let cause = unavailable.map_or(
            TransientCause::Rejected {
                api: ApiKey::AddPartitionsToTxn,
                code: CODE,
            },
            TransientCause::Unavailable,
        );
        Some((self.rejection().cloned()).map_or(AbortCause::Transient(cause), AbortCause::Message))
    }
}
