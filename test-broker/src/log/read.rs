use std::ops::Range;

use bytes::Bytes;
use record_batch::{
    AbortedTransaction, BatchError, BatchHeader, Decoder, FreshBuffers, OwnedRecord, entries,
};

use super::PartitionLog;

/// How far a consumer may read: `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The consumer reads up to the high watermark.
    ReadUncommitted,
    /// The consumer reads up to the last stable offset, and aborted transactions are listed.
    ReadCommitted,
}

impl Isolation {
    /// Parses the wire value; `None` if it is invalid.
    pub(crate) fn from_level(level: i8) -> Option<Self> {
        match level {
            0 => Some(Self::ReadUncommitted),
            1 => Some(Self::ReadCommitted),
            _ => None,
        }
    }
}

/// The limits of one read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadLimits {
    pub(crate) max_bytes: usize,
    /// Whether the first batch is returned whole even if it exceeds `max_bytes` (KIP-74).
    pub(crate) at_least_one: bool,
    pub(crate) isolation: Isolation,
    /// The end of the log at the replica that reads, if it lags.
    pub(crate) replica_end: Option<i64>,
}

/// The result of one read.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadData {
    /// The batches; the last one may be truncated.
    pub(crate) records: Vec<Bytes>,
    pub(crate) size: usize,
    /// Aborted transactions of the range; `None` under read_uncommitted.
    pub(crate) aborted: Option<Vec<AbortedTransaction>>,
}

/// A batch read for a share group.
#[derive(Debug)]
pub(crate) struct WholeBatch {
    pub(crate) offsets: Range<i64>,
    pub(crate) bytes: Bytes,
    /// Whether it holds aborted records. Only set under read_committed.
    pub(crate) aborted: bool,
}

/// The offset lies outside of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutOfRange;

impl PartitionLog {
    /// The end offset visible at this isolation level.
    pub(crate) fn end_for(&self, isolation: Isolation, replica_end: Option<i64>) -> i64 {
        let end = match isolation {
            Isolation::ReadUncommitted => self.high_watermark(),
            Isolation::ReadCommitted => self.last_stable_offset(),
        };
        end.min(replica_end.unwrap_or(end))
    }

    /// Reads from the batch that contains or follows `offset`, so the data may start before it. The
    /// last batch is truncated at the size limit.
    pub(crate) fn read(&self, offset: i64, limits: ReadLimits) -> Result<ReadData, OutOfRange> {
        let end = limits.replica_end.unwrap_or(self.log_end_offset);
        if offset < self.log_start_offset || offset > end {
            return Err(OutOfRange);
        }
        let visible_end = self.end_for(limits.isolation, limits.replica_end);
        let aborted = (limits.isolation == Isolation::ReadCommitted).then(Vec::new);
        let empty = ReadData {
            aborted,
            ..ReadData::default()
        };
        if offset >= visible_end {
            return Ok(empty);
        }
        let first = self.batch_at(offset);
        let Some(batch) = self.batches.get(first) else {
            return Ok(empty);
        };
        let start = batch.position;
        let visible = self.position_of(visible_end).saturating_sub(start);
        let visible = usize::try_from(visible).unwrap_or(usize::MAX);
        let limit = match limits.at_least_one {
            true => limits.max_bytes.max(batch.bytes.len()),
            // A truncated first batch is useless, so Fetch v3 and later return no data instead.
            false if limits.max_bytes < batch.bytes.len() => return Ok(empty),
            false => limits.max_bytes,
        };
        let mut data = empty;
        let mut left = visible.min(limit);
        for batch in self.batches.range(first..) {
            if left == 0 {
                break;
            }
            let taken = batch.bytes.len().min(left);
            data.records.push(batch.bytes.slice(..taken));
            data.size += taken;
            left -= taken;
        }
        if let Some(aborted) = &mut data.aborted {
            let upper = self.index.upper_bound(start + data.size as u64);
            self.list_aborted(offset, upper.unwrap_or(self.log_end_offset), aborted);
        }
        Ok(data)
    }

    /// Like [`read`](Self::read), but without a partial batch at the end.
    pub(crate) fn whole_batches(&self, offset: i64, limits: ReadLimits) -> Vec<WholeBatch> {
        let end = self.end_for(limits.isolation, limits.replica_end);
        let (mut batches, mut size) = (Vec::new(), 0);
        for batch in self.batches.range(self.batch_at(offset)..) {
            let header = &batch.header;
            size += batch.bytes.len();
            let fits = size <= limits.max_bytes || (limits.at_least_one && batches.is_empty());
            if !fits || header.last_offset() >= end {
                break;
            }
            batches.push(WholeBatch {
                offsets: header.base_offset()..header.last_offset() + 1,
                bytes: batch.bytes.clone(),
                aborted: limits.isolation == Isolation::ReadCommitted && self.is_aborted(header),
            });
        }
        batches
    }

    /// The records that a `read_committed` consumer receives from the start of the log.
    pub(crate) fn records(&self, decoder: &mut Decoder) -> Result<Vec<OwnedRecord>, BatchError> {
        let visible = self.log_start_offset..self.last_stable_offset();
        let mut records = Vec::new();
        for batch in &self.batches {
            if batch.header.is_control() || self.is_aborted(&batch.header) {
                continue;
            }
            for entry in entries(&batch.bytes) {
                let decoded = decoder.decode(&batch.bytes, &entry?, &mut FreshBuffers)?;
                let wanted = decoded
                    .records()
                    .filter(|record| visible.contains(&record.offset()));
                records.extend(wanted.map(OwnedRecord::from));
            }
        }
        Ok(records)
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && self.aborted.iter().any(|range| {
                let offsets = range.transaction.first_offset..range.last_offset;
                Some(range.transaction.producer_id) == header.producer_id()
                    && offsets.contains(&header.base_offset())
            })
    }

    /// Lists the aborted transactions that overlap a range, ordered by marker rather than by first
    /// offset.
    fn list_aborted(&self, offset: i64, upper: i64, list: &mut Vec<AbortedTransaction>) {
        for range in &self.aborted {
            if range.last_offset >= offset && range.transaction.first_offset < upper {
                list.push(range.transaction);
            }
            if range.last_stable_offset >= upper {
                break;
            }
        }
    }
}
