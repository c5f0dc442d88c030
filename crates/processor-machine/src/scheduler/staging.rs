//! Holds records whose last call has ended, until their outputs are durable.
//!
//! A *staged* record has released its slot, but is still unfinished for the tracker. It counts against the budget with its outputs,
//! and the [gates] keep those within the memory. The records of a key are staged in offset order.
//!
//! | | where the outputs wait | what finishes the record |
//! |---|---|---|
//! | with transactions | beside the record, until a [selection] takes it | the commit; an abort leaves it staged, so no handler runs again |
//! | without | in the producer's batches | their [acknowledgements] |

mod acknowledgements;
mod gates;
mod recent_topics;
mod selection;
mod writes;

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_types::TopicPartition;
use producer_actor::{Message, Packer};
use smallvec::SmallVec;

pub(super) use self::acknowledgements::Acknowledgements;
pub use self::acknowledgements::Written;
pub(super) use self::gates::Backpressure;
use self::gates::ExcessMemory;
pub use self::selection::Selection;
use self::writes::Writes;
use super::changes::{List, SWEPT};
use super::partition::Partition;
use super::work::CallEnd;
use super::{Finish, Outcome, RouteId, Scheduler, Wait, Work};
use crate::budget::Budget;
use crate::queue::{Batch, PendingRecord};
use crate::sorted::SortedMap;
use crate::tracker::{Receipt, Tracker};

/// A transaction begins early when staged records take this fraction of the budget, so that handlers can fill the rest meanwhile.
const EARLY_COMMIT: u64 = 4;

/// A staged record has room for one output even if it has none, in a queue that may be half empty.
const INLINE_OUTPUT: u64 = 2 * size_of::<Message>() as u64;

/// The memory that an output takes besides its data: its allocations, and its copy in a transaction.
const OUTPUT_OVERHEAD: u64 = 320;

/// What these outputs count against the budget.
pub fn output_bytes(outputs: &[Message]) -> u64 {
    outputs
        .iter()
        .map(|output| output.size() as u64 + OUTPUT_OVERHEAD)
        .sum()
}

/// A record that has finished, and waits for a transaction to commit its outputs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Staged<T> {
    pub(crate) job: PendingRecord<T>,
    /// What the transaction writes for it.
    pub outputs: SmallVec<[Message; 1]>,
    /// How it has ended.
    pub how: Finish,
    /// Brokers have accepted all its outputs, in a transaction that another record's rejection has aborted.
    pub(crate) is_accepted: bool,
    /// How often it has timed out as the only record of a transaction.
    pub(crate) timeouts: u8,
}

impl<T> Staged<T> {
    /// The offset of the input record.
    pub const fn offset(&self) -> i64 {
        self.job.receipt.offset
    }

    /// The memory of the record and its outputs.
    pub(crate) const fn bytes(&self) -> u64 {
        self.job.bytes
    }

    /// What it counts against the size limit of a transaction. A record that has timed out alone stays alone, however the limit grows.
    pub(crate) const fn weight(&self) -> u64 {
        match self.timeouts {
            0 => self.job.bytes,
            _ => u64::MAX,
        }
    }
}

/// The staged records of all partitions together, on which each partition's [`Backpressure`] depends.
#[derive(Debug, Default)]
pub(super) struct Staging {
    /// The most bytes that staging a record has added, since a transaction or a response last left room.
    largest: u64,
    /// The partitions with [`ExcessMemory::Repaying`].
    repaying: usize,
    /// The partitions with [`ExcessMemory::Held`].
    held: usize,
    /// The bytes that were staged since the latest transaction began.
    new_bytes: u64,
    /// Since the latest transaction began, staged records have kept a partition from starting or taking others.
    is_waiting_for_commit: bool,
    /// A record has been staged for a transaction.
    has_transactions: bool,
}

impl Staging {
    /// Whether records have been staged lately.
    pub(super) const fn has_outputs(&self) -> bool {
        self.largest > 0
    }

    /// What a partition with a closed gate waits for.
    pub(super) const fn wait(&self) -> Wait {
        match self.has_transactions {
            true => Wait::Commit,
            false => Wait::SideWrites,
        }
    }
}

