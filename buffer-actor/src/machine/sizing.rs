//! Divides the budget among the partitions, for a reader that consumes all of them side by side and slowly.
//!
//! With full fetches, the first few partitions would fill the budget. The others could then be fetched only after an eviction, and the
//! evicted records would be fetched again.

use super::BufferMachine;
use super::fetch_limit::FETCHES_PER_SHARE;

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
