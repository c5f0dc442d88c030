//! The log of one partition: batches as they were produced, in memory.
//!
//! All replicas share one log. A test can hold back a follower, which then sees an earlier log end.
//! The log has no segments, so a read never stops at a segment boundary.

mod append;
mod compact;
mod duplicates;
mod edit;
mod epochs;
mod index;
mod lookup;
mod producers;
mod read;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::VecDeque;

use bytes::Bytes;
use record_batch::{AbortedTransaction, BatchHeader};

pub(crate) use append::{AppendError, ProduceLimits, is_transactional, is_zstd};
pub(crate) use epochs::EpochEndOffset;
pub(crate) use lookup::FoundOffset;
pub(crate) use read::{Isolation, OutOfRange, ReadData, ReadLimits, WholeBatch};
pub(crate) use validate::{RecordError, RecordRules};

use epochs::LeaderEpochs;
use index::OffsetIndex;
use producers::Producers;

/// One batch in the log, with its final offsets.
#[derive(Clone, Debug)]
struct StoredBatch {
    header: BatchHeader,
    /// The byte position of the batch in the log.
    position: u64,
    bytes: Bytes,
}

/// An aborted transaction, as stored in Kafka's transaction index.
#[derive(Clone, Copy, Debug)]
struct AbortedRange {
    transaction: AbortedTransaction,
    /// Offset of the ABORT marker.
    last_offset: i64,
    /// The last stable offset just after the marker was appended.
    last_stable_offset: i64,
}

/// The log of one partition.
#[derive(Debug, Default)]
pub(crate) struct PartitionLog {
    batches: VecDeque<StoredBatch>,
    log_start_offset: i64,
    log_end_offset: i64,
    /// Set while a test keeps the high watermark from following the end of the log.
    held_high_watermark: Option<i64>,
    /// Bytes of all batches that were ever appended and not truncated.
    end_position: u64,
    epochs: LeaderEpochs,
    producers: Producers,
    aborted: Vec<AbortedRange>,
    index: OffsetIndex,
}

impl PartitionLog {
    pub(crate) fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    pub(crate) fn log_end_offset(&self) -> i64 {
        self.log_end_offset
    }

    /// The high watermark. Replication is instant, so it equals the log end offset unless a test
    /// holds it.
    pub(crate) fn high_watermark(&self) -> i64 {
        self.held_high_watermark
            .unwrap_or(self.log_end_offset)
            .clamp(self.log_start_offset, self.log_end_offset)
    }

    /// The first offset of the earliest transaction that is open, or whose end is not below the
    /// high watermark; the high watermark if there is none.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        let high_watermark = self.high_watermark();
        self.producers
            .first_unstable_offset(high_watermark)
            .unwrap_or(high_watermark)
            .clamp(self.log_start_offset, high_watermark)
    }

    /// Keeps the high watermark where it is while the log grows; releasing it moves it to the end.
    pub(crate) fn hold_high_watermark(&mut self, hold: bool) {
        self.held_high_watermark = hold.then(|| self.high_watermark());
    }

    pub(crate) fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Starts a leader epoch at the log end offset.
    pub(crate) fn begin_epoch(&mut self, epoch: i32) {
        self.epochs.assign(epoch, self.log_end_offset);
    }

    /// The end offset of a leader epoch, which clients use to detect truncation (KIP-320).
    pub(crate) fn end_offset_for(&self, epoch: i32) -> Option<EpochEndOffset> {
        self.epochs.end_offset_for(epoch, self.log_end_offset)
    }

    /// The index of the first batch that ends at or after `offset`.
    fn batch_at(&self, offset: i64) -> usize {
        self.batches
            .partition_point(|batch| batch.header.last_offset() < offset)
    }

    /// The byte position of the batch that contains or follows `offset`.
    pub(crate) fn position_of(&self, offset: i64) -> u64 {
        let batch = self.batches.get(self.batch_at(offset));
        batch.map_or(self.end_position, |batch| batch.position)
    }
}
