//! Decides whether an application's record has room.
//!
//! A partition admits a record if it then holds no more than was free before, so a stalled one takes about half of the memory. A
//! topic's records whose partitions are not known yet count as one partition.

use std::time::Duration;

use super::Writer;
use crate::machine::batch::Batch;
use crate::machine::queue::{Destination, Queue};

/// After this time without a response, no sender waits for the memory of the broker's batches at the cost of other senders.
const SILENCE: Duration = Duration::from_secs(5);

/// What has been granted to waiting senders.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Reserved {
    pub(crate) bytes: usize,
    pub(crate) records: usize,
}

/// A record's place among the waiting senders.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Precedence {
    /// It may take whatever these grants leave.
    After(Reserved),
    /// Another sender must be admitted first.
    Behind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    /// The record takes at most this much.
    Free(usize),
    /// Responses will release enough, unless other records take it.
    Coming,
    /// Its partition must release memory first, or a stalled one must.
    Withheld,
}

impl Writer {
    /// Whether a record that costs this much fits into a queue that holds `own` bytes.
    pub(super) fn fits(&self, own: usize, cost: usize, reserved: Reserved) -> bool {
        self.has_memory(own + cost, reserved)
            && self.results.pending + reserved.records < self.config.intake.max_records
    }

    const fn has_memory(&self, needed: usize, reserved: Reserved) -> bool {
        self.held + reserved.bytes + needed <= self.config.intake.memory
    }

    /// The room for a waiting sender's record of `size` bytes. One without a key is assumed to find an empty partition.
    pub(crate) fn room(&mut self, to: &Destination, size: usize, reserved: Reserved) -> Room {
        let queue = self.queues.get(to);
        let limit = self.batch_limit(to);
        let cost = Batch::cost(queue.and_then(|it| it.open_for(size, limit)), size, true);
        let own = queue.map_or(0, Queue::memory);
        if self.fits(own, cost, reserved) {
            return Room::Free(cost);
        }
        let lacks_only_records = self.has_memory(own + cost, reserved);
        if lacks_only_records || (own == 0 && self.stalled() + cost <= self.config.intake.memory) {
            return Room::Coming;
        }
        Room::Withheld
    }

    /// Notes that a sender waits for room, which ends the linger of all records so far. Returns whether there were any.
    pub(crate) fn note_shortage(&mut self) -> bool {
        self.is_full = true;
        !self.close_sets().is_empty()
    }

    /// The memory of the queues that are not being written.
    fn stalled(&mut self) -> usize {
        let is_stalled = |queue: &&Queue| {
            let Some(leader) = self.leader(queue).filter(|_| queue.failing.is_none()) else {
                return true;
            };
            self.brokers.get(&leader).is_some_and(|broker| {
                broker.throttle(self.now).is_some()
                    || (broker.silent_since()).is_some_and(|since| self.now - since >= SILENCE)
            })
        };
        let count = || {
            self.queues
                .iter()
                .filter(is_stalled)
                .map(Queue::memory)
                .sum()
        };
        let stalled = self.stalled.unwrap_or_else(count);
        *self.stalled.insert(stalled)
    }
}
