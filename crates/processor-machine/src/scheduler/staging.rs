//! Holds records whose last call has ended, until their outputs are durable.
//!
//! A *staged* record has released its slot, but is still unfinished for the tracker. It counts
//! against the budget with its outputs, and the [gates] keep those within the memory. The records
//! of a key are staged in offset order. A packed record that has never failed is then nothing but
//! its entry in the [state array](crate::segments).
//!
//! A *slot* is the right to run one of the concurrent handler calls. A *packed* record is a small
//! one whose bytes are stored with that array; any other record needs an *object*, its
//! `PendingRecord`. Each partition has a *share* of the memory budget, and the rest is a *pool* for
//! all of them. The *overdraft* is the one record that may exceed the budget. A *rewind* moves the
//! consumer back, which makes the records that it will deliver again *stale*.
//!
//! | | where the outputs wait | what finishes the record |
//! |---|---|---|
//! | with transactions | beside the record, until a [selection] takes it | the commit; an abort leaves it staged, so no handler runs again |
//! | without | in the producer's batches | their [acknowledgements] |

mod acknowledgements;
mod chains;
mod gates;
#[cfg(test)]
mod invariants;
mod letters;
mod refill;
mod selection;
mod write_time;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::TopicPartition;
use producer_actor::{Message, PackedMessages, Ticket};

pub use self::acknowledgements::Written;
use self::acknowledgements::ticket;
use self::chains::Chains;
pub(super) use self::gates::Backpressure;
use self::gates::ExcessMemory;
use self::letters::AcceptedLetters;
pub use self::refill::Refill;
pub use self::selection::{Selection, Taken};
use self::write_time::WriteTime;
use super::changes::SWEPT;
use super::work::CallEnd;
use super::{Outcome, Scheduler, Wait, Work};
use crate::queue::{Batch, PendingRecord};
use crate::segments::{Receipt, Stored};
use crate::state::{Finish, Outputs, State};
use crate::tracker::Tracker;

/// A transaction begins early when staged records take one part in this many of the budget, or of a
/// full partition's memory, so that handlers can fill the rest meanwhile.
const EARLY_COMMIT: u64 = 4;

/// The allocation of a record's outputs, and its entries in the lists of a transaction.
const STAGED_OVERHEAD: u64 = 96;

/// This much of a transaction's copy of the outputs counts too. Counting all of it would halve the
/// large outputs that can wait.
const COUNTED_COPY: u64 = 224;

impl State {
    /// What a staged record's outputs add to its memory.
    pub(crate) fn added_bytes(&self) -> u64 {
        match self {
            Self::Writing(write) => write.bytes.into(),
            Self::Staged(outputs) => {
                let size = outputs.messages.bytes() as u64;
                size + size.min(COUNTED_COPY) + STAGED_OVERHEAD
            }
            Self::Pending | Self::Recalled(_) | Self::Finished => 0,
        }
    }
}

impl Outputs {
    pub(crate) fn new(messages: &[Message], how: Finish) -> Self {
        Self {
            messages: PackedMessages::new(messages),
            how,
            is_selected: false,
            is_accepted: false,
            timeouts: 0,
        }
    }
}

/// The staged records of all partitions together, on which each partition's [`Backpressure`]
/// depends.
#[derive(Debug, Default)]
pub(super) struct Staging {
    /// The most bytes that staging a record has added, since a transaction or a response last left
    /// room.
    largest: u64,
    /// The partitions with [`ExcessMemory::Repaying`].
    repaying: usize,
    /// The partitions with [`ExcessMemory::Held`].
    held: usize,
    /// The bytes that were staged since the latest transaction began.
    new_bytes: u64,
    /// The bytes that the latest transaction has committed.
    committed_bytes: u64,
    /// Since the latest transaction began, staged records have kept a partition from starting or
    /// taking others.
    is_waiting_for_commit: bool,
    /// A record has been staged for a transaction.
    has_transactions: bool,
    /// The records that wait for acknowledgements.
    pub(super) awaited: usize,
    /// What the dead-letter topics have accepted lately.
    letters: AcceptedLetters,
    /// The writes that the caller has yet to withdraw from the producer.
    withdrawn: BTreeSet<Ticket>,
}

impl Staging {
    /// Whether records have been staged lately.
    pub(super) const fn has_outputs(&self) -> bool {
        self.largest > 0
    }

    /// What a partition with a closed gate waits for.
    pub(super) const fn wait(&self) -> Wait {
        if self.has_transactions {
            Wait::Commit
        } else {
            Wait::SideWrites
        }
    }
}

