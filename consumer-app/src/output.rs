//! A record to be written to Kafka, which an application sends or a handler returns.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use producer_actor::{Message, Partitioner, Placement, View};
use record_batch::RecordHeader;

use crate::topic_name::is_topic_name;
#[cfg(feature = "json")]
use crate::{decode::Field, error::NotEncodable};

/// The headers in which Confluent's serializers can name the schemas of a record's key and value.
const SCHEMA_HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

/// A record that a [`Producer`](crate::Producer) or
/// [`run_transform`](crate::processor::Processor::run_transform) writes. Its key and value are null
/// until they are set. `Debug` omits the contents.
///
/// ```
/// use consumer_app::processor::Output;
///
/// let invoice = Output::to("invoices").key("customer-7").value(r#"{"cents":1250}"#).header("type", "invoice");
/// let tombstone = Output::to("open-orders").key("order-41");
/// assert_eq!((tombstone.topic(), tombstone.value_bytes()), ("open-orders", None));
/// ```
#[derive(Clone, PartialEq, Eq)]
#[must_use = "an output is written only if it is sent, or a handler returns it"]
#[non_exhaustive]
pub struct Output {
    topic: Arc<str>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(Bytes, Option<Bytes>)>,
}

#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum InvalidOutput {
    #[error(
        "an output's topic name must have 1 to 249 of the characters a-z, A-Z, 0-9, '.', '_' and '-'"
    )]
    Topic,
    #[error("an output's partition must not be negative")]
    Partition,
    #[error("an output's timestamp must not be negative")]
    Timestamp,
}

/// A topic's name for [`Output::to`]: a `&String`, or anything that converts into `Arc<str>`, such
/// as `&str` and `String`.
///
/// The compiler infers `Via`, which keeps the two implementations apart.
pub trait IntoTopic<Via> {
    /// The name.
    fn into_topic(self) -> Arc<str>;
}

impl<T: Into<Arc<str>>> IntoTopic<Arc<str>> for T {
    fn into_topic(self) -> Arc<str> {
        self.into()
    }
}

impl IntoTopic<String> for &String {
    fn into_topic(self) -> Arc<str> {
        self.as_str().into()
    }
}

