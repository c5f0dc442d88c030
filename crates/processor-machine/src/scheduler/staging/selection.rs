//! Takes a partition's staged records for a transaction.
//!
//! The [`TransactionPlanner`] chooses among them in offset order. A record that it leaves out keeps the later records of its key out too, so the
//! outputs of a key keep their order. Of the chosen records, the transaction takes as many as the commit metadata can list.
//!
//! The record at a partition's stored commit may have stopped the previous run with a rejected output. Each restart would write the
//! later outputs with it and abort them, so a [resumed](Scheduler::resume_commits) partition commits one record before it takes more.

use std::collections::BTreeSet;

use kafka_types::TopicPartition;
use producer_actor::Packer;

use super::{Stage, Staged};
use crate::planner::{Choice, Cutoff, TransactionPlanner};
use crate::scheduler::Scheduler;
use crate::scheduler::work::Owner;
use crate::tracker::Checkpoint;

/// The records of one partition in a transaction. It must be passed back to the scheduler.
#[derive(Debug)]
#[non_exhaustive]
pub struct Selection<T> {
    pub(super) owner: Owner,
    /// The records, in offset order.
    pub records: Vec<Staged<T>>,
}

impl<T> Selection<T> {
    pub(crate) const fn partition(&self) -> usize {
        self.owner.partition
    }

    /// The memory of the records and their outputs.
    pub(crate) fn bytes(&self) -> u64 {
        self.records.iter().map(Staged::bytes).sum()
    }
}

/// The planner's choices for one partition.
#[derive(Default)]
struct Chosen {
    offsets: Vec<i64>,
    /// The lowest record that was passed over.
    skipped: Option<i64>,
    /// The lowest record that waits for a retry.
    held: Option<i64>,
    /// The record at which the choice has ended, and why.
    stopped: Option<(i64, Cutoff)>,
}

fn choose<T>(
    id: usize,
    stage: &Stage<T>,
    is_in_order: bool,
    planner: &mut TransactionPlanner,
) -> Chosen {
    let mut chosen = Chosen::default();
    if stage.count() == 0 {
        return chosen;
    }
    let (share, mut taken, mut waiting_keys) = (planner.next_share(id), 0_u64, BTreeSet::new());
    let mut has_outputs = false;
    for (&offset, record) in stage.candidates() {
        if stage.is_resumed && has_outputs {
            chosen.stopped = Some((offset, Cutoff::FirstRecord));
            break;
        }
        let choice = match record.job.key {
            Some(key) if waiting_keys.contains(&key) => Choice::Skip,
            _ => planner.choose(record, taken, share),
        };
        match choice {
            Choice::Take => {
                chosen.offsets.push(offset);
                taken = taken.saturating_add(record.weight());
                has_outputs |= !record.outputs.is_empty();
                continue;
            }
            Choice::Stop => {
                chosen.stopped = Some((offset, Cutoff::SizeLimit));
                break;
            }
            Choice::Hold => chosen.held = chosen.held.or(Some(offset)),
            Choice::Skip => {}
        }
        chosen.skipped.get_or_insert(offset);
        if is_in_order {
            break;
        }
        waiting_keys.extend(record.job.key);
    }
    chosen
}

impl<T> Scheduler<T> {
    /// Notes that a newly assigned partition continues from a stored commit.
    pub fn resume_commits(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.partitions[id].stage.is_resumed = true;
        }
    }

    /// An estimate of the bytes that a partition has for a transaction; 0 if it has no staged record.
    pub(crate) fn claim(&self, name: &TopicPartition) -> u64 {
        let staged = self.get(name).filter(|found| found.stage.count() > 0);
        staged.map_or(0, |found| found.stage.claim())
    }

    /// Takes the most of the planner's choices whose checkpoint `encode` accepts, and returns its result. With `is_in_order`, it takes
    /// none after an unfinished record.
    pub fn select<C>(
        &mut self,
        name: &TopicPartition,
        is_in_order: bool,
        planner: &mut TransactionPlanner,
        encode: impl Fn(Checkpoint) -> Option<C>,
    ) -> Option<(Selection<T>, C)> {
        let id = *self.by_name.get(name)?;
        let partition = &mut self.partitions[id];
        let (tracker, stage) = (partition.assigned.tracker.as_ref()?, &mut partition.stage);
        let is_in_order = is_in_order || tracker.omits_ranges();
        let mut chosen = choose(id, stage, is_in_order, planner);
        let staged = chosen.offsets.iter().copied();
        // The record at which the choice has stopped counts too, to find out whether a larger transaction could have taken it.
        let wanted = staged
            .clone()
            .chain(chosen.stopped.map(|(offset, _)| offset));
        let reachable = match is_in_order {
            true => (wanted.zip(tracker.unfinished()))
                .take_while(|(own, lowest)| own == lowest)
                .count(),
            false => wanted.count(),
        };
        let most = reachable.min(chosen.offsets.len());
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
        // No record after one that was passed over is certain to let a transaction commit.
        stage.awaited = is_stalled
            .then(|| unfinished.find(|offset| !stage.contains(*offset)))
            .flatten()
            .filter(|offset| chosen.skipped.is_none_or(|skipped| *offset < skipped));
        drop(unfinished);
        stage.held = chosen.held;
        stage.is_metadata_full = best.as_ref().map_or(0, |(count, _)| *count) < most;
        let (count, commit) = best?;
        stage.is_sequential = is_in_order || count < most;
        chosen.offsets.truncate(count);
        let records = stage.take(&chosen.offsets, chosen.skipped);
        stage.selected = chosen.offsets;
        stage.packer = Packer::default();
        let stopped = chosen.stopped.filter(|_| count == most && reachable > most);
        let cutoff = stopped.map(|(_, cutoff)| cutoff);
        planner.selected(name, &records, cutoff, chosen.held.is_some());
        // The partition must outlive its selection, as it outlives a running call.
        partition.selections += 1;
        let owner = Owner {
            partition: id,
            revocations: partition.revocations,
        };
        Some((Selection { owner, records }, commit))
    }
}
