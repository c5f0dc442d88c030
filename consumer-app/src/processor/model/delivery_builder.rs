//! Constructs a [`Delivery`] for a handler's test.

use processor_machine::RouteId;
use test_broker::ProducerRecord;

use super::assignment::Assignment;
use super::delivery::{CallSpan, Delivery, Received};
use crate::message::{Message, MessageBuilder};

/// Builds the record that a handler receives, without a consumer; see [`Delivery::builder`].
/// Requires the feature `test-util`.
#[derive(Debug, Clone)]
#[must_use]
pub struct DeliveryBuilder {
    message: MessageBuilder,
    attempt: u32,
}

impl Delivery {
    /// Starts a delivery of `record`: a value, a pair of key and value, or a [`ProducerRecord`]
    /// with headers and a timestamp. It defaults to the first attempt, at offset 0 of partition 0,
    /// with timestamp 0. It is never cancelled.
    ///
    /// Requires the feature `test-util`.
    ///
    /// ```
    /// use consumer_app::processor::Delivery;
    /// use consumer_app::testing::ProducerRecord;
    ///
    /// let record = ProducerRecord::new("a chair").key("alice").header("source", "web");
    /// let delivery = Delivery::builder("orders", record).partition(3).offset(17).attempt(2).build();
    /// assert_eq!((delivery.key_str().unwrap(), delivery.offset()), (Some("alice"), 17));
    /// ```
    pub fn builder(topic: &str, record: impl Into<ProducerRecord>) -> DeliveryBuilder {
        DeliveryBuilder {
            message: Message::builder(topic, record),
            attempt: 1,
        }
    }
}

impl DeliveryBuilder {
    /// Sets the partition index.
    pub const fn partition(mut self, partition: i32) -> Self {
        self.message.partition = partition;
        self
    }

    /// Sets the offset.
    pub const fn offset(mut self, offset: i64) -> Self {
        self.message.offset = offset;
        self
    }

    /// Sets the attempt, from 1.
    pub const fn attempt(mut self, attempt: u32) -> Self {
        self.attempt = attempt;
        self
    }

    /// Returns the delivery.
    ///
    /// # Panics
    /// If no processor could deliver it: the attempt is 0, the partition or the offset is negative,
    /// or the offset is `i64::MAX`.
    pub fn build(self) -> Delivery {
        assert!(self.attempt > 0, "attempts count from 1");
        let (partition, record) = self.message.into_parts();
        Delivery {
            received: Received::new(Assignment::new(partition, RouteId::ONLY), record).into(),
            attempt: self.attempt,
            span: CallSpan::NONE,
        }
    }
}
