//! Lists the partitions that have changed, so that a periodic task need not visit the others.

use kafka_types::TopicPartition;

use super::Scheduler;

/// A task that has its own list.
#[derive(Debug, Clone, Copy)]
pub(super) enum List {
    /// The partitions whose next commit may differ from their latest.
    Commit,
}

const LISTS: usize = 1;

/// The lists that every change of a partition concerns.
const FOLLOWERS: [List; 1] = [List::Commit];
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
    /// Every call passes here several times, and nearly always finds its partition listed.
    #[inline]
    pub(super) fn add(&mut self, id: usize) {
        if (self.marks.get(id)).is_none_or(|marks| marks & FOLLOWER_BITS != FOLLOWER_BITS) {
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
    /// Returns the assigned partitions whose commit may have changed since the previous call, and those with staged records, in no order.
    pub fn take_uncommitted(&mut self) -> Vec<TopicPartition> {
        let mut names = Vec::new();
        self.changes.retain(List::Commit, |id| {
            let assigned = (self.partitions.get(id)).filter(|it| it.assigned.tracker.is_some());
            names.extend(assigned.map(|partition| partition.name.clone()));
            assigned.is_some_and(|partition| partition.stage.count() > 0)
        });
        names
    }

    /// Lists a partition for [`take_uncommitted`](Self::take_uncommitted) again, because its commit has failed or was postponed.
    pub fn commit_again(&mut self, name: &TopicPartition) {
        if let Some(&id) = self.by_name.get(name) {
            self.changes.add_to(List::Commit, id);
        }
    }
}
