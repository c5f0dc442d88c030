//! Reduces a partition's fetch size after an eviction. [`truncated`](super::truncated) reduces it too.
//!
//! If the application pauses and resumes partitions in turn, and their prefetched records together exceed the budget,
//! then fetching for one partition evicts the records of the next one to be resumed. After an eviction, the paused
//! partitions therefore get a fetch size small enough for all assigned partitions to fit in the budget. If even
//! the smallest fetches do not fit, they stop prefetching, because a prefetched batch would only be evicted again.

use super::{FETCHES_PER_SHARE, FetchSizes, PartitionSize, narrow};

/// When a paused partition's fetch size is reduced to save memory, it stays at about `max.partition.fetch.bytes`
/// divided by this number, or more.
const MAX_REDUCTION: u64 = 16;
/// A fetch size that was reduced to save memory starts to grow again after the reader has taken this many fetches of
/// the partition without a `pause()` in between. Each further lease then doubles the size.
const STEADY_LEASES: u8 = 8;

/// When a partition is fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Timing {
    /// It is fetched until more than one fetch size is queued.
    Prefetch,
    /// It is fetched only while it has no undelivered records.
    OnDemand,
}

/// An upper bound on a partition's fetch size, in addition to `max.partition.fetch.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetchLimit {
    bytes: u32,
    /// The bytes to request beyond a batch of known size, or 0 if truncated batches do not determine the limit.
    lookahead: u32,
    /// How many times the reader has taken records of the partition since it was last paused or resumed.
    leases: u8,
    timing: Timing,
    /// An offset, and the size that makes a fetch from there end [just after a batch](super::truncated).
    aligned: (i64, u32),
}

impl FetchLimit {
    pub(super) const NONE: Self = Self {
        bytes: u32::MAX,
        lookahead: 0,
        leases: 0,
        timing: Timing::Prefetch,
        aligned: (-1, u32::MAX),
    };

    pub(super) const fn is_none(self) -> bool {
        self.bytes == Self::NONE.bytes
    }

    #[inline]
    pub(super) fn cap(self, full_fetch: u32) -> u32 {
        full_fetch.min(self.bytes)
    }

    /// The bytes to request from `offset`.
    pub(super) fn request_size(self, offset: i64, full_fetch: u32) -> u32 {
        match self.aligned {
            (from, bytes) if from == offset => self.cap(full_fetch).min(bytes),
            _ => self.cap(full_fetch),
        }
    }

    /// The fetch size, if it holds a batch of `size` bytes and does not follow the truncated batches.
    pub(super) fn room_for(self, size: u32, full_fetch: u32) -> Option<u32> {
        let most = self.bytes.min(full_fetch);
        (self.lookahead == 0 && (1..=most).contains(&size)).then_some(most)
    }

    pub(super) const fn align(&mut self, offset: i64, bytes: u32) {
        self.aligned = (offset, bytes);
    }

    pub(super) fn is_on_demand(self) -> bool {
        self.timing == Timing::OnDemand
    }

    /// Lowers the limit to `bytes`, and postpones its growth.
    pub(super) fn reduce(&mut self, bytes: u32) {
        self.bytes = self.bytes.min(bytes);
        self.leases = 0;
    }

    /// Sets the limit after an eviction. One that follows the truncated batches is only lowered.
    fn evicted(&mut self, bytes: u32, timing: Timing) {
        self.timing = timing;
        if self.lookahead == 0 {
            self.bytes = bytes;
        }
        self.reduce(bytes);
    }

    /// Makes the limit follow the truncated batches, by `lookahead` bytes, until it grows again.
    pub(super) fn look_ahead(&mut self, lookahead: u32) {
        self.lookahead = lookahead;
        self.reduce(lookahead);
    }

    /// Makes room for batches of `bytes` that follow the fetch position, if the limit follows the truncated batches.
    pub(super) const fn expect(&mut self, bytes: u32) {
        if self.lookahead > 0 {
            self.bytes = self.lookahead.saturating_add(bytes);
        }
    }

    /// Adapts the limit to a fetch whose largest batch has `batch` bytes. A larger batch than the limit waits longer,
    /// because a broker exceeds the limit only for the first partition of a response (KIP-74). But with room for a large
    /// batch that does not come next, a few small ones would again be followed by a long truncated one.
    #[inline]
    pub(super) fn fit(&mut self, batch: u32) {
        if self.is_none() {
            return;
        }
        self.bytes = match self.lookahead {
            0 => self.bytes.max(batch),
            lookahead => lookahead,
        };
    }

    pub(super) const fn paused(&mut self) {
        self.leases = 0;
    }

    #[inline]
    pub(super) const fn leased(&mut self) {
        if self.is_none() {
            return;
        }
        if self.leases < STEADY_LEASES {
            self.leases += 1;
        } else {
            self.bytes = self.bytes.saturating_mul(2);
            self.lookahead = 0;
            self.timing = Timing::Prefetch;
        }
    }
}

/// The limit that each paused partition gets after an eviction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reduction {
    bytes: u32,
    timing: Timing,
}

impl Reduction {
    /// Whether the budget has room to prefetch for every partition, so that the evictions end by themselves.
    pub(crate) fn fits(self) -> bool {
        self.timing == Timing::Prefetch
    }

    pub(crate) fn apply(self, size: &mut PartitionSize) {
        size.limit.evicted(self.bytes, self.timing);
    }
}

impl FetchSizes {
    /// Sizes the fetches after an eviction, so that those of all `assigned` partitions fit in the budget together. The largest
    /// batch so far has `batch` bytes.
    pub(crate) fn evicted(&self, assigned: usize, batch: u64) -> Reduction {
        let (assigned, batch) = (assigned.max(1) as u64, batch.max(1));
        let share = (self.budget / (FETCHES_PER_SHARE * assigned))
            .max(u64::from(self.first) / MAX_REDUCTION);
        // The reduced fetch size is rounded down to a multiple of the largest batch seen, because the broker would cut
        // off a batch that does not fit. It is at least `fetch.min.bytes`, because the broker would otherwise delay its
        // response.
        let bytes = (share - share % batch).max(batch).max(self.least.into());
        // A prefetching partition holds at least two fetches: a leased one and a queued one.
        let timing = if bytes > self.budget / (2 * assigned) {
            Timing::OnDemand
        } else {
            Timing::Prefetch
        };
        let bytes = narrow(bytes);
        Reduction { bytes, timing }
    }
}
