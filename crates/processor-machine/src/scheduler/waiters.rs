//! Indexes the full partitions that another partition's change can let continue, by freeing the pool or the overdraft.
//!
//! The first few take all that a call has freed, so visiting the rest would cost each call in proportion to their number. The index
//! is brought up to date before each use, and a call pays nothing for it.

use std::collections::BTreeSet;

use super::Scheduler;
use super::changes::List;
use super::rounds::Backlog;

/// A search for contenders ends after this many partitions that cannot continue.
const MISSES: usize = 16;

#[derive(Clone, Copy)]
enum Index {
    /// The partitions that may use the pool, the least recently served first.
    Age,
    /// The same, by the bytes that they need from it.
    Need,
    /// The partitions that could use the overdraft, the least recently served first.
    Empty,
    /// The partitions that have claimed the overdraft, in the order of their claims.
    Claim,
}

const INDEXES: usize = 4;

/// A partition's route, and its key in each [`Index`].
#[derive(Debug, Clone, Copy, Default)]
struct Entry(usize, [Option<u64>; INDEXES]);

impl Entry {
    /// A partition that is not running low has records to start, so its own changes bring it here in time.
    fn of<T>(scheduler: &Scheduler<T>, id: usize) -> Self {
        let partition = &scheduler.partitions[id];
        let assigned = &partition.assigned;
        if !partition.is_reading() || partition.is_deferred_in_backoff() {
            return Self::default();
        }
        let is_leased = assigned.backlog != Backlog::None && !assigned.is_paused;
        let reserved = scheduler.budget.reserved(partition.bytes);
        let is_waiting = is_leased || assigned.is_paused;
        let need = (partition.awaited_bytes(&scheduler.budget))
            .filter(|_| is_waiting && partition.is_running_low(&scheduler.routes))
            .map(|bytes| match bytes.saturating_sub(reserved) {
                0 => 0,
                lacking => lacking + scheduler.pool_left_by(id),
            });
        let age = need.map(|_| assigned.served);
        let empty = age.filter(|_| is_leased && partition.records() == 0);
        let claim = assigned.claim.filter(|_| is_leased);
        Self(partition.route.0, [age, need, empty, claim])
    }
}

#[derive(Debug, Default)]
pub(super) struct Waiters {
    entries: Vec<Entry>,
    /// Each element has a route, a key and a partition.
    indexes: [BTreeSet<(usize, u64, usize)>; INDEXES],
}

impl Waiters {
    fn set(&mut self, id: usize, new: Entry) {
        if self.entries.len() <= id {
            self.entries.resize(id + 1, Entry::default());
        }
        let old = std::mem::replace(&mut self.entries[id], new);
        for (at, index) in self.indexes.iter_mut().enumerate() {
            let [old, new] = [old, new].map(|Entry(route, keys)| Some((route, keys[at]?, id)));
            if old != new {
                if let Some(old) = old {
                    index.remove(&old);
                }
                index.extend(new);
            }
        }
    }

    /// The route's partitions whose key is at most `last`, in order.
    fn up_to(&self, index: Index, route: usize, last: u64) -> impl Iterator<Item = usize> {
        let range = self.indexes[index as usize].range((route, 0, 0)..=(route, last, usize::MAX));
        range.map(|(.., id)| *id)
    }

    fn need(&self, id: usize) -> u64 {
        self.entries[id].1[Index::Need as usize].unwrap_or(0)
    }
}

impl<T> Scheduler<T> {
    fn update_waiters(&mut self) {
        while let Some(id) = self.changes.pop(List::Waiters) {
            let entry = self.partitions.contains(id).then(|| Entry::of(self, id));
            self.waiters.set(id, entry.unwrap_or_default());
        }
    }

    /// The waiting partitions that the free memory of the pool suffices for, and the next one for the overdraft. Some may appear twice.
    pub(super) fn contenders(&mut self) -> Vec<usize> {
        self.update_waiters();
        let mut found = Vec::new();
        for route in (0..self.routes.len()).filter(|route| !self.routes[*route].is_stopped()) {
            // Small needs may overtake large ones, but only with the memory that the longest waiting cannot use.
            for index in [Index::Age, Index::Need] {
                let (mut pool, mut misses) = (self.budget.pool_free(), 0);
                for id in self.waiters.up_to(index, route, u64::MAX) {
                    match pool.checked_sub(self.waiters.need(id)) {
                        Some(rest) if self.wants_records(id) => {
                            found.push(id);
                            pool = rest;
                        }
                        _ if misses == MISSES => break,
                        // The route has got more turns since the partition's last change.
                        _ if !self.partitions[id].is_running_low(&self.routes) => {
                            self.changes.add_to(List::Waiters, id)
                        }
                        _ => misses += 1,
                    }
                }
            }
            if self.can_overdraw() {
                let mut empty = self.waiters.up_to(Index::Empty, route, u64::MAX);
                found.extend(empty.find(|id| self.wants_records(*id)));
            }
        }
        found
    }

    /// Partitions get the overdraft in the order of their claims, or those that keep failing could keep it from a healthy one.
    pub(super) fn claimant_before(&mut self, claim: u64) -> Option<usize> {
        self.update_waiters();
        let first = |route| {
            let mut earlier = self.waiters.up_to(Index::Claim, route, claim - 1);
            // A stopped route can have many claimants, of which only those with room in their own shares want records.
            let most = match self.routes[route].is_stopped() {
                true => MISSES,
                false => usize::MAX,
            };
            (earlier.by_ref().take(most)).find(|id| self.wants_records(*id))
        };
        let firsts = (0..self.routes.len()).filter_map(first);
        firsts.min_by_key(|id| self.partitions[*id].assigned.claim)
    }
}
