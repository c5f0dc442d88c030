//! The partitions that a commit must read, so that its cost follows their number and not that of
//! all assigned partitions.
//!
//! A partition is *settled* while the group has the offset that a commit would send for it. Only
//! the coordinator settles one, with a [`Stamp`] that it took before it read the offset. Any change
//! of that offset unsettles the partition, and makes its stamps stale.
//!
//! A partition's lock is taken before the index's. A delivery locks the index only if it is the
//! partition's first since a commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Instant;

use super::{PartitionState, SharedState};
use crate::model::CommittedOffset;

/// The assigned partitions, each with an id that no other assignment has.
#[derive(Debug, Default)]
pub(super) struct Index {
    /// The id of the latest partition that was added. Ids begin at 1.
    last_id: u64,
    states: BTreeMap<u64, Arc<PartitionState>>,
    /// The partitions that the next commit must read.
    unsettled: BTreeSet<u64>,
    /// The settled partitions that a commit must read again at some time, the earliest first.
    due: BTreeSet<(Instant, u64)>,
    /// A partition whose unchanged offset has been stored again since the last commit.
    stored_again: Option<u64>,
}

fn lock(index: &Mutex<Index>) -> MutexGuard<'_, Index> {
    index.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether commits may omit a partition, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SettledState {
    Unsettled,
    /// The offset must be committed again at this time, so that it does not expire.
    SettledUntil(Instant),
    /// The partition has no offset to renew.
    SettledUntilChange,
}

/// A partition's entry in the index.
#[derive(Debug)]
pub(super) struct Entry {
    /// The index, while the partition is in it. The reference is weak, because the index holds the
    /// partition.
    index: Weak<Mutex<Index>>,
    id: u64,
    /// The number of changes of the offset to commit.
    version: u64,
    settled: SettledState,
    /// The stored offset, if storing it was the latest change.
    stored: Option<CommittedOffset>,
}

impl Entry {
    /// The entry of a partition that has not been added to the index.
    pub(super) const UNLISTED: Self = Self {
        index: Weak::new(),
        id: 0,
        version: 0,
        settled: SettledState::Unsettled,
        stored: None,
    };

    /// Notes a change of the offset to commit, which unsettles the partition and makes its stamps
    /// stale.
    #[inline]
    pub(super) fn change(&mut self) {
        self.version += 1;
        self.stored = None;
        if self.settled != SettledState::Unsettled {
            self.set(SettledState::Unsettled);
        }
    }

    /// Notes a store of `next`. `is_known` means that this offset is already stored or committed.
    /// An idle partition stream stores its position periodically, which must not count as a change.
    pub(super) fn store(&mut self, next: CommittedOffset, is_known: bool) {
        let is_repeated = is_known && self.stored == Some(next);
        // A partition that was settled without an offset has one now, even if the store is
        // repeated.
        if !is_repeated || self.settled == SettledState::SettledUntilChange {
            self.change();
            self.stored = Some(next);
        } else if let Some(index) = self.index.upgrade() {
            // The partition stays as it is, but can serve a commit that has no other offset.
            lock(&index).stored_again = Some(self.id);
        }
    }

    /// Changes the state, and moves the partition to the matching set of the index.
    fn set(&mut self, mut state: SettledState) {
        let Some(index) = self.index.upgrade() else {
            return;
        };
        let mut index = lock(&index);
        // `SharedState::unsettled` may have removed the earlier time already, because it was due.
        if let SettledState::SettledUntil(earlier) = self.settled
            && index.due.remove(&(earlier, self.id))
        {
            // Of two overlapping commits, the one that has renewed the offset decides.
            state = match state {
                SettledState::Unsettled => SettledState::Unsettled,
                SettledState::SettledUntil(until) => SettledState::SettledUntil(until.max(earlier)),
                SettledState::SettledUntilChange => self.settled,
            };
        }
        self.settled = state;
        if state == SettledState::Unsettled {
            index.unsettled.insert(self.id);
        } else {
            index.unsettled.remove(&self.id);
        }
        if let SettledState::SettledUntil(until) = state {
            index.due.insert((until, self.id));
        }
    }

    /// Removes an unassigned partition from the index.
    pub(super) fn unlist(&mut self) {
        self.change();
        if let Some(index) = std::mem::take(&mut self.index).upgrade() {
            let mut index = lock(&index);
            index.unsettled.remove(&self.id);
            index.states.remove(&self.id);
        }
    }
}

/// A partition as it was before a commit read its offset.
#[derive(Debug)]
#[non_exhaustive]
pub struct Stamp {
    state: Arc<PartitionState>,
    /// The entry's version at that time. The stamp is stale once they differ.
    version: u64,
}

