//! Limits the calls of `run_batches` that repeat a part of a batch that has timed out.
//!
//! A record that hangs costs one timeout for each halving of its batch. A few such records would
//! take every slot, so these calls get at most half of the slots. A *slot* is the right to run one
//! of the concurrent calls.

use crate::index::Index;
use crate::queue::Queue;

#[derive(Debug, Default)]
pub(super) struct TimedOutParts {
    running: usize,
    /// The running parts have half of the slots, so no further one starts.
    is_at_limit: bool,
    /// The partitions in which such a part waits.
    waiting: Index<()>,
}

impl TimedOutParts {
    /// Applies the limit to a partition's queue, which may have changed.
    #[inline]
    pub(super) fn update<T>(&mut self, id: usize, queue: &mut Queue<T>) {
        queue.hold_timed_out(self.is_at_limit);
        self.waiting.set(id, queue.has_timed_out().then_some(()));
    }

    pub(super) fn started(&mut self, slots: usize) -> Vec<usize> {
        self.running += 1;
        self.review(slots)
    }

    pub(super) fn ended(&mut self, slots: usize) -> Vec<usize> {
        self.running -= 1;
        self.review(slots)
    }

    /// Returns the partitions whose queues need an `update`, because the running parts have reached
    /// or left their limit.
    fn review(&mut self, slots: usize) -> Vec<usize> {
        let is_at_limit = self.running >= slots.div_ceil(2).max(1);
        if self.is_at_limit == is_at_limit {
            return Vec::new();
        }
        self.is_at_limit = is_at_limit;
        self.waiting.iter().map(|(_, id)| *id).collect()
    }
}