/// One partition's staged records.
#[derive(Debug, Default)]
pub(super) struct Stage {
    /// The order of each key's writes outside a transaction.
    chains: Chains,
    /// The partition writes nothing more outside a transaction.
    is_cancelled: bool,
    /// The records that wait for acknowledgements.
    pub(super) writing: usize,
    pub(super) write_time: WriteTime,
    /// All staged records: those that wait for acknowledgements or for a transaction, and those in
    /// the open transaction.
    pub(super) count: usize,
    /// The memory of all staged records.
    pub(super) bytes: u64,
    /// The part of `bytes` that is in the open transaction.
    selected_bytes: u64,
    /// No record with a lower number waits for a transaction.
    first: u64,
    /// The lowest record that is not staged, if the commit metadata had no room for any record of
    /// the latest selection. Even the records before it may then be unable to commit, because the
    /// time of its first failure would displace a range from the full metadata.
    awaited: Option<Receipt>,
    /// The latest selection could not take every record that has overtaken an unfinished one.
    is_sequential: bool,
    /// The commit metadata could not list all records of the latest selection.
    pub(super) is_metadata_full: bool,
    /// The lowest record that the latest selection has left for a retry.
    held: Option<Receipt>,
    /// The most bytes that staging one of the partition's recent records has added; 0 before the
    /// first. It falls by an eighth with each smaller record.
    usual_bytes: u64,
    /// The partition continues from an earlier run's commit, and has committed no record since.
    is_resumed: bool,
    /// The records that have left the stage to be given up. Later records wait until they are back.
    rejected: BTreeSet<Receipt>,
    /// How [`Staging`] has counted the partition.
    excess: ExcessMemory,
}

fn is_staged(record: Stored<'_>) -> bool {
    matches!(record.state(), State::Staged(_))
}

impl Stage {
    /// Drops all records, and returns the memory that this frees. The open transaction keeps its
    /// outputs until it ends.
    pub(super) fn clear(&mut self) -> u64 {
        let old = std::mem::take(self);
        // `Staging` still counts the partition in this way, until its gate is refreshed.
        self.excess = old.excess;
        old.bytes - old.selected_bytes
    }

    /// The records that wait for a transaction.
    pub(super) const fn uncommitted(&self) -> usize {
        self.count - self.writing
    }

    /// The records that no transaction can take before an earlier one has finished.
    pub(super) const fn behind_unfinished(&self) -> usize {
        if self.is_sequential {
            self.uncommitted()
        } else {
            0
        }
    }

    /// The record whose staging is certain to let a transaction free some of the partition's
    /// memory.
    fn needed(&self, tracker: &Tracker) -> Option<Receipt> {
        self.awaited.or_else(|| tracker.first())
    }

    /// The lowest record that is not staged, if later outputs wait for it and fewer than `reach`
    /// staged records precede it.
    fn next_in_line(&self, tracker: &Tracker, reach: usize) -> Option<Receipt> {
        if !self.is_sequential || self.held.is_some() {
            return None;
        }
        let mut first = tracker.unfinished.from(0).take(reach.min(self.count));
        Some(first.find(|record| !is_staged(*record))?.receipt())
    }

    /// Whether the open transaction or the next one frees memory, even if no further record
    /// finishes. The next one does if the needed record is staged, and comes before any that is
    /// left for a retry.
    fn can_commit(&self, tracker: &Tracker) -> bool {
        if self.selected_bytes > 0 {
            return true;
        }
        if self.count == 0 {
            return false;
        }
        let Some(needed) = self.needed(tracker) else {
            return false;
        };
        tracker.get(needed.number).is_some_and(is_staged)
            && self.held.is_none_or(|held| needed < held)
    }
}

/// A partition's staged records that their entries cannot describe, by their numbers.
pub(super) type Objects<T> = BTreeMap<u64, PendingRecord<T>>;

/// The memory of a staged record and its outputs.
fn bytes_of<T>(record: Stored<'_>, objects: &Objects<T>) -> u64 {
    let own_bytes = match objects.get(&record.receipt().number) {
        Some(object) => object.bytes,
        None => record.bytes(),
    };
    own_bytes + record.state().added_bytes()
}

impl<T> Scheduler<T> {
    /// Replaces the bytes that a running record counts for its outputs.
    pub fn set_extra_bytes(&mut self, work: &mut Work<T>, old: u64, new: u64) {
        let held = &mut self.partitions[work.owner.partition].bytes;
        self.budget.release(held, old);
        self.budget.charge(held, new);
        work.first.bytes = work.first.bytes - old + new;
    }

