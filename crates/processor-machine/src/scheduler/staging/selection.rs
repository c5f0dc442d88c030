//! Takes a partition's staged records for a transaction.
//!
//! The [`TransactionPlanner`] chooses among them in offset order. A record that it leaves out keeps
//! the later records of its key out too, so the outputs of a key keep their order. Of the chosen
//! records, the transaction takes as many as the commit metadata can list.
//!
//! The record at a partition's stored commit may have stopped the previous run with a rejected
//! output. Each restart would write the later outputs with it and abort them, so a
//! [resumed](Scheduler::resume_commits) partition commits one record before it takes more.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *selection* has the records that one partition contributes to one transaction.

use std::collections::BTreeSet;

use kafka_types::TopicPartition;

use super::{Objects, Stage, bytes_of, is_staged};
use crate::planner::{Choice, Cutoff, TransactionPlanner};
use crate::released::Staged;
use crate::scheduler::Scheduler;
use crate::scheduler::work::Owner;
use crate::segments::{Receipt, Stored};
use crate::state::{Outputs, State};
use crate::tracker::{Checkpoint, Tracker};

/// The records of one partition in a transaction. It must be passed back to the scheduler.
#[derive(Debug)]
#[non_exhaustive]
pub struct Selection<T> {
    pub(crate) owner: Owner,
    /// The records, in offset order.
    #[doc(hidden)]
    pub taken: Vec<Taken>,
    /// The records, in offset order. Only [`Scheduler::select`] makes these copies.
    pub records: Vec<Staged<T>>,
}

/// A record in a transaction.
#[doc(hidden)]
#[derive(Debug)]
pub struct Taken {
    pub receipt: Receipt,
    pub outputs: Outputs,
    /// The memory of the record and its outputs.
    pub(crate) bytes: u64,
}

impl Taken {
    /// What the record counts against the size limit of a transaction. A record that has timed out
    /// alone stays alone, however the limit grows.
    pub(crate) const fn weight(&self) -> u64 {
        match self.outputs.timeouts {
            0 => self.bytes,
            _ => u64::MAX,
        }
    }
}

impl<T> Selection<T> {
    pub(crate) fn bytes(&self) -> u64 {
        self.taken.iter().map(|record| record.bytes).sum()
    }
}

/// The planner's choices for one partition.
#[derive(Default)]
struct Chosen {
    records: Vec<Taken>,
    /// The lowest record that was passed over.
    skipped: Option<Receipt>,
    /// The lowest record that waits for a retry.
    held: Option<Receipt>,
    /// The record at which the choice has ended, and why.
    stopped: Option<(Receipt, Cutoff)>,
}

/// Lets the planner choose among the staged records of the partition `id`, in offset order. With
/// `is_in_order`, the first record that it leaves out ends the choice.
fn choose<T>(
    id: usize,
    stage: &mut Stage,
    objects: &Objects<T>,
    tracker: &Tracker,
    is_in_order: bool,
    planner: &mut TransactionPlanner,
) -> Chosen {
    let mut chosen = Chosen::default();
    if stage.count == 0 {
        return chosen;
    }
    let share = planner.next_share(id);
    // What the chosen records count against `share`, the partition's part of the size limit.
    let mut taken = 0_u64;
    let mut waiting_keys = BTreeSet::new();
    let staged = tracker
        .unfinished
        .from(stage.first)
        .filter(|stored| is_staged(*stored));
    if let Some(first) = staged.clone().next() {
        stage.first = first.receipt().number;
    }
    let first_rejected = stage.rejected.first().copied();
    let mut has_outputs = false;
    for stored in staged.take(stage.count) {
        let receipt = stored.receipt();
        let key = stored.order_key();
        // Later records wait for a rejected one, or their outputs would commit before its dead
        // letter.
        if first_rejected.is_some_and(|rejected| rejected < receipt) {
            break;
        }
        let outputs = match stored.state() {
            State::Staged(outputs) if !outputs.is_selected => outputs.clone(),
            _ => continue,
        };
        // A resumed partition commits only one record with outputs; the header gives the reason.
        if stage.is_resumed && has_outputs {
            chosen.stopped = Some((receipt, Cutoff::FirstRecord));
            break;
        }
        let bytes = bytes_of(stored, objects);
        let record = Taken {
            receipt,
            outputs,
            bytes,
        };
        let choice = match key {
            Some(key) if waiting_keys.contains(&key) => Choice::Skip,
            _ => planner.choose(&record, taken, share),
        };
        match choice {
            Choice::Take => {
                taken = taken.saturating_add(record.weight());
                has_outputs |= record.outputs.messages.count() > 0;
                chosen.records.push(record);
                continue;
            }
            Choice::Stop => {
                chosen.stopped = Some((receipt, Cutoff::SizeLimit));
                break;
            }
            Choice::Hold => chosen.held = chosen.held.or(Some(receipt)),
            Choice::Skip => {}
        }
        chosen.skipped.get_or_insert(receipt);
        if is_in_order {
            break;
        }
        // The key's later outputs would otherwise be committed before this record's.
        waiting_keys.extend(key);
    }
    chosen
}