/// One partition's staged records.
#[derive(Debug)]
pub(super) struct Stage<T> {
    /// Those that wait for acknowledgements.
    pub(super) writes: Writes<T>,
    /// Those that wait for a transaction, by offset. Those of the open transaction are in its [`Selection`] instead.
    records: SortedMap<i64, Staged<T>>,
    /// The offsets in the open transaction, ascending.
    selected: Vec<i64>,
    /// The records of both kinds, including those in the open transaction.
    count: usize,
    /// The memory of those records.
    bytes: u64,
    /// The lowest record that is not staged, if the latest selection could take none of those before it. The first failure time of
    /// that record can displace a range from full commit metadata.
    awaited: Option<i64>,
    /// The latest selection could not take every record that has overtaken an unfinished one.
    is_sequential: bool,
    /// The commit metadata could not list all records of the latest selection.
    is_metadata_full: bool,
    /// The lowest record that the latest selection has left for a retry.
    held: Option<i64>,
    /// The most bytes that staging one of its recent records has added; 0 before the first.
    usual_bytes: u64,
    /// The partition continues from an earlier run's commit, and has committed no record since.
    is_resumed: bool,
    /// These records have left the stage to be given up. Later records wait until they are back.
    rejected: BTreeSet<i64>,
    /// Each transaction starts a new one, so that its commit frees whole buffers.
    packer: Packer,
    /// How [`Staging`] has counted the partition.
    excess: ExcessMemory,
}

impl<T> Default for Stage<T> {
    fn default() -> Self {
        Self {
            writes: Writes::default(),
            records: SortedMap::default(),
            selected: Vec::new(),
            count: 0,
            bytes: 0,
            awaited: None,
            is_sequential: false,
            is_metadata_full: false,
            held: None,
            usual_bytes: 0,
            is_resumed: false,
            rejected: BTreeSet::new(),
            packer: Packer::default(),
            excess: ExcessMemory::None,
        }
    }
}

impl<T> Stage<T> {
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    /// The records that wait for a transaction.
    pub(super) fn uncommitted(&self) -> usize {
        self.count - self.writes.len()
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) const fn waits_for_metadata(&self) -> bool {
        self.is_metadata_full && self.count > 0
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        self.records.get(offset).is_some()
    }

    /// An estimate of the bytes that a transaction can take, at least 1. Records that wait take none.
    pub(super) fn claim(&self) -> u64 {
        match self.held.or(self.awaited) {
            Some(_) => 1,
            None => self.bytes.max(1),
        }
    }

    pub(super) fn is_selected(&self, offset: i64) -> bool {
        self.selected.binary_search(&offset).is_ok()
    }

    pub(super) fn how(&self, offset: i64) -> Option<Finish> {
        Some(self.records.get(offset)?.how)
    }

    /// The records that a transaction may take, in offset order.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&i64, &Staged<T>)> {
        let end = self.rejected.first().copied().unwrap_or(i64::MAX);
        (self.records.iter()).take_while(move |(offset, _)| **offset < end)
    }

    /// Removes the records at these ascending offsets, which include all below `skipped`.
    pub(super) fn take(&mut self, offsets: &[i64], skipped: Option<i64>) -> Vec<Staged<T>> {
        let first = offsets.partition_point(|offset| skipped.is_none_or(|at| *offset < at));
        let mut records = self.records.take_first(first);
        records.extend((offsets[first..].iter()).filter_map(|offset| self.records.remove(*offset)));
        records
    }

    /// The offset of the record whose staging is certain to let a transaction free some of the partition's memory.
    pub(super) fn needed(&self, tracker: &Tracker) -> Option<i64> {
        self.awaited.or_else(|| Some(tracker.oldest()?.0))
    }

    /// The lowest record that is not staged, if later outputs wait for it and fewer than `reach` staged records precede it.
    pub(super) fn next_in_line(&self, tracker: &Tracker, reach: usize) -> Option<i64> {
        if !self.is_sequential || self.held.is_some() {
            return None;
        }
        let mut first = tracker.unfinished().take(reach.min(self.count));
        first.find(|offset| !self.contains(*offset) && !self.is_selected(*offset))
    }

    /// Whether the open transaction or the next one frees memory, even if no further record finishes.
    pub(super) fn can_commit(&self, tracker: &Tracker) -> bool {
        self.uncommitted() > self.records.len()
            || self.needed(tracker).is_some_and(|offset| {
                self.contains(offset) && self.held.is_none_or(|held| offset < held)
            })
    }
}

impl<T> Partition<T> {
    /// Drops the staged records that a revocation or a rewind has made stale.
    pub(super) fn prune_stage(&mut self, budget: &mut Budget) {
        let mut records = std::mem::take(&mut self.stage.records);
        while let Some(record) = records.pop_first() {
            match self.is_unfinished(record.job.receipt) {
                true => self.stage.records.insert(record.offset(), record),
                false => self.unstage(budget, &record.job, true),
            }
        }
        let stage = &mut self.stage;
        (stage.awaited, stage.held) = (None, None);
        match &self.assigned.tracker {
            Some(tracker) => {
                (stage.rejected).retain(|offset| tracker.received_at(*offset).is_some())
            }
            None => {
                *stage = Stage {
                    excess: stage.excess,
                    ..Stage::default()
                }
            }
        }
    }

