//! Decides which records may start while staged outputs fill the memory.
//!
//! The size of a record's outputs is known only when its call returns. Calls therefore start freely
//! while the pool has room, and those that are running may overdraw it. From then on, a partition
//! starts a call only if its own share has room for the outputs.
//!
//! That alone could deadlock, because staged records may wait for an earlier one: with
//! `exactly_once_in_order`, or if the commit metadata cannot list them. The one record that a
//! commit [needs](super::Stage::needed) may therefore start without room, but only while no commit
//! is about to free memory of the pool. Each of many partitions would otherwise add its own
//! outputs.
//!
//! Outputs that wait for a stuck record, an unavailable partition or a slow broker must not stop
//! the other partitions. The exemption therefore continues beside them, and a partition with
//! smaller outputs is judged by its own. Both end when the pool is overdrawn by the outputs of
//! `concurrency` calls, so that the running calls can at most double that.
//!
//! Outputs that have overtaken many records keep the memory for many transactions, each of which
//! would have only the needed record. Within the same bound, a few records [after
//! it](super::Stage::next_in_line) may therefore start too, one at a time.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. Each
//! partition has a *share* of the memory budget, and the rest is a *pool* for all of them. A
//! partition's *gate* is its current `Backpressure`. A record is *fresh* if it may have its first
//! attempt, and *exempt* if it may start without room.

use super::EARLY_COMMIT;
use crate::scheduler::changes::List;
use crate::scheduler::partition::Partition;
use crate::scheduler::{RouteId, Scheduler};
use crate::segments::Receipt;

/// The most records that start without room before the first of them has committed. It bounds the
/// search for the next one.
const MAX_REACH: usize = 32;

/// A partition's dead letters close its gate only beyond one part in this many of its share. For
/// all partitions together, that is the part of the budget that no input takes.
const LETTERS: u64 = 8;

/// Which of a partition's records may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::scheduler) enum Backpressure {
    /// Any record.
    Open,
    /// Only the exempt record, which is the first fresh one.
    OldestFresh,
    /// Only the exempt record, which waits for its retry.
    OldestRetry,
    /// No record.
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
    /// The partition's outputs wait for the retry of a transaction, or for acknowledgements that
    /// may never come.
    Held,
}

impl<T> Partition<T> {
    /// Whether a further transaction would free enough of the partition's memory. A backlog of few
    /// keys fills the memory with waiting inputs, and would otherwise get a transaction for every
    /// few records.
    const fn is_worth_a_commit(&self) -> bool {
        self.stage.bytes - self.stage.selected_bytes > self.bytes / EARLY_COMMIT
    }

    /// Whether a commit needs the record. One that a rewind has made stale counts too: it may hold
    /// the needed key, and stages nothing.
    fn is_needed(&self, receipt: Receipt) -> bool {
        self.tracker().is_some_and(|tracker| {
            !tracker.is_unfinished(receipt) || self.stage.needed(tracker) == Some(receipt)
        })
    }
}

impl<T> Scheduler<T> {
    /// The bytes to expect from one call, if they must fit into its partition's share. `None` means
    /// that calls start freely: no outputs were staged lately, the pool has room, or the route has
    /// only a few dead letters.
    #[inline]
    pub(in crate::scheduler) fn expected_bytes(&self, id: usize) -> Option<u64> {
        let staging = &self.staging;
        let stage = &self.partitions[id].stage;
        let budget = &self.budget;
        // The calls of a route without outputs free memory, so they continue beside a few stuck
        // dead letters.
        let is_exempt = || {
            !(self.route_of(id).has_outputs || staging.has_transactions)
                && stage.bytes <= budget.share() / LETTERS
                && budget.free() > 0
        };
        if !staging.has_outputs() || budget.pool_free() > 0 || is_exempt() {
            return None;
        }
        // A partition with smaller outputs is judged by its own, while the pool may be overdrawn.
        if stage.usual_bytes > 0 && self.may_overdraw(id) {
            Some(stage.usual_bytes.min(staging.largest))
        } else {
            Some(staging.largest)
        }
    }

    /// Whether the pool is overdrawn by less than the outputs of `concurrency` calls. A lower
    /// adaptive limit does not undo what the earlier calls have overdrawn, and must not close the
    /// gates of all partitions.
    fn may_overdraw(&self, id: usize) -> bool {
        let calls = self.route_of(id).peak_concurrency() as u64;
        self.budget.pool_overdrawn() < self.staging.largest.saturating_mul(calls)
    }

