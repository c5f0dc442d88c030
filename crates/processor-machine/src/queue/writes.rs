//! The queue of a *sink*, a handler whose calls, the *writes*, store batches of records.
//!
//! A write may hold all waiting records of a key, so these are all fresh, and their number says
//! when a write is full. They take their keys when they are written. A record is blocked only once
//! a write has found its key held by another call or by a backoff.
//!
//! Later records may overtake the [suspects](super::suspects), unless they share a key with one. No
//! suspect is blocked.
//!
//! A *search* repeats the records of a failed write, the *suspects*, in smaller writes, to find the
//! one that caused the failure. A record is *fresh* if it waits for a write, *blocked* if it waits
//! for its key, and *delayed* during a backoff after which it joins a write with others.

use std::collections::BTreeSet;

use super::{Batch, Keys, OrderKey, PendingRecord, Queue, UNLIMITED};

/// What a write can still take.
#[derive(Debug)]
pub(crate) struct WriteRoom {
    /// The most records of the write, including those that it has taken.
    records: usize,
    /// The bytes that are left.
    bytes: u64,
    /// The records that the write has so far.
    taken: usize,
    /// The `batch_limit` of the write's first record. The write takes only records with the same
    /// limit, which keeps the halves of a failed write apart.
    batch_limit: Option<u32>,
}

impl WriteRoom {
    pub(crate) const fn new(records: usize, bytes: u64) -> Self {
        Self {
            records,
            bytes,
            taken: 0,
            batch_limit: None,
        }
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.taken >= self.records
    }

    /// Counts a record if it fits into the write, and returns whether it does. The first record
    /// fits whatever its size.
    #[inline]
    fn take(&mut self, batch_limit: u32, bytes: u64) -> bool {
        let first_limit = *self.batch_limit.get_or_insert(batch_limit);
        if batch_limit != first_limit {
            return false;
        }
        self.records = self.records.min(batch_limit as usize);
        // The first record that is too large ends the write, for the other partitions too.
        if self.taken > 0 && bytes > self.bytes {
            self.records = self.taken;
        }
        let fits = !self.is_full();
        if fits {
            self.taken += 1;
            self.bytes = self.bytes.saturating_sub(bytes);
        }
        fits
    }
}

/// Which records a write takes from a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pick {
    /// The oldest ones, which continues the search among the suspects.
    Oldest,
    /// The records that are not suspects.
    Unsuspected,
    /// The records that have never been written. They may have other keys than the records that
    /// keep failing.
    Untried,
}

impl Pick {
    const fn takes<T>(self, record: &PendingRecord<T>) -> bool {
        match self {
            Self::Oldest => true,
            Self::Unsuspected => !record.is_suspect(),
            Self::Untried => !record.is_suspect() && record.retries() == 0,
        }
    }
}

/// What the queue knows about the fresh and the delayed records that hold no key.
#[derive(Debug, Default)]
pub(super) struct Unclaimed {
    /// The bytes of the fresh records that are no suspects.
    bytes: u64,
    /// Every other fresh record shares a key with a suspect. Remembering this saves a scan before
    /// each write of the search.
    is_overtaking_futile: bool,
    /// The key and the number of each delayed record. Only the later records of that key wait for
    /// it.
    delayed: BTreeSet<(OrderKey, u64)>,
}

impl Unclaimed {
    pub(super) const fn add<T>(&mut self, record: &PendingRecord<T>) {
        if !record.is_suspect() {
            self.bytes += record.bytes;
            self.is_overtaking_futile = false;
        }
    }

    pub(super) const fn remove<T>(&mut self, record: &PendingRecord<T>) {
        if !record.is_suspect() {
            self.bytes -= record.bytes;
        }
    }

    /// Whether a record of `key` with a lower number is delayed.
    #[inline]
    fn has_delayed_before(&self, key: OrderKey, number: u64) -> bool {
        let earlier = (key, 0)..(key, number);
        !self.delayed.is_empty() && self.delayed.range(earlier).next().is_some()
    }
}