impl Stamp {
    fn new(state: Arc<PartitionState>) -> Self {
        let version = state.lock().entry.version;
        Self { state, version }
    }

    /// The partition.
    pub const fn state(&self) -> &Arc<PartitionState> {
        &self.state
    }

    /// Notes that a commit of the offset begins, which unsettles the partition until that commit
    /// settles it. If the offset is outdated, it may overwrite a newer one, whose commit must then
    /// not settle the partition.
    pub fn begin_commit(&self) {
        let entry = &mut self.state.lock().entry;
        if entry.version != self.version {
            entry.change();
        } else if entry.settled != SettledState::Unsettled {
            entry.set(SettledState::Unsettled);
        }
    }

    /// Lets commits omit the partition until it changes, and at most `until` that time, if one is
    /// given. Has no effect if the partition has changed since this stamp was taken.
    pub fn settle(&self, until: Option<Instant>) {
        let entry = &mut self.state.lock().entry;
        if entry.version == self.version {
            entry.set(until.map_or(SettledState::SettledUntilChange, SettledState::SettledUntil));
        }
    }
}

impl PartitionState {
    /// Makes the next commit read this partition, whatever the result of the commits in progress.
    #[doc(hidden)]
    pub fn unsettle(&self) {
        self.lock().entry.change();
    }
}

impl SharedState {
    /// Adds a newly assigned partition to the index, as unsettled.
    pub(super) fn list(&self, state: &Arc<PartitionState>) {
        let entry = &mut state.lock().entry;
        let mut index = lock(&self.0.index);
        index.last_id += 1;
        entry.index = Arc::downgrade(&self.0.index);
        entry.id = index.last_id;
        index.states.insert(entry.id, Arc::clone(state));
        index.unsettled.insert(entry.id);
    }

    /// Returns the assigned partitions that are not settled at `now`. The second list serves a
    /// commit that would otherwise have no offset, because only a request shows whether the member
    /// is still in the group. It has up to two partitions: the one that is due next, and one whose
    /// offset was stored again.
    #[doc(hidden)]
    pub fn unsettled(&self, now: Instant) -> (Vec<Stamp>, Vec<Stamp>) {
        let mut index = lock(&self.0.index);
        while let Some(&(until, id)) = index.due.first()
            && until <= now
        {
            index.due.pop_first();
            index.unsettled.insert(id);
        }
        let next = index.due.first().map(|(_, id)| *id);
        let stored_again = index.stored_again.take().filter(|id| Some(*id) != next);
        let state = |id: &u64| index.states.get(id).map(Arc::clone);
        let unsettled: Vec<_> = index.unsettled.iter().filter_map(state).collect();
        let others: Vec<_> = next.iter().chain(&stored_again).filter_map(state).collect();
        // A stamp takes its partition's lock, which must not be taken while the index is locked.
        drop(index);
        let stamp = |states: Vec<_>| states.into_iter().map(Stamp::new).collect();
        (stamp(unsettled), stamp(others))
    }

    /// The partitions whose revocation has begun and not ended, in no order.
    #[doc(hidden)]
    pub fn revoked(&self) -> Vec<Arc<PartitionState>> {
        self.0.revoked.values()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kafka_types::TopicPartition;

    use super::*;
    use crate::FetchEpoch;

    fn assigned(count: i32) -> SharedState {
        let shared = SharedState::default();
        for index in 0..count {
            shared.insert(Arc::new(shared.partition(TopicPartition::new("t", index))));
        }
        shared
    }

    #[test]
    fn a_commit_reads_only_the_partitions_that_have_changed_or_are_due() {
        for count in [100, 1000] {
            let (shared, now) = (assigned(count), actor_kit::now());
            let until = now + Duration::from_secs(1);
            let (all, _) = shared.unsettled(now);
            all.iter().for_each(|stamp| stamp.settle(Some(until)));
            all[7].state().give(FetchEpoch(0), 1, None);
            shared.remove(all[8].state());
            assert_eq!(shared.unsettled(now).0.len(), 1);
            assert_eq!(shared.unsettled(until).0.len(), all.len() - 1);
        }
    }

    #[test]
    fn an_outdated_offset_that_is_committed_last_keeps_the_partition_unsettled() {
        let (shared, now) = (assigned(1), actor_kit::now());
        let outdated = shared.unsettled(now).0.remove(0);
        outdated.state().give(FetchEpoch(0), 1, None);
        let current = shared.unsettled(now).0.remove(0);
        current.begin_commit();
        outdated.begin_commit();
        current.settle(None);
        outdated.settle(None);
        assert_eq!(shared.unsettled(now).0.len(), 1);
    }
}