    /// Computes which of the partition's records may start. The module's header has the rules.
    #[inline]
    pub(in crate::scheduler) fn gate(&self, id: usize) -> Backpressure {
        let partition = &self.partitions[id];
        let staging = &self.staging;
        // The rest of the share must hold the outputs of the running calls, and of one more.
        let has_room = |bytes: u64| {
            self.budget.reserved(partition.bytes)
                >= bytes.saturating_mul(partition.running as u64 + 1)
        };
        if self.expected_bytes(id).is_none_or(has_room) {
            return Backpressure::Open;
        }
        let may_overdraw = self.may_overdraw(id);
        let reach = (self.route_of(id).concurrency() / 2).min(MAX_REACH);
        let next = match partition.tracker() {
            Some(tracker) if may_overdraw => partition.stage.next_in_line(tracker, reach),
            _ => None,
        };
        // The needed record waits while a commit is about to free memory of the pool. Beside stuck
        // outputs, it starts only while the pool may be overdrawn.
        let may_exempt = staging.repaying == 0 && (staging.held == 0 || may_overdraw);
        let is_exempt =
            |receipt| next == Some(receipt) || (may_exempt && partition.is_needed(receipt));
        if partition
            .queue
            .first_fresh()
            .is_some_and(|record| is_exempt(record.receipt))
        {
            Backpressure::OldestFresh
        } else if partition.queue.oldest_retry().is_some_and(is_exempt) {
            Backpressure::OldestRetry
        } else {
            Backpressure::Closed
        }
    }

    /// Whether the partition's gate can change. This saves a processor without outputs several
    /// updates per call.
    #[inline]
    pub(in crate::scheduler) fn may_gate_change(&self, id: usize) -> bool {
        let Partition { stage, gate, .. } = &self.partitions[id];
        self.staging.has_outputs()
            || stage.count > 0
            || stage.held.is_some()
            || *gate != Backpressure::Open
            || stage.excess != ExcessMemory::None
    }

    /// Caches the partition's gate and its excess memory, and makes a commit urgent if the
    /// partition waits for one.
    #[inline(never)]
    pub(in crate::scheduler) fn refresh_gate(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let tracker = &partition.assigned.tracker;
        let stage = &mut partition.stage;
        let new = if partition.bytes <= self.budget.share() {
            ExcessMemory::None
        } else if tracker
            .as_ref()
            .is_some_and(|tracker| stage.can_commit(tracker))
        {
            ExcessMemory::Repaying
        } else if stage.held.is_some() || stage.writing > 0 {
            ExcessMemory::Held
        } else {
            ExcessMemory::None
        };
        // The partition moves from its previous count in `Staging` to its new one.
        match stage.excess {
            ExcessMemory::None => {}
            ExcessMemory::Repaying => self.staging.repaying -= 1,
            ExcessMemory::Held => self.staging.held -= 1,
        }
        match new {
            ExcessMemory::None => {}
            ExcessMemory::Repaying => self.staging.repaying += 1,
            ExcessMemory::Held => self.staging.held += 1,
        }
        stage.excess = new;
        self.partitions[id].gate = self.gate(id);
        let is_open = self.partitions[id].gate == Backpressure::Open;
        // Another partition's commit or acknowledgement can open the gate.
        if !is_open {
            self.changes.add_to(List::Review, id);
            self.changes.add_to(List::Gated, id);
        }
        // An early transaction helps only if records were staged since the latest one began.
        if self.staging.new_bytes > 0 {
            self.staging.is_waiting_for_commit |=
                !is_open || (self.partitions[id].is_worth_a_commit() && self.is_full(id));
        }
    }

    /// Updates the gate of the partition whose turn it is, which the outputs of another may have
    /// closed since its last change. Doing that for all partitions at once would cost each call in
    /// proportion to their number.
    pub(in crate::scheduler) fn check_next_gate(&mut self, route: RouteId) {
        while self.staging.has_outputs()
            && let Some(id) = self.routes[route.0]
                .slot_claims
                .first()
                .map(|claim| claim.partition)
            && self.partitions[id].gate != self.gate(id)
        {
            self.derive(id);
        }
    }
}
