//! Decides which records may start while staged outputs fill the memory.
//!
//! The size of a record's outputs is known only when its call returns. Calls therefore start freely while the pool has room, and those
//! that are running may overdraw it. From then on, a partition starts a call only if its own share has room for the outputs.
//!
//! That alone could deadlock, because staged records may wait for an earlier one: with `exactly_once_in_order`, or if the commit
//! metadata cannot list them. The one record that a commit [needs](super::Stage::needed) may therefore start without room,
//! but only while no commit is about to free memory of the pool. Each of many partitions would otherwise add its own outputs.
//!
//! Outputs that wait for a stuck record, an unavailable partition or a slow broker must not stop the other partitions. The exemption
//! therefore continues beside them, and a partition with smaller outputs is judged by its own. Both end when the pool is overdrawn by
//! the outputs of `concurrency` calls, so that the running calls can at most double that.
//!
//! Outputs that have overtaken many records keep the memory for many transactions, each of which would have only the needed record.
//! Within the same bound, a few records [after it](super::Stage::next_in_line) may therefore start too, one at a time.

use super::Staging;
use crate::budget::Budget;
use crate::scheduler::partition::Partition;
use crate::scheduler::route::Route;
use crate::segments::Receipt;

/// The most records that start without room before the first of them has committed. It bounds the search for the next one.
const MAX_REACH: usize = 32;

/// A partition's dead letters close its gate only beyond this fraction of its share. For all partitions together, that is the part of
/// the budget that no input takes.
const LETTERS: u64 = 8;

/// Which of a partition's records may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::scheduler) enum Backpressure {
    Open,
    /// Only the exempt record, which is the first fresh one.
    OldestFresh,
    /// Only the exempt record, which waits for its retry.
    OldestRetry,
    Closed,
}

/// Whether a partition holds more than its share, and what will free that memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ExcessMemory {
    /// The partition is within its share, or its outputs wait for a handler.
    #[default]
    None,
    /// The open transaction or the next one frees some of the partition's memory.
    Repaying,
    /// Its outputs wait for the retry of a transaction, or for acknowledgements that may never come.
    Held,
}

impl<T> Partition<T> {
    /// Whether a commit needs the record. One that a rewind has made stale counts too: it may hold the needed key, and stages nothing.
    fn is_needed(&self, receipt: Receipt) -> bool {
        self.tracker().is_some_and(|tracker| {
            !tracker.is_unfinished(receipt) || self.stage.needed(tracker) == Some(receipt)
        })
    }

    fn can_commit(&self) -> bool {
        self.stage.count > 0 && self.tracker().is_some_and(|own| self.stage.can_commit(own))
    }
}

impl Staging {
    /// The bytes to expect from one call, if they must fit into its partition's share.
    #[inline]
    fn expected_bytes<T>(
        &self,
        partition: &Partition<T>,
        route: &Route,
        budget: &Budget,
    ) -> Option<u64> {
        // The calls of a route without outputs free memory, so they continue beside a few stuck dead letters.
        let is_exempt = || {
            !(route.has_outputs || self.has_transactions)
                && partition.stage.bytes <= budget.share() / LETTERS
                && budget.free() > 0
        };
        (self.has_outputs() && budget.pool_free() == 0 && !is_exempt()).then(|| {
            match partition.stage.usual_bytes {
                own @ 1.. if self.may_overdraw(route, budget) => own.min(self.largest),
                _ => self.largest,
            }
        })
    }

    /// Whether the pool is overdrawn by less than the outputs of `concurrency` calls. A lower adaptive limit does not undo what the
    /// earlier calls have overdrawn, and must not close the gates of all partitions.
    fn may_overdraw(&self, route: &Route, budget: &Budget) -> bool {
        budget.pool_overdrawn() < self.largest.saturating_mul(route.peak_concurrency() as u64)
    }

    /// Whether a needed record may start without room.
    fn allows_exemption(&self, route: &Route, budget: &Budget) -> bool {
        self.repaying == 0 && (self.held == 0 || self.may_overdraw(route, budget))
    }

    /// The part of a partition's share that its running calls will fill.
    #[inline]
    pub(in crate::scheduler) fn promised_bytes<T>(
        &self,
        partition: &Partition<T>,
        route: &Route,
        budget: &Budget,
    ) -> u64 {
        self.expected_bytes(partition, route, budget)
            .map_or(0, |bytes| bytes.saturating_mul(partition.running as u64))
    }

    #[inline]
    pub(in crate::scheduler) fn gate<T>(
        &self,
        partition: &Partition<T>,
        route: &Route,
        budget: &Budget,
    ) -> Backpressure {
        let has_room = |bytes: u64| {
            budget.reserved(partition.bytes) >= bytes.saturating_mul(partition.running as u64 + 1)
        };
        let expected = self.expected_bytes(partition, route, budget);
        if expected.is_none_or(has_room) {
            return Backpressure::Open;
        }
        let may_overdraw = self.may_overdraw(route, budget);
        let tracker = partition.tracker().filter(|_| may_overdraw);
        let reach = (route.concurrency() / 2).min(MAX_REACH);
        let next = tracker.and_then(|tracker| partition.stage.next_in_line(tracker, reach));
        let is_exempt = |receipt: Receipt| {
            next == Some(receipt)
                || (self.allows_exemption(route, budget) && partition.is_needed(receipt))
        };
        if (partition.queue.first_fresh()).is_some_and(|job| is_exempt(job.receipt)) {
            Backpressure::OldestFresh
        } else if partition.queue.oldest_retry().is_some_and(is_exempt) {
            Backpressure::OldestRetry
        } else {
            Backpressure::Closed
        }
    }

    /// Whether the partition's gate can change. This saves a processor without outputs several updates per call.
    #[inline]
    pub(in crate::scheduler) fn concerns<T>(&self, partition: &Partition<T>) -> bool {
        let Partition { stage, gate, .. } = partition;
        self.has_outputs()
            || stage.count > 0
            || stage.held.is_some()
            || (*gate, stage.excess) != (Backpressure::Open, ExcessMemory::None)
    }

    pub(super) fn update_gate<T>(
        &mut self,
        partition: &mut Partition<T>,
        route: &Route,
        budget: &Budget,
    ) {
        let new = match partition.bytes > budget.share() {
            true if partition.can_commit() => ExcessMemory::Repaying,
            true if partition.stage.held.is_some() || partition.stage.writing > 0 => {
                ExcessMemory::Held
            }
            _ => ExcessMemory::None,
        };
        let old = std::mem::replace(&mut partition.stage.excess, new);
        let recount =
            |count, excess| count + usize::from(new == excess) - usize::from(old == excess);
        self.repaying = recount(self.repaying, ExcessMemory::Repaying);
        self.held = recount(self.held, ExcessMemory::Held);
        partition.gate = self.gate(partition, route, budget);
    }
}
