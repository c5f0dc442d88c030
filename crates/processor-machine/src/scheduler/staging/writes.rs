//! One partition's records whose outputs are being written outside a transaction, and the order in which they may finish.
//!
//! No record finishes before an earlier one of its key. Suppose that the output of offset 1 is rejected, that of offset 2 is written,
//! and the processor stops. If offset 2 had finished, the next owner would write only offset 1, and the key would end with its older
//! value. The later writes of the key are therefore withdrawn, and the next owner repeats those that were already sent.

use std::collections::{HashMap, VecDeque};
use std::hash::BuildHasherDefault;
use std::time::Instant;

use super::recent_topics::Topics;
use crate::queue::{Identity, OrderKey, PendingRecord};
use crate::scheduler::Finish;
use crate::sorted::SortedMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Writing {
        topics: Topics,
        /// The [`Ticket::write`](producer_actor::Ticket::write) of its outputs.
        write: u32,
        unacknowledged: u32,
    },
    /// It waits for the earlier records of its key.
    Written,
    /// An operator has interrupted its dead letter, and is about to withdraw it.
    Interrupted,
}

#[derive(Debug)]
pub(super) struct Write<T> {
    pub(super) job: PendingRecord<T>,
    pub(super) state: State,
    pub(super) how: Finish,
    /// An operator has given the record up. That does not wait for earlier records, which may be the stuck ones.
    pub(super) is_dismissed: bool,
    /// What the write adds to the record's memory.
    pub(super) bytes: u64,
    pub(super) began: Instant,
}

/// The unfinished records of a key that have begun a write. One that is recalled to be given up keeps its place.
#[derive(Debug)]
pub(super) struct Chain {
    /// Their sequence numbers, ascending. There is at least one.
    records: VecDeque<u64>,
    /// The oldest one's write began no earlier.
    pub(super) since: Instant,
    /// Those that wait in [`State::Written`] are among this many first ones. While it is 0, a finish need not look at the next.
    written: usize,
    /// This owner finishes no record of the key from this sequence number on.
    abandoned_from: u64,
}

impl Chain {
    pub(super) fn contains(&self, sequence: u64) -> bool {
        self.records.binary_search(&sequence).is_ok()
    }

    /// Whether the record is in the chain, or follows one that is.
    pub(super) fn orders(&self, sequence: u64) -> bool {
        self.records[0] <= sequence
    }

    pub(super) const fn is_abandoned(&self, sequence: u64) -> bool {
        self.abandoned_from <= sequence
    }
}

#[derive(Debug)]
pub(in crate::scheduler) struct Writes<T> {
    /// By sequence number. After a rewind, one offset can name several records.
    records: SortedMap<u64, Write<T>>,
    chains: HashMap<OrderKey, Chain, BuildHasherDefault<Identity>>,
}

impl<T> Default for Writes<T> {
    fn default() -> Self {
        Self {
            records: SortedMap::default(),
            chains: HashMap::default(),
        }
    }
}

impl<T> Writes<T> {
    pub(in crate::scheduler) fn len(&self) -> usize {
        self.records.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Write<T>> {
        self.records.iter().map(|(_, write)| write)
    }

    pub(super) fn get_mut(&mut self, sequence: u64) -> Option<&mut Write<T>> {
        self.records.get_mut(sequence)
    }

    #[inline]
    pub(super) fn chain(&self, job: &PendingRecord<T>) -> Option<&Chain> {
        self.chains
            .get(&job.key.filter(|_| !self.chains.is_empty())?)
    }

    /// Makes the later records of the key wait for this one.
    pub(super) fn link(&mut self, key: OrderKey, sequence: u64, now: Instant) {
        let chain = self.chains.entry(key).or_insert_with(|| Chain {
            // Most keys have only one write at a time.
            records: VecDeque::with_capacity(1),
            since: now,
            written: 0,
            abandoned_from: u64::MAX,
        });
        if chain.records.back().is_none_or(|last| *last < sequence) {
            chain.records.push_back(sequence);
        } else if let Err(index) = chain.records.binary_search(&sequence) {
            chain.records.insert(index, sequence);
            chain.written += 1;
        }
    }

    pub(super) fn insert(&mut self, write: Write<T>) {
        self.records.insert(write.job.sequence, write);
    }

    /// Removes a record that has not finished, and leaves its place in its chain.
    pub(super) fn recall(&mut self, sequence: u64) -> Option<Write<T>> {
        self.records.remove(sequence)
    }

    /// Removes a record that has just been written, unless it must wait. Also returns the next one of its key if that may have waited.
    pub(super) fn finish(&mut self, sequence: u64) -> Option<(Write<T>, Option<u64>)> {
        let write = (self.records.get(sequence)).filter(|it| it.state == State::Written)?;
        let key = write.job.key;
        let Some((key, chain)) = key.and_then(|key| Some((key, self.chains.get_mut(&key)?))) else {
            return Some((self.records.remove(sequence)?, None));
        };
        if chain.records[0] == sequence {
            chain.records.pop_front();
            (chain.since, chain.written) = (write.began, chain.written.saturating_sub(1));
        } else if write.is_dismissed {
            chain.records.retain(|other| *other != sequence);
        } else {
            chain.written = chain.records.len();
            return None;
        }
        let next = chain.records.front().copied().filter(|_| chain.written > 0);
        if chain.records.is_empty() {
            self.chains.remove(&key);
            if self.chains.capacity() > 64 + 8 * self.chains.len() {
                self.chains.shrink_to_fit();
            }
        } else if chain.records.capacity() > 4 * chain.records.len() {
            chain.records.shrink_to_fit();
        }
        Some((self.records.remove(sequence)?, next))
    }

    /// Lets neither the record nor a later one of its key finish. Returns those that were not abandoned before.
    pub(super) fn abandon_from(&mut self, job: &PendingRecord<T>) -> Vec<u64> {
        let Some(chain) = job.key.and_then(|key| self.chains.get_mut(&key)) else {
            return Vec::new();
        };
        let added = job.sequence..chain.abandoned_from;
        chain.abandoned_from = chain.abandoned_from.min(job.sequence);
        Vec::from_iter(
            chain
                .records
                .iter()
                .copied()
                .filter(|it| added.contains(it)),
        )
    }

    /// Like [`abandon_from`](Self::abandon_from), for all records.
    pub(super) fn abandon_all(&mut self) -> Vec<u64> {
        (self.chains.values_mut()).for_each(|chain| chain.abandoned_from = 0);
        Vec::from_iter(self.records.iter().map(|(sequence, _)| *sequence))
    }

    /// Checks that no written record waits needlessly, and returns the memory of all records.
    #[cfg(test)]
    pub(in crate::scheduler) fn recount(&self) -> u64 {
        for Write { job, state, .. } in self.iter() {
            let place = (self.chain(job)).map(|it| (it.records.binary_search(&job.sequence), it));
            let (place, written) = place.map_or((0, 0), |(at, it)| (at.unwrap(), it.written));
            assert!(*state != State::Written || (1..written).contains(&place));
        }
        self.iter().map(|write| write.job.bytes).sum()
    }
}
