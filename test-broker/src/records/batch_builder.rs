use bytes::Bytes;
use record_batch::encode::{BatchFields, put_record};
use record_batch::{Compression, DecodedBatch, Record, TimestampType};

use super::ProducerRecord;
use super::compress::compress;

const LOG_APPEND_TIME: i16 = 0b0000_1000;
const TRANSACTIONAL: i16 = 0b0001_0000;
const CONTROL: i16 = 0b0010_0000;

/// Builds a v2 record batch: as produced, as compacted, or deliberately invalid.
///
/// ```
/// use record_batch::Compression;
/// use test_broker::BatchBuilder;
///
/// // Compaction has left two records of the batch at offsets 100 to 109.
/// let batch = BatchBuilder::new()
///     .base_offset(100)
///     .compression(Compression::Lz4)
///     .record_at(3, ("key", "kept"))
///     .record_at(7, "kept too")
///     .last_offset_delta(9)
///     .build();
/// let header = record_batch::BatchHeader::parse(&batch)?;
/// assert_eq!((header.base_offset(), header.next_offset()), (100, 110));
/// assert_eq!(header.record_count(), Some(2));
/// # Ok::<_, record_batch::BatchError>(())
/// ```
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    base_offset: i64,
    leader_epoch: i32,
    compression: Compression,
    attributes: i16,
    producer: (i64, i16, i32),
    timestamp: i64,
    log_append_time: Option<i64>,
    last_offset_delta: Option<i32>,
    record_count: Option<i32>,
    records: Vec<(i32, ProducerRecord)>,
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self {
            base_offset: 0,
            leader_epoch: -1,
            compression: Compression::None,
            attributes: 0,
            producer: (-1, -1, -1),
            timestamp: 0,
            log_append_time: None,
            last_offset_delta: None,
            record_count: None,
            records: Vec::new(),
        }
    }
}

impl BatchBuilder {
    /// An empty, uncompressed CreateTime batch at base offset 0, without a producer id.
    pub fn new() -> Self {
        Self::default()
    }

    /// The control batch that ends a transaction with COMMIT or ABORT (KIP-98). It takes one
    /// offset.
    ///
    /// ```
    /// use test_broker::BatchBuilder;
    ///
    /// let data = BatchBuilder::new().producer(7, 0, 0).transactional().record("aborted").build();
    /// let abort = BatchBuilder::end_transaction(7, 0, false).base_offset(1).build();
    /// # let _ = (data, abort);
    /// ```
    pub fn end_transaction(producer_id: i64, producer_epoch: i16, commit: bool) -> Self {
        // The key is version 0 and the type (0 ABORT, 1 COMMIT). The value is version 0 and
        // coordinator epoch 0.
        let key = [0, 0, 0, u8::from(commit)];
        let mut batch = Self::new()
            .producer(producer_id, producer_epoch, -1)
            .transactional()
            .record((&key, &[0; 6]));
        batch.attributes |= CONTROL;
        batch
    }