/// Finds a high count of records, up to `most`, for which `commit` returns a commit. More records
/// usually need more ranges in the metadata, so this bisects. Any count that fits is correct.
fn most_that_fit<C>(most: usize, commit: impl Fn(usize) -> Option<C>) -> Option<(usize, C)> {
    if let Some(found) = commit(most) {
        return Some((most, found));
    }
    let mut low = 0;
    let mut high = most;
    let mut best = commit(0).map(|found| (0, found));
    while low + 1 < high {
        let middle = low + (high - low) / 2;
        match commit(middle) {
            Some(found) => {
                low = middle;
                best = Some((middle, found));
            }
            None => high = middle,
        }
    }
    best
}

impl<T> Scheduler<T> {
    /// Notes that a newly assigned partition continues from a stored commit.
    pub fn resume_commits(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.partitions[id].stage.is_resumed = true;
        }
    }

    /// An estimate of the bytes that a partition has for a transaction, by which the planner orders
    /// the partitions. It is 0 without a staged record, and 1 if the records wait for a retry or
    /// for an unfinished record.
    pub(crate) fn claim(&self, name: &TopicPartition) -> u64 {
        self.get(name).map_or(0, |found| match &found.stage {
            stage if stage.held.or(stage.awaited).is_some() => stage.bytes.min(1),
            stage => stage.bytes,
        })
    }

    /// Selects the partition's records for a transaction: the most of the planner's choices whose
    /// checkpoint `encode` accepts. Returns them with the result of `encode`, or `None` if the
    /// partition is not assigned or no checkpoint is accepted. With `is_in_order`, it takes no
    /// record after an unfinished one.
    #[doc(hidden)]
    pub fn take_staged<C>(
        &mut self,
        name: &TopicPartition,
        is_in_order: bool,
        planner: &mut TransactionPlanner,
        encode: impl Fn(Checkpoint) -> Option<C>,
    ) -> Option<(Selection<T>, C)> {
        let id = *self.by_name.get(name)?;
        let partition = &mut self.partitions[id];
        let tracker = partition.assigned.tracker.as_mut()?;
        let stage = &mut partition.stage;
        let chosen = choose(id, stage, &partition.objects, tracker, is_in_order, planner);
        let mut taken = chosen.records;
        let staged = taken.iter().map(|record| record.receipt);
        // The record at which the choice has stopped counts too, to find out whether a larger
        // transaction could have taken it.
        let wanted = staged.clone().chain(chosen.stopped.map(|(at, _)| at));
        // In order, only an unbroken run from the lowest unfinished record can commit.
        let reachable = if is_in_order {
            wanted
                .zip(tracker.unfinished.from(0))
                .take_while(|(own, lowest)| *own == lowest.receipt())
                .count()
        } else {
            wanted.count()
        };
        let most = reachable.min(taken.len());
        let offsets = staged.map(|receipt| receipt.offset);
        let commit = |count| tracker.commit_after(offsets.clone().take(count), &encode);
        let best = most_that_fit(most, commit);
        let count = best.as_ref().map_or(0, |(count, _)| *count);
        // If the metadata has room for none of the records, the partition waits for a further one.
        let is_stalled = most > 0 && count == 0;
        stage.awaited = None;
        if is_stalled {
            let unstaged = tracker
                .unfinished
                .from(0)
                .find(|stored| !is_staged(*stored));
            // No record after one that was passed over is certain to let a transaction commit.
            let is_before_skipped =
                |receipt: &Receipt| chosen.skipped.is_none_or(|skipped| *receipt < skipped);
            stage.awaited = unstaged.map(Stored::receipt).filter(is_before_skipped);
        }
        stage.held = chosen.held;
        stage.is_metadata_full = count < most;
        let (_, commit) = best?;
        stage.is_sequential = is_in_order || count < most;
        taken.truncate(count);
        for record in &taken {
            if let Some((State::Staged(outputs), _)) = tracker.state_mut(record.receipt.number) {
                outputs.is_selected = true;
                stage.selected_bytes += record.bytes;
            }
        }
        // The cutoff counts only if neither the metadata nor the order would have stopped the
        // selection there.
        let cutoff = match chosen.stopped {
            Some((_, cutoff)) if count == most && reachable > most => Some(cutoff),
            _ => None,
        };
        planner.selected(name, &taken, cutoff, chosen.held.is_some());
        // The partition must outlive its selection, as it outlives a running call.
        partition.selections += 1;
        let owner = Owner {
            partition: id,
            revocations: partition.revocations,
        };
        let selection = Selection {
            owner,
            taken,
            records: Vec::new(),
        };
        Some((selection, commit))
    }

    /// Whether the selection's partition has been assigned without interruption since.
    pub fn is_owned(&self, selection: &Selection<T>) -> bool {
        self.partitions[selection.owner.partition].revocations == selection.owner.revocations
    }

    /// Finishes the records of a committed transaction, and returns [them](Selection::records).
    pub fn committed(&mut self, selection: Selection<T>) -> Vec<Staged<T>> {
        let id = selection.owner.partition;
        self.staging.committed_bytes += selection.bytes();
        if self.is_owned(&selection) {
            for record in &selection.taken {
                self.finish_staged(id, record.receipt);
            }
            if !selection.taken.is_empty() {
                self.partitions[id].stage.is_resumed = false;
            }
        }
        self.end_selection(&selection);
        selection.records
    }

    /// Stages the records of an aborted transaction again, unless they have been revoked or
    /// rewound.
    pub fn aborted(&mut self, selection: Selection<T>) {
        let id = selection.owner.partition;
        if !self.is_owned(&selection) {
            return self.end_selection(&selection);
        }
        for record in &selection.taken {
            match &mut self.partitions[id].assigned.tracker {
                Some(tracker) if tracker.is_unfinished(record.receipt) => {
                    // This copy is not marked as selected, and has what the planner has learnt from
                    // the abort.
                    tracker.set_state(record.receipt.number, State::Staged(record.outputs.clone()));
                }
                _ => self.finish_staged(id, record.receipt),
            }
        }
        self.end_selection(&selection);
    }

    /// Ends a selection that has no records and would repeat the stored commit. Unlike an abort,
    /// that is no change of its partition.
    pub fn omitted(&mut self, selection: Selection<T>) {
        debug_assert!(selection.taken.is_empty());
        self.partitions[selection.owner.partition].selections -= 1;
        self.derive(selection.owner.partition);
    }

    /// Ends the accounting of a selection, after its commit or its abort.
    fn end_selection(&mut self, selection: &Selection<T>) {
        let id = selection.owner.partition;
        let is_owned = self.is_owned(selection);
        let partition = &mut self.partitions[id];
        let bytes = selection.bytes();
        if is_owned {
            partition.stage.selected_bytes -= bytes;
        } else {
            // The revocation has freed all staged memory except that of the open transaction.
            self.budget.release(&mut partition.bytes, bytes);
        }
        partition.selections -= 1;
        // Tasks that wait for records to end must check again.
        self.revision += 1;
        self.refresh(id);
    }
}
