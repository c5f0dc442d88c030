use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use record_batch::Compression;

use crate::cluster::TopicError;
use crate::log::{ProduceLimits, RecordRules};

/// `max.message.bytes` if the topic does not set it.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 1_048_588;
/// `segment.bytes` if the topic does not set it.
const DEFAULT_SEGMENT_BYTES: usize = 1 << 30;
/// `message.timestamp.after.max.ms` if the topic does not set it (KIP-1030).
const DEFAULT_TIMESTAMP_AFTER_MS: i64 = 3_600_000;

/// Kafka's topic config names. Those with a constant decide how a produced batch is appended; the others concern storage
/// that this broker lacks.
const KNOWN: [&str; 33] = [
    CLEANUP_POLICY,
    "compression.gzip.level",
    "compression.lz4.level",
    COMPRESSION_TYPE,
    "compression.zstd.level",
    "delete.retention.ms",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    MAX_MESSAGE_BYTES,
    TIMESTAMP_AFTER,
    TIMESTAMP_BEFORE,
    TIMESTAMP_TYPE,
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "preallocate",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
    SEGMENT_BYTES,
    "segment.index.bytes",
    "segment.jitter.ms",
    "segment.ms",
    "unclean.leader.election.enable",
];
const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPRESSION_TYPE: &str = "compression.type";
const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const SEGMENT_BYTES: &str = "segment.bytes";
const TIMESTAMP_AFTER: &str = "message.timestamp.after.max.ms";
const TIMESTAMP_BEFORE: &str = "message.timestamp.before.max.ms";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// A topic's effective settings, and the entries that were set explicitly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicConfig {
    pub(crate) max_message_bytes: usize,
    pub(crate) log_append_time: bool,
    is_compacted: bool,
    /// `None` keeps the producer's codec.
    compression: Option<Compression>,
    segment_bytes: usize,
    timestamp_before_ms: i64,
    /// `None` if the topic does not set it.
    timestamp_after_ms: Option<i64>,
    pub(crate) entries: BTreeMap<String, String>,
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            max_message_bytes: DEFAULT_MAX_MESSAGE_BYTES,
            log_append_time: false,
            is_compacted: false,
            compression: None,
            segment_bytes: DEFAULT_SEGMENT_BYTES,
            timestamp_before_ms: i64::MAX,
            timestamp_after_ms: None,
            entries: BTreeMap::new(),
        }
    }
}

impl TopicConfig {
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), TopicError> {
        let invalid = |allowed: &str| {
            let message = format!("Invalid value {value} for configuration {name}: {allowed}");
            Err(TopicError::new(ResponseError::InvalidConfig, message))
        };
        match name {
            MAX_MESSAGE_BYTES | SEGMENT_BYTES => match value.parse::<i32>().map(usize::try_from) {
                Ok(Ok(bytes)) if name == SEGMENT_BYTES => self.segment_bytes = bytes,
                Ok(Ok(bytes)) => self.max_message_bytes = bytes,
                _ => return invalid("a number of bytes, 0 to 2147483647"),
            },
            TIMESTAMP_TYPE => match value {
                "CreateTime" => self.log_append_time = false,
                "LogAppendTime" => self.log_append_time = true,
                _ => return invalid("CreateTime or LogAppendTime"),
            },
            TIMESTAMP_AFTER | TIMESTAMP_BEFORE => match value.parse::<i64>() {
                Ok(time @ 0..) if name == TIMESTAMP_AFTER => self.timestamp_after_ms = Some(time),
                Ok(time @ 0..) => self.timestamp_before_ms = time,
                _ => return invalid("a number of milliseconds, at least 0"),
            },
            CLEANUP_POLICY => {
                self.is_compacted = value.split(',').any(|policy| policy.trim() == "compact");
            }
            COMPRESSION_TYPE => {
                self.compression = match value {
                    "producer" => None,
                    "uncompressed" => Some(Compression::None),
                    "gzip" => Some(Compression::Gzip),
                    "snappy" => Some(Compression::Snappy),
                    "lz4" => Some(Compression::Lz4),
                    "zstd" => Some(Compression::Zstd),
                    _ => return invalid("producer, uncompressed, gzip, snappy, lz4 or zstd"),
                };
            }
            _ if KNOWN.contains(&name) => {}
            _ => {
                let message = format!("Unknown topic config name: {name}");
                return Err(TopicError::new(ResponseError::InvalidConfig, message));
            }
        }
        self.entries.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// The limits for a Produce request that arrives at `now` on the broker's clock.
    ///
    /// A test's producer does not share that clock, and may be at `client_time` instead. The default limit for timestamps
    /// counts from the later of the two, so that a broker with a fixed clock accepts ordinary records.
    pub(crate) fn produce_limits(&self, now: i64, client_time: i64) -> ProduceLimits {
        let latest = match self.timestamp_after_ms {
            Some(limit) => now.saturating_add(limit),
            None => (now.max(client_time)).saturating_add(DEFAULT_TIMESTAMP_AFTER_MS),
        };
        let earliest = now.saturating_sub(self.timestamp_before_ms);
        ProduceLimits {
            max_message_bytes: self.max_message_bytes,
            log_append_time: self.log_append_time.then_some(now),
            segment_bytes: self.segment_bytes,
            compression: self.compression,
            records: Some(RecordRules {
                needs_key: self.is_compacted,
                timestamps: (!self.log_append_time).then_some(earliest..=latest),
            }),
        }
    }
}
