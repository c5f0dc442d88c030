//! Writes dead letters, and checks their topics at the start.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use actor_kit::Backoff;
use futures_util::future::join_all;
use processor_machine::Finish;
use producer_actor::{Message, ProduceError};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::warn;

use super::Attempt;
use crate::ErrorCode;
use crate::processor::model::{DeadLetter, Destination, Failure, UnwritableTopic};
use crate::processor::shared::Shared;

impl Attempt {
    /// Returns whether the letter was written, or staged for a transaction.
    pub(crate) async fn write_dead_letter(
        mut self,
        destination: Destination,
        failure: Failure,
    ) -> bool {
        let letter = DeadLetter {
            record: self.first.clone(),
            failure,
            group: self.shared.group().to_owned(),
        };
        let sink = match destination {
            Destination::Topic(topic) => return self.send_letter(letter.to_message(&topic)).await,
            Destination::Sink(sink) => sink,
        };
        if let Some(work) = &mut self.work {
            self.shared
                .with(|state| state.scheduler.detach(work, actor_kit::now()));
        }
        if self.is_cancelled() {
            return false;
        }
        let write = async {
            let _permit = self.shared.letter_writes.acquire().await;
            sink(letter).await
        };
        let result = self.supervise(pin!(Some(write)), None, false).await;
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

    async fn send_letter(mut self, letter: Message) -> bool {
        if self.shared.producer().await.is_err() {
            self.dead_letter_failed(Failure::Error(ProduceError::Closed.into()));
            return false;
        }
        let (caller, acknowledged) = oneshot::channel();
        let (shared, letters) = (&self.shared, [letter]);
        shared.with(|state| {
            let (work, now) = (self.work.take()?, actor_kit::now());
            let ticket = shared.finish(state, work, Finish::DeadLettered, &letters, now)?;
            state.awaited_letters.insert(ticket, caller)
        });
        self.shared.settings.is_transactional() || acknowledged.await.is_ok()
    }
}

/// Warns once for each dead-letter topic that cannot be used. Otherwise a misspelt name would be noticed only at the first letter, or
/// never if the broker creates the topic then.
pub(crate) async fn check_topics(shared: &Shared) -> Infallible {
    let topics = shared.settings.dead_letter_topics().into_iter();
    join_all(topics.map(|topic| check_topic(shared, topic))).await;
    std::future::pending().await
}

async fn check_topic(shared: &Shared, topic: &str) {
    const BACKOFF: Backoff = Backoff {
        base: Duration::from_millis(100),
        max: Duration::from_secs(30),
    };
    let (consumer, mut attempt) = (&shared.consumer, 0);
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
            let outcome = if consumer.config().allow_auto_create_topics() {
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
