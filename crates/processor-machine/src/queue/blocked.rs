//! The records that wait for an earlier one of their key, and which of those keys are failing.
//!
//! Such a record is *blocked*. Records are ordered by `receipt.number`, which rises with each
//! record that the scheduler receives.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use super::{OrderKey, PendingRecord};
use crate::retries::Onset;

#[derive(Debug)]
pub(super) struct Blocked<T> {
    /// The records of each key, oldest first. No list is empty.
    lists: BTreeMap<OrderKey, VecDeque<PendingRecord<T>>>,
    /// The number of records in all lists.
    records: usize,
    /// The first failure of each key that has had no success since, for as long as that key has
    /// records.
    failing: BTreeMap<OrderKey, Onset>,
    /// The number of blocked records whose keys are failing.
    behind_failures: usize,
}

impl<T> Blocked<T> {
    pub(super) const fn new() -> Self {
        Self {
            lists: BTreeMap::new(),
            records: 0,
            failing: BTreeMap::new(),
            behind_failures: 0,
        }
    }

    pub(super) const fn records(&self) -> usize {
        self.records
    }

    pub(super) const fn behind_failures(&self) -> usize {
        self.behind_failures
    }

    pub(super) fn first(&self, key: OrderKey) -> Option<&PendingRecord<T>> {
        self.lists.get(&key)?.front()
    }

    /// Finds a record. Returns its key, and the number of older records of that key.
    pub(super) fn find(
        &self,
        is_wanted: impl Fn(&PendingRecord<T>) -> bool,
    ) -> Option<(OrderKey, usize)> {
        self.lists.iter().find_map(|(key, records)| {
            let index = records.iter().position(&is_wanted)?;
            Some((*key, index))
        })
    }

    /// Adds a record to those that wait for `key`, at its place in their order.
    pub(super) fn push(&mut self, key: OrderKey, record: PendingRecord<T>) {
        self.records += 1;
        if self.failing.contains_key(&key) {
            self.behind_failures += 1;
        }
        // Many keys block only one record, and the budget does not count unused capacity.
        let records = self
            .lists
            .entry(key)
            .or_insert_with(|| VecDeque::with_capacity(1));
        let is_older = |other: &PendingRecord<T>| other.receipt.number < record.receipt.number;
        if records.back().is_none_or(is_older) {
            records.push_back(record);
        } else {
            // A record that returns from a failed call can be older than some that already wait.
            records.insert(records.partition_point(is_older), record);
        }
    }

    /// Takes the key's record that has `index` older ones.
    pub(super) fn take(&mut self, key: OrderKey, index: usize) -> Option<PendingRecord<T>> {
        let Entry::Occupied(mut entry) = self.lists.entry(key) else {
            return None;
        };
        let records = entry.get_mut();
        let record = records.remove(index)?;
        if records.is_empty() {
            entry.remove();
        } else if records.capacity() > 1 + 3 * records.len() {
            // The budget does not count unused capacity.
            records.shrink_to_fit();
        }
        self.uncount(key, 1);
        Some(record)
    }

    /// Takes all records that wait for `key`.
    pub(super) fn take_key(&mut self, key: OrderKey) -> VecDeque<PendingRecord<T>> {
        let records = self.lists.remove(&key).unwrap_or_default();
        self.uncount(key, records.len());
        records
    }

    fn uncount(&mut self, key: OrderKey, count: usize) {
        self.records -= count;
        if self.failing.contains_key(&key) {
            self.behind_failures -= count;
        }
    }

    pub(super) fn onset(&self, key: OrderKey) -> Option<Onset> {
        self.failing.get(&key).copied()
    }

    /// Counts the key as failing since `onset`.
    pub(super) fn key_failed(&mut self, key: OrderKey, onset: Onset) {
        if self.failing.insert(key, onset).is_none() {
            self.behind_failures += self.lists.get(&key).map_or(0, VecDeque::len);
        }
    }

    /// Stops counting the key as failing.
    #[inline]
    pub(super) fn forget_failure(&mut self, key: OrderKey) {
        if !self.failing.is_empty() && self.failing.remove(&key).is_some() {
            self.behind_failures -= self.lists.get(&key).map_or(0, VecDeque::len);
        }
    }

    /// The records of each key, oldest first.
    pub(super) fn lists_mut(
        &mut self,
    ) -> impl Iterator<Item = impl Iterator<Item = &mut PendingRecord<T>>> {
        self.lists.values_mut().map(VecDeque::iter_mut)
    }

    pub(super) fn into_records(self) -> impl Iterator<Item = PendingRecord<T>> {
        self.lists.into_values().flatten()
    }
}
