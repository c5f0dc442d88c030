//! Constructs a [`Delivery`] for a handler's test.

use std::sync::Arc;

use processor_machine::RouteId;
use test_broker::{IntoBytes, ProducerRecord};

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
    /// Starts a delivery of `record`: a value, a pair of key and value, a [`ProducerRecord`] or an
    /// [`Output`](crate::processor::Output). It defaults to the first attempt, at offset 0 of
    /// partition 0, with timestamp 0.
    ///
    /// Requires the feature `test-util`.
    ///
    /// ```
    /// use consumer_app::processor::Delivery;
    ///
    /// let order = Delivery::builder("orders", "a chair").key("alice").header("source", "web");
    /// let delivery = order.partition(3).offset(17).attempt(2).build();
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
    /// Sets the key.
    pub fn key(mut self, key: impl IntoBytes) -> Self {
        self.message.record = self.message.record.key(key);
        self
    }

    /// Appends a header.
    pub fn header(mut self, name: impl IntoBytes, value: impl IntoBytes) -> Self {
        self.message.record = self.message.record.header(name, value);
        self
    }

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

    /// Returns the delivery, which is never cancelled.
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

    /// Returns the delivery, and a function that [cancels](Delivery::cancelled) it as a revocation
    /// would.
    ///
    /// ```
    /// # use consumer_app::processor::Delivery;
    /// let (delivery, cancel) = Delivery::builder("orders", "a chair").build_cancellable();
    /// cancel();
    /// assert!(delivery.is_cancelled());
    /// ```
    ///
    /// # Panics
    /// As [`build`](Self::build).
    pub fn build_cancellable(self) -> (Delivery, impl Fn() + Send + Sync + 'static) {
        let delivery = self.build();
        let assignment = Arc::clone(&delivery.received.assignment);
        (delivery, move || assignment.cancel())
    }
}
