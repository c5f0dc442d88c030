//! Decides which records may start while staged outputs fill the memory.
//!
//! The size of a record's outputs is known only when its call returns. Calls therefore start freely while the pool has room, and those
//! that are running may overdraw it. From then on, a partition starts a call only if its own share has room for the outputs.
//!
//! That alone could deadlock, because staged records may wait for an earlier one: with `exactly_once_in_order`, or if the commit
//! metadata cannot list them. The one record that a commit [needs](super::staging::Stage::needed) may therefore start without room,
//! but only while no commit is about to free memory of the pool. Each of many partitions would otherwise add its own outputs.
//!
//! Outputs that wait for an unavailable partition or a slow broker must not stop the partitions that need neither. The exemption
//! therefore continues beside them, and a partition with smaller outputs is judged by its own. Both end when the pool is overdrawn by
//! the outputs of `concurrency` calls, so that the running calls can at most double that.
//!
//! Outputs that have overtaken many records keep the memory for many transactions, each of which would have only the needed record.
//! Within the same bound, a few records [after it](super::staging::Stage::next_in_line) may therefore start too, one at a time.

use super::changes::List;
use super::partition::Partition;
use super::{RouteId, Scheduler};
use crate::tracker::Receipt;

/// The most records that start without room before the first of them has committed. It bounds the search for the next one.
const MAX_REACH: usize = 32;

/// Which of a partition's records may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gate {
    Open,
    /// Only the exempt record, which is the first fresh one.
    OldestFresh,
    /// Only the exempt record, which waits for its retry.
    OldestRetry,
    Closed,
}

/// Whether a partition holds more than its share, and what will free that memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Debt {
    /// It is within its share, or its outputs wait for a handler.
    None,
    /// It can commit.
    Repaying,
    /// Its outputs wait for the retry of a transaction.
    Held,
}

/// What the gates of all partitions depend on.
#[derive(Debug, Default)]
pub(super) struct Gates {
    /// The most bytes that staging a record has added since a transaction last left room. It is 0 without transactions.
    largest: u64,
    /// The partitions with [`Debt::Repaying`].
    repaying: usize,
    /// The partitions with [`Debt::Held`].
    held: usize,
}

impl Gates {
    /// Whether records have been staged lately.
    pub(super) const fn has_outputs(&self) -> bool {
        self.largest > 0
    }

    pub(super) fn staged(&mut self, added_bytes: u64) {
        self.largest = self.largest.max(added_bytes);
    }

    fn replace(&mut self, old: Debt, new: Debt) {
        for (count, debt) in [
            (&mut self.repaying, Debt::Repaying),
            (&mut self.held, Debt::Held),
        ] {
            *count = *count + usize::from(new == debt) - usize::from(old == debt);
        }
    }
}

impl<T> Partition<T> {
    /// A record that a rewind has made stale counts too, because it may hold the needed record's key. Its outputs are not staged.
    fn is_needed(&self, receipt: Receipt) -> bool {
        self.assigned.tracker.as_ref().is_some_and(|tracker| {
            !tracker.is_unfinished(receipt) || self.stage.needed(tracker) == Some(receipt.offset)
        })
    }

    fn can_commit(&self) -> bool {
        self.stage.count() > 0
            && (self.assigned.tracker.as_ref())
                .is_some_and(|tracker| self.stage.can_commit(tracker))
    }
}

impl<T> Scheduler<T> {
    /// The bytes to expect from one call, if they must fit into its partition's share.
    fn expected_bytes(&self, id: usize) -> Option<u64> {
        let largest = self.gates.largest;
        (largest > 0 && self.budget.pool_free() == 0).then(|| {
            let is_bystander = self.gates.repaying + self.gates.held > 0 && self.may_overdraw(id);
            match self.partitions[id].stage.usual_bytes {
                own @ 1.. if is_bystander => own.min(largest),
                _ => largest,
            }
        })
    }

    /// Whether the pool is overdrawn by less than the outputs of `concurrency` calls. A lower adaptive limit does not undo what the
    /// earlier calls have overdrawn, and must not close the gates of all partitions.
    fn may_overdraw(&self, id: usize) -> bool {
        let calls = self.route_of(id).peak_concurrency() as u64;
        self.budget.pool_overdrawn() < self.gates.largest.saturating_mul(calls)
    }