    /// Like [`settle`](Self::settle) for a finished record, which now waits for a transaction.
    pub fn stage(&mut self, work: Work<T>, outputs: &[Message], how: Finish, now: Instant) {
        let partition = &mut self.partitions[work.owner.partition];
        let receipt = work.first.receipt;
        // A revoked or stale record will be read again, so its outputs are dropped.
        if partition.revocations != work.owner.revocations || !partition.is_unfinished(receipt) {
            return self.settle(work, how.outcome(), now);
        }
        partition.advance(receipt, now);
        // The record needs no further attempt, so the time of its first failure is forgotten.
        if let Some(tracker) = &mut partition.assigned.tracker {
            tracker.end_deadline(receipt);
        }
        partition.stage.rejected.remove(&receipt);
        partition.stage.first = partition.stage.first.min(receipt.number);
        self.staging.has_transactions = true;
        self.end_last_call(work, State::Staged(Outputs::new(outputs, how)), now);
    }

    /// Ends the call of one record, and stages the record in `state`, which is `Writing` or
    /// `Staged`. The call returns its slot, and the record's memory counts as staged, with its
    /// outputs.
    fn end_last_call(&mut self, mut work: Work<T>, state: State, now: Instant) {
        let id = work.owner.partition;
        let route = work.call.route;
        let (how, holds_key, overdrawn) = match &state {
            State::Writing(write) => (write.how, write.holds_key, 0),
            // The overdraft's record counts no bytes in the budget. The transaction may need other
            // oversized records before it can commit this one, so the overdraft ends here and its
            // bytes are charged.
            State::Staged(outputs) => (outputs.how, false, self.end_overdraft(&work.first)),
            _ => unreachable!("no staged record has this state"),
        };
        // Another partition may be waiting for the overdraft.
        self.is_intake_due |= overdrawn > 0;
        let added = state.added_bytes() + overdrawn;
        self.staging.largest = self.staging.largest.max(added);
        // Outputs that exceed a share need a larger pool.
        if self.budget.favour_pool(added) {
            self.budget = self.divide_budget();
        }
        // The call ends as in `settle`, except that the record stays unfinished in the tracker.
        self.end_call(&mut work.call, how.outcome(), now);
        let call = &work.call;
        let outcome = how.outcome();
        let mut batch = Batch::single(work.first);
        let end = CallEnd { call, outcome, now };
        self.end_part(id, &mut batch, end);
        let mut record = batch.first;
        if outcome == Outcome::Succeeded {
            self.record_succeeded(id, &record, end);
        }
        self.uncount(id, &mut record);
        self.close_unfounded_breaker(route);

        let partition = &mut self.partitions[id];
        let number = record.receipt.number;
        if !holds_key {
            partition.queue.release(&record);
            record.holds_key = false;
        }
        let stage = &mut partition.stage;
        let is_written = matches!(state, State::Writing(_));
        let tracker = partition.assigned.tracker.as_mut();
        let packed_bytes = tracker.and_then(|tracker| tracker.set_state(number, state));
        let own_bytes = match packed_bytes {
            // A packed record that has never failed can be rebuilt from its entry, so it needs no
            // object.
            Some(packed) if packed > 0 && record.failures == 0 => packed,
            _ => {
                record.bytes += overdrawn;
                partition.objects.entry(number).or_insert(record).bytes
            }
        };
        // `own_bytes` and `added` both include the overdraft's bytes.
        let bytes = own_bytes + added - overdrawn;
        self.budget.charge(&mut partition.bytes, bytes);
        stage.count += 1;
        stage.bytes += bytes;
        stage.usual_bytes = added.max(stage.usual_bytes - stage.usual_bytes / 8);
        if is_written {
            stage.writing += 1;
            self.staging.awaited += 1;
        } else {
            self.staging.new_bytes += bytes;
        }
        self.finished(id, end);
        self.refresh(id);
        // The end of the call may let the retry budget start another.
        self.grant_permits(route, now);
    }

    /// Stops counting the staged record with this number in the partition `id`, and returns it;
    /// `None` if it is not staged. The caller must finish it, or change its state.
    #[inline]
    fn unstage(&mut self, id: usize, number: u64) -> Option<(PendingRecord<T>, Finish)> {
        let partition = &mut self.partitions[id];
        let stored = partition.assigned.tracker.as_ref()?.get(number)?;
        let (how, holds_key) = match stored.state() {
            State::Writing(write) => (write.how, write.holds_key),
            State::Staged(outputs) => (outputs.how, false),
            State::Pending | State::Recalled(_) | State::Finished => return None,
        };
        let receipt = stored.receipt();
        let key = stored.order_key();
        // A record without an object is rebuilt from its entry, with a placeholder for its `T`.
        let packed = |blank: fn() -> T| PendingRecord::new(blank(), receipt, key, stored.bytes());
        let mut record = partition
            .objects
            .remove(&number)
            .or_else(|| self.blank.map(packed))?;
        let stage = &mut partition.stage;
        record.holds_key = holds_key;
        let bytes = record.bytes + stored.state().added_bytes();
        self.budget.release(&mut partition.bytes, bytes);
        stage.count -= 1;
        stage.bytes -= bytes;
        if let State::Writing(_) = stored.state() {
            stage.writing -= 1;
            self.staging.awaited -= 1;
            // A processor that writes only a rare dead letter must not expect outputs from then on.
            if self.staging.awaited == 0 {
                self.staging.largest = 0;
            }
        }
        Some((record, how))
    }

