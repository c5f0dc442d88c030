//! Chooses a byte limit that makes a fetch end between two producer batches.
//!
//! If a record limit falls inside a batch, Kafka keeps a state and a timer for each offset of that acquisition, instead of one for
//! all of them. A byte limit never splits a batch, so a session with a backlog requests slightly fewer bytes per partition than its
//! record limit needs. The record limit stays in the request, so a wrong estimate cannot acquire too much.

use std::collections::BTreeMap;

use kafka_wire::share::{AcquiredRange, FetchLimits, PartitionKey};
use record_batch::entries;

use super::context::count;
use super::routes::Partitions;

/// The part of the record limit that the bytes should hold. The rest allows for records that are smaller than estimated.
const FILL_PERCENT: u64 = 90;

/// With fewer batches per fetch, rounding down would cost more in requests than it saves.
const FEWEST_BATCHES: u64 = 3;

/// The batches of a response that are measured.
const SAMPLE: usize = 16;

/// The first batches of a partition's last records. It counts offsets, as the broker's record limit does.
#[derive(Debug, Default)]
struct Sample {
    bytes: u64,
    offsets: u64,
    /// The offsets of the longest batch.
    longest: u64,
}

impl Sample {
    fn of(records: &[u8]) -> Option<Self> {
        let mut sample = Self::default();
        for entry in entries(records).flatten().take(SAMPLE) {
            let header = entry.header();
            let span = header.last_offset().abs_diff(header.base_offset());
            let offsets = span.saturating_add(1);
            sample.bytes += entry.range().len() as u64;
            sample.offsets = sample.offsets.saturating_add(offsets);
            sample.longest = sample.longest.max(offsets);
        }
        (sample.offsets > 0).then_some(sample)
    }

    fn bytes_for(&self, offsets: u64) -> u64 {
        self.bytes.saturating_mul(offsets) / self.offsets
    }
}

#[derive(Debug, Default)]
pub(super) struct Alignment {
    samples: BTreeMap<PartitionKey, Sample>,
    /// The record limit of the last fetch, and the offsets that it acquired.
    requested: u64,
    acquired: u64,
}

impl Alignment {
    /// Lowers `max_bytes` for a fetch of these partitions, if that is likely to help.
    pub(super) fn restrict(&mut self, limits: &mut FetchLimits, partitions: &Partitions) {
        self.samples.retain(|key, _| partitions.contains_key(key));
        if let Some(bytes) = self.partition_bytes(limits) {
            // The broker divides the limit evenly among the partitions.
            let total = bytes.saturating_mul(partitions.len() as u64);
            limits.max_bytes = limits.max_bytes.min(total);
        }
        (self.requested, self.acquired) = (limits.max_records as u64, 0);
    }

    fn partition_bytes(&self, limits: &FetchLimits) -> Option<u64> {
        // A fetch that was less than half full has found no backlog, or its estimate was too low.
        let has_backlog = self.acquired >= self.requested.div_ceil(2);
        let offsets = (limits.max_records as u64).saturating_mul(FILL_PERCENT) / 100;
        let samples = || self.samples.values();
        let longest = samples().map(|sample| sample.longest).max()?;
        // Batches of one record are never split.
        let helps = (2..=offsets / FEWEST_BATCHES).contains(&longest);
        // All partitions get the same limit, which must not slow down the one with the largest records.
        let bytes = samples().map(|sample| sample.bytes_for(offsets)).max()?;
        (limits.is_exact && has_backlog && helps && bytes >= limits.min_bytes.max(1))
            .then_some(bytes)
    }

    /// The last fetch has acquired records of this partition.
    pub(super) fn observe(&mut self, key: PartitionKey, records: &[u8], ranges: &[AcquiredRange]) {
        for range in ranges {
            count(&mut self.acquired, &range.offsets);
        }
        if let Some(sample) = Sample::of(records) {
            self.samples.insert(key, sample);
        }
    }
}