    /// A data batch with the header fields of `old`, and those of its records that `keep` accepts,
    /// at their offsets.
    pub(crate) fn copy_of(old: &DecodedBatch, keep: impl Fn(&Record<'_>) -> bool) -> Self {
        let header = old.header();
        let mut batch = Self::new()
            .base_offset(header.base_offset())
            .last_offset_delta(header.last_offset_delta())
            .leader_epoch(header.partition_leader_epoch().unwrap_or(-1))
            .timestamp(header.max_timestamp());
        if let Some(codec) = header.compression() {
            batch = batch.compression(codec);
        }
        if let Some(producer) = header.producer_id() {
            batch = batch.producer(producer, header.producer_epoch(), header.base_sequence());
        }
        if header.is_transactional() {
            batch = batch.transactional();
        }
        if header.timestamp_type() == TimestampType::LogAppendTime {
            batch = batch.log_append_time(header.max_timestamp());
        }
        for record in old.records().filter(keep) {
            let mut copy = ProducerRecord {
                key: record.key().map(Bytes::copy_from_slice),
                value: record.value().map(Bytes::copy_from_slice),
                headers: Vec::new(),
                timestamp: Some(record.timestamp()),
            };
            for header in record.headers() {
                let value = header.value().map(Bytes::copy_from_slice);
                copy.headers
                    .push((Bytes::copy_from_slice(header.key()), value));
            }
            let delta = record.offset() - header.base_offset();
            batch = batch.record_at(i32::try_from(delta).unwrap_or(i32::MAX), copy);
        }
        batch
    }

    /// The base for the records' offset deltas.
    pub fn base_offset(mut self, offset: i64) -> Self {
        self.base_offset = offset;
        self
    }

    /// `partitionLeaderEpoch`: the epoch of the leader that appended it; -1, none, by default.
    pub fn leader_epoch(mut self, epoch: i32) -> Self {
        self.leader_epoch = epoch;
        self
    }

    /// The codec. Snappy uses the Java producer's framing.
    pub fn compression(mut self, codec: Compression) -> Self {
        self.compression = codec;
        self
    }

    /// Id, epoch and first sequence number of an idempotent or transactional producer.
    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> Self {
        self.producer = (id, epoch, base_sequence);
        self
    }

    /// Marks the batch as transactional.
    pub fn transactional(mut self) -> Self {
        self.attributes |= TRANSACTIONAL;
        self
    }

    /// The default record timestamp in milliseconds; 0 if unset.
    pub fn timestamp(mut self, timestamp: i64) -> Self {
        self.timestamp = timestamp;
        self
    }

    /// Uses LogAppendTime: this time, in milliseconds, overrides all record timestamps.
    pub fn log_append_time(mut self, timestamp: i64) -> Self {
        self.attributes |= LOG_APPEND_TIME;
        self.log_append_time = Some(timestamp);
        self
    }

    /// Adds a record at the next offset.
    pub fn record(self, record: impl Into<ProducerRecord>) -> Self {
        let last = self.records.last();
        let delta = last.map_or(0, |(delta, _)| delta.saturating_add(1));
        self.record_at(delta, record)
    }

    /// Adds a record at the base offset plus `offset_delta`.
    pub fn record_at(mut self, offset_delta: i32, record: impl Into<ProducerRecord>) -> Self {
        self.records.push((offset_delta, record.into()));
        self
    }

    /// The last offset minus the base offset, which compaction preserves. Defaults to the last
    /// record's delta.
    pub fn last_offset_delta(mut self, delta: i32) -> Self {
        self.last_offset_delta = Some(delta);
        self
    }

    /// Overrides the declared record count, to build an invalid batch.
    pub fn record_count(mut self, count: i32) -> Self {
        self.record_count = Some(count);
        self
    }

    /// The number of records.
    pub(crate) fn records(&self) -> usize {
        self.records.len()
    }

    /// Encodes the batch with a valid CRC.
    ///
    /// # Panics
    /// If the records exceed the format's 2 GiB limit.
    pub fn build(&self) -> Bytes {
        let times = self.records.iter().map(|(_, record)| self.time_of(record));
        let base_timestamp = times.clone().next().unwrap_or(self.timestamp);
        let max_timestamp = match self.log_append_time {
            Some(time) => time,
            None => times.max().unwrap_or(self.timestamp),
        };
        let mut records = Vec::new();
        for (offset_delta, record) in &self.records {
            let timestamp_delta = self.time_of(record).wrapping_sub(base_timestamp);
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            put_record(
                &mut records,
                timestamp_delta,
                *offset_delta,
                key,
                value,
                &record.headers,
            );
        }
        let records = compress(self.compression, records).expect("a codec that writes to memory");

        let last_record = self.records.last().map_or(0, |(delta, _)| *delta);
        let mut fields = BatchFields::default();
        fields.base_offset = self.base_offset;
        fields.leader_epoch = self.leader_epoch;
        fields.attributes = self.attributes | i16::from(self.compression.id());
        fields.last_offset_delta = self.last_offset_delta.unwrap_or(last_record);
        fields.base_timestamp = base_timestamp;
        fields.max_timestamp = max_timestamp;
        fields.producer = self.producer;
        fields.record_count = self.record_count.unwrap_or(self.records.len() as i32);
        fields.encode(&records)
    }

    fn time_of(&self, record: &ProducerRecord) -> i64 {
        record.timestamp.unwrap_or(self.timestamp)
    }
}
