//! Records that failed their last attempt, and where they go.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use producer_actor::Message;
use record_batch::Record;

use super::delivery::Delivery;
use super::error::{BoxError, Failure};
use super::settings::{LastResort, Settings};
use super::unwritable_topic::UnwritableTopic;
use crate::TopicPartition;
use crate::facade::TopicPolicy;
use crate::topic_name::is_topic_name;

/// The prefix that brokers use for the dead letters of share groups (KIP-1191).
const HEADER_PREFIX: &str = "__dlq.errors.";
/// The longest text of a failure in a header or a log line.
const MAX_MESSAGE_BYTES: usize = 1024;
const GIVEN_UP_EARLY: &str = "given up early because failed records have filled the partition";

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
    /// The record had attempts left, but
    /// [`give_up_when_full`](crate::processor::Processor::give_up_when_full) needed its room. The
    /// header `message` then begins with `given up early`.
    pub is_early: bool,
}

impl DeadLetter {
    /// The original headers, followed by `__dlq.errors.` + `topic`, `partition`, `offset`, `group`,
    /// `delivery.count`, `message` (at most 1,024 bytes) and `timestamp` (the record's, in
    /// milliseconds since 1970), as text. These replace earlier ones, so a replayed record does not
    /// grow.
    pub fn headers(&self) -> Vec<(Bytes, Option<Bytes>)> {
        let added = [
            ("topic", self.record.topic().to_owned()),
            ("partition", self.record.partition().to_string()),
            ("offset", self.record.offset().to_string()),
            ("group", self.group.clone()),
            ("delivery.count", self.record.attempt().to_string()),
            ("message", self.message()),
            ("timestamp", self.record.timestamp().to_string()),
        ]
        .map(|(name, value)| (format!("{HEADER_PREFIX}{name}"), value));
        let mut headers = Vec::new();
        for header in self.record.headers() {
            let is_replaced = added
                .iter()
                .any(|(name, _)| name.as_bytes() == header.key());
            if !is_replaced {
                let value = header.value().map(Bytes::copy_from_slice);
                headers.push((Bytes::copy_from_slice(header.key()), value));
            }
        }
        headers.extend(added.map(|(name, value)| (name.into(), Some(value.into()))));
        headers
    }

    /// The text of the header `message`.
    fn message(&self) -> String {
        if self.is_early {
            capped(format!("{GIVEN_UP_EARLY}; last error: {}", self.failure))
        } else {
            summary(&self.failure)
        }
    }

    /// The record to write to the dead-letter topic, with the original key and value.
    pub(crate) fn to_message(&self, topic: &Arc<str>) -> Message {
        let record = &self.record;
        let key = record.key().map(Bytes::copy_from_slice);
        let value = record.value_bytes();
        let headers = self.headers();
        Message::new(Arc::clone(topic), record.partition(), key, value, headers)
    }
}

/// The original record's location and time, as a dead letter's headers state them.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) partition: TopicPartition,
    pub(crate) offset: i64,
    /// The original timestamp. The letters that brokers write for share groups have none.
    pub(crate) timestamp: Option<i64>,
}

impl Origin {
    /// Reads a dead letter's headers, or returns `None` if one is missing or malformed. `known`
    /// caches the previous letter's partition, so that the letters of one partition share the
    /// topic's name.
    pub(crate) fn of(letter: Record<'_>, known: &mut Option<TopicPartition>) -> Option<Self> {
        let topic = header(letter, "topic").filter(|topic| is_topic_name(topic))?;
        let index = number(letter, "partition").filter(|index: &i32| *index >= 0)?;
        if known
            .as_ref()
            .is_some_and(|known| known.topic() != topic || known.partition() != index)
        {
            *known = None;
        }
        let partition = known.get_or_insert_with(|| TopicPartition::new(topic, index));
        Some(Self {
            partition: partition.clone(),
            offset: number(letter, "offset").filter(|offset: &i64| *offset >= 0)?,
            timestamp: number(letter, "timestamp"),
        })
    }
}

