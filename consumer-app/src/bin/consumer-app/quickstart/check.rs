//! Verifies that the consumed records are the produced ones: every offset of every partition
//! arrives once and in order, and a checksum covers the lengths. This module does no I/O.

#[cfg(test)]
mod tests;

use crate::tally::Tally;

/// The totals of the produced records and of those consumed so far.
#[derive(Debug, Clone, Default)]
pub(super) struct Check {
    partitions: Vec<Partition>,
    expected: Tally,
    seen: Tally,
}

#[derive(Debug, Clone, Copy, Default)]
struct Partition {
    /// The next offset to be read.
    next: i64,
    /// The next offset to be produced.
    end: i64,
}

/// A difference between the consumed and the produced records.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("partition {partition}: received offset {got}, expected {expected}")]
    OutOfOrder {
        partition: i32,
        expected: i64,
        got: i64,
    },
    #[error("partition {partition}: received offset {got}, but only {end} records were produced")]
    NeverProduced { partition: i32, end: i64, got: i64 },
    #[error("partition {partition} ended at offset {got}, but {end} records were produced")]
    Missing {
        partition: usize,
        end: i64,
        got: i64,
    },
    #[error(
        "the checksum is {got} over {got_bytes} bytes, expected {expected} over {expected_bytes}"
    )]
    Checksum {
        expected: u64,
        expected_bytes: u64,
        got: u64,
        got_bytes: u64,
    },
}

impl Check {
    /// Creates a check for empty partitions.
    pub(super) fn new(partitions: usize) -> Self {
        Self {
            partitions: vec![Partition::default(); partitions],
            ..Self::default()
        }
    }

    /// Counts a produced record, at the next offset of its partition.
    pub(super) fn produced(&mut self, partition: usize, key: usize, value: usize) {
        let Some(partition) = self.partitions.get_mut(partition) else {
            return;
        };
        self.expected.count(partition.end, key, value);
        partition.end += 1;
    }

    /// Counts a consumed record, and checks its offset.
    pub(super) fn record(
        &mut self,
        partition: i32,
        offset: i64,
        key: usize,
        value: usize,
    ) -> Result<(), Mismatch> {
        let index = usize::try_from(partition).unwrap_or(usize::MAX);
        let Some(Partition { next, end }) = self.partitions.get_mut(index) else {
            return Err(Mismatch::NeverProduced {
                partition,
                end: 0,
                got: offset,
            });
        };
        if offset != *next {
            return Err(Mismatch::OutOfOrder {
                partition,
                expected: *next,
                got: offset,
            });
        }
        if offset >= *end {
            return Err(Mismatch::NeverProduced {
                partition,
                end: *end,
                got: offset,
            });
        }
        *next += 1;
        self.seen.count(offset, key, value);
        Ok(())
    }

    /// The totals of the consumed records.
    pub(super) fn seen(&self) -> Tally {
        self.seen
    }

    /// Whether as many records have been read as were produced.
    pub(super) fn is_complete(&self) -> bool {
        self.seen.records >= self.expected.records
    }

    /// Returns the totals of the consumed records, if they match the produced ones.
    pub(super) fn finish(&self) -> Result<Tally, Mismatch> {
        for (partition, &Partition { next, end }) in self.partitions.iter().enumerate() {
            if next != end {
                return Err(Mismatch::Missing {
                    partition,
                    end,
                    got: next,
                });
            }
        }
        if self.seen == self.expected {
            return Ok(self.seen);
        }
        Err(Mismatch::Checksum {
            expected: self.expected.checksum,
            expected_bytes: self.expected.bytes,
            got: self.seen.checksum,
            got_bytes: self.seen.bytes,
        })
    }
}
