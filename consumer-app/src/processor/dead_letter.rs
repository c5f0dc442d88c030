//! Records that failed their last attempt, and where they go.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use producer_actor::{Message, ProduceError};
use tokio::time::sleep;
use tracing::warn;

use super::shared::Shared;
use super::{BoxError, Delivery, Failure};
use crate::ErrorCode;
use crate::producer::Producer;

/// The prefix that brokers use for the dead letters of share groups (KIP-1191).
const HEADER_PREFIX: &str = "__dlq.errors.";
const MAX_MESSAGE_BYTES: usize = 1024;

/// A record that failed its last attempt.
#[derive(Debug)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The original record.
    pub record: Delivery,
    /// The last failure.
    pub failure: Failure,
    /// `group.id`.
    pub group: String,
}

impl DeadLetter {
    /// The original headers, followed by `__dlq.errors.` + `topic`, `partition`, `offset`, `group`, `delivery.count`, `message`
    /// (at most 1,024 bytes) and `timestamp` (the record's, in milliseconds since 1970), as text. These replace earlier ones, so a
    /// replayed record does not grow.
    pub fn headers(&self) -> Vec<(Bytes, Option<Bytes>)> {
        let added = [
            ("topic", self.record.topic().to_owned()),
            ("partition", self.record.partition().to_string()),
            ("offset", self.record.offset().to_string()),
            ("group", self.group.clone()),
            ("delivery.count", self.record.attempt().to_string()),
            ("message", summary(&self.failure)),
            ("timestamp", self.record.timestamp().to_string()),
        ]
        .map(|(name, value)| {
            (
                Bytes::from(format!("{HEADER_PREFIX}{name}")),
                Some(value.into()),
            )
        });
        let mut headers: Vec<_> = self
            .record
            .headers()
            .into_iter()
            .filter(|header| added.iter().all(|(name, _)| name != header.key()))
            .map(|header| {
                (
                    Bytes::copy_from_slice(header.key()),
                    header.value().map(Bytes::copy_from_slice),
                )
            })
            .collect();
        headers.extend(added);
        headers
    }
}

/// The failure's text, capped for headers and logs.
pub(super) fn summary(failure: &Failure) -> String {
    let mut text = failure.to_string();
    text.truncate(text.floor_char_boundary(MAX_MESSAGE_BYTES));
    text
}

/// A destination for dead letters, such as a database table; see [`Processor::dead_letter_sink`](super::Processor::dead_letter_sink).
pub trait DeadLetterSink: Send + Sync + 'static {
    /// Stores the letter. Return `Ok` only once it is durable, because the record is then committed. An error or a panic stops the
    /// processor, so retry transient failures here. Calls are concurrent, and are cancelled like handlers.
    fn write(&self, letter: DeadLetter) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// A [`DeadLetterSink`] of any type.
pub(super) trait AnySink: Send + Sync {
    fn write_boxed(&self, letter: DeadLetter) -> BoxFuture<'_, Result<(), BoxError>>;
}

impl<S: DeadLetterSink> AnySink for S {
    fn write_boxed(&self, letter: DeadLetter) -> BoxFuture<'_, Result<(), BoxError>> {
        Box::pin(self.write(letter))
    }
}

/// Warns once if the dead-letter topic cannot be used. Otherwise a misspelt name would be noticed only at the first letter, or
/// never if the broker creates the topic then.
pub(super) async fn check_topic(shared: &Shared) -> Infallible {
    const BACKOFF: Backoff = Backoff {
        base: Duration::from_millis(100),
        max: Duration::from_secs(30),
    };
    if let Some(topic) = shared.settings.dead_letter_topic.as_deref() {
        let mut attempt = 0;
        let error = loop {
            if let Some(status) = shared.consumer.topic_status(topic.into(), attempt).await {
                break status;
            }
            sleep(BACKOFF.delay(attempt, fastrand::u64(..))).await;
            attempt = attempt.saturating_add(1);
        };
        match error {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                let outcome = if shared.consumer.config().allow_auto_create_topics() {
                    "creates it with the broker's defaults, or stops the processor if the broker does not allow that"
                } else {
                    "stops the processor"
                };
                warn!(topic, %error, "the dead-letter topic does not exist; create it, or the first dead letter {outcome}");
            }
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                warn!(topic, %error, "the dead-letter topic is not accessible; grant Write on it, or the first dead letter stops the processor");
            }
            _ => {}
        }
    }
    std::future::pending().await
}

pub(super) struct TopicSink {
    pub(super) producer: Producer,
    pub(super) topic: Arc<str>,
}

impl DeadLetterSink for TopicSink {
    async fn write(&self, letter: DeadLetter) -> Result<(), BoxError> {
        let record = &letter.record;
        let message = || {
            Message::new(
                Arc::clone(&self.topic),
                record.partition(),
                record.key().map(Bytes::copy_from_slice),
                record.value_bytes(),
                letter.headers(),
            )
        };
        loop {
            // Each call retries with backoff for `default.api.timeout.ms`.
            match self.producer.send(message()).await {
                Err(error @ ProduceError::TimedOut { .. }) => {
                    warn!(%error, "cannot write a dead letter; retrying")
                }
                result => return Ok(result?),
            }
        }
    }
}
