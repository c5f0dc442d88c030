//! The failed calls of one partition whose backoff has ended, in the order of their retries.
//!
//! The retry budget pays by slot time, so the calls share it by slot time too, as flows do in a
//! fair queue. A retry of 20 ms then passes most of those that hang for 10 s. Each retry that
//! starts moves the others closer to the front, so none waits for good.
//!
//! A *slot* is the right to run one of the concurrent handler calls, and a call's *slot time* is
//! how long it held one. The *retry budget* limits the slot time of all retries. A *probe* is a
//! call that tests whether an outage has ended.

use std::collections::BTreeMap;

use crate::queue::Batch;
use crate::segments::Receipt;

/// The first retry after an ordinary error counts for this fraction of its time. Most errors pass
/// at once, whereas a record that has failed twice is likely to fail again. The records of an
/// outage keep their order, so that the probes reach all of them.
const FIRST_RETRY_PARTS: u64 = 16;

/// A position in a fair queue. The lowest is served first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// The queue's progress when the entry joined, plus its cost.
    finish: u64,
    /// Orders the entries of equal `finish` by their arrival.
    ticket: u64,
    /// The slot time that the entry counts for, in microseconds.
    cost: u64,
}

impl Rank {
    /// Precedes every rank that `Ranks::join` returns.
    pub(super) const FIRST: Self = Self {
        finish: 0,
        ticket: 0,
        cost: 0,
    };
    /// Follows every rank that `Ranks::join` returns.
    pub(super) const LAST: Self = Self {
        finish: u64::MAX,
        ticket: u64::MAX,
        cost: 0,
    };
}

/// Ranks the entries of a fair queue. Entries of equal cost keep the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Ranks {
    /// The cost that each entry would have been served, if all were served at once.
    progress: u64,
    /// The number of entries that have joined so far.
    tickets: u64,
}

impl Ranks {
    /// Returns the rank of a new entry with this cost.
    pub(super) const fn join(&mut self, cost: u64) -> Rank {
        self.tickets += 1;
        Rank {
            finish: self.progress.saturating_add(cost),
            ticket: self.tickets,
            cost,
        }
    }

    /// Whether an entry of this cost would precede `rank` if it joined now.
    pub(super) const fn would_precede(&self, cost: u64, rank: Rank) -> bool {
        self.progress.saturating_add(cost) < rank.finish
    }

    /// Advances the progress when the first of this many `entries`, which has `rank`, is served.
    pub(super) fn serve(&mut self, rank: Rank, entries: usize) {
        let shared = self.progress + rank.cost.div_ceil(entries as u64);
        // Many long retries can have the same finish. If the progress reached that, a short one
        // would have to wait for all of them.
        self.progress = self.progress.max(shared.min(rank.finish - rank.cost / 2));
    }
}

impl<T> Batch<T> {
    /// The time for which the batch's latest call held a slot.
    fn slot_micros(&self) -> u64 {
        self.first.slot_time().as_micros() as u64 * self.len() as u64
    }
}

#[derive(Debug)]
pub(crate) struct DueRetries<T> {
    calls: BTreeMap<Rank, Batch<T>>,
    /// The rank of each call, by the number of its first record.
    by_age: BTreeMap<u64, Rank>,
    /// The number of records in all calls.
    records: usize,
    ranks: Ranks,
}

impl<T> DueRetries<T> {
    pub(crate) fn new() -> Self {
        Self {
            calls: BTreeMap::new(),
            by_age: BTreeMap::new(),
            records: 0,
            ranks: Ranks::default(),
        }
    }

    pub(crate) const fn records(&self) -> usize {
        self.records
    }

    /// The failed calls, in the order of their retries.
    pub(crate) fn calls(&self) -> impl Iterator<Item = &Batch<T>> {
        self.calls.values()
    }

    pub(crate) fn into_calls(self) -> impl Iterator<Item = Batch<T>> {
        self.calls.into_values()
    }

    pub(crate) fn next_cost(&self) -> u64 {
        self.calls.keys().next().map_or(0, |rank| rank.cost)
    }

    /// The record that was admitted first.
    pub(crate) fn oldest(&self) -> Option<Receipt> {
        let rank = self.by_age.values().next()?;
        Some(self.calls.get(rank)?.first.receipt)
    }

    /// The call whose first record has this number.
    pub(crate) fn get(&self, number: u64) -> Option<&Batch<T>> {
        self.calls.get(self.by_age.get(&number)?)
    }

    /// Queues a call whose backoff has ended. Its retry is expected to take as long as its failure.
    pub(crate) fn push(&mut self, batch: Batch<T>) {
        let cost = if batch.first.retries() <= 1 && !batch.first.is_in_outage() {
            batch.slot_micros() / FIRST_RETRY_PARTS
        } else {
            batch.slot_micros()
        };
        let rank = self.ranks.join(cost);
        self.insert(rank, batch);
    }

    /// Queues a call ahead of all others. There can be only one such call at a time.
    pub(crate) fn hurry(&mut self, batch: Batch<T>) {
        assert!(self.hurried().is_none(), "it would replace another call");
        self.insert(Rank::FIRST, batch);
    }

    /// The first record of the call that was passed to `hurry`, while it is queued.
    pub(crate) fn hurried(&self) -> Option<Receipt> {
        Some(self.calls.get(&Rank::FIRST)?.first.receipt)
    }

    fn insert(&mut self, rank: Rank, batch: Batch<T>) {
        self.records += batch.len();
        self.by_age.insert(batch.first.receipt.number, rank);
        self.calls.insert(rank, batch);
    }

    /// Takes the next retry, and moves the others closer to the front.
    pub(crate) fn pop(&mut self) -> Option<Batch<T>> {
        let (&rank, next) = self.calls.first_key_value()?;
        self.ranks.serve(rank, self.calls.len());
        self.take(next.first.receipt.number)
    }

    /// Takes the call whose first record has this number.
    pub(crate) fn take(&mut self, number: u64) -> Option<Batch<T>> {
        let rank = self.by_age.remove(&number)?;
        let batch = self.calls.remove(&rank)?;
        self.records -= batch.len();
        // An empty map keeps its last node, which the budget does not count.
        if self.records == 0 {
            *self = Self::new();
        }
        Some(batch)
    }
}
