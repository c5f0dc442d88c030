//! A batch of records, and its encoding.
//!
//! A batch keeps its records and not its bytes, which would double the memory during an outage. A retry encodes the same bytes again.

use bytes::Bytes;
use record_batch::Compression;
use record_batch::encode::{BatchFields, HEADER_BYTES, TRANSACTIONAL_FLAG, compress, put_record};
use uuid::Uuid;

use super::queue::{Run, Waiting};
use super::sequences::Sequence;

/// A batch that has been transmitted at least once.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) runs: Vec<Run>,
    pub(super) records: usize,
    pub(super) size: usize,
    pub(super) uncompressed_size: usize,
    pub(super) header: Header,
    pub(super) fate: Fate,
}

/// What the completed attempts have shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    Unwritten,
    /// An attempt may have reached the log, or may still reach it.
    InDoubt,
    /// It was acknowledged after an earlier batch had failed, and only keeps its place in the sequence.
    Written,
}

/// What is fixed at a batch's first transmission.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    /// For the records that have none.
    pub(super) timestamp: i64,
    pub(super) compression: Compression,
    pub(super) sequence: Option<Sequence>,
    pub(super) is_transactional: bool,
    pub(super) topic_id: Option<Uuid>,
}

impl Batch {
    /// Takes the first records of `waiting`, and at least one.
    pub(super) fn take(
        waiting: &mut Waiting,
        max_bytes: usize,
        max_records: usize,
        header: Header,
    ) -> Self {
        let (mut runs, mut records, mut size) = (Vec::new(), 0, HEADER_BYTES);
        while let Some(run) = waiting.pop_within(
            max_bytes.saturating_sub(size),
            max_records - records,
            records == 0,
        ) {
            (records, size) = (records + run.indices.len(), size + run.bytes);
            runs.push(run);
        }
        Self {
            runs,
            records,
            size,
            uncompressed_size: size,
            header,
            fate: Fate::Unwritten,
        }
    }

    pub(super) fn next_sequence(&self) -> Option<Sequence> {
        Some(self.header.sequence?.after(self.records))
    }

    /// Also replaces the estimated sizes.
    pub(super) fn encode(&mut self) -> Bytes {
        let (header, mut fields) = (self.header, BatchFields::default());
        let mut buffer = Vec::with_capacity(self.uncompressed_size);
        buffer.resize(HEADER_BYTES, 0);
        for record in self.runs.iter().flat_map(Run::records) {
            let timestamp = record.timestamp.unwrap_or(header.timestamp);
            if fields.record_count == 0 {
                (fields.base_timestamp, fields.max_timestamp) = (timestamp, timestamp);
            }
            fields.max_timestamp = fields.max_timestamp.max(timestamp);
            let delta = timestamp.wrapping_sub(fields.base_timestamp);
            put_record(
                &mut buffer,
                delta,
                fields.record_count,
                record.key,
                record.value,
                record.headers,
            );
            fields.record_count += 1;
        }
        fields.last_offset_delta = fields.record_count - 1;
        fields.attributes = i16::from(header.compression.id());
        if header.is_transactional {
            fields.attributes |= TRANSACTIONAL_FLAG;
        }
        if let Some(Sequence { producer, first }) = header.sequence {
            fields.producer = (producer.id, producer.epoch, first);
        }
        self.uncompressed_size = buffer.len();
        let bytes = match header.compression {
            Compression::None => fields.encode_in_place(buffer),
            codec => fields.encode(&compress(codec, &buffer[HEADER_BYTES..])),
        };
        self.size = bytes.len();
        bytes
    }
}