impl Output {
    /// A record for `topic`.
    ///
    /// ```
    /// # use consumer_app::processor::Output;
    /// let topic = String::from("invoices");
    /// assert_eq!(Output::to(&topic), Output::to("invoices"));
    /// ```
    pub fn to<Via>(topic: impl IntoTopic<Via>) -> Self {
        Self {
            topic: topic.into_topic(),
            partition: None,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }

    /// The key, whose hash selects the partition as in Java's producer, unless `partitioner` is
    /// set. Outputs without a key move to the next partition after every 16 kB or 100 ms, or in a
    /// bulk load after each batch. For a borrowed key, use [`key_copied`](Self::key_copied).
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// The value. [`Delivery::value_bytes`](crate::processor::Delivery::value_bytes) passes an
    /// input's value on without a copy. For a borrowed value, use
    /// [`value_copied`](Self::value_copied).
    pub fn value(mut self, value: impl Into<Bytes>) -> Self {
        self.value = Some(value.into());
        self
    }

    /// Like [`key`](Self::key), but copies borrowed bytes.
    ///
    /// ```
    /// # use consumer_app::producer::Output;
    /// fn balance(account: u64, json: &str) -> Output {
    ///     Output::to("balances").key_copied(account.to_be_bytes()).value_copied(json)
    /// }
    /// ```
    pub fn key_copied(self, key: impl AsRef<[u8]>) -> Self {
        self.key(Bytes::copy_from_slice(key.as_ref()))
    }

    /// Like [`value`](Self::value), but copies borrowed bytes.
    pub fn value_copied(self, value: impl AsRef<[u8]>) -> Self {
        self.value(Bytes::copy_from_slice(value.as_ref()))
    }

    /// Like [`key`](Self::key), but encodes `key` as JSON. A string gets quotes, so its record can
    /// reach another partition than with `key` or `key_copied`.
    ///
    /// Requires the feature `json`.
    ///
    /// # Errors
    /// As [`value_json`](Self::value_json).
    #[cfg(feature = "json")]
    pub fn key_json<T: serde::Serialize + ?Sized>(self, key: &T) -> Result<Self, NotEncodable> {
        let json = self.encode(Field::Key, key)?;
        Ok(self.key(json))
    }

    /// Like [`value`](Self::value), but encodes `value` as JSON. `None` becomes the text `null`,
    /// and not a tombstone.
    ///
    /// Requires the feature `json`.
    ///
    /// ```
    /// use consumer_app::processor::{BoxError, Delivery, Output};
    ///
    /// #[derive(serde::Serialize)]
    /// struct Invoice {
    ///     cents: u64,
    /// }
    ///
    /// async fn invoice(order: Delivery) -> Result<Option<Output>, BoxError> {
    ///     let Some(cents) = order.value_json()? else { return Ok(None) };
    ///     Ok(Some(Output::to("invoices").value_json(&Invoice { cents })?))
    /// }
    /// ```
    ///
    /// # Errors
    /// `value` has no JSON form. A processor does not retry a handler that returns this error.
    #[cfg(feature = "json")]
    pub fn value_json<T: serde::Serialize + ?Sized>(self, value: &T) -> Result<Self, NotEncodable> {
        let json = self.encode(Field::Value, value)?;
        Ok(self.value(json))
    }

    #[cfg(feature = "json")]
    fn encode<T>(&self, field: Field, data: &T) -> Result<Vec<u8>, NotEncodable>
    where
        T: serde::Serialize + ?Sized,
    {
        serde_json::to_vec(data).map_err(|cause| NotEncodable::new(&self.topic, field, &cause))
    }

    /// Appends a header. Names may repeat. For a borrowed value, use
    /// [`header_copied`](Self::header_copied).
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into().into(), Some(value.into())));
        self
    }

    /// Like [`header`](Self::header), but copies a borrowed value.
    pub fn header_copied(self, name: impl Into<String>, value: impl AsRef<[u8]>) -> Self {
        self.header(name, Bytes::copy_from_slice(value.as_ref()))
    }

    /// Appends copies of a received record's headers, in their order and with their null values.
    ///
    /// It omits `__key_schema_id` and `__value_schema_id`, because readers would decode this
    /// record with the received record's schemas. To forward such a record unchanged, add them with
    /// [`header_copied`](Self::header_copied).
    ///
    /// ```
    /// use consumer_app::processor::{Delivery, Output};
    ///
    /// fn audit(order: &Delivery) -> Output {
    ///     Output::to("audit").value("seen").headers_from(order.headers())
    /// }
    ///
    /// fn public_audit(order: &Delivery) -> Output {
    ///     let public = order.headers().iter().filter(|header| header.key() != b"authorization");
    ///     Output::to("audit").value("seen").headers_from(public)
    /// }
    /// ```
    pub fn headers_from<'a>(mut self, headers: impl IntoIterator<Item = RecordHeader<'a>>) -> Self {
        for header in headers {
            if SCHEMA_HEADERS.contains(&header.key()) {
                continue;
            }
            let name = Bytes::copy_from_slice(header.key());
            let value = header.value().map(Bytes::copy_from_slice);
            self.headers.push((name, value));
        }
        self
    }

    /// Appends a header whose value is null, which Kafka distinguishes from an empty one.
    pub fn null_header(mut self, name: impl Into<String>) -> Self {
        self.headers.push((name.into().into(), None));
        self
    }

    /// Unix time in milliseconds. The default is the time at which the producer accepts the record.
    pub const fn timestamp(mut self, timestamp: i64) -> Self {
        self.timestamp = Some(timestamp);
        self
    }

    /// Writes to this partition, whatever the key.
    pub const fn partition(mut self, partition: i32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// The topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The [key](Self::key); `None` if it is null.
    pub const fn key_bytes(&self) -> Option<&Bytes> {
        self.key.as_ref()
    }

    /// The [value](Self::value); `None` for a tombstone.
    pub const fn value_bytes(&self) -> Option<&Bytes> {
        self.value.as_ref()
    }

    /// The name and the value of each header, in the order in which they were appended. A name
    /// from [`headers_from`](Self::headers_from) that is not UTF-8 is empty here, but is written
    /// unchanged.
    pub fn headers(&self) -> impl ExactSizeIterator<Item = (&str, Option<&Bytes>)> {
        self.headers
            .iter()
            .map(|(name, value)| (str::from_utf8(name).unwrap_or_default(), value.as_ref()))
    }

    /// The [timestamp](Self::timestamp), if one was set.
    pub const fn explicit_timestamp(&self) -> Option<i64> {
        self.timestamp
    }

    /// The [partition](Self::partition), if one was set.
    pub const fn explicit_partition(&self) -> Option<i32> {
        self.partition
    }

    pub(crate) fn view(&self, partitioner: Partitioner) -> Result<View<'_>, InvalidOutput> {
        self.check()?;
        Ok(View {
            topic: &self.topic,
            placement: self
                .partition
                .map_or(Placement::ByKey(partitioner), Placement::Exact),
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.headers,
        })
    }

    pub(crate) fn into_message(self, partitioner: Partitioner) -> Result<Message, InvalidOutput> {
        self.check()?;
        let message = Message::keyed(self.topic, self.key, self.value, self.headers);
        let message = match self.partition {
            Some(partition) => message.in_partition(partition),
            None => message.partitioned_by(partitioner),
        };
        Ok(match self.timestamp {
            Some(timestamp) => message.at_time(timestamp),
            None => message,
        })
    }

    /// The output that was turned into `record`.
    pub(crate) fn of(record: View<'_>) -> Self {
        Self {
            topic: Arc::clone(record.topic),
            partition: match record.placement {
                Placement::Exact(partition) => Some(partition),
                Placement::ByKey(_) | Placement::Hint(_) => None,
            },
            timestamp: record.timestamp,
            key: record.key.map(Bytes::copy_from_slice),
            value: record.value.map(Bytes::copy_from_slice),
            headers: record.headers.to_vec(),
        }
    }

    fn check(&self) -> Result<(), InvalidOutput> {
        match (self.partition, self.timestamp) {
            _ if !is_topic_name(&self.topic) => Err(InvalidOutput::Topic),
            (Some(..0), _) => Err(InvalidOutput::Partition),
            (_, Some(..0)) => Err(InvalidOutput::Timestamp),
            _ => Ok(()),
        }
    }
}

/// Lets a test pass an output to `TestBroker::produce` or `Delivery::builder`. Their arguments
/// choose the topic and the partition, whatever the output names.
#[cfg(feature = "test-util")]
impl From<Output> for test_broker::ProducerRecord {
    fn from(output: Output) -> Self {
        let mut record = output.value.map(Self::new).unwrap_or_default();
        if let Some(key) = output.key {
            record = record.key(key);
        }
        if let Some(timestamp) = output.timestamp {
            record = record.timestamp(timestamp);
        }
        for (name, value) in output.headers {
            record = match value {
                Some(value) => record.header(name, value),
                None => record.null_header(name),
            };
        }
        record
    }
}

impl fmt::Debug for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output")
            .field("topic", &self.topic)
            .field("partition", &self.partition)
            .finish_non_exhaustive()
    }
}
