//! Decides whether a partition backs off or fails, and applies [`UnwritableTopic`] to a topic that
//! is missing or denied.
//!
//! An *isolating* transaction reports the records and partitions that have made it fail. A
//! partition's *pipeline* has its batches that are in flight or *in doubt*, which means that the
//! broker may have appended them. An *ambiguous* error, such as a missing topic, is retried, but
//! becomes final if it lasts.

use std::sync::Arc;
use std::time::Duration;

use kafka_types::ErrorCode;

use super::{Event, Writer};
use crate::machine::Effect;
use crate::machine::batch::Run;
use crate::machine::identity::Epochs;
use crate::machine::pipeline::{Lack, Pipeline};
use crate::machine::queue::{Failing, Queue, QueueId, QueueState};
use crate::{Cause, Outcome, ProduceError, UnwritableTopic};

/// The time that the brokers get to create a topic and elect its leaders, without a warning.
const TOPIC_CREATION: Duration = Duration::from_secs(2);

impl Writer {
    /// The policy for the topic that the error reports as missing or denied; `None` for any other
    /// error.
    pub(super) fn policy_for(&self, error: &ProduceError) -> Option<UnwritableTopic> {
        Some(self.policy_for_topic(error.unwritable_topic()?))
    }

    pub(super) fn policy_for_topic(&self, topic: &Arc<str>) -> UnwritableTopic {
        if self.config.awaited_topics.contains(topic) {
            UnwritableTopic::Wait
        } else {
            self.config.unwritable_topic
        }
    }

    /// The policy for the queue's latest failure.
    pub(in crate::machine) fn policy_of(&self, queue: &Queue) -> Option<UnwritableTopic> {
        self.policy_for(queue.last_error()?)
    }

    /// Whether the error fails only the records that have met it, and not a whole isolating
    /// transaction.
    pub(in crate::machine) fn is_rejection(&self, error: &ProduceError) -> bool {
        error.is_caused_by_record() || self.policy_for(error) == Some(UnwritableTopic::Reject)
    }

    /// Whether the records are sent again after this error.
    pub(in crate::machine) fn is_retried(&self, error: &ProduceError) -> bool {
        match (self.policy_for(error), error) {
            (Some(UnwritableTopic::Wait), _) => true,
            // A new topic takes time to reach every broker, so it is retried unless it has recently
            // been missing for a whole delivery timeout.
            (Some(UnwritableTopic::Reject), ProduceError::UnknownTopic { topic }) => self
                .missing_topics
                .get(topic)
                .is_none_or(|until| *until <= self.now),
            _ => error.is_transient(),
        }
    }

    /// Makes the queue back off if the error is retried, and otherwise fails all its records.
    pub(in crate::machine) fn retry_or_fail(&mut self, id: QueueId, error: ProduceError) {
        if self.is_retried(&error) {
            self.back_off(id, error);
        } else {
            self.fail_queue(id, &error);
        }
    }

    /// The wait after an attempt that has followed this many failures.
    pub(super) fn backoff(&self, failures: u32) -> Duration {
        self.config.retry.delay(failures, self.lookups.jitter)
    }

    /// Notes a failure of the queue. Its next attempt follows a backoff and a new lookup of its
    /// leader.
    pub(super) fn back_off(&mut self, id: QueueId, error: ProduceError) {
        let backoff = self.backoff(self.queues[id].failures);
        let queue = &mut self.queues[id];
        let now = self.now;
        self.cluster.replace_leader(&queue.destination, None);
        self.results.events.push(Event::Retried);
        queue.state = QueueState::BackingOff(now + backoff);
        queue.failures = queue.failures.saturating_add(1);
        let earlier = queue.failing.take();
        let since = earlier.as_ref().map_or(now, |earlier| earlier.since);
        // Each series of failures is logged once. A topic that the broker is creating fails like a
        // missing one or one without leaders, so those errors are logged only if they last.
        let was_logged = earlier.as_ref().is_some_and(|earlier| earlier.is_logged);
        let is_notable = !error.occurs_for_new_topics() || now - since >= TOPIC_CREATION;
        if is_notable && !was_logged {
            self.effects.push(Effect::Retrying(error.clone()));
        }
        let same_error = earlier
            .as_ref()
            .filter(|earlier| earlier.last.rejection() == error.rejection());
        let ambiguous_since = same_error
            .and_then(|earlier| earlier.ambiguous_since)
            .unwrap_or(now);
        queue.failing = Some(Failing {
            since,
            is_logged: was_logged || is_notable,
            ambiguous_since: error.is_ambiguous().then_some(ambiguous_since),
            last: error,
        });
    }

    /// Fails all records of a queue that has no request in flight.
    pub(in crate::machine) fn fail_queue(&mut self, id: QueueId, error: &ProduceError) {
        // The topic is remembered as missing, so that its later records fail after one lookup.
        if let ProduceError::UnknownTopic { topic } = error
            && self.is_rejection(error)
        {
            let remembered_for = self
                .config
                .metadata_max_age
                .max(self.config.delivery_timeout);
            self.missing_topics.retain(|_, until| self.now < *until);
            if let Some(until) = self.now.checked_add(remembered_for) {
                self.missing_topics.insert(Arc::clone(topic), until);
            }
        }
        self.queues[id].state = QueueState::Ready;
        self.fail(id, &error.into(), |batch, _| batch.take_all());
    }

    /// Takes the partition's transmitted batches out of its pipeline, because they cannot be sent
    /// again unchanged. They wait for new sequence numbers. An application's records in doubt fail
    /// instead, since the broker would not recognize them under other numbers, and could append
    /// them twice.
    pub(super) fn release_pipeline(&mut self, id: QueueId, error: &ProduceError) {
        let cause = Cause::InDoubt(Box::new(error.clone()));
        self.fail(id, &cause, |batch, outcome| match outcome {
            Outcome::Unknown => batch.take_where(Run::is_at_most_once),
            Outcome::NotWritten => Vec::new(),
        });
        self.queues[id].requeue(Pipeline::release_all);
    }

    /// Fails the records of each partition in which the transaction has no sequence numbers left,
    /// because a batch in doubt was given up. That aborts the transaction.
    pub(super) fn fail_spent_epochs(&mut self) {
        // Without transactions, the producer starts a new epoch by itself.
        if self.identity.epochs() == Epochs::Producer {
            return;
        }
        let is_stuck = |queue: &Queue| {
            queue.has_unsent() && queue.pipeline.is_empty() && self.lack(queue) == Some(Lack::Epoch)
        };
        for id in self.queues.select(is_stuck) {
            let code = ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
            let reason = Some("an earlier batch of the transaction has an unknown outcome");
            let error = ProduceError::from_code(&self.queues[id].destination.topic, code, reason);
            self.fail_queue(id, &error);
        }
    }
}
