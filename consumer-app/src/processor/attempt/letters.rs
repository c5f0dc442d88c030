//! Writes dead letters, and checks their topics at the start.
//!
//! A *letter* is a dead letter. It goes to a topic or to the application's `DeadLetterSink`. Under
//! exactly-once, a letter for a topic is *staged*: it waits in the scheduler until a transaction
//! commits it. A *slot* is the right to run one of a handler's concurrent calls.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use futures_util::future::join_all;
use processor_machine::Finish;
use producer_actor::ProduceError;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::warn;

use super::Attempt;
use crate::ErrorCode;
use crate::processor::model::{AnySink, DeadLetter, Destination, Failure, UnwritableTopic};
use crate::processor::shared::Shared;

/// What a letter for a [`DeadLetterSink`](crate::processor::DeadLetterSink) adds to its record's
/// memory: its task and its error.
pub(super) const SINK_LETTER_BYTES: u64 = 2_500;

/// A record that is given up as a dead letter. Dropping it leaves the record unfinished.
pub(crate) struct Letter {
    pub(crate) attempt: Attempt,
    pub(crate) destination: Destination,
    pub(crate) failure: Failure,
}

impl Letter {
    /// Starts the write, and does not wait for it. A letter for a topic waits in the scheduler like
    /// an output, without a task of its own: every record can fail, and a task takes many times the
    /// memory of a small record.
    ///
    /// Returns `false` if the record is left to the partition's next owner instead.
    pub(super) fn post(self) -> bool {
        let attempt = self.attempt;
        let failure = self.failure;
        match self.destination {
            Destination::Topic(topic) if attempt.shared.started_producer().is_some() => {
                return attempt.send_letter(&topic, failure, None);
            }
            Destination::Topic(topic) => {
                // The producer starts on first use, and only a task can wait for that.
                attempt.shared.runtime.clone().spawn(async move {
                    if let Some(attempt) = attempt.with_producer().await {
                        attempt.send_letter(&topic, failure, None);
                    }
                });
            }
            Destination::Sink(sink) => {
                let runtime = attempt.shared.runtime.clone();
                runtime.spawn(attempt.store_letter(sink, failure));
            }
        }
        true
    }

    /// Writes the letter and waits for the result. Returns whether the letter was written, or
    /// staged for a transaction.
    pub(crate) async fn write(self) -> bool {
        let topic = match self.destination {
            Destination::Topic(topic) => topic,
            Destination::Sink(sink) => {
                return Box::pin(self.attempt.store_letter(sink, self.failure)).await;
            }
        };
        let Some(attempt) = Box::pin(self.attempt.with_producer()).await else {
            return false;
        };
        let is_staged = attempt.shared.settings.is_transactional();
        let (caller, acknowledged) = oneshot::channel();
        attempt.send_letter(&topic, self.failure, Some(caller));
        // The channel closes without a message if the write fails or is withdrawn.
        is_staged || acknowledged.await.is_ok()
    }
}

impl Attempt {
    fn dead_letter(&self, failure: Failure) -> DeadLetter {
        DeadLetter {
            record: self.first.clone(),
            failure,
            group: self.shared.group().to_owned(),
            is_early: self.is_given_up_early(),
        }
    }

    /// Waits until the producer has started, and stops the processor if it cannot.
    pub(super) async fn with_producer(self) -> Option<Self> {
        if self.shared.producer().await.is_err() {
            self.dead_letter_failed(Failure::Error(ProduceError::Closed.into()));
            return None;
        }
        Some(self)
    }

    /// Hands the record's dead letter to the producer, which must have started, or stages it for a
    /// transaction. Outside a transaction, `caller` is notified when the broker acknowledges it.
    /// Returns `false` if the record is left to the partition's next owner instead.
    fn send_letter(
        mut self,
        topic: &Arc<str>,
        failure: Failure,
        caller: Option<oneshot::Sender<()>>,
    ) -> bool {
        let letters = [self.dead_letter(failure).to_message(topic)];
        let Some(work) = self.work.take() else {
            return false;
        };
        self.shared.with(|state| {
            let now = actor_kit::now();
            let ticket = self
                .shared
                .finish(state, work, Finish::DeadLettered, &letters, now);
            if let Some(ticket) = ticket
                && let Some(caller) = caller
            {
                state.awaited_letters.insert(ticket, caller);
            }
            ticket.is_some() || self.shared.settings.is_transactional()
        })
    }

    /// Replaces the bytes that the record counts against the memory for its letter.
    pub(super) fn set_extra_bytes(&mut self, old: u64, new: u64) {
        if let Some(work) = &mut self.work {
            self.shared
                .with(|state| state.scheduler.set_extra_bytes(work, old, new));
        }
    }

    /// Passes the letter to the application's `DeadLetterSink`, and returns whether it was stored.
    /// The record returns its slot at once, so only the memory limits how many letters wait.
    async fn store_letter(mut self, sink: Arc<AnySink>, failure: Failure) -> bool {
        if let Some(work) = &mut self.work {
            self.shared.with(|state| {
                // The letter counts against the processor's memory, and `detach` frees the slot.
                state.scheduler.set_extra_bytes(work, 0, SINK_LETTER_BYTES);
                state.scheduler.detach(work, actor_kit::now());
            });
        }
        let result = if self.is_cancelled() {
            None
        } else {
            let write = async {
                let _permit = self.shared.letter_writes.acquire().await;
                sink(self.dead_letter(failure)).await
            };
            // `handler_timeout` does not apply to a letter, and `write` has not been polled yet.
            self.supervise(pin!(Some(write)), None, false).await
        };
        // An interrupted record returns to its queue, and must not keep the letter's bytes there.
        self.set_extra_bytes(SINK_LETTER_BYTES, 0);
        match result {
            Some(Ok(())) => {
                self.finish(Finish::DeadLettered);
                return true;
            }
            Some(Err(cause)) => self.dead_letter_failed(cause),
            None => self.interrupted(),
        }
        false
    }
}

/// Warns once for each dead-letter topic that cannot be used. Otherwise a misspelt name would be
/// noticed only at the first letter, or never if the broker creates the topic then.
pub(crate) async fn check_topics(shared: &Shared) -> Infallible {
    let topics = shared.settings.dead_letter_topics().into_iter();
    join_all(topics.map(|topic| check_topic(shared, topic))).await;
    std::future::pending().await
}

/// Waits for Metadata to report on `topic`, and warns if it is missing or denied.
async fn check_topic(shared: &Shared, topic: &str) {
    const BACKOFF: Backoff = Backoff {
        base: Duration::from_millis(100),
        max: Duration::from_secs(30),
    };
    let consumer = &shared.consumer;
    let mut attempt = 0;
    let error = loop {
        if let Some(status) = consumer.topic_status(topic.into(), attempt).await {
            break status;
        }
        sleep(BACKOFF.delay(attempt, fastrand::u64(..))).await;
        attempt = attempt.saturating_add(1);
    };
    let outcome = match shared.settings.unwritable_topic {
        UnwritableTopic::Stop => "stops the processor",
        UnwritableTopic::FailRecord | UnwritableTopic::Wait => "waits for it",
    };
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            let outcome = if consumer_config::internal::writes_create_topics(consumer.config()) {
                format!(
                    "creates it with the broker's defaults, or {outcome} if the broker does not allow that"
                )
            } else {
                outcome.to_owned()
            };
            warn!(topic, %error, "the dead-letter topic does not exist; create it, or the first dead letter {outcome}");
        }
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            warn!(topic, %error, "the dead-letter topic is not accessible; grant Write on it, or the first dead letter {outcome}");
        }
        _ => {}
    }
}
