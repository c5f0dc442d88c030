//! Records of an exact shape, written with the Java producer.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::cluster::Cluster;
use super::error::Result;
use super::helper::{LONG, QUICK};
use crate::Tally;

/// Describes the records to produce. Start from [`ProduceSpec::default`] and set the fields that
/// matter. The same specification always generates the same bytes.
#[derive(Clone, Debug, Serialize)]
pub struct ProduceSpec {
    /// The topic, which must exist.
    pub topic: String,
    /// Number of records.
    pub records: u64,
    /// Patterns of keys: record `i` has the key of pattern `i % len`. At least one.
    pub keys: Vec<Key>,
    /// Patterns of values, cycled like those of keys. At least one.
    pub values: Vec<Value>,
    /// Headers of every record, in this order; a name may come twice, a value may be null or empty.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Which partition each record goes to.
    pub partitioning: Partitioning,
    /// Compression.
    pub codec: Codec,
    /// `batch.size` in bytes; 0 puts each record in its own batch. Ignored if `records_per_batch`
    /// is set.
    pub batch_size: u32,
    /// `linger.ms`. Not used with `records_per_batch`.
    pub linger_ms: u32,
    /// Exactly this many records in each batch (the last one of each partition or transaction may
    /// have fewer). A batch larger than the topic's `max.message.bytes` is an error.
    pub records_per_batch: Option<u32>,
    /// The timestamp of the first record, in milliseconds since the Unix epoch. Defaults to the
    /// producer's clock.
    pub first_timestamp: Option<i64>,
    /// The milliseconds between the timestamps of consecutive records; may be negative.
    pub timestamp_step: i64,
    /// How records are grouped into transactions; `None` produces without transactions.
    pub transactions: Option<Transactions>,
    /// Any other property of the Java producer, by its own name.
    pub properties: BTreeMap<String, String>,
}

impl ProduceSpec {
    /// `records` records for `topic`, with the default settings.
    pub fn new(topic: &str, records: u64) -> Self {
        Self {
            topic: topic.into(),
            records,
            ..Self::default()
        }
    }

    /// Keeps one request in flight per broker. The idempotent Java producer never recovers if a
    /// broker that has not yet learned of its leadership rejects the first batch and then accepts
    /// the second.
    #[must_use]
    pub fn surviving_new_leaders(mut self) -> Self {
        let key = "max.in.flight.requests.per.connection";
        self.properties.insert(key.into(), "1".into());
        self
    }
}

impl Default for ProduceSpec {
    /// No records; null keys, 100 bytes of text as values, the default partitioner, no compression,
    /// batches of 16 KiB without linger.
    fn default() -> Self {
        Self {
            topic: String::new(),
            records: 0,
            keys: vec![Key::Null],
            values: vec![Value::Text(100)],
            headers: Vec::new(),
            partitioning: Partitioning::Default,
            codec: Codec::None,
            batch_size: 16_384,
            linger_ms: 0,
            records_per_batch: None,
            first_timestamp: None,
            timestamp_step: 1,
            transactions: None,
            properties: BTreeMap::new(),
        }
    }
}

/// A pattern of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Key {
    /// No key.
    Null,
    /// The record's index modulo `distinct`, in decimal digits, zero-padded to `size` bytes.
    Numbered {
        /// Number of different keys.
        distinct: u64,
        /// Length in bytes; must hold the digits.
        size: u32,
    },
    /// These bytes.
    Bytes(Vec<u8>),
}

/// A pattern of values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Value {
    /// No value: a tombstone.
    Null,
    /// A zero-length value.
    Empty,
    /// This many bytes of JSON-like text, which compresses like real events.
    Text(u32),
    /// This many random bytes.
    Random(u32),
    /// Random bytes, with a length in this inclusive range.
    RandomBetween(u32, u32),
    /// These bytes.
    Bytes(Vec<u8>),
}

