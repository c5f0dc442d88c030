//! Notices when a member downloads its records many times.
//!
//! A response has whole producer batches, even if a record limit lets the member acquire only a few
//! of their records. The next response then has the same batch again.

use record_batch::entries;
use share_actor::Fetched;
use tracing::warn;

/// The warning needs this many downloaded bytes per acquired byte.
const EXCESSIVE_RATIO: f64 = 10.0;
/// Less than this costs little, whatever the ratio.
const NOTABLE_BYTES: f64 = 32.0 * 1024.0 * 1024.0;

/// The totals of a member's responses.
#[derive(Default)]
pub(super) struct Downloads {
    bytes: f64,
    /// An estimate of the bytes that belong to acquired records.
    acquired_bytes: f64,
}

impl Downloads {
    /// Counts a partition's response. It reads only the first batch's header, because a response
    /// can have a batch for each record.
    pub(super) fn add(&mut self, fetched: &Fetched) {
        let Some(Ok(first)) = entries(&fetched.records).next() else {
            return;
        };
        let header = first.header();
        let batch_offsets = header.last_offset().abs_diff(header.base_offset()) as f64 + 1.0;
        let ranges = fetched.ranges.iter().map(|range| &range.offsets);
        let sizes = ranges.map(|offsets| offsets.end.abs_diff(offsets.start) as f64);
        let acquired_part = (sizes.sum::<f64>() / batch_offsets).min(1.0);
        let bytes = fetched.records.len() as f64;
        self.bytes += bytes;
        self.acquired_bytes += bytes * acquired_part;
    }

    pub(super) fn is_excessive(&self) -> bool {
        self.bytes >= NOTABLE_BYTES && self.bytes > self.acquired_bytes * EXCESSIVE_RATIO
    }

    pub(super) fn warn(self, group: Option<&str>) {
        let times = (self.bytes / self.acquired_bytes) as u64;
        warn!(
            group,
            times,
            "downloading each record many times, because polls acquire only a part of each producer batch; set share.acquire.mode=batch_optimized, acquire more records at once, or lower the producer's batch.size"
        );
    }
}
