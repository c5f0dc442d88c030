//! Consecutive small batches that share one buffer and one reference count.
//!
//! A producer without linger writes batches of one record, so any cost per batch is a cost per
//! record. Each batch keeps its header and its CRC check, because a merged batch could not hold
//! different leader epochs or append times.

use bytes::Bytes;

use crate::batch_header::V2_HEADER;
use crate::{BatchHeader, Records};

/// Consecutive validated v2 batches; see [`Decoder::decode_run`](crate::Decoder::decode_run).
/// Cloning it copies no record.
#[derive(Clone)]
#[non_exhaustive]
pub struct BatchRun {
    /// Batches in the log's layout, but never compressed, whatever their attributes say. Control
    /// batches are not validated.
    pub(crate) bytes: Bytes,
    /// The number of records, at least 1.
    pub records: usize,
    /// The decompressed size of the records, without batch headers.
    pub record_bytes: usize,
    /// The number of bytes of the `records` field that the run covers.
    pub fetched_bytes: usize,
    /// The offset after the run's last batch with records.
    pub records_end: i64,
    /// The offset after the run, including any skipped batches at its end.
    pub next_offset: i64,
    /// The leader epoch that belongs to `next_offset`: that of the run's last batch, even a skipped
    /// one.
    pub leader_epoch: Option<i32>,
}

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for BatchRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BatchRun")
            .field("records", &self.records)
            .field("next_offset", &self.next_offset)
            .field("bytes", &self.bytes.len())
            .finish_non_exhaustive()
    }
}

impl BatchRun {
    /// The bytes that the records borrow: a slice of the response, or a buffer of decompressed
    /// batches.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The records, batch by batch.
    #[inline]
    pub fn batches(&self) -> RunBatches<'_> {
        RunBatches(&self.bytes)
    }
}

/// Iterates over the batches of a [`BatchRun`]. The default is empty.
#[derive(Clone, Default)]
pub struct RunBatches<'a>(&'a [u8]);

/// Shows lengths in place of the data, which must not reach a log.
impl std::fmt::Debug for RunBatches<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunBatches")
            .field("bytes", &self.0.len())
            .finish()
    }
}

impl<'a> Iterator for RunBatches<'a> {
    type Item = Records<'a>;

    #[inline]
    fn next(&mut self) -> Option<Records<'a>> {
        loop {
            let (header, batch, rest) = BatchHeader::split_v2(self.0)?;
            self.0 = rest;
            if !header.is_control() {
                return Some(Records::new(&header, batch.get(V2_HEADER..)?));
            }
        }
    }
}

/// The bounds of a [`BatchRun`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct RunLimits {
    /// The lowest offset that a record of the run may have.
    pub position: i64,
    /// The maximum number of records.
    pub records: usize,
    /// The maximum size of the buffer for decompressed batches.
    pub buffer_bytes: usize,
}

impl RunLimits {
    /// Up to `records` records from `position` on, in a buffer of up to 64 KiB.
    pub const fn new(position: i64, records: usize) -> Self {
        Self {
            position,
            records,
            buffer_bytes: 64 << 10,
        }
    }
}
