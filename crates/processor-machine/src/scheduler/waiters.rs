//! Indexes the full partitions that another partition's change can let continue, by freeing the
//! pool or the overdraft.
//!
//! The first few take all that a call has freed, so visiting the rest would cost each call in
//! proportion to their number. The index is brought up to date before each use, and a call pays
//! nothing for it.
//!
//! The *overdraft* is the one record that the processor may hold beyond its memory budget. Each
//! partition has a *share* of the memory budget, and the *pool* is the memory that any partition
//! may use beyond its share. A *route* is a set of partitions that share a handler and its limits.
//! A partition's *lease* is its fetched records that the consumer has ready to deliver. A partition
//! is *running low* if it has too few records to keep its handler busy, and only then may it use
//! the pool. A partition was last *served* when it last took records.

use super::Scheduler;
use super::changes::List;
use super::rounds::Backlog;
use crate::index::Index;

/// A search for contenders ends after this many partitions that cannot continue.
const MISSES: usize = 16;

#[derive(Clone, Copy)]
enum WaiterOrder {
    /// The partitions that may use the pool, the least recently served first.
    Age,
    /// The partitions that may use the pool, by the bytes that they need from it.
    Need,
    /// The partitions that could use the overdraft, the least recently served first.
    Empty,
    /// The partitions that have claimed the overdraft, in the order of their claims.
    Claim,
}

/// One index per [`WaiterOrder`]. Each key begins with the partition's route.
#[derive(Debug, Default)]
pub(super) struct Waiters([Index<(usize, u64)>; 4]);

impl Waiters {
    /// The route's partitions whose key is at most `last`, in order.
    fn up_to(&self, order: WaiterOrder, route: usize, last: u64) -> impl Iterator<Item = usize> {
        let range = ((route, 0), 0)..=((route, last), usize::MAX);
        self.0[order as usize].range(range).map(|(_, id)| *id)
    }

    /// The free bytes that the pool must have for the partition to continue.
    fn need(&self, id: usize) -> u64 {
        self.0[WaiterOrder::Need as usize]
            .key(id)
            .map_or(0, |key| key.1)
    }
}

impl<T> Scheduler<T> {
    /// The partition's key in each [`WaiterOrder`]. A partition that is not running low has records
    /// to start, so its own changes list it in time. Returns `None` if the partition has been
    /// removed, or would take no records even if it had room.
    fn waiter_keys(&self, id: usize) -> Option<[Option<(usize, u64)>; 4]> {
        let partition = self.partitions.get(id)?;
        if !partition.is_reading() || partition.is_deferred_in_backoff() {
            return None;
        }
        let assigned = &partition.assigned;
        let is_leased = assigned.backlog != Backlog::None && !assigned.is_paused;
        let reserved = self.budget.reserved(partition.bytes);
        let is_waiting = is_leased || assigned.is_paused;
        let key = |value| Some((partition.route.0, value));
        let mut keys = [None; 4];
        if let Some(bytes) = partition.awaited_bytes(&self.budget)
            && is_waiting
            && partition.is_running_low(&self.routes)
        {
            // What the share lacks comes from the pool, which must also keep the part that this
            // partition has to leave to others.
            let need = match bytes.saturating_sub(reserved) {
                0 => 0,
                lacking => lacking + self.pool_left_by(id),
            };
            keys[WaiterOrder::Age as usize] = key(assigned.served);
            keys[WaiterOrder::Need as usize] = key(need);
            if is_leased && partition.records() == 0 {
                keys[WaiterOrder::Empty as usize] = key(assigned.served);
            }
        }
        if is_leased && let Some(claim) = assigned.claim {
            keys[WaiterOrder::Claim as usize] = key(claim);
        }
        Some(keys)
    }

    /// Computes the keys of the partitions that have changed since the previous use.
    fn update_waiters(&mut self) {
        while let Some(id) = self.changes.pop(List::Waiters) {
            let keys = self.waiter_keys(id).unwrap_or_default();
            for (index, key) in self.waiters.0.iter_mut().zip(keys) {
                index.set(id, key);
            }
        }
    }

    /// The waiting partitions that the free memory of the pool suffices for, and the next one for
    /// the overdraft. Some may appear twice.
    pub(super) fn contenders(&mut self) -> Vec<usize> {
        self.update_waiters();
        let mut found = Vec::new();
        for route in (0..self.routes.len()).filter(|route| !self.routes[*route].is_stopped()) {
            // Small needs may overtake large ones, but only with the memory that the longest
            // waiting cannot use.
            for order in [WaiterOrder::Age, WaiterOrder::Need] {
                let mut pool = self.budget.pool_free();
                let mut misses = 0;
                for id in self.waiters.up_to(order, route, u64::MAX) {
                    match pool.checked_sub(self.waiters.need(id)) {
                        Some(rest) if self.wants_records(id) => {
                            found.push(id);
                            pool = rest;
                        }
                        _ if misses == MISSES => break,
                        // More partitions have claimed the route's slots since this one's last
                        // change, so its entry is outdated.
                        _ if !self.partitions[id].is_running_low(&self.routes) => {
                            self.changes.add_to(List::Waiters, id)
                        }
                        _ => misses += 1,
                    }
                }
            }
            if self.can_overdraw() {
                let mut empty = self.waiters.up_to(WaiterOrder::Empty, route, u64::MAX);
                found.extend(empty.find(|id| self.wants_records(*id)));
            }
        }
        found
    }

    /// The first partition that wants records and has claimed the overdraft before `claim`.
    /// Partitions get the overdraft in the order of their claims, or those that keep failing could
    /// keep it from a healthy one.
    pub(super) fn claimant_before(&mut self, claim: u64) -> Option<usize> {
        self.update_waiters();
        let first = |route| {
            let earlier = self.waiters.up_to(WaiterOrder::Claim, route, claim - 1);
            // A stopped route can have many claimants, of which only those with room in their own
            // shares want records.
            let most = if self.routes[route].is_stopped() {
                MISSES
            } else {
                usize::MAX
            };
            earlier.take(most).find(|id| self.wants_records(*id))
        };
        let firsts = (0..self.routes.len()).filter_map(first);
        firsts.min_by_key(|id| self.partitions[*id].assigned.claim)
    }
}
