//! Encodes waiting records into a batch, whose bytes stay the same across retries.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use record_batch::Compression;
use record_batch::encode::{BatchFields, HEADER_BYTES, TRANSACTIONAL_FLAG, compress, put_record};

use super::queue::Run;
use super::sequences::Sequence;

/// A batch that has been sent at least once. `Debug` omits the records.
pub(super) struct Batch {
    pub(super) runs: Vec<Run>,
    pub(super) records: usize,
    pub(super) bytes: Bytes,
    pub(super) uncompressed_size: usize,
    pub(super) sequence: Option<Sequence>,
    /// Whether an earlier attempt may have reached the log.
    pub(super) may_be_written: bool,
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Batch")
            .field("runs", &self.runs)
            .field("sequence", &self.sequence)
            .field("may_be_written", &self.may_be_written)
            .finish_non_exhaustive()
    }
}

/// The limits and header fields of a batch. The first record is included whatever its size.
pub(super) struct Plan {
    pub(super) max_bytes: usize,
    pub(super) max_records: usize,
    pub(super) timestamp: i64,
    pub(super) compression: Compression,
    pub(super) sequence: Option<Sequence>,
    pub(super) is_transactional: bool,
}

/// Keeps the buffer for uncompressed records between batches. `Debug` omits it.
#[derive(Default)]
pub(super) struct Encoder(Vec<u8>);

impl fmt::Debug for Encoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoder").finish_non_exhaustive()
    }
}

impl Encoder {
    /// The most memory that an unusually large batch leaves allocated.
    const MAX_RETAINED_BYTES: usize = 1 << 20;

    /// Moves the first records of `waiting` into a batch.
    pub(super) fn encode(&mut self, waiting: &mut VecDeque<Run>, plan: &Plan) -> Batch {
        let buffer = &mut self.0;
        let mut fields = BatchFields::default();
        let (mut runs, mut records) = (Vec::new(), 0);
        while let Some(run) = waiting.front_mut() {
            let before = records;
            for message in run.messages() {
                let timestamp = message.timestamp.unwrap_or(plan.timestamp);
                if records == 0 {
                    (fields.base_timestamp, fields.max_timestamp) = (timestamp, timestamp);
                } else if records >= plan.max_records
                    || HEADER_BYTES + buffer.len() + message.size() > plan.max_bytes
                {
                    break;
                }
                fields.max_timestamp = fields.max_timestamp.max(timestamp);
                let delta = timestamp.wrapping_sub(fields.base_timestamp);
                let (key, value) = (message.key.as_deref(), message.value.as_deref());
                put_record(
                    buffer,
                    delta,
                    fields.record_count,
                    key,
                    value,
                    &message.headers,
                );
                fields.record_count += 1;
                records += 1;
            }
            let taken = records - before;
            if taken < run.indices.len() {
                runs.extend((taken > 0).then(|| run.split_front(taken)));
                break;
            }
            runs.extend(waiting.pop_front());
        }
        fields.last_offset_delta = fields.record_count - 1;
        fields.attributes = i16::from(plan.compression.id());
        if plan.is_transactional {
            fields.attributes |= TRANSACTIONAL_FLAG;
        }
        if let Some(Sequence { producer, first }) = plan.sequence {
            fields.producer = (producer.id, producer.epoch, first);
        }
        let bytes = fields.encode(&compress(plan.compression, buffer));
        let uncompressed_size = HEADER_BYTES + buffer.len();
        buffer.clear();
        buffer.shrink_to(Self::MAX_RETAINED_BYTES);
        Batch {
            runs,
            records,
            bytes,
            uncompressed_size,
            sequence: plan.sequence,
            may_be_written: false,
        }
    }
}