/// Which partition a record goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Partitioning {
    /// Java's default partitioner: by key hash, or the sticky partition for records without a key.
    Default,
    /// Record `i` goes to partition `i % partitions`.
    RoundRobin,
    /// All records go to this partition.
    Fixed(i32),
}

/// A compression codec.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Codec {
    /// Not compressed.
    None,
    /// gzip.
    Gzip,
    /// Snappy, in the framing of the Java library.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Codec {
    /// Every codec that Kafka knows.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];
}

/// How records are put into transactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Transactions {
    /// `transactional.id`.
    pub id: String,
    /// Records in each transaction; the last one may have fewer.
    pub records_each: u64,
    /// How transaction `i` ends: outcome `i % len`. Aborted records are in the log, with the marker
    /// after them. At least one.
    pub outcomes: Vec<Outcome>,
    /// Leaves the last transaction open, so that the last stable offset stays before it, until
    /// [`Cluster::end_transaction`] or the transaction's timeout (60 s).
    pub leave_open: bool,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The records are visible under `read_committed`.
    Commit,
    /// The records are skipped under `read_committed`.
    Abort,
}

/// Tallies of the records that the brokers acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Produced {
    /// All records, as read under `read_uncommitted`.
    pub all: Tally,
    /// Non-transactional and committed records, as read under `read_committed`.
    pub committed: Tally,
    /// The tallies of each partition that received records.
    pub partitions: BTreeMap<i32, ProducedPartition>,
}

/// The records acknowledged for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ProducedPartition {
    /// All records.
    pub all: Tally,
    /// Non-transactional and committed records.
    pub committed: Tally,
    /// The offset of the first record.
    pub first_offset: i64,
    /// The offset of the last record.
    pub last_offset: i64,
}

/// A fully specified record, for [`Cluster::produce_records`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ExplicitRecord {
    /// The partition; `None` uses the default partitioner.
    pub partition: Option<i32>,
    /// The key.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Option<Vec<u8>>,
    /// Headers, in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// Milliseconds since the Unix epoch; `None` uses the producer's clock. The Java producer
    /// rejects negative values.
    pub timestamp: Option<i64>,
}

/// The metadata of an acknowledged record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[doc(alias = "RecordMetadata")]
pub struct Place {
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The timestamp: the broker's on a topic with LogAppendTime.
    pub timestamp: i64,
}

/// # Producing
impl Cluster {
    /// Produces the records that `spec` describes and waits until all are acknowledged.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the first failure of the producer.
    pub fn produce(&self, spec: ProduceSpec) -> Result<Produced> {
        self.produce_paced(spec, Duration::ZERO)
    }

    /// Like [`produce`](Self::produce), with one record per `interval`.
    ///
    /// # Errors
    ///
    /// As [`produce`](Self::produce).
    pub fn produce_paced(&self, spec: ProduceSpec, interval: Duration) -> Result<Produced> {
        let subject = format!("{} records to {}", spec.records, spec.topic);
        let mut arguments = json!(spec);
        arguments["interval_ns"] = json!(u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX));
        self.helper.call("produce", &subject, arguments, LONG)
    }

    /// Ends a transaction that was left open.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) if no open transaction has this id, or the broker
    /// has aborted it.
    pub fn end_transaction(&self, transactional_id: &str, outcome: Outcome) -> Result<()> {
        let arguments = json!({"id": transactional_id, "outcome": outcome});
        self.helper
            .call("end_transaction", transactional_id, arguments, QUICK)
    }

    /// Produces the records in one batch per partition, and returns the partition, offset and
    /// timestamp of each.
    ///
    /// # Errors
    ///
    /// [`Error::Command`](super::Error::Command) with the first failure of the producer.
    pub fn produce_records(
        &self,
        topic: &str,
        codec: Codec,
        records: &[ExplicitRecord],
    ) -> Result<Vec<Place>> {
        let subject = format!("{} records to {topic}", records.len());
        let arguments = json!({"topic": topic, "codec": codec, "records": records});
        self.helper
            .call("produce_records", &subject, arguments, LONG)
    }
}