/// The text of the last header that is called `name` after the [prefix](HEADER_PREFIX).
fn header<'a>(letter: Record<'a>, name: &str) -> Option<&'a str> {
    let headers = letter.headers().into_iter();
    let named = headers.filter(|header| {
        header.key().strip_prefix(HEADER_PREFIX.as_bytes()) == Some(name.as_bytes())
    });
    str::from_utf8(named.last()?.value()?).ok()
}

fn number<T: FromStr>(letter: Record<'_>, name: &str) -> Option<T> {
    header(letter, name)?.parse().ok()
}

/// The failure's text, capped for headers and logs.
pub(crate) fn summary(failure: &Failure) -> String {
    capped(failure.to_string())
}

fn capped(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MAX_MESSAGE_BYTES));
    text
}

/// A destination for dead letters, such as a database table; see
/// [`Processor::dead_letter_sink`](crate::processor::Processor::dead_letter_sink).
pub trait DeadLetterSink: Send + Sync + 'static {
    /// Stores the letter. Return `Ok` only once it is durable, because the record is then
    /// committed.
    ///
    /// **A failed write is not retried**, even if its error is an
    /// [`Outage`](crate::processor::Outage). After an error or a panic, the processor drains,
    /// commits the other finished records and returns
    /// [`DeadLetterFailed`](crate::processor::ProcessorError::DeadLetterFailed). The record stays
    /// uncommitted, and has all its attempts again after a restart. So retry transient failures
    /// here, with your own timeout; `handler_timeout` does not apply.
    ///
    /// As many writes run at once as the `concurrency` at the start allows, or 16 if that is more.
    /// The letters of one key are written one after another, in offset order, except those that an
    /// operator requests. A write that hangs keeps its record unfinished while other keys continue,
    /// and the end of a drain cancels it. A failed or cancelled write may have taken effect, so
    /// make it idempotent, for example with the topic, partition and offset as the table's key.
    fn write(&self, letter: DeadLetter) -> impl Future<Output = Result<(), BoxError>> + Send;
}

/// A [`DeadLetterSink`] of any type.
pub(crate) type AnySink =
    dyn Fn(DeadLetter) -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync;

#[derive(Clone)]
pub(crate) enum Destination {
    Topic(Arc<str>),
    Sink(Arc<AnySink>),
}

impl LastResort {
    pub(crate) fn sink(sink: impl DeadLetterSink) -> Self {
        let sink = Arc::new(sink);
        Self::DeadLetter(Destination::Sink(Arc::new(move |letter| {
            let sink = Arc::clone(&sink);
            Box::pin(async move { sink.write(letter).await })
        })))
    }
}

impl Settings {
    pub(crate) fn dead_letter_topics(&self) -> BTreeSet<&Arc<str>> {
        self.routes
            .iter()
            .filter_map(|route| route.policy.dead_letter_topic())
            .collect()
    }

    /// What the producer does about a missing or denied topic. A dead letter cannot be given up in
    /// turn, so the producer waits for its topic even if an output would fail its input.
    pub(crate) fn topic_policy(&self) -> TopicPolicy {
        use producer_actor::UnwritableTopic::{Fail, Reject, Wait};
        let (unwritable, awaited) = match self.unwritable_topic {
            UnwritableTopic::Stop => (Fail, BTreeSet::new()),
            UnwritableTopic::FailRecord => (Reject, self.dead_letter_topics()),
            UnwritableTopic::Wait => (Wait, BTreeSet::new()),
        };
        TopicPolicy {
            unwritable,
            awaited: awaited.into_iter().cloned().collect(),
        }
    }
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => f.debug_tuple("Topic").field(topic).finish(),
            Self::Sink(_) => f.debug_tuple("Sink").finish_non_exhaustive(),
        }
    }
}
