//! Reads records back from the bytes of a batch.
//!
//! The producer keeps no other copy of a record, so it decodes the batch to rebuild it, and to
//! return a failed record to the application. A *run* is consecutive records of a batch that belong
//! to one caller.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use record_batch::encode::BatchFields;
use record_batch::{
    DecodeOptions, DecodedBatch, Decoder, FreshBuffers, Record, RecordCursor, entries,
};

use super::Run;
use crate::{Message, Placement};

/// The distance between the records at which the search for one can begin.
const STRIDE: usize = 16;

/// Decodes a batch from its header and the buffers of its records.
pub(super) fn decode(fields: &BatchFields, parts: &[&[u8]]) -> DecodedBatch {
    const VALID: &str = "the producer has encoded this batch";
    let header = fields.header(parts);
    let mut bytes =
        Vec::with_capacity(header.len() + parts.iter().map(|part| part.len()).sum::<usize>());
    bytes.extend_from_slice(&header);
    for part in parts {
        bytes.extend_from_slice(part);
    }
    let bytes = Bytes::from(bytes);
    let entry = entries(&bytes).next().and_then(Result::ok).expect(VALID);
    let mut decoder = Decoder::new(DecodeOptions {
        check_crcs: false,
        max_decompressed_bytes: usize::MAX,
    });
    decoder
        .decode(&bytes, &entry, &mut FreshBuffers)
        .expect(VALID)
}

/// Copies a record's headers, so that they do not keep its batch in memory.
pub(super) fn headers(record: &Record<'_>) -> Vec<(Bytes, Option<Bytes>)> {
    let headers = record.headers().iter();
    let copy = Bytes::copy_from_slice;
    Vec::from_iter(headers.map(|header| (copy(header.key()), header.value().map(copy))))
}

/// The bytes of a batch with failed records, which their errors share. They are decoded when a
/// caller first asks for a record.
pub(crate) struct Encoded(Mutex<Form>);

enum Form {
    /// The header's fields and the encoded records, until a caller asks for a record.
    Buffers(BatchFields, Vec<Bytes>),
    /// The decoded batch, and the cursor before every [`STRIDE`]th record.
    Decoded(DecodedBatch, Vec<RecordCursor>),
}

impl Encoded {
    pub(super) const fn new(fields: BatchFields, records: Vec<Bytes>) -> Self {
        Self(Mutex::new(Form::Buffers(fields, records)))
    }

    /// Passes the record at `position` to `read`. The first call decodes the batch.
    fn read<R>(&self, position: usize, read: impl FnOnce(Record<'_>) -> R) -> Option<R> {
        let mut form = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Form::Buffers(fields, records) = &*form {
            let batch = decode(fields, &Vec::from_iter(records.iter().map(|part| &**part)));
            let next = |cursor: &RecordCursor| Some(batch.cursor_after(*cursor, STRIDE));
            let cursors = std::iter::successors(Some(RecordCursor::default()), next);
            let cursors = cursors.take(batch.len().div_ceil(STRIDE)).collect();
            *form = Form::Decoded(batch, cursors);
        }
        let Form::Decoded(batch, cursors) = &*form else {
            return None;
        };
        let mut records = batch.records_from(*cursors.get(position / STRIDE)?);
        records.nth(position % STRIDE).map(read)
    }
}

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoded").finish_non_exhaustive()
    }
}

/// An admitted record that has failed. It retains the bytes of its batch.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct FailedRecord {
    batch: Arc<Encoded>,
    /// The index of the record in the batch.
    position: usize,
    placement: Placement,
    /// Whether the caller has set the timestamp. Otherwise the batch has the producer's, and the
    /// record is returned without one.
    is_timestamped: bool,
}

impl FailedRecord {
    /// The first record of a run in this batch.
    pub(crate) fn first_of(run: &Run, batch: &Arc<Encoded>) -> Self {
        Self {
            batch: Arc::clone(batch),
            position: run.position,
            placement: run.placement,
            is_timestamped: run.is_timestamped,
        }
    }

    /// The record that comes `records` later in the same run.
    pub(crate) fn advanced(&self, records: usize) -> Self {
        Self {
            position: self.position + records,
            ..self.clone()
        }
    }

    /// The record as the caller has passed it.
    pub fn decode(&self, topic: Arc<str>) -> Option<Message> {
        self.batch.read(self.position, |record| Message {
            topic,
            placement: self.placement,
            timestamp: self.is_timestamped.then(|| record.timestamp()),
            key: record.key().map(Bytes::copy_from_slice),
            value: record.value().map(Bytes::copy_from_slice),
            headers: headers(&record),
        })
    }
}
