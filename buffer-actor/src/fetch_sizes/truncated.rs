//! Smaller fetches for partitions whose responses end in a large truncated batch.
//!
//! A broker cuts a partition's records at the byte limit, and sends the truncated batch again in the next response. If
//! small batches precede each large one, almost every large batch is thus transferred twice. The truncated batch's
//! header gives its size, so the partition's next request asks for that batch and for a little more, which shows the
//! size of the following one.
//!
//! Under a divided budget, a fetch may hold only a few batches, so the truncated one would always be much of the traffic. Such a
//! fetch is *aligned*: it ends just after a batch.

use super::{FetchSizes, PartitionSize};
use crate::ids::PartitionId;

/// The bytes of a batch header. A fetch includes that of the following batch, to learn its size.
const HEADER_BYTES: u32 = 61;
/// Batches count as equally large if they differ by at most their size divided by this number.
const TOLERANCE_DIVISOR: u32 = 32;
/// The cut-off batch is half a batch on average, which is acceptable in a fetch of this many.
const MANY_BATCHES: u32 = 8;

/// A response is wasteful if its truncated batches exceed its size divided by this number.
const WASTEFUL_DIVISOR: u64 = 5;
/// Fewer truncated bytes in a response cost less than the additional requests that would avoid them.
const NEGLIGIBLE_BYTES: u64 = 16 << 10;
/// A truncated batch matters if its size exceeds that of its partition's records divided by this number.
const LARGE_DIVISOR: usize = 16;
/// A request asks for the truncated batch and for its size divided by this number, which bounds the next truncation.
const LOOKAHEAD_DIVISOR: u32 = 8;

/// A large batch at the end of a partition's records, of which the response has only the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TruncatedBatch {
    pub(crate) partition: PartitionId,
    /// The bytes of the whole batches before it.
    preceding: u32,
    /// Its bytes in the response.
    present: u32,
    /// Its size according to its header, which is unverified.
    size: u32,
}

impl TruncatedBatch {
    /// Describes a batch of `size` bytes, of which `present` follow the `preceding` bytes of whole batches. Returns
    /// `None` if it is too small to affect the next request.
    #[inline]
    pub fn if_large(
        partition: PartitionId,
        preceding: usize,
        present: usize,
        size: usize,
    ) -> Option<Self> {
        let narrow = |bytes| u32::try_from(bytes).unwrap_or(u32::MAX);
        // Without a whole batch the fetch has made no progress, and its retry needs the full size.
        (size > (preceding + present) / LARGE_DIVISOR && preceding > 0).then(|| Self {
            partition,
            preceding: narrow(preceding),
            present: narrow(present),
            size: narrow(size),
        })
    }
}

/// The size of a fetch with a limit of `most` bytes that begins with a batch of `size` bytes, after `preceding` bytes of whole batches.
fn aligned_size(preceding: u32, size: u32, most: u32) -> u32 {
    let (tolerance, rest) = (size / TOLERANCE_DIVISOR, preceding % size);
    let are_equal = (preceding >= size && rest <= tolerance) || size - rest <= tolerance;
    if are_equal {
        let margin = HEADER_BYTES.max(2 * tolerance);
        let batches = (most.saturating_sub(margin) / size).max(1);
        (batches * size).saturating_add(margin)
    } else if most / size < MANY_BATCHES {
        size.saturating_add(HEADER_BYTES)
    } else {
        most
    }
}

impl FetchSizes {
    /// Fits the fetch from `offset` to the truncated batch there. Returns `false` if the partition needs a
    /// [limit](Self::truncated) instead.
    pub(crate) fn align(
        &self,
        size: &mut PartitionSize,
        offset: Option<i64>,
        batch: &TruncatedBatch,
    ) -> bool {
        if size.window.holds_several(batch.size) {
            return true;
        }
        let room = size
            .limit
            .room_for(batch.size, size.window.bytes(size.first));
        let is_divided = size.is_waiting || size.first < self.configured;
        let Some((offset, most)) = offset.zip(room).filter(|_| is_divided) else {
            return false;
        };
        let bytes = aligned_size(batch.preceding, batch.size, most);
        size.limit.align(offset, bytes.max(self.least));
        true
    }

    /// Whether the truncated `batches` are too much of a response of `received` bytes.
    pub(crate) fn is_wasteful(batches: &[TruncatedBatch], received: u64) -> bool {
        let wasted: u64 = batches.iter().map(|batch| u64::from(batch.present)).sum();
        wasted > NEGLIGIBLE_BYTES.max(received / WASTEFUL_DIVISOR)
    }

    /// Sizes the next fetch of the batch's partition.
    pub(crate) fn truncated(
        &self,
        size: &mut PartitionSize,
        batch: &TruncatedBatch,
        is_wasteful: bool,
    ) {
        if is_wasteful {
            size.limit
                .look_ahead((batch.size.min(size.first) / LOOKAHEAD_DIVISOR).max(self.least));
        }
        // A batch above `max.partition.fetch.bytes` arrives alone whatever the limit. If several batches of this
        // size preceded it, the next fetch gets as many.
        size.limit.expect(match batch.size {
            bytes if bytes > size.first => 0,
            bytes => bytes.max(batch.preceding - batch.preceding % bytes),
        });
    }
}
