//! Ends a fetch just after a batch, where a truncated batch would be much of the traffic.
//!
//! A broker cuts a partition's records at the byte limit, and sends the truncated batch again in
//! the next response. That batch's header gives its size, so the next fetch can be *aligned*: it
//! requests that batch and a little more, which shows the size of the following one.
//!
//! A partition's fetches are aligned for a while after a wasteful response. Under a divided budget
//! they always are, because each may hold only a few batches.

use super::{FetchSizes, PartitionSize};
use crate::ids::PartitionId;

/// The bytes of a batch header.
const HEADER_BYTES: u32 = 61;
/// Batches count as equally large if they differ by at most their size divided by this number.
const TOLERANCE_DIVISOR: u32 = 32;
/// A fetch can afford to waste one in this many of its bytes.
const WASTE_DIVISOR: u32 = 8;
/// A response is wasteful if its truncated batches exceed its size divided by this number.
const WASTEFUL_DIVISOR: u64 = 5;
/// Fewer truncated bytes in a response cost less than the additional requests that would avoid
/// them.
const NEGLIGIBLE_BYTES: u64 = 16 << 10;

/// A large batch at the end of a partition's records, of which the response has only the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TruncatedBatch {
    pub(crate) partition: PartitionId,
    /// The bytes of the whole batches before the truncated one.
    preceding: u32,
    /// The bytes of the truncated batch that the response contains.
    present: u32,
    /// The batch's full size according to its header, which is unverified.
    size: u32,
}

impl TruncatedBatch {
    /// Describes a batch of `size` bytes, of which `present` follow the `preceding` bytes of whole
    /// batches. Returns `None` if it is too small to affect the next request.
    #[inline]
    pub fn if_large(
        partition: PartitionId,
        preceding: usize,
        present: usize,
        size: usize,
    ) -> Option<Self> {
        let narrow = |bytes| u32::try_from(bytes).unwrap_or(u32::MAX);
        // Without a whole batch the fetch has made no progress, and its retry needs the full size.
        (size > (preceding + present) / WASTE_DIVISOR as usize && preceding > 0).then(|| Self {
            partition,
            preceding: narrow(preceding),
            present: narrow(present),
            size: narrow(size),
        })
    }

    /// The size of a fetch of at most `most` bytes that holds only batches like this one, if those
    /// before it were equally large.
    fn repeated(&self, most: u32) -> Option<u32> {
        let tolerance = self.size / TOLERANCE_DIVISOR;
        let rest = self.preceding % self.size;
        let are_equal =
            (self.preceding >= self.size && rest <= tolerance) || self.size - rest <= tolerance;
        let margin = HEADER_BYTES.max(2 * tolerance);
        let batches = (most.saturating_sub(margin) / self.size).max(1);
        are_equal.then(|| (batches * self.size).saturating_add(margin))
    }
}

impl FetchSizes {
    /// Whether the truncated `batches` are too much of a response of `received` bytes.
    pub(crate) fn is_wasteful(batches: &[TruncatedBatch], received: u64) -> bool {
        let wasted: u64 = batches.iter().map(|batch| u64::from(batch.present)).sum();
        wasted > NEGLIGIBLE_BYTES.max(received / WASTEFUL_DIVISOR)
    }

    /// Sizes the fetch from `offset`, where the batch begins.
    pub(crate) fn truncated(
        &self,
        size: &mut PartitionSize,
        offset: i64,
        batch: &TruncatedBatch,
        is_wasteful: bool,
    ) {
        if size.window.holds_several(batch.size) {
            return;
        }
        let most = size.limit.cap(size.window.bytes(size.first));
        let is_large = batch.size > most / WASTE_DIVISOR;
        // A batch that exceeds the fetch arrives alone, so no alignment would show what follows it.
        let is_divided = (size.is_waiting || size.first < self.configured) && batch.size <= most;
        // The fetch after such a batch would otherwise be filled with the beginning of the next
        // one.
        if (is_wasteful || batch.size > most) && !is_divided {
            let lookahead = batch.size.min(size.first) / WASTE_DIVISOR;
            size.limit.look_ahead(lookahead.max(self.least));
        }
        let always = (is_divided && is_large).then_some(HEADER_BYTES);
        if let Some(lookahead) = size.limit.lookahead().or(always) {
            let bytes = match batch.repeated(most) {
                Some(repeated) if is_large => repeated,
                _ => batch.size.saturating_add(lookahead),
            };
            size.limit.align(offset, bytes.max(self.least));
        }
    }
}