    /// Takes a record out of the stage without its outputs, and returns it as running, so that the
    /// caller can give it up or abandon it. Returns `None` if the record is not staged.
    pub(super) fn recall(
        &mut self,
        id: usize,
        number: u64,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let (record, how) = self.unstage(id, number)?;
        let partition = &mut self.partitions[id];
        self.budget.charge(&mut partition.bytes, record.bytes);
        partition.pending += 1;
        let (state, key) = partition.assigned.tracker.as_mut()?.state_mut(number)?;
        let previous = std::mem::replace(state, State::Pending);
        if let State::Writing(write) = previous {
            *state = State::Recalled(write);
            partition.stage.write_time.ended(number, now);
            // The producer may still send these outputs, so the caller must withdraw them.
            if write.unacknowledged > 0 {
                self.staging.withdrawn.insert(ticket(id, number, write));
            } else if let Some(key) = key {
                // The outputs are written, and the record has only waited for an earlier one of its
                // key. It must no longer finish with that one.
                partition.stage.chains.recall(key, write.place);
            }
        } else {
            // Transactions take no later record until this one is staged again.
            partition.stage.rejected.insert(record.receipt);
            partition.stage.held.take_if(|held| *held == record.receipt);
        }
        Some((self.dismissal(id, Batch::single(record), now), how))
    }

    /// Drops the staged records that a rewind has made stale, unless the open transaction has them.
    pub(super) fn prune_stage(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let Some(tracker) = &partition.assigned.tracker else {
            return;
        };
        partition.stage.awaited = None;
        partition.stage.held = None;
        partition
            .stage
            .rejected
            .retain(|receipt| tracker.is_unfinished(*receipt));
        // The first segments are the unfinished records, and all others are stale.
        let stale = tracker.all().skip(1).flat_map(|records| records.from(0));
        let stale = stale.filter(|stored| match stored.state() {
            State::Staged(outputs) => !outputs.is_selected,
            _ => false,
        });
        for receipt in Vec::from_iter(stale.map(Stored::receipt)) {
            self.finish_staged(id, receipt);
        }
    }

    /// Finishes a record that a transaction has committed, or that a rewind has made stale.
    fn finish_staged(&mut self, id: usize, receipt: Receipt) {
        self.unstage(id, receipt.number);
        if let Some(tracker) = &mut self.partitions[id].assigned.tracker {
            tracker.finish_for_good(receipt);
        }
    }

    /// Whether so much has been staged since the last transaction began that the next should not
    /// wait for its interval.
    pub const fn is_commit_urgent(&self) -> bool {
        self.staging.new_bytes >= self.limits.bytes / EARLY_COMMIT
            || self.staging.is_waiting_for_commit
    }

    /// Counts the staged bytes from zero, for [`is_commit_urgent`](Self::is_commit_urgent).
    pub(crate) const fn begin_transaction(&mut self) {
        self.staging.new_bytes = 0;
        self.staging.is_waiting_for_commit = false;
        self.staging.committed_bytes = 0;
    }

    /// Drops the outputs of a staged record that cannot be written, and returns it as running, to
    /// be given up.
    pub fn reject(
        &mut self,
        name: &TopicPartition,
        receipt: Receipt,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        self.recall(*self.by_name.get(name)?, receipt.number, now)
    }

    /// Whether the record has finished, and waits for a transaction to commit.
    pub fn is_staged(&self, name: &TopicPartition, offset: i64) -> bool {
        self.tracker(name)
            .and_then(|tracker| tracker.unfinished.at_offset(offset))
            .is_some_and(is_staged)
    }

    /// Call it after each transaction. The pool may have room again for partitions that were not in
    /// it.
    pub fn end_transaction(&mut self) {
        // The size of earlier outputs is forgotten, unless outputs still fill the memory.
        let mut stages = self
            .partitions
            .iter()
            .map(|(_, partition)| &partition.stage);
        if self.budget.pool_free() > 0 || stages.all(|stage| stage.count == 0) {
            self.staging.largest = 0;
        }
        // The freed memory can open gates. A small assignment is updated as a whole, and a large
        // one only where partitions wait.
        for id in self.unsettled(self.size() <= SWEPT) {
            self.derive(id);
        }
    }
}
