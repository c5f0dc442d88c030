//! The checks of a produced batch's records, which Kafka makes in its `LogValidator`.

use std::ops::RangeInclusive;

use kafka_protocol::ResponseError;
use record_batch::{DecodedBatch, Record, TimestampType};

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// What a topic requires of each record.
#[derive(Clone, Debug)]
pub(crate) struct RecordRules {
    /// Whether `cleanup.policy` includes `compact`.
    pub(crate) needs_key: bool,
    /// The accepted timestamps; `None` if the broker replaces them with its own time.
    pub(crate) timestamps: Option<RangeInclusive<i64>>,
}

/// A record that makes the broker reject its whole batch (KIP-467).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordError {
    /// The record's position in the batch.
    pub(crate) index: i32,
    pub(crate) error: ResponseError,
    pub(crate) message: String,
}

impl RecordRules {
    /// Every invalid record of the batch, in order, each with the first rule that it breaks.
    pub(super) fn errors(&self, batch: &DecodedBatch) -> Vec<RecordError> {
        let errors = (0..).zip(batch.records()).filter_map(|(index, record)| {
            let (error, message) = self.check(record)?;
            Some(RecordError {
                index,
                error,
                message,
            })
        });
        errors.collect()
    }

    fn check(&self, record: Record<'_>) -> Option<(ResponseError, String)> {
        if self.needs_key && record.key().is_none() {
            let message = "a compacted topic does not accept a record without a key";
            return Some((ResponseError::InvalidRecord, message.to_owned()));
        }
        let timestamp = record.timestamp();
        let message = match &self.timestamps {
            Some(range) if timestamp != NO_TIMESTAMP => {
                let (first, last) = (range.start(), range.end());
                (!range.contains(&timestamp)).then(|| {
                    format!("the timestamp {timestamp} is out of the range {first} to {last}")
                })
            }
            _ => (record.timestamp_type() == TimestampType::LogAppendTime)
                .then(|| "a producer may not set the timestamp type LogAppendTime".to_owned()),
        };
        Some((ResponseError::InvalidTimestamp, message?))
    }
}
