//! Reduces a partition's fetch size after an eviction, and holds the sizes that
//! [`truncated`](super::truncated) has chosen.
//!
//! If the application pauses and resumes partitions in turn, and their prefetched records together
//! exceed the budget, then fetching for one partition evicts the records of the next one to be
//! resumed. After an eviction, the paused partitions therefore get a fetch size small enough for
//! all assigned partitions to fit in the budget. If even the smallest fetches do not fit, they stop
//! prefetching, because a prefetched batch would only be evicted again.

use super::{FetchSizes, PartitionSize, narrow};

/// A fetch size that was reduced to save memory starts to grow again after the reader has taken
/// this many fetches of the partition without a `pause()` in between. Each further lease then
/// doubles the size. A lookahead ends at that point.
const STEADY_LEASES: u8 = 8;

/// When a partition is fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Timing {
    /// The partition is fetched until more than one fetch size is queued.
    Prefetch,
    /// The partition is fetched only while it has no undelivered records.
    OnDemand,
}

/// An upper bound on a partition's fetch size, in addition to `max.partition.fetch.bytes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct FetchLimit {
    /// The limit after an eviction.
    bytes: u32,
    /// After a wasteful response, the most bytes to request from batches of unknown size.
    lookahead: Option<u32>,
    /// How many times the reader has taken records of the partition since it was last paused or
    /// resumed.
    leases: u8,
    timing: Timing,
    /// An offset, and the size that makes a fetch from there end [just after a
    /// batch](super::truncated).
    aligned: (i64, u32),
}

impl FetchLimit {
    pub(super) const NONE: Self = Self {
        bytes: u32::MAX,
        lookahead: None,
        leases: 0,
        timing: Timing::Prefetch,
        aligned: (-1, u32::MAX),
    };

    #[inline]
    pub(super) fn cap(self, full_fetch: u32) -> u32 {
        full_fetch.min(self.bytes)
    }

    /// The bytes to request from `offset`.
    pub(super) fn request_size(self, offset: i64, full_fetch: u32) -> u32 {
        let bytes = match self.aligned {
            (from, bytes) if from == offset => bytes,
            _ => self.lookahead.unwrap_or(u32::MAX),
        };
        self.cap(full_fetch).min(bytes)
    }

    pub(super) const fn align(&mut self, offset: i64, bytes: u32) {
        self.aligned = (offset, bytes);
    }

    pub(super) fn is_on_demand(self) -> bool {
        self.timing == Timing::OnDemand
    }

    pub(super) const fn lookahead(self) -> Option<u32> {
        self.lookahead
    }

    pub(super) const fn look_ahead(&mut self, bytes: u32) {
        self.lookahead = Some(bytes);
        self.leases = 0;
    }

    /// Makes room for a batch of `batch` bytes. A larger batch than the limit would wait longer,
    /// because a broker exceeds the limit only for the first partition of a response (KIP-74).
    #[inline]
    pub(super) fn fit(&mut self, batch: u32) {
        self.bytes = self.bytes.max(batch);
    }

    pub(super) const fn paused(&mut self) {
        self.leases = 0;
    }

    #[inline]
    pub(super) const fn leased(&mut self) {
        if self.bytes == Self::NONE.bytes && self.lookahead.is_none() {
            return;
        }
        if self.leases < STEADY_LEASES {
            self.leases += 1;
        } else {
            self.bytes = self.bytes.saturating_mul(2);
            self.lookahead = None;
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
    /// Whether the budget has room to prefetch for every partition, so that the evictions end by
    /// themselves.
    pub(crate) fn fits(self) -> bool {
        self.timing == Timing::Prefetch
    }

    pub(crate) fn apply(self, size: &mut PartitionSize) {
        let limit = &mut size.limit;
        limit.bytes = self.bytes;
        limit.timing = self.timing;
        limit.leases = 0;
    }
}

impl FetchSizes {
    /// Sizes the fetches after an eviction, so that those of all `assigned` partitions fit in the
    /// budget together. The largest batch so far has `batch` bytes.
    pub(crate) fn evicted(&self, assigned: usize, batch: u64) -> Reduction {
        let share = self.fetch_among(assigned);
        let assigned = assigned.max(1) as u64;
        let batch = batch.max(1);
        // The reduced fetch size is rounded down to a multiple of the largest batch seen, because
        // the broker would cut off a batch that does not fit. It is at least `fetch.min.bytes`,
        // because the broker would otherwise delay its response.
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
