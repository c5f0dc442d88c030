//! Smaller fetches for partitions whose prefetched records were evicted while they were paused.
//!
//! If the application pauses and resumes partitions in turn, and their prefetched records together exceed the budget,
//! then fetching for one partition evicts the records of the next one to be resumed. After an eviction, the paused
//! partitions therefore get a fetch size small enough for all assigned partitions to fit in the budget.

use super::BufferMachine;
use crate::ids::PartitionId;
use crate::model::Ask;

/// After paused partitions' records were evicted for lack of memory, their fetch size is reduced to `buffer.memory`
/// divided by the number of partitions and by this number. Each partition then has room for four fetches: two buffered,
/// one leased and one in flight.
const FETCHES_PER_SHARE: u64 = 4;
/// When a paused partition's fetch size is reduced to save memory, it stays at about `max.partition.fetch.bytes`
/// divided by this number, or more.
const MAX_REDUCTION: u64 = 16;
/// A fetch size that was reduced to save memory starts to grow again after the reader has taken this many fetches of
/// the partition without a `pause()` in between. Each further lease then doubles the size.
const STEADY_LEASES: u8 = 8;

/// An upper bound on a partition's fetch size, in addition to `max.partition.fetch.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetchLimit {
    bytes: u32,
    /// How many times the reader has taken records of the partition since it was last paused or resumed.
    leases: u8,
}

impl FetchLimit {
    pub(super) const NONE: Self = Self {
        bytes: u32::MAX,
        leases: 0,
    };

    pub(super) fn cap(self, full_fetch: u64) -> u64 {
        full_fetch.min(self.bytes.into())
    }

    /// Raises the partition's fetch limit to at least `batch` bytes. A larger batch than the limit could stall the
    /// partition, because a broker exceeds the limit only for the first partition of a response (KIP-74).
    pub(super) fn fit(&mut self, batch: u32) {
        self.bytes = self.bytes.max(batch);
    }

    pub(super) const fn paused(&mut self) {
        self.leases = 0;
    }

    #[inline]
    pub(super) const fn leased(&mut self) {
        if self.bytes == Self::NONE.bytes {
            return;
        }
        if self.leases < STEADY_LEASES {
            self.leases += 1;
        } else {
            self.bytes = self.bytes.saturating_mul(2);
        }
    }
}

impl<D> BufferMachine<D> {
    /// The partition's current fetch size in bytes. Its credit is twice this size.
    pub fn fetch_bytes(&self, id: PartitionId) -> Option<u64> {
        Some(self.partitions.get(id)?.fetch_limit.cap(self.full_fetch()))
    }

    /// The largest fetch size among the partitions of a request.
    pub(super) fn largest_fetch(&self, asks: &[Ask]) -> u32 {
        let full = self.config.max_partition_fetch_bytes;
        let mut largest = 0;
        for partition in asks
            .iter()
            .filter_map(|ask| self.partitions.get(ask.partition))
        {
            largest = partition.fetch_limit.bytes.max(largest);
            if largest >= full {
                return full;
            }
        }
        largest
    }

    /// Reduces the fetch size of every paused partition. It is called after buffered records of paused partitions were
    /// evicted for lack of memory, so that in future all partitions' records fit in the budget together.
    pub(super) fn limit_paused(&mut self) {
        let assigned = self.partitions.iter().count().max(1) as u64;
        let share = (self.config.buffer_memory / (FETCHES_PER_SHARE * assigned))
            .max(self.full_fetch() / MAX_REDUCTION);
        // The reduced fetch size is rounded down to a multiple of the largest batch seen, because the broker would cut
        // off a batch that does not fit. It is at least `fetch.min.bytes`, because the broker would otherwise delay its
        // response.
        let batch = self
            .nodes
            .values()
            .map(|node| node.largest_batch)
            .fold(1, u64::max);
        let bytes = (share - share % batch)
            .max(batch)
            .max(self.config.fetch_min_bytes.into());
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let paused = self.partitions.iter().filter(|(_, found)| found.paused);
        for id in paused.map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.fetch_limit = FetchLimit { bytes, leases: 0 };
            }
        }
    }
}
