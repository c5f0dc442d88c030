//! Reads a topic with the Java consumer.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cluster::Cluster;
use super::error::Result;
use super::helper::LONG;
use crate::Tally;

/// The topic and the settings for a read with the Java consumer. A topic name converts into one.
///
/// ```no_run
/// # use integration_tests::kafka::{Cluster, ConsumeSpec, Isolation};
/// # let kafka = Cluster::builder().start()?;
/// let all = kafka.java_consume("orders")?;
/// let committed = kafka.java_consume(ConsumeSpec { isolation: Isolation::ReadCommitted, ..ConsumeSpec::new("orders") })?;
/// # Ok::<(), integration_tests::kafka::Error>(())
/// ```
#[derive(Clone, Debug, Serialize)]
pub struct ConsumeSpec {
    /// The topic.
    pub topic: String,
    /// `isolation.level`.
    pub isolation: Isolation,
    /// Any other property of the Java consumer, by its own name.
    pub properties: BTreeMap<String, String>,
}

impl ConsumeSpec {
    /// A whole topic under `read_uncommitted`, Java's default.
    pub fn new(topic: &str) -> Self {
        Self {
            topic: topic.into(),
            isolation: Isolation::ReadUncommitted,
            properties: BTreeMap::new(),
        }
    }
}

impl From<&str> for ConsumeSpec {
    fn from(topic: &str) -> Self {
        Self::new(topic)
    }
}

/// Which records of transactions are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// All records, including those of aborted and open transactions.
    ReadUncommitted,
    /// Non-transactional records and those of committed transactions, up to the last stable offset.
    ReadCommitted,
}

/// Tallies of the records that the Java consumer read.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Consumed {
    /// The tally of all partitions.
    pub total: Tally,
    /// The tally of each partition, including empty ones.
    pub partitions: BTreeMap<i32, Tally>,
}

/// A record as the Java consumer returns it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct JavaRecord {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// Whether the producer or the broker set the timestamp.
    pub timestamp_type: TimestampType,
    /// The batch's partition leader epoch, if it has one.
    pub leader_epoch: Option<i32>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// Headers, in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

/// A record whose key and value are text.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct JavaText {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
}

/// The origin of a record's timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum TimestampType {
    /// The record has no timestamp, as in the oldest message format.
    NoTimestampType,
    /// The producer set the timestamp.
    CreateTime,
    /// The broker set the timestamp.
    LogAppendTime,
}

/// # Consuming
impl Cluster {
    /// Reads a whole topic with the Java consumer, up to the current end offsets, and tallies the
    /// records.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the consumer's exception, or with its
    /// positions if it did not reach the end within 5 minutes.
    pub fn java_consume(&self, what: impl Into<ConsumeSpec>) -> Result<Consumed> {
        let spec = what.into();
        self.helper.call("consume", &spec.topic, json!(spec), LONG)
    }

    /// The partition and offset of every record that the Java consumer reads.
    ///
    /// # Errors
    ///
    /// As [`java_consume`](Self::java_consume).
    pub fn java_offsets(&self, what: impl Into<ConsumeSpec>) -> Result<BTreeSet<(i32, i64)>> {
        let spec = what.into();
        self.helper.call("offsets", &spec.topic, json!(spec), LONG)
    }

    /// Reads a whole topic whose keys and values are UTF-8 with the Java consumer, per partition in
    /// order.
    ///
    /// # Errors
    ///
    /// As [`java_consume`](Self::java_consume); also if a key or value is null.
    pub fn java_texts(&self, what: impl Into<ConsumeSpec>) -> Result<Vec<JavaText>> {
        let spec = what.into();
        let (mut arguments, mut texts, mut next) = (json!(spec), Vec::new(), Some(0_i64));
        while let Some(start) = next {
            arguments["start"] = json!(start);
            let page: Vec<JavaText>;
            (page, next) = self
                .helper
                .call("texts", &spec.topic, arguments.clone(), LONG)?;
            texts.extend(page);
        }
        Ok(texts)
    }

    /// Reads a whole topic of at most 100,000 records with the Java consumer, per partition in
    /// order.
    ///
    /// # Errors
    ///
    /// As [`java_consume`](Self::java_consume); also if there are more records.
    pub fn java_records(&self, what: impl Into<ConsumeSpec>) -> Result<Vec<JavaRecord>> {
        let spec = what.into();
        self.helper.call("records", &spec.topic, json!(spec), LONG)
    }
}
