//! Smaller fetches for partitions whose prefetched records were evicted while they were paused.
//!
//! If the application pauses partitions in turn and their prefetch exceeds the budget, each resume evicts what the next one needs.
//! So an eviction limits the paused partitions to a share of the budget at which all assigned partitions fit.

use super::BufferMachine;
use crate::ids::PartitionId;
use crate::model::Ask;

/// A partition holds up to three fetches: two queued and one leased. The fourth is room for requests in flight.
const FETCHES_PER_SHARE: u64 = 4;
/// The limit is at least `max.partition.fetch.bytes` divided by this.
const MAX_REDUCTION: u64 = 16;
/// After this many leases without a pause, each further one doubles the limit.
const STEADY_LEASES: u8 = 8;

/// An upper bound on a partition's fetch size, in addition to `max.partition.fetch.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetchLimit {
    bytes: u32,
    /// The number of leases since the last pause.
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

    /// Makes room for a batch of this size. A broker exceeds the limit only for the first partition of a response (KIP-74).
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
    /// The partition's current fetch size in bytes, from which its credit also follows.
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

    /// Limits all paused partitions after an eviction.
    pub(super) fn limit_paused(&mut self) {
        let assigned = self.partitions.iter().count().max(1) as u64;
        let share = (self.config.buffer_memory / (FETCHES_PER_SHARE * assigned))
            .max(self.full_fetch() / MAX_REDUCTION);
        // The limit is rounded to whole batches, because the broker truncates the last one. A limit below
        // `fetch.min.bytes` would delay the response.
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
