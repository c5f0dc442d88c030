//! The commits that wait for a result. An application that commits each record can have thousands,
//! so they are indexed by deadline and by partition, and no input visits those that it leaves
//! unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use kafka_types::TopicPartition;

use super::{Requester, Waiter, count_visit};
use crate::model::CallId;

/// Fewer commits than this are not worth a search for superseded ones.
const MIN_PRUNED: usize = 64;

/// Identifies a commit, also across its retries. Later commits have greater keys.
pub(super) type CommitKey = u64;

type ByPartition = BTreeSet<(TopicPartition, CommitKey)>;

#[derive(Debug, Default)]
pub(super) struct Waiters {
    all: BTreeMap<CommitKey, Waiter>,
    deadlines: BTreeSet<(Instant, CommitKey)>,
    manual: ByPartition,
    automatic: ByPartition,
    /// The number of periodic automatic commits.
    periodic: usize,
    /// The number of commits that the last [`prune`](Self::prune) has kept.
    kept: usize,
}

impl Waiters {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) const fn has_periodic(&self) -> bool {
        self.periodic > 0
    }

    /// Whether a manual commit waits for any partition.
    pub(super) fn has_manual(&self) -> bool {
        !self.manual.is_empty()
    }

    /// Whether a manual commit waits for this partition.
    pub(super) fn has_manual_for(&self, name: &TopicPartition) -> bool {
        keys_of(&self.manual, name).next().is_some()
    }

    /// The commits that wait for this partition.
    pub(super) fn waiting_for(&self, name: &TopicPartition) -> impl Iterator<Item = CommitKey> {
        keys_of(&self.manual, name).chain(keys_of(&self.automatic, name))
    }

    /// Whether a commit with a key below `boundary` waits for this partition.
    pub(super) fn has_before(&self, boundary: CommitKey, name: &TopicPartition) -> bool {
        [&self.manual, &self.automatic].into_iter().any(|index| {
            let oldest = keys_of(index, name).next();
            oldest.is_some_and(|key| key < boundary)
        })
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Adds a commit under a key that is not in use, such as the one that it had before its
    /// removal.
    pub(super) fn insert(&mut self, key: CommitKey, waiter: Waiter) {
        count_visit();
        let entries = waiter.partitions.iter().map(|name| (name.clone(), key));
        match self.index_of(waiter.requester) {
            // The partitions are sorted, so building a set of them takes only linear time.
            index if index.is_empty() => *index = entries.collect(),
            index => index.extend(entries),
        }
        self.deadlines.insert((waiter.deadline, key));
        if waiter.requester == Requester::Interval {
            self.periodic += 1;
        }
        self.all.insert(key, waiter);
    }

    pub(super) fn remove(&mut self, key: CommitKey) -> Option<Waiter> {
        count_visit();
        let waiter = self.all.remove(&key)?;
        for name in &waiter.partitions {
            self.index_of(waiter.requester).remove(&(name.clone(), key));
        }
        self.deadlines.remove(&(waiter.deadline, key));
        if waiter.requester == Requester::Interval {
            self.periodic -= 1;
        }
        Some(waiter)
    }

    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<Waiter> {
        let &(_, key) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.remove(key)
    }

    /// Removes and returns the abandoned calls that are superseded: another call retries the same
    /// partitions for at least as long. The search runs only when the commits have doubled, so its
    /// cost per commit is constant.
    ///
    /// Each of the `boundaries` is the first key after a lookup. A call supersedes none on the
    /// other side of a boundary, because the lookup would then have no commit to wait for.
    pub(super) fn prune(
        &mut self,
        is_abandoned: impl Fn(CallId) -> bool,
        boundaries: impl Iterator<Item = CommitKey>,
    ) -> Vec<CallId> {
        if self.all.len() < MIN_PRUNED.max(2 * self.kept) {
            return Vec::new();
        }
        let boundaries: BTreeSet<CommitKey> = boundaries.collect();
        let mut retried = BTreeSet::new();
        let mut keys = Vec::new();
        let mut calls = Vec::new();
        for &(_, key) in self.deadlines.iter().rev() {
            count_visit();
            let Some(waiter) = self.all.get(&key) else {
                continue;
            };
            let Requester::Call(call) = waiter.requester else {
                continue;
            };
            let next_lookup = boundaries.range(key + 1..).next();
            let is_superseded = !retried.insert((next_lookup, &waiter.partitions));
            if is_superseded && is_abandoned(call) {
                keys.push(key);
                calls.push(call);
            }
        }
        for key in keys {
            self.remove(key);
        }
        self.kept = self.all.len();
        calls
    }

    /// Removes all commits, the oldest first.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = (CommitKey, Waiter)> + use<> {
        std::mem::take(self)
            .all
            .into_iter()
            .inspect(|_| count_visit())
    }

    const fn index_of(&mut self, requester: Requester) -> &mut ByPartition {
        if requester.is_call() {
            &mut self.manual
        } else {
            &mut self.automatic
        }
    }
}

fn keys_of(index: &ByPartition, name: &TopicPartition) -> impl Iterator<Item = CommitKey> {
    let entries = index.range((name.clone(), CommitKey::MIN)..=(name.clone(), CommitKey::MAX));
    entries.map(|&(_, key)| key).inspect(|_| count_visit())
}