    /// Whether a needed record may start without room.
    fn allows_exemption(&self, id: usize) -> bool {
        self.gates.repaying == 0 && (self.gates.held == 0 || self.may_overdraw(id))
    }

    /// The record that may start without room to lengthen a transaction.
    fn next_in_line(&self, id: usize) -> Option<i64> {
        let partition = &self.partitions[id];
        let tracker = (partition.assigned.tracker.as_ref()).filter(|_| self.may_overdraw(id))?;
        let reach = (self.route_of(id).concurrency() / 2).min(MAX_REACH);
        partition.stage.next_in_line(tracker, reach)
    }

    /// The part of a partition's share that its running calls will fill.
    #[inline]
    pub(super) fn promised_bytes(&self, id: usize) -> u64 {
        let expected = (self.gates.largest > 0)
            .then(|| self.expected_bytes(id))
            .flatten();
        expected.map_or(0, |bytes| {
            bytes.saturating_mul(self.partitions[id].running as u64)
        })
    }

    fn gate(&self, id: usize) -> Gate {
        let Some(expected) = self.expected_bytes(id) else {
            return Gate::Open;
        };
        let partition = &self.partitions[id];
        if self.budget.reserved(partition.bytes) >= self.promised_bytes(id).saturating_add(expected)
        {
            return Gate::Open;
        }
        let (allows_exemption, next) = (self.allows_exemption(id), self.next_in_line(id));
        let is_exempt = |receipt: Receipt| {
            next == Some(receipt.offset) || (allows_exemption && partition.is_needed(receipt))
        };
        if (partition.queue.first_fresh()).is_some_and(|job| is_exempt(job.receipt)) {
            Gate::OldestFresh
        } else if partition.queue.oldest_retry().is_some_and(is_exempt) {
            Gate::OldestRetry
        } else {
            Gate::Closed
        }
    }

    #[inline]
    pub(super) fn refresh_gate(&mut self, id: usize) {
        let partition = &self.partitions[id];
        // Without transactions nothing is ever staged, and every call passes here several times.
        let is_unaffected = self.gates.largest == 0
            && partition.stage.count() == 0
            && partition.stage.held.is_none();
        if !is_unaffected || (partition.gate, partition.debt) != (Gate::Open, Debt::None) {
            self.update_gate(id);
        }
    }

    #[inline(never)]
    fn update_gate(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let debt = match partition.bytes > self.budget.share() {
            true if partition.can_commit() => Debt::Repaying,
            true if partition.stage.held.is_some() => Debt::Held,
            _ => Debt::None,
        };
        (self.gates).replace(std::mem::replace(&mut partition.debt, debt), debt);
        if self.gate(id) == Gate::Closed && self.allows_exemption(id) {
            self.release_needed_retry(id);
        }
        self.partitions[id].gate = self.gate(id);
        // Another partition's commit can open it.
        if self.partitions[id].gate != Gate::Open {
            self.changes.add_to(List::Review, id);
        }
    }

    /// An outage's probes prefer the retries that have failed least often, so they would reach the needed record last.
    fn release_needed_retry(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let Some(mut brake) = partition.brake.take() else {
            return;
        };
        if let Some(batch) = brake.take_retry_if(|batch| partition.is_needed(batch.first.receipt)) {
            partition.queue.push_retry(batch);
        }
        partition.brake = Some(brake);
    }

    /// Updates the gate of the partition whose turn it is, which the outputs of another may have closed since its last change. Doing
    /// that for all partitions at once would cost each call in proportion to their number.
    pub(super) fn check_next_gate(&mut self, route: RouteId) {
        while self.gates.largest > 0
            && let Some(id) = self.routes[route.0]
                .turns
                .first()
                .map(|turn| turn.partition)
            && self.partitions[id].gate != self.gate(id)
        {
            self.derive(id);
        }
    }

    /// Forgets the size of earlier outputs, unless outputs still fill the memory.
    pub(super) fn relax_gates(&mut self) {
        let mut partitions = self.partitions.iter().map(|(_, partition)| partition);
        if self.budget.pool_free() > 0 || partitions.all(|partition| partition.stage.count() == 0) {
            self.gates.largest = 0;
        }
    }
}
