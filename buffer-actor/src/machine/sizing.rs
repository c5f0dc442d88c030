//! Divides the budget among the partitions, for a reader that consumes all of them side by side and slowly.
//!
//! With full fetches, the first few partitions would fill the budget. The others could then be fetched only after an eviction, and the
//! evicted records would be fetched again.
//!
//! Such a small fetch may hold only a few batches, so the one that the broker cuts off at the byte limit would be much of the traffic.
//! That batch's header gives its size, and the next fetch is made to end just after a batch.

use super::fetch_limit::FETCHES_PER_SHARE;
use super::partition::Position;
use super::{BufferMachine, TruncatedBatch};

/// The bytes of a batch header. A fetch includes that of the following batch, to learn its size.
const HEADER_BYTES: u32 = 61;
/// Batches count as equally large if they differ by at most their size divided by this number.
const TOLERANCE_DIVISOR: u32 = 32;
/// The cut-off batch is half a batch on average, which is acceptable in a fetch of this many.
const MANY_BATCHES: u32 = 8;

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

/// What determines the most bytes that a request fetches from one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Sizing {
    /// `max.partition.fetch.bytes`.
    Configured,
    /// An equal share of the budget, but at most that value.
    Divided { configured: u32 },
}

impl<D> BufferMachine<D> {
    /// From the next assignment on, keeps each partition's fetches small enough for those of all partitions to fit in the budget.
    pub(crate) fn divide_budget(&mut self) {
        if self.sizing == Sizing::Configured {
            let configured = self.config.max_partition_fetch_bytes;
            self.sizing = Sizing::Divided { configured };
        }
    }

    /// Sizes the next fetch of each partition whose truncated batch fits into it, and removes those batches.
    #[cold]
    pub(super) fn align_fetches(&mut self, batches: &mut Vec<TruncatedBatch>) {
        if self.sizing == Sizing::Configured {
            return;
        }
        let (full, least) = (
            self.config.max_partition_fetch_bytes,
            self.config.fetch_min_bytes,
        );
        batches.retain(|batch| {
            let Some(partition) = self.partitions.get_mut(batch.partition) else {
                return true;
            };
            let room = partition.fetch_limit.room_for(batch.size, full);
            let (Position::At(offset), Some(most)) = (partition.position, room) else {
                return true;
            };
            let bytes = aligned_size(batch.preceding, batch.size, most).max(least);
            partition.fetch_limit.align(offset, bytes);
            false
        });
    }

    /// Follows a change in the number of partitions.
    pub(super) fn resize_fetches(&mut self) {
        let Sizing::Divided { configured } = self.sizing else {
            return;
        };
        let fetches = FETCHES_PER_SHARE * self.partitions.len().max(1) as u64;
        let share = u32::try_from(self.config.buffer_memory / fetches).unwrap_or(u32::MAX);
        // The broker would delay its response to a request for less than `fetch.min.bytes`.
        let least = self.config.fetch_min_bytes.max(1);
        self.config.max_partition_fetch_bytes = share.max(least).min(configured);
        // The size is part of each partition's entry in the next request, and an access records that it has changed.
        for id in Vec::from_iter(self.partitions.iter().map(|(id, _)| id)) {
            self.partitions.get_mut(id);
        }
    }
}
