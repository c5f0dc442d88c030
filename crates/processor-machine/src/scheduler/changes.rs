//! Lists the partitions that have changed, so that a periodic task need not visit the others.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *review* is the periodic check of which partitions to pause. An *intake round* is one pass in
//! which the processor takes records from the consumer. A partition's *gate* limits which of its
//! records may start while outputs fill the memory.

use kafka_types::TopicPartition;

use super::Scheduler;

/// The partitions that a periodic task may visit on average, whether or not they have changed.
pub(super) const SWEPT: usize = 500;

/// Spaces out a task's passes over all partitions, so that their cost per run of the task does not
/// grow with the assignment.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Sweep {
    /// The visits that the runs since the latest pass have saved up.
    credit: usize,
}

impl Sweep {
    /// Counts a run of the task, and returns whether it should visit all `partitions`. For a small
    /// assignment it always should.
    pub const fn is_due(&mut self, partitions: usize) -> bool {
        self.credit += SWEPT;
        let is_due = self.credit >= partitions;
        if is_due {
            self.credit = 0;
        }
        is_due
    }
}

/// A list of partitions, which one task works through.
#[derive(Debug, Clone, Copy)]
pub(super) enum List {
    /// The partitions whose next commit may differ from their latest.
    Commit,
    /// The partitions that the next review visits.
    Review,
    /// The partitions whose entries in the [`waiters`](super::waiters) may be outdated.
    Waiters,
    /// The partitions that expect a turn in each intake round.
    Round,
    /// The partitions whose gate was not open.
    Gated,
}

/// The number of variants of [`List`].
const LISTS: usize = 5;

/// The lists that every change of a partition concerns.
const FOLLOWERS: [List; 3] = [List::Commit, List::Review, List::Waiters];
/// The bits of the [`FOLLOWERS`], which must be the first variants of [`List`].
const FOLLOWER_BITS: u8 = (1 << FOLLOWERS.len()) - 1;

impl List {
    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// A list has each partition at most once, and can name one that has been removed since.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// For each partition, the bits of the lists that have it.
    marks: Vec<u8>,
    lists: [Vec<usize>; LISTS],
}

impl Changes {
    /// Adds a changed partition to all [`FOLLOWERS`]. Every call passes here several times, and
    /// nearly always finds its partition listed.
    #[inline]
    pub(super) fn add(&mut self, id: usize) {
        if self
            .marks
            .get(id)
            .is_none_or(|marks| marks & FOLLOWER_BITS != FOLLOWER_BITS)
        {
            self.add_to_followers(id);
        }
    }

    #[cold]
    fn add_to_followers(&mut self, id: usize) {
        for list in FOLLOWERS {
            self.add_to(list, id);
        }
    }

    pub(super) fn add_to(&mut self, list: List, id: usize) {
        if self.marks.len() <= id {
            self.marks.resize(id + 1, 0);
        }
        if self.marks[id] & list.bit() == 0 {
            self.marks[id] |= list.bit();
            self.lists[list as usize].push(id);
        }
    }

    pub(super) fn listed(&self, list: List) -> &[usize] {
        &self.lists[list as usize]
    }

    pub(super) fn pop(&mut self, list: List) -> Option<usize> {
        let id = self.lists[list as usize].pop()?;
        self.marks[id] &= !list.bit();
        Some(id)
    }

    /// Removes the partitions for which `keep` returns `false`.
    pub(super) fn retain(&mut self, list: List, mut keep: impl FnMut(usize) -> bool) {
        self.lists[list as usize].retain(|&id| {
            let is_kept = keep(id);
            if !is_kept {
                self.marks[id] &= !list.bit();
            }
            is_kept
        });
    }
}

impl<T> Scheduler<T> {
    /// The number of partitions, which decides whether visiting all is cheap.
    pub(super) fn size(&self) -> usize {
        #[cfg(test)]
        if self.probe.poses_as_large {
            return usize::MAX;
        }
        self.partitions.len()
    }

    /// The ids of all partitions.
    pub(super) fn all(&self) -> Vec<usize> {
        self.partitions.iter().map(|(id, _)| id).collect()
    }

    /// The partitions that the next review must visit, and the partitions that free memory lets
    /// continue. With `includes_all`, all partitions.
    pub(super) fn unsettled(&mut self, includes_all: bool) -> Vec<usize> {
        if includes_all {
            return self.all();
        }
        let mut ids = self.contenders();
        ids.extend(self.changes.listed(List::Review));
        ids.sort_unstable();
        ids.dedup();
        ids.retain(|id| self.partitions.contains(*id));
        ids
    }

    /// Returns the assigned partitions whose commit may have changed since the previous call, and
    /// those with staged records, in no order.
    pub fn take_uncommitted(&mut self) -> Vec<TopicPartition> {
        let mut names = Vec::new();
        self.changes.retain(List::Commit, |id| {
            let assigned = self
                .partitions
                .get(id)
                .filter(|partition| partition.assigned.tracker.is_some());
            let Some(partition) = assigned else {
                return false;
            };
            names.push(partition.name.clone());
            partition.stage.uncommitted() > 0
        });
        names
    }

    /// Lists a partition for [`take_uncommitted`](Self::take_uncommitted) again, because its commit
    /// has failed or was postponed.
    pub fn commit_again(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.changes.add_to(List::Commit, id);
        }
    }
}
