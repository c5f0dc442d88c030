//! Constructs a [`Message`] for an application's test.

use kafka_types::TopicPartition;
use record_batch::{DecodeOptions, Decoder, FreshBuffers, PackedRecord, entries};
use test_broker::{BatchBuilder, ProducerRecord};

use super::{Message, Source};

/// Builds a message without a consumer; see [`Message::builder`]. Requires the feature `test-util`.
#[derive(Debug, Clone)]
#[must_use]
pub struct MessageBuilder {
    topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) record: ProducerRecord,
}

impl Message {
    /// Starts a message of `record`: a value, a pair of key and value, or a [`ProducerRecord`] with
    /// headers and a timestamp. It defaults to offset 0 of partition 0, with timestamp 0. No
    /// consumer has delivered it, so storing or committing it fails with
    /// [`GroupError::NotAssigned`](crate::GroupError::NotAssigned).
    ///
    /// Requires the feature `test-util`.
    ///
    /// ```
    /// use consumer_app::Message;
    /// use consumer_app::testing::ProducerRecord;
    ///
    /// let record = ProducerRecord::new("a chair").key("alice").header("source", "web");
    /// let message = Message::builder("orders", record).partition(3).offset(17).build();
    /// assert_eq!((message.key_str().unwrap(), message.offset()), (Some("alice"), 17));
    /// ```
    pub fn builder(topic: &str, record: impl Into<ProducerRecord>) -> MessageBuilder {
        MessageBuilder {
            topic: topic.to_owned(),
            partition: 0,
            offset: 0,
            record: record.into(),
        }
    }
}

impl MessageBuilder {
    /// Sets the partition index.
    pub const fn partition(mut self, partition: i32) -> Self {
        self.partition = partition;
        self
    }

    /// Sets the offset.
    pub const fn offset(mut self, offset: i64) -> Self {
        self.offset = offset;
        self
    }

    /// Returns the message.
    ///
    /// # Panics
    /// If no consumer could deliver it: the partition or the offset is negative, or the offset is
    /// `i64::MAX`.
    pub fn build(self) -> Message {
        let (partition, record) = self.into_parts();
        Message {
            source: Source::Test(partition),
            record,
            _held: None,
        }
    }

    /// The partition and the record. It panics like [`build`](Self::build).
    pub(crate) fn into_parts(self) -> (TopicPartition, PackedRecord) {
        assert!(self.partition >= 0, "a partition index cannot be negative");
        assert!(
            (0..i64::MAX).contains(&self.offset),
            "an offset must be at least 0 and below i64::MAX"
        );
        // The record passes through the real decoder, so it equals one from a broker.
        let batch = BatchBuilder::new().base_offset(self.offset);
        let bytes = batch.record(self.record).build();
        let entry = entries(&bytes).next().and_then(Result::ok);
        let batch = Decoder::new(DecodeOptions::default())
            .decode(&bytes, &entry.expect("one batch"), &mut FreshBuffers)
            .expect("a valid batch");
        let record = batch.records().next().expect("one record");
        let partition = TopicPartition::new(self.topic.as_str(), self.partition);
        (partition, record.into())
    }
}
