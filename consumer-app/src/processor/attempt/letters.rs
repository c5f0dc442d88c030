//! Writes dead letters, and checks their topics at the start.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use actor_kit::Backoff;
use futures_util::future::join_all;
use processor_machine::Finish;
use producer_actor::ProduceError;
use tokio::time::sleep;
use tracing::warn;

use super::Attempt;
use crate::ErrorCode;
use crate::processor::model::dead_letter::{DeadLetter, Destination};
use crate::processor::model::error::{BoxError, Failure};
use crate::processor::model::output::UnwritableTopic;
use crate::processor::shared::Shared;
use crate::processor::shared::completion::Outputs;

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
        if let Destination::Topic(topic) = &destination
            && self.shared.completion.outputs() == Outputs::Staged
        {
            self.finish_with(Finish::DeadLettered, vec![letter.to_message(topic)]);
            return true;
        }
        let shared = Arc::clone(&self.shared);
        let result = {
            let mut write = pin!(destination.write(&shared, letter));
            match self.write_in_slot(write.as_mut()).await {
                Poll::Ready(result) => result,
                Poll::Pending => self.supervise(write).await,
            }
        };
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

impl Destination {
    async fn write(&self, shared: &Shared, letter: DeadLetter) -> Result<(), BoxError> {
        let topic = match self {
            Self::Topic(topic) => topic,
            Self::Sink(sink) => {
                let _permit = shared.letter_writes.acquire().await;
                return sink.write_boxed(letter).await;
            }
        };
        let producer = shared.producer().await?;
        loop {
            // Where idempotence is unavailable, each call retries only for `default.api.timeout.ms`.
            match producer.send(letter.to_message(topic)).await {
                Err(error @ ProduceError::TimedOut { .. }) => {
                    warn!(%error, "cannot write a dead letter; retrying")
                }
                result => return Ok(result?),
            }
        }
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
