//! The order in which one partition's records may finish, while their outputs are being written
//! outside a transaction.
//!
//! No record finishes before an earlier one of its key. Suppose that the output of offset 1 is
//! rejected, that of offset 2 is written, and the processor stops. If offset 2 had finished, the
//! next owner would write only offset 1, and the key would end with its older value. The later
//! writes of the key are therefore withdrawn, and the next owner repeats those that were already
//! sent.
//!
//! The records that a sink has rejected or stored in one call are ordered in the same way.
//!
//! A *write* is the sending of one record's outputs or dead letter. A key's unfinished writes form
//! its *chain*, in which each has a *place*. A record is *recalled* if its write is withdrawn so
//! that it can be given up.

#[cfg(test)]
mod invariants;

use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasherDefault;
use std::time::{Duration, Instant};

use smallvec::{SmallVec, smallvec};

use crate::queue::{IdentityHasher, OrderKey};
use crate::state::Write;

/// The unfinished writes of a key have the [places](Write::place) from `first` up to `next`, which
/// wrap around.
#[derive(Debug)]
struct WriteChain {
    first: u32,
    next: u32,
    /// When the chain began, or last finished a record, as a [tick](Chains::tick).
    since: u32,
}

/// The chains of one partition.
#[derive(Debug, Default)]
pub(super) struct Chains {
    /// Only keys with unfinished writes have an entry.
    by_key: HashMap<OrderKey, WriteChain, BuildHasherDefault<IdentityHasher>>,
    /// The number of each written record that waits for an earlier one, by its key and place.
    /// `None` is a record that an operator has given up, and that has finished without waiting.
    ahead: BTreeMap<(OrderKey, u32), Option<u64>>,
    /// This owner finishes no record of these keys from that place on.
    abandoned: BTreeMap<OrderKey, u32>,
    /// The time from which the ticks count.
    began: Option<Instant>,
}

/// Whether `place` is at or after `from`, allowing for places that wrap around.
pub(super) const fn follows(place: u32, from: u32) -> bool {
    place.wrapping_sub(from).cast_signed() >= 0
}

impl Chains {
    /// Milliseconds that wrap around. An `Instant` would enlarge each key's entry by a third.
    #[inline]
    fn tick(&mut self, now: Instant) -> u32 {
        let began = *self.began.get_or_insert(now);
        (now - began).as_millis() as u32
    }

    #[inline]
    pub(super) fn contains(&self, key: Option<OrderKey>) -> bool {
        !self.by_key.is_empty() && key.is_some_and(|key| self.by_key.contains_key(&key))
    }

    /// Adds a write to the key's chain. Returns its place, and for how long the chain has finished
    /// no record. A recalled record passes its earlier place as `recalled`, and keeps it.
    #[inline]
    pub(super) fn link(
        &mut self,
        key: OrderKey,
        recalled: Option<u32>,
        now: Instant,
    ) -> (u32, Duration) {
        let now = self.tick(now);
        let chain = self.by_key.entry(key).or_insert(WriteChain {
            first: 0,
            next: 0,
            since: now,
        });
        let place = recalled.unwrap_or(chain.next);
        if recalled.is_none() {
            chain.next = chain.next.wrapping_add(1);
        }
        let waited = now.wrapping_sub(chain.since).cast_signed().max(0);
        (place, Duration::from_millis(waited as u64))
    }

    /// Stops counting the write at this place as written, because its record is being given up.
    pub(super) fn recall(&mut self, key: OrderKey, place: u32) {
        self.ahead.remove(&(key, place));
    }

    /// Notes that the outputs of the record with this number are written. Returns the records that
    /// can therefore finish, in order.
    #[inline]
    pub(super) fn written(
        &mut self,
        key: Option<OrderKey>,
        (number, write): (u64, Write),
        now: Instant,
    ) -> SmallVec<[u64; 1]> {
        let mut finished = smallvec![number];
        let now = self.tick(now);
        // A record without a key has no order to keep.
        let Some(key) = key else { return finished };
        let Some(chain) = self.by_key.get_mut(&key) else {
            return finished;
        };
        if chain.first != write.place {
            // An operator's skip or dead letter does not wait for the earlier records, which may be
            // the stuck ones.
            if write.is_dismissed {
                self.ahead.insert((key, write.place), None);
                return finished;
            }
            // If this record finished and an earlier write then failed, the next owner would repeat
            // only the earlier one, and the key would end with its older value.
            self.ahead.insert((key, write.place), Some(number));
            return SmallVec::new();
        }
        chain.first = chain.first.wrapping_add(1);
        chain.since = now;
        while let Some(waiting) = self.ahead.remove(&(key, chain.first)) {
            finished.extend(waiting);
            chain.first = chain.first.wrapping_add(1);
        }
        if chain.first == chain.next {
            self.by_key.remove(&key);
            // The memory budget does not count unused capacity.
            if self.by_key.capacity() > 64 + 8 * self.by_key.len() {
                self.by_key.shrink_to_fit();
            }
        }
        finished
    }

    /// Whether the key's write at `place` will never finish. A `place` of `None` stands for a new
    /// write at the end of the chain.
    #[inline]
    pub(super) fn is_abandoned(&self, key: Option<OrderKey>, place: Option<u32>) -> bool {
        let from = key.and_then(|key| self.abandoned.get(&key));
        from.is_some_and(|from| place.is_none_or(|place| follows(place, *from)))
    }

    /// Lets no write of the key finish from this place on. Returns whether there are later ones.
    pub(super) fn abandon(&mut self, key: OrderKey, place: u32) -> bool {
        self.abandoned.insert(key, place);
        self.by_key
            .get(&key)
            .is_some_and(|chain| chain.next != place.wrapping_add(1))
    }
}