impl<T> Queue<T> {
    pub(crate) fn first_fresh(&self) -> Option<&PendingRecord<T>> {
        self.fresh.values().next()
    }

    /// The number and the bytes of the records that [`Pick::Unsuspected`] may find.
    pub(crate) fn unsuspected(&self) -> (usize, u64) {
        if self.suspects() > 0 && self.unclaimed.is_overtaking_futile {
            return (0, 0);
        }
        (self.fresh.len() - self.suspects(), self.unclaimed.bytes)
    }

    /// Releases the record's key, but makes the later records of that key wait until it is put back
    /// or released. Earlier ones may still be written.
    pub(super) fn delay_unclaimed(&mut self, record: &mut PendingRecord<T>) {
        self.release(record);
        record.holds_key = false;
        if let Some(key) = record.key {
            self.unclaimed.delayed.insert((key, record.receipt.number));
        }
    }

    /// Makes the blocked records of this record's key fresh again, if it has kept them waiting by
    /// holding the key or by being delayed.
    pub(super) fn unblock_after(&mut self, record: &PendingRecord<T>) {
        let Some(key) = record.key else { return };
        let delayed = &mut self.unclaimed.delayed;
        let was_blocking = record.holds_key
            || (record.is_delayed && delayed.remove(&(key, record.receipt.number)));
        if was_blocking {
            for blocked in self.blocked.take_key(key) {
                self.insert_fresh(blocked);
            }
        }
    }

    /// Takes the oldest records of `pick` that fit into the write. `size` converts a record's bytes
    /// to those that the write counts.
    pub(crate) fn pop_for_write(
        &mut self,
        pick: Pick,
        room: &mut WriteRoom,
        size: impl Fn(u64) -> u64,
    ) -> Option<Batch<T>> {
        // Each fresh record is either blocked, because its key is held elsewhere, or overtaken,
        // because the write leaves it or an earlier one of its key out, or added to the write.
        let mut records = Vec::new();
        let mut own_keys = Keys::default();
        let vacant = room.records.saturating_sub(room.taken);
        records.reserve(self.fresh.len().min(vacant));
        let mut overtaken = Vec::new();
        let mut overtaken_keys = Keys::default();
        while let Some(next) = self.first_fresh() {
            let is_own = next.key.is_some_and(|key| own_keys.contains(&key));
            let held = next.key.filter(|key| {
                (!is_own && self.held_keys.contains(key))
                    || self.unclaimed.has_delayed_before(*key, next.receipt.number)
            });
            let is_overtaken =
                !pick.takes(next) || next.key.is_some_and(|key| overtaken_keys.contains(&key));
            if held.is_none() && !is_overtaken && !room.take(next.batch_limit, size(next.bytes)) {
                break;
            }
            let Some(mut record) = self.take_fresh(0) else {
                break;
            };
            if let Some(key) = held {
                // The record that holds its key explains the failure of the write that they shared.
                record.batch_limit = UNLIMITED;
                self.block(key, record);
            } else if is_overtaken {
                overtaken_keys.extend(record.key);
                overtaken.push(record);
            } else {
                record.holds_key = match record.key {
                    None => true,
                    // Only the write's first record of a key holds that key.
                    Some(_) if is_own => false,
                    Some(key) => {
                        own_keys.insert(key);
                        self.held_keys.insert(key)
                    }
                };
                records.push(record);
            }
        }
        // All remaining fresh records were overtaken, so another such pick would find none. The
        // flag is set after they are inserted again, because an insertion clears it.
        let is_futile = pick == Pick::Unsuspected && !overtaken.is_empty() && self.fresh.len() == 0;
        for record in overtaken {
            self.insert_fresh(record);
        }
        self.unclaimed.is_overtaking_futile |= is_futile;
        if records.is_empty() {
            return None;
        }
        let first = records.remove(0);
        Some(Batch {
            first,
            rest: records,
        })
    }
}
