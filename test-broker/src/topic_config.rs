mod keys;

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use record_batch::Compression;

pub(crate) use self::keys::{KEYS, Key, items};
use crate::cluster::TopicError;
use crate::log::{ProduceLimits, RecordRules};

const TIMESTAMP_AFTER: &str = "message.timestamp.after.max.ms";

/// A topic's settings. Only those in [`produce_limits`](Self::produce_limits) take effect; the
/// others concern storage that this broker lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicConfig {
    pub(crate) max_message_bytes: usize,
    pub(crate) log_append_time: bool,
    is_compacted: bool,
    /// `None` keeps the producer's codec.
    compression: Option<Compression>,
    segment_bytes: usize,
    timestamp_before_ms: i64,
    timestamp_after_ms: i64,
    /// The valid values that were set explicitly. The other fields are derived from them.
    pub(crate) entries: BTreeMap<String, String>,
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self::of(BTreeMap::new())
    }
}

fn value<'a>(entries: &'a BTreeMap<String, String>, name: &str) -> &'a str {
    let default = || Key::named(name).map_or("", |key| key.default);
    entries.get(name).map_or_else(default, String::as_str)
}

fn number<T: std::str::FromStr + Default>(entries: &BTreeMap<String, String>, name: &str) -> T {
    value(entries, name).parse().unwrap_or_default()
}

fn invalid(message: String) -> TopicError {
    TopicError::new(ResponseError::InvalidConfig, message)
}

impl TopicConfig {
    fn of(entries: BTreeMap<String, String>) -> Self {
        Self {
            max_message_bytes: number(&entries, "max.message.bytes"),
            log_append_time: value(&entries, "message.timestamp.type") == "LogAppendTime",
            is_compacted: value(&entries, "cleanup.policy").contains("compact"),
            compression: match value(&entries, "compression.type") {
                "uncompressed" => Some(Compression::None),
                "gzip" => Some(Compression::Gzip),
                "snappy" => Some(Compression::Snappy),
                "lz4" => Some(Compression::Lz4),
                "zstd" => Some(Compression::Zstd),
                _ => None,
            },
            segment_bytes: number(&entries, "segment.bytes"),
            timestamp_before_ms: number(&entries, "message.timestamp.before.max.ms"),
            timestamp_after_ms: number(&entries, TIMESTAMP_AFTER),
            entries,
        }
    }

    /// The value in effect.
    pub(crate) fn get(&self, name: &str) -> &str {
        value(&self.entries, name)
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), TopicError> {
        let unknown = || invalid(format!("Unknown topic config name: {name}"));
        let parsed = Key::named(name).ok_or_else(unknown)?.parse(value);
        let parsed = parsed.map_err(|allowed| {
            invalid(format!(
                "Invalid value {value} for configuration {name}: {allowed}"
            ))
        })?;
        self.entries.insert(name.to_owned(), parsed);
        *self = Self::of(std::mem::take(&mut self.entries));
        Ok(())
    }

    /// Restores the default.
    pub(crate) fn unset(&mut self, name: &str) {
        self.entries.remove(name);
        *self = Self::of(std::mem::take(&mut self.entries));
    }

    /// The limits for a Produce request that arrives at `now` on the broker's clock.
    ///
    /// A test's producer does not share that clock, and may be at `client_time` instead. The
    /// default limit for timestamps counts from the later of the two, so that a broker with a fixed
    /// clock accepts ordinary records.
    pub(crate) fn produce_limits(&self, now: i64, client_time: i64) -> ProduceLimits {
        let latest = match self.entries.contains_key(TIMESTAMP_AFTER) {
            true => now,
            false => now.max(client_time),
        };
        let latest = latest.saturating_add(self.timestamp_after_ms);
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
