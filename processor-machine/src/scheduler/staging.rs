//! Holds finished records with their outputs until a transaction has committed them.
//!
//! A *staged* record has released its key and its slot, but is still unfinished for the tracker, and still counts against the budget.
//! A transaction takes each partition's lowest staged records, as many as the commit metadata can list. The records of a key are staged
//! in offset order, so its outputs keep that order. Staging survives an abort, so no handler has to run again.

use std::collections::BTreeSet;
use std::time::Instant;

use kafka_types::TopicPartition;
use producer_actor::{Message, Packer};
use smallvec::SmallVec;

use super::partition::Partition;
use super::work::Owner;
use super::{Finish, Outcome, Scheduler, Work};
use crate::queue::{Batch, Job};
use crate::sorted::SortedMap;
use crate::tracker::{Checkpoint, Tracker};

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
    pub(crate) job: Job<T>,
    /// What the transaction writes for it.
    pub outputs: SmallVec<[Message; 1]>,
    /// How it has ended.
    pub how: Finish,
}

/// One partition's staged records.
#[derive(Debug)]
pub(super) struct Stage<T> {
    /// By offset. Those of the open transaction are in its [`Selection`] instead.
    records: SortedMap<i64, Staged<T>>,
    /// Including those in the open transaction.
    count: usize,
    /// The lowest record that is not staged, if the latest selection could take none of those before it. The first failure time of
    /// that record can displace a range from full commit metadata.
    awaited: Option<i64>,
    /// The broker has rejected these records' outputs. Later records wait until they have been given up.
    rejected: BTreeSet<i64>,
    /// Each transaction starts a new one, so that its commit frees whole buffers.
    packer: Packer,
}

impl<T> Default for Stage<T> {
    fn default() -> Self {
        Self {
            records: SortedMap::default(),
            count: 0,
            awaited: None,
            rejected: BTreeSet::new(),
            packer: Packer::default(),
        }
    }
}

impl<T> Stage<T> {
    pub(super) const fn count(&self) -> usize {
        self.count
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        self.records.get(offset).is_some()
    }

    /// The offset of the record whose staging is certain to let a transaction free some of the partition's memory.
    pub(super) fn needed(&self, tracker: &Tracker) -> Option<i64> {
        self.awaited.or_else(|| Some(tracker.oldest()?.0))
    }

    /// Whether the open transaction or the next one frees memory, even if no further record finishes.
    pub(super) fn can_commit(&self, tracker: &Tracker) -> bool {
        self.count > self.records.len()
            || self
                .needed(tracker)
                .is_some_and(|offset| self.contains(offset))
    }
}

/// The records of one partition in a transaction. It must be passed back to the scheduler.
#[derive(Debug)]
#[non_exhaustive]
pub struct Selection<T> {
    owner: Owner,
    /// The records, in offset order.
    pub records: Vec<Staged<T>>,
    /// Further records were left out for their size alone.
    pub is_capped: bool,
}