    /// `is_counted` is false after a revocation, which has reset the count.
    const fn unstage(&mut self, budget: &mut Budget, job: &PendingRecord<T>, is_counted: bool) {
        if is_counted {
            self.stage.count -= 1;
            self.stage.bytes -= job.bytes;
        }
        budget.release(&mut self.bytes, job.bytes);
    }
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
        let id = work.owner.partition;
        let partition = &self.partitions[id];
        let is_current = partition.revocations == work.owner.revocations
            && partition.is_unfinished(work.first.receipt);
        if !is_current {
            return self.settle(work, how.outcome(), now);
        }
        // The overdraft's own job has no size. The transaction may need other oversized records before it can commit this one.
        self.is_intake_due |= self.holds_overdraft(id);
        let added = self.end_overdraft(&work.first) + output_bytes(outputs).max(INLINE_OUTPUT);
        self.staging.has_transactions = true;
        self.end_last_call(work, how, added, now, |partition, mut job| {
            partition.queue.release(&job);
            job.holds_key = false;
            let offset = job.receipt.offset;
            partition.advance(offset, now);
            let stage = &mut partition.stage;
            stage.rejected.remove(&offset);
            let copies = outputs.iter().map(|output| stage.packer.copy(output));
            let record = Staged {
                job,
                outputs: copies.collect(),
                how,
                is_accepted: false,
                timeouts: 0,
            };
            stage.records.insert(offset, record);
        });
    }

    /// Ends the call of one record, and counts the record as staged with `added` bytes for its outputs. `store` must put it into the
    /// stage, and decides whether it keeps its key.
    fn end_last_call(
        &mut self,
        mut work: Work<T>,
        how: Finish,
        added: u64,
        now: Instant,
        store: impl FnOnce(&mut Partition<T>, PendingRecord<T>),
    ) {
        let id = work.owner.partition;
        self.staging.largest = self.staging.largest.max(added);
        if self.budget.favour_pool(added) {
            self.budget = self.divide_budget();
        }
        self.end_call(&mut work.call, how.outcome(), now);
        let (call, outcome, mut batch) = (&work.call, how.outcome(), Batch::single(work.first));
        let end = CallEnd { call, outcome, now };
        self.end_part(id, &mut batch, end);
        let mut job = batch.first;
        if outcome == Outcome::Succeeded {
            self.routes[call.route.0].record_succeeded(id, &mut self.partitions[id], &job, call);
        }
        self.uncount(id, &mut job);
        self.routes[call.route.0].close_unfounded_breaker(call.route, &self.partitions);
        job.bytes += added;
        let partition = &mut self.partitions[id];
        self.budget.charge(&mut partition.bytes, job.bytes);
        self.staging.new_bytes += job.bytes * u64::from(self.staging.has_transactions);
        let stage = &mut partition.stage;
        stage.count += 1;
        stage.bytes += job.bytes;
        stage.usual_bytes = added.max(stage.usual_bytes - stage.usual_bytes / 8);
        store(partition, job);
        self.routes[call.route.0].dispatch().finished(self, id, end);
        self.refresh(id);
        self.grant_permits(call.route, now);
    }

    #[inline(never)]
    pub(super) fn refresh_gate(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let route = &self.routes[partition.route.0];
        self.staging.update_gate(partition, route, &self.budget);
        let (is_open, has_staged) = (
            partition.gate == Backpressure::Open,
            partition.stage.count > 0,
        );
        // Another partition's commit or acknowledgement can open the gate.
        if !is_open {
            self.changes.add_to(List::Review, id);
            self.changes.add_to(List::Gated, id);
        }
        if self.staging.new_bytes > 0 {
            self.staging.is_waiting_for_commit |= !is_open || (has_staged && self.is_full(id));
        }
    }

    /// Updates the gate of the partition whose turn it is, which the outputs of another may have closed since its last change. Doing
    /// that for all partitions at once would cost each call in proportion to their number.
    pub(super) fn check_next_gate(&mut self, route: RouteId) {
        while self.staging.has_outputs()
            && let route = &self.routes[route.0]
            && let Some(turn) = route.turns.first()
            && let partition = &self.partitions[turn.partition]
            && partition.gate != self.staging.gate(partition, route, &self.budget)
        {
            self.derive(turn.partition);
        }
    }

    /// Whether so much has been staged since the last transaction began that the next should not wait for its interval.
    pub const fn is_commit_urgent(&self) -> bool {
        self.staging.new_bytes >= self.limits.bytes / EARLY_COMMIT
            || self.staging.is_waiting_for_commit
    }

    /// Counts the staged bytes from zero, for [`is_commit_urgent`](Self::is_commit_urgent).
    pub(crate) const fn begin_transaction(&mut self) {
        (self.staging.new_bytes, self.staging.is_waiting_for_commit) = (0, false);
    }

    /// Whether the selection's partition has been assigned without interruption since.
    pub fn is_owned(&self, selection: &Selection<T>) -> bool {
        self.partitions[selection.owner.partition].revocations == selection.owner.revocations
    }

    /// Finishes the records of a committed transaction. Returns them, so that the caller can free them outside its lock.
    pub fn committed(&mut self, selection: Selection<T>) -> Vec<Staged<T>> {
        let (is_owned, id) = (self.is_owned(&selection), selection.owner.partition);
        for record in &selection.records {
            if is_owned && let Some(tracker) = &mut self.partitions[id].assigned.tracker {
                tracker.finish_for_good(record.job.receipt);
            }
            self.partitions[id].unstage(&mut self.budget, &record.job, is_owned);
        }
        self.partitions[id].stage.is_resumed &= !is_owned || selection.records.is_empty();
        self.end_selection(id);
        selection.records
    }

    /// Stages the records of an aborted transaction again, unless they have been revoked or rewound.
    pub fn aborted(&mut self, selection: Selection<T>) {
        let (is_owned, id) = (self.is_owned(&selection), selection.owner.partition);
        for record in selection.records {
            let partition = &mut self.partitions[id];
            if is_owned && partition.is_unfinished(record.job.receipt) {
                partition.stage.records.insert(record.offset(), record);
            } else {
                partition.unstage(&mut self.budget, &record.job, is_owned);
            }
        }
        self.end_selection(id);
    }

    /// Ends a selection that has no records and would repeat the stored commit. Unlike an abort, that is no change of its partition.
    pub fn omitted(&mut self, selection: Selection<T>) {
        debug_assert!(selection.records.is_empty());
        self.partitions[selection.owner.partition].selections -= 1;
        self.derive(selection.owner.partition);
    }

    /// Drops the outputs of a staged record that cannot be written, and returns it as running, to be given up.
    pub fn reject(
        &mut self,
        name: &TopicPartition,
        receipt: Receipt,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let id = *self.by_name.get(name)?;
        let record = self.partitions[id].stage.records.get(receipt.offset)?;
        (record.job.receipt == receipt).then_some(())?;
        self.recall(id, receipt.offset, now)
    }

    /// Takes a record out of the stage without its outputs, and returns it as running.
    pub(super) fn recall(
        &mut self,
        id: usize,
        offset: i64,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let partition = &mut self.partitions[id];
        let staged = partition.stage.records.remove(offset)?;
        partition.stage.rejected.insert(offset);
        partition.stage.held.take_if(|held| *held == offset);
        let added = output_bytes(&staged.outputs);
        Some((self.resume(id, staged.job, added, now), staged.how))
    }

    /// Counts a record that has left the stage as running again, without the bytes that its outputs have `added`.
    fn resume(&mut self, id: usize, job: PendingRecord<T>, added: u64, now: Instant) -> Work<T> {
        let partition = &mut self.partitions[id];
        partition.stage.count -= 1;
        partition.stage.bytes -= job.bytes;
        partition.jobs += 1;
        let mut work = self.dismissal(id, Batch::single(job), now);
        self.set_extra_bytes(&mut work, added, 0);
        work
    }

    /// Whether the record has finished, and waits for a transaction to commit.
    pub fn is_staged(&self, name: &TopicPartition, offset: i64) -> bool {
        self.get(name).is_some_and(|partition| {
            partition.stage.contains(offset) || partition.stage.is_selected(offset)
        })
    }

    fn end_selection(&mut self, id: usize) {
        self.revision += 1;
        self.partitions[id].selections -= 1;
        self.partitions[id].stage.selected = Vec::new();
        self.refresh(id);
    }

    /// The pool may have room again for partitions that were not in the transaction.
    pub fn end_transaction(&mut self) {
        // The size of earlier outputs is forgotten, unless outputs still fill the memory.
        let mut stages = self.partitions.iter().map(|(_, own)| &own.stage);
        if self.budget.pool_free() > 0 || stages.all(|stage| stage.count == 0) {
            self.staging.largest = 0;
        }
        for id in self.unsettled(self.size() <= SWEPT) {
            self.derive(id);
        }
    }
}