impl<T> Selection<T> {
    /// The memory of the records and their outputs.
    pub fn bytes(&self) -> u64 {
        self.records.iter().map(|record| record.job.bytes).sum()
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
    pub fn stage(&mut self, mut work: Work<T>, outputs: &[Message], how: Finish, now: Instant) {
        let id = work.owner.partition;
        let partition = &self.partitions[id];
        let is_current = partition.revocations == work.owner.revocations
            && (partition.tracker.as_ref())
                .is_some_and(|tracker| tracker.is_unfinished(work.first.receipt));
        if !is_current {
            return self.settle(work, how.outcome(), now);
        }
        // The overdraft's own job has no size, and the record is still needed.
        let overdraft = self
            .overdraft
            .filter(|record| record.sequence == work.first.sequence);
        let bytes = work.first.bytes
            + overdraft.map_or(0, |record| record.bytes)
            + output_bytes(outputs).max(INLINE_OUTPUT);
        self.gates.staged(bytes - work.first.bytes);
        self.end_call(&mut work.call, how.outcome(), now);
        let (call, mut job) = (work.call, work.first);
        self.end_part(id, 1, &call, now);
        if how.outcome() == Outcome::Succeeded {
            self.key_succeeded(id, &job);
        }
        self.remove(id, &mut job);
        self.close_unfounded_breaker(call.route);
        (job.bytes, job.holds_key) = (bytes, false);
        let (partition, offset) = (&mut self.partitions[id], job.receipt.offset);
        self.budget.charge(&mut partition.bytes, bytes);
        self.staged_bytes += bytes;
        partition.advance(offset, now);
        let stage = &mut partition.stage;
        stage.count += 1;
        stage.rejected.remove(&offset);
        let outputs = outputs
            .iter()
            .map(|output| stage.packer.copy(output))
            .collect();
        stage.records.insert(offset, Staged { job, outputs, how });
        self.succeeded(id, call.purpose, call.started, now);
        self.end_outage_if_over(self.partitions[id].topic);
        self.refresh(id);
    }

    /// Whether so much has been staged since the last transaction began that the next should not wait for its interval.
    pub const fn is_commit_urgent(&self) -> bool {
        self.staged_bytes >= self.limits.bytes / EARLY_COMMIT || self.is_waiting_for_commit
    }

    /// Counts the staged bytes from zero, for [`is_commit_urgent`](Self::is_commit_urgent).
    pub const fn begin_transaction(&mut self) {
        (self.staged_bytes, self.is_waiting_for_commit) = (0, false);
    }

    /// Takes the most staged records whose checkpoint `encode` accepts, and returns its result. With `is_in_order`, it takes none after
    /// an unfinished record. The last one may exceed `max_bytes`.
    pub fn select<C>(
        &mut self,
        name: &TopicPartition,
        is_in_order: bool,
        max_bytes: u64,
        encode: impl Fn(Checkpoint) -> Option<C>,
    ) -> Option<(Selection<T>, C)> {
        let id = *self.by_name.get(name)?;
        let partition = &mut self.partitions[id];
        let (tracker, stage) = (partition.tracker.as_ref()?, &mut partition.stage);
        let end = stage.rejected.first().copied().unwrap_or(i64::MAX);
        let (mut staged, mut bytes) = (Vec::with_capacity(stage.records.len()), 0);
        let mut candidates = stage
            .records
            .iter()
            .take_while(|(offset, _)| **offset < end);
        while bytes < max_bytes
            && let Some((offset, record)) = candidates.next()
        {
            staged.push(*offset);
            bytes += record.job.bytes;
        }
        let capped_at = candidates.next().map(|_| staged.len());
        drop(candidates);
        let staged = staged.iter().copied();
        let most = match is_in_order || tracker.omits_ranges() {
            true => (staged.clone().zip(tracker.unfinished()))
                .take_while(|(own, lowest)| own == lowest)
                .count(),
            false => staged.clone().count(),
        };
        let commit = |count| tracker.commit_after(staged.clone().take(count), &encode);
        let best = commit(most).map(|commit| (most, commit)).or_else(|| {
            // More records usually need more ranges, and any count that fits is correct.
            let (mut low, mut high, mut best) = (0, most, commit(0).map(|commit| (0, commit)));
            while low + 1 < high {
                let middle = low + (high - low) / 2;
                match commit(middle) {
                    Some(commit) => (low, best) = (middle, Some((middle, commit))),
                    None => high = middle,
                }
            }
            best
        });
        let is_stalled = most > 0 && best.as_ref().is_none_or(|(count, _)| *count == 0);
        let mut unfinished = tracker.unfinished();
        stage.awaited = is_stalled
            .then(|| unfinished.find(|offset| !stage.contains(*offset)))
            .flatten();
        drop(unfinished);
        let (count, commit) = best?;
        let records = stage.records.take_first(count);
        stage.packer = Packer::default();
        // The partition must outlive its selection, as it outlives a running call.
        partition.selections += 1;
        let owner = Owner {
            partition: id,
            revocations: partition.revocations,
        };
        let is_capped = capped_at == Some(count);
        Some((
            Selection {
                owner,
                records,
                is_capped,
            },
            commit,
        ))
    }

    /// Whether the selection's partition has been assigned without interruption since.
    pub fn is_owned(&self, selection: &Selection<T>) -> bool {
        self.partitions[selection.owner.partition].revocations == selection.owner.revocations
    }

    /// Finishes the records of a committed transaction. Returns them, so that the caller can free them outside its lock.
    pub fn committed(&mut self, selection: Selection<T>) -> Vec<Staged<T>> {
        let (is_owned, id) = (self.is_owned(&selection), selection.owner.partition);
        for record in &selection.records {
            if is_owned && let Some(tracker) = &mut self.partitions[id].tracker {
                tracker.finish_for_good(record.job.receipt);
            }
            self.unstage(id, record, is_owned);
        }
        self.end_selection(id);
        selection.records
    }

    /// Stages the records of an aborted transaction again, unless they have been revoked or rewound.
    pub fn aborted(&mut self, selection: Selection<T>) {
        let (is_owned, id) = (self.is_owned(&selection), selection.owner.partition);
        for record in selection.records {
            let partition = &mut self.partitions[id];
            let is_unfinished = |tracker: &Tracker| tracker.is_unfinished(record.job.receipt);
            if is_owned && partition.tracker.as_ref().is_some_and(is_unfinished) {
                partition
                    .stage
                    .records
                    .insert(record.job.receipt.offset, record);
            } else {
                self.unstage(id, &record, is_owned);
            }
        }
        self.end_selection(id);
    }

    /// Removes the record whose output the broker has rejected from a selection, and returns it as running, to be given up.
    pub fn reject(
        &mut self,
        selection: &mut Selection<T>,
        index: usize,
        now: Instant,
    ) -> Option<(Work<T>, Finish)> {
        let id = selection.owner.partition;
        let tracker = self.partitions[id]
            .tracker
            .as_ref()
            .filter(|_| self.is_owned(selection))?;
        tracker
            .is_unfinished(selection.records.get(index)?.job.receipt)
            .then_some(())?;
        let Staged { job, outputs, how } = selection.records.remove(index);
        let partition = &mut self.partitions[id];
        partition.stage.count -= 1;
        partition.stage.rejected.insert(job.receipt.offset);
        partition.jobs += 1;
        let mut work = self.dismissal(id, Batch::single(job), now);
        self.set_extra_bytes(&mut work, output_bytes(&outputs), 0);
        Some((work, how))
    }

    /// Drops the staged records that a revocation or a rewind has made stale.
    pub(super) fn prune_stage(&mut self, id: usize) {
        let mut records = std::mem::take(&mut self.partitions[id].stage.records);
        while let Some(record) = records.pop_first() {
            let partition = &mut self.partitions[id];
            match &partition.tracker {
                Some(tracker) if tracker.is_unfinished(record.job.receipt) => {
                    partition
                        .stage
                        .records
                        .insert(record.job.receipt.offset, record);
                }
                _ => self.unstage(id, &record, true),
            }
        }
        let Partition { tracker, stage, .. } = &mut self.partitions[id];
        stage.awaited = None;
        match tracker {
            Some(tracker) => {
                (stage.rejected).retain(|offset| tracker.received_at(*offset).is_some())
            }
            None => *stage = Stage::default(),
        }
    }

    /// `is_counted` is false after a revocation, which has reset the count.
    fn unstage(&mut self, id: usize, record: &Staged<T>, is_counted: bool) {
        let partition = &mut self.partitions[id];
        partition.stage.count -= usize::from(is_counted);
        self.budget.release(&mut partition.bytes, record.job.bytes);
    }

    fn end_selection(&mut self, id: usize) {
        self.revision += 1;
        self.partitions[id].selections -= 1;
        self.refresh(id);
    }

    /// The pool may have room again for partitions that were not in the transaction.
    pub fn end_transaction(&mut self) {
        self.relax_gates();
        for id in Vec::from_iter(self.partitions.iter().map(|(id, _)| id)) {
            self.refresh(id);
        }
    }
}
