//! The waiting records of one partition, in the order in which they may start.
//!
//! Records are ordered by their *number*, `receipt.number`, which rises with each record that the
//! scheduler receives. One record at a time *holds* a key, and the later records of that key are
//! *blocked* until it releases the key. A record is *fresh* if it may have its first attempt. A
//! *suspect* is a record of a failed call with several records, and its `batch_limit` keeps its
//! next call smaller.
//!
//! A *sink* is a handler whose calls, the *writes*, take records of several partitions. A *slot* is
//! the right to run one of the concurrent calls. A *permit* is the retry budget's consent to one
//! call that is likely to fail.
//!
//! The collections release their memory as they shrink, so a burst in one partition leaves no
//! capacity behind that the budget does not count.

mod blocked;
mod suspects;
mod writes;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::num::NonZeroU64;

use self::blocked::Blocked;
pub(crate) use self::suspects::UNLIMITED;
use self::writes::Unclaimed;
pub(crate) use self::writes::{Pick, WriteRoom};
use crate::retries::{DueRetries, FailedRecord, Onset};
use crate::segments::Receipt;
use crate::sorted::{SortedMap, shrink};

/// The hash of a record's key. Records with the same value run one after another, so a collision
/// only costs concurrency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct OrderKey(NonZeroU64);

impl OrderKey {
    /// The key with this hash, which must be hard for a producer to predict.
    pub const fn new(hash: u64) -> Self {
        Self(NonZeroU64::MIN.saturating_add(hash))
    }
}

/// Uses an [`OrderKey`] as its own hash, because it is already a keyed hash.
#[derive(Default)]
pub(crate) struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = u64::from_ne_bytes(bytes.try_into().unwrap_or_default());
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// One unfinished record.
#[derive(Debug)]
#[non_exhaustive]
pub struct PendingRecord<T> {
    /// The caller's record.
    pub record: T,
    /// The record's identity in its partition's tracker.
    pub receipt: Receipt,
    /// `None` if the record need not wait for any other.
    pub(crate) key: Option<OrderKey>,
    /// What the record counts against the budget.
    pub(crate) bytes: u64,
    /// Failures that count towards `max_attempts`. This is a copy for the caller.
    pub failures: u32,
    /// `None` until the record's first failure.
    pub(crate) failed: Option<Box<FailedRecord>>,
    /// The later records of the key wait until this one releases it. In a call with several records
    /// of a key, only one holds it.
    pub(crate) holds_key: bool,
    /// In a share group, a call has ended without finishing the record.
    pub(crate) is_failing: bool,
    /// After its backoff, the record joins a call with others. In a sink, it does not hold its key
    /// meanwhile.
    pub(crate) is_delayed: bool,
    /// The record's latest failed call was a batch of `run_batches` that timed out.
    pub(crate) has_timed_out: bool,
    /// The most records of a call that includes this record; `UNLIMITED` unless it is a suspect.
    pub(crate) batch_limit: u32,
}

impl<T> PendingRecord<T> {
    pub(crate) const fn new(
        record: T,
        receipt: Receipt,
        key: Option<OrderKey>,
        bytes: u64,
    ) -> Self {
        Self {
            record,
            receipt,
            key,
            bytes,
            failures: 0,
            failed: None,
            holds_key: false,
            is_failing: false,
            is_delayed: false,
            has_timed_out: false,
            batch_limit: UNLIMITED,
        }
    }

    /// Whether the record was in a failed call whose cause is still being searched for.
    pub(crate) const fn is_suspect(&self) -> bool {
        self.batch_limit != UNLIMITED
    }

    /// Whether the record is a suspect of a batch that has timed out.
    pub(crate) const fn is_timed_out_suspect(&self) -> bool {
        self.has_timed_out && self.is_suspect()
    }
}

/// The records of one handler call, in offset order.
#[derive(Debug)]
pub(crate) struct Batch<T> {
    pub(crate) first: PendingRecord<T>,
    pub(crate) rest: Vec<PendingRecord<T>>,
}

impl<T> Batch<T> {
    pub(crate) const fn single(first: PendingRecord<T>) -> Self {
        Self {
            first,
            rest: Vec::new(),
        }
    }

    pub(crate) const fn len(&self) -> usize {
        1 + self.rest.len()
    }

    pub(crate) fn from_records(
        records: impl IntoIterator<Item = PendingRecord<T>>,
    ) -> Option<Self> {
        let mut records = records.into_iter();
        Some(Self {
            first: records.next()?,
            rest: records.collect(),
        })
    }

    /// Separates this record from the others. The next record of its key takes the key over.
    pub(crate) fn without(self, receipt: Receipt) -> Option<(PendingRecord<T>, Option<Self>)> {
        let mut records: Vec<_> = self.into_records().collect();
        let index = records
            .iter()
            .position(|record| record.receipt == receipt)?;
        let mut record = records.remove(index);
        let mut later = records[index..].iter_mut();
        if let Some(next) = later.find(|next| record.key.is_some() && next.key == record.key) {
            next.holds_key = std::mem::take(&mut record.holds_key);
        }
        Some((record, Self::from_records(records)))
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &PendingRecord<T>> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    pub(crate) fn records_mut(&mut self) -> impl Iterator<Item = &mut PendingRecord<T>> {
        std::iter::once(&mut self.first).chain(&mut self.rest)
    }

    pub(crate) fn into_records(self) -> impl DoubleEndedIterator<Item = PendingRecord<T>> {
        std::iter::once(self.first).chain(self.rest)
    }
}

/// How a route's records become calls, which decides when a record takes its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dispatch {
    /// A call has one record, which takes its key only when it is next.
    Single,
    /// A call has records of one partition. It chooses among the first records of all keys, so
    /// records take their keys on arrival.
    Batch,
    /// All records of a key are fresh, so that one of a sink's [writes] can take them together.
    Sink,
}

/// One partition's waiting records. Running records and those in a backoff are kept elsewhere, but
/// may hold their keys here.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// Records that may have their first attempt, by their numbers.
    fresh: SortedMap<PendingRecord<T>>,
    /// The fresh suspects of batches that have timed out. They are not among `fresh`, so that the
    /// other records can pass them while they are held.
    timed_out: SortedMap<PendingRecord<T>>,
    /// See [`hold_timed_out`](Self::hold_timed_out).
    is_timed_out_held: bool,
    /// The newest records, whose keys have yet to be examined. Examining them late lets calls that
    /// follow each other find no key held.
    arrived: VecDeque<PendingRecord<T>>,
    /// Failed calls whose backoff has ended.
    retries: DueRetries<T>,
    blocked: Blocked<T>,
    /// Keys with a record that is ready, running or in backoff.
    held_keys: Keys,
    dispatch: Dispatch,
    /// What a sink needs to know about the records that have not taken their keys.
    unclaimed: Unclaimed,
    /// The fresh and the blocked records that are [suspects](PendingRecord::is_suspect).
    suspects: usize,
    /// The number of the latest record that [`examine`](Self::examine) has made fresh.
    examined: Option<u64>,
    /// Flips with each [`pop_alternating`](Self::pop_alternating).
    is_arrivals_turn: bool,
}

type Keys = HashSet<OrderKey, BuildHasherDefault<IdentityHasher>>;

impl<T> Queue<T> {
    pub(crate) fn new(dispatch: Dispatch) -> Self {
        Self {
            fresh: SortedMap::new(),
            timed_out: SortedMap::new(),
            is_timed_out_held: false,
            arrived: VecDeque::new(),
            retries: DueRetries::new(),
            blocked: Blocked::new(),
            held_keys: Keys::default(),
            dispatch,
            unclaimed: Unclaimed::default(),
            suspects: 0,
            examined: None,
            is_arrivals_turn: false,
        }
    }

    pub(crate) const fn has_retry(&self) -> bool {
        self.retries.records() > 0
    }

    /// The records that are ready for their first attempt, or have yet to be
    /// [examined](Self::examine).
    pub(crate) fn fresh(&self) -> usize {
        let ready = self.fresh.len() + self.arrived.len();
        if self.may_start_timed_out() {
            ready + self.timed_out.len()
        } else {
            ready
        }
    }

    pub(crate) fn len(&self) -> usize {
        let fresh = self.fresh.len() + self.timed_out.len() + self.arrived.len();
        fresh + self.retries.records() + self.blocked.records()
    }

    /// Adds a record that the scheduler has just received.
    #[inline]
    pub(crate) fn arrive(&mut self, record: PendingRecord<T>) {
        match self.dispatch {
            Dispatch::Single => self.arrived.push_back(record),
            Dispatch::Batch | Dispatch::Sink => self.push(record),
        }
    }

    /// Lets the records that have arrived take their keys, until `wanted` records are certain to be
    /// fresh.
    #[inline]
    pub(crate) fn examine(&mut self, wanted: usize) {
        while self.fresh.len() < wanted
            && let Some(record) = self.next_arrived()
        {
            self.examined = Some(record.receipt.number);
            self.make_ready(record);
        }
    }

    /// Takes the oldest arrived record whose key is free, and blocks the arrived records before it.
    #[inline]
    fn next_arrived(&mut self) -> Option<PendingRecord<T>> {
        shrink(&mut self.arrived);
        loop {
            let mut record = self.arrived.pop_front()?;
            if let Some(key) = record.key
                && !self.held_keys.insert(key)
            {
                self.block(key, record);
                continue;
            }
            record.holds_key = true;
            return Some(record);
        }
    }

    /// Takes the oldest record that can start.
    #[inline]
    pub(crate) fn pop_single(&mut self) -> Option<Batch<T>> {
        match self.fresh.len() {
            0 => self.next_arrived().map(Batch::single),
            _ => self.pop_nth(0),
        }
    }

    /// Like [`pop_single`](Self::pop_single), but every second record is the next one whose key was
    /// free, if there is any. Under a rate limit, one key's backlog would otherwise get all calls.
    pub(crate) fn pop_alternating(&mut self) -> Option<Batch<T>> {
        self.is_arrivals_turn = !self.is_arrivals_turn;
        if !self.is_arrivals_turn {
            return self.pop_single();
        }
        // `examine` may already have moved the next such record to the end of the fresh ones.
        let newest = self.fresh.values().next_back();
        let is_newest_an_arrival = newest.map(|record| record.receipt.number) == self.examined;
        let arrival = if is_newest_an_arrival {
            self.take_fresh(self.fresh.len().saturating_sub(1))
        } else {
            self.next_arrived()
        };
        arrival.map(Batch::single).or_else(|| self.pop_single())
    }

    /// Adds a record that does not hold its key. It takes the key, or is blocked if another record
    /// holds it. A sink's record does neither before a write takes it.
    pub(crate) fn push(&mut self, record: PendingRecord<T>) {
        if self.dispatch == Dispatch::Sink {
            self.insert_fresh(record);
        } else if let Some(key) = record.key
            && !self.held_keys.insert(key)
        {
            self.block(key, record);
        } else {
            self.make_ready(record);
        }
    }

    fn block(&mut self, key: OrderKey, record: PendingRecord<T>) {
        if record.is_suspect() {
            self.suspects += 1;
        }
        self.blocked.push(key, record);
    }

    /// Takes the key's blocked record that has `index` older ones.
    fn take_blocked(&mut self, key: OrderKey, index: usize) -> Option<PendingRecord<T>> {
        let record = self.blocked.take(key, index)?;
        if record.is_suspect() {
            self.suspects -= 1;
        }
        Some(record)
    }

    /// The records that wait for a key which is failing.
    pub(crate) const fn behind_failures(&self) -> usize {
        self.blocked.behind_failures()
    }

    /// Since when the record's key has been failing; `None` if it is not, or the record has no key.
    pub(crate) fn onset(&self, record: &PendingRecord<T>) -> Option<Onset> {
        self.blocked.onset(record.key?)
    }

    /// Counts the record's key as failing since `onset`.
    pub(crate) fn key_failed(&mut self, record: &PendingRecord<T>, onset: Onset) {
        if let Some(key) = record.key {
            self.blocked.key_failed(key, onset);
        }
    }

    /// Stops counting the record's key as failing.
    #[inline]
    pub(crate) fn forget_failure(&mut self, record: &PendingRecord<T>) {
        if let Some(key) = record.key {
            self.blocked.forget_failure(key);
        }
    }

    fn make_ready(&mut self, mut record: PendingRecord<T>) {
        record.holds_key = true;
        self.insert_fresh(record);
    }

    /// Adds a fresh record, and counts it. `take_fresh` is the reverse.
    fn insert_fresh(&mut self, record: PendingRecord<T>) {
        if record.is_suspect() {
            self.suspects += 1;
            if record.has_timed_out {
                return self.timed_out.insert(record.receipt.number, record);
            }
        }
        // Only a sink has fresh records that hold no key.
        if !record.holds_key {
            self.unclaimed.add(&record);
        }
        self.fresh.insert(record.receipt.number, record);
    }

    pub(crate) fn push_retry(&mut self, batch: Batch<T>) {
        self.retries.push(batch);
    }

    /// Makes this call the next retry, which needs no permit. The scheduler does so to make room in
    /// a partition that failures have filled. There is one such call at a time.
    pub(crate) fn hurry(&mut self, batch: Batch<T>) {
        self.retries.hurry(batch);
    }

    pub(crate) fn hurried_retry(&self) -> Option<Receipt> {
        self.retries.hurried()
    }

    /// The retry whose first record has this number.
    pub(crate) fn retry_of(&self, number: u64) -> Option<&Batch<T>> {
        self.retries.get(number)
    }

    /// Takes the retry whose first record has this number.
    pub(crate) fn take_retry(&mut self, number: u64) -> Option<Batch<T>> {
        self.retries.take(number)
    }

    pub(crate) fn next_retry(&self) -> Option<&PendingRecord<T>> {
        Some(&self.retries.calls().next()?.first)
    }

    /// What the next retry counts for when partitions share the retry budget.
    pub(crate) fn next_retry_cost(&self) -> u64 {
        self.retries.next_cost()
    }

    /// The records of the next retry. Up to `most` records with `is_delayed` are retried together.
    pub(crate) fn next_retries(&self, most: usize) -> impl Iterator<Item = &PendingRecord<T>> {
        let batches = self.retries.calls().take(most);
        let delayed = batches.take_while(|batch| batch.first.is_delayed).count();
        self.retries
            .calls()
            .take(delayed.max(1))
            .flat_map(Batch::records)
    }

    /// Takes the waiting call that has this record. This takes linear time.
    pub(crate) fn take_containing(&mut self, receipt: Receipt) -> Option<Batch<T>> {
        // Afterwards each record is fresh, blocked or in a retry.
        self.examine(usize::MAX);
        let is_wanted = |record: &PendingRecord<T>| record.receipt == receipt;
        let retry = self
            .retries
            .calls()
            .find(|batch| batch.records().any(is_wanted));
        if let Some(number) = retry.map(|batch| batch.first.receipt.number) {
            return self.retries.take(number);
        }
        let index = self.fresh.values().position(is_wanted);
        if let Some(index) = index {
            return self.pop_nth(index);
        }
        let index = self.timed_out.values().position(is_wanted);
        if let Some(index) = index {
            return self.take_timed_out(index).map(Batch::single);
        }
        let (key, index) = self.blocked.find(is_wanted)?;
        self.take_blocked(key, index).map(Batch::single)
    }

    #[inline]
    fn take_fresh(&mut self, index: usize) -> Option<PendingRecord<T>> {
        let record = self.fresh.remove_nth(index)?;
        if record.is_suspect() {
            self.suspects -= 1;
        }
        if !record.holds_key {
            self.unclaimed.remove(&record);
        }
        Some(record)
    }

    pub(crate) fn pop_retry(&mut self) -> Option<Batch<T>> {
        self.retries.pop()
    }

    /// The record that was admitted first among the retries.
    pub(crate) fn oldest_retry(&self) -> Option<Receipt> {
        self.retries.oldest()
    }

    /// Takes the call of the [`oldest_retry`](Self::oldest_retry).
    pub(crate) fn pop_oldest_retry(&mut self) -> Option<Batch<T>> {
        self.retries.take(self.retries.oldest()?.number)
    }

    /// Takes the fresh record that has `index` older ones.
    pub(crate) fn pop_nth(&mut self, index: usize) -> Option<Batch<T>> {
        self.take_fresh(index).map(Batch::single)
    }

    /// Takes the oldest fresh record, and others that may follow it in a batch of `size`, oldest
    /// first. They all have the same `batch_limit`, which keeps the halves of a failed call apart.
    ///
    /// The suspects of batches that have timed out go first, unless they are held.
    pub(crate) fn pop_fresh(&mut self, size: usize) -> Option<Batch<T>> {
        if self.may_start_timed_out() {
            self.pop_batch(size, Self::first_timed_out, Self::take_timed_out)
        } else {
            self.pop_batch(size, Self::first_fresh, Self::take_fresh)
        }
    }

    /// Implements `pop_fresh` for one list of fresh records, which `first_of` and `take` access.
    #[inline]
    fn pop_batch(
        &mut self,
        size: usize,
        first_of: impl Fn(&Self) -> Option<&PendingRecord<T>>,
        take: impl Fn(&mut Self, usize) -> Option<PendingRecord<T>>,
    ) -> Option<Batch<T>> {
        let first = take(self, 0)?;
        let limit = first.batch_limit;
        let mut rest: Vec<PendingRecord<T>> = Vec::new();
        // The next record of each key in the batch.
        let mut successors = BTreeMap::new();
        while rest.len() + 1 < size.min(limit as usize) {
            if let Some(key) = rest.last().unwrap_or(&first).key
                && let Some(next) = self.blocked.first(key)
                && next.batch_limit == limit
            {
                successors.insert(next.receipt.number, key);
            }
            // The batch continues with the older of the first fresh record and the first successor.
            // A blocked record may join, because the record that holds its key is in this batch.
            let oldest = successors.keys().next().copied().unwrap_or(u64::MAX);
            let next = match first_of(self) {
                Some(fresh) if fresh.receipt.number < oldest && fresh.batch_limit == limit => {
                    take(self, 0)
                }
                _ => successors
                    .pop_first()
                    .and_then(|(_, key)| self.take_blocked(key, 0)),
            };
            let Some(next) = next else { break };
            rest.push(next);
        }
        Some(Batch { first, rest })
    }

    /// Passes the key of a record that has left the queue to the next record of that key, or frees
    /// the key if there is none.
    pub(crate) fn release(&mut self, record: &PendingRecord<T>) {
        // A write can take all records of a key, so in a sink they all become fresh again.
        if self.dispatch == Dispatch::Sink && (record.holds_key || record.is_delayed) {
            self.unblock_after(record);
        }
        if !record.holds_key {
            return;
        }
        let Some(key) = record.key else {
            return;
        };
        if let Some(next) = self.take_blocked(key, 0) {
            self.make_ready(next);
        } else {
            self.blocked.forget_failure(key);
            self.held_keys.remove(&key);
            // The budget does not count unused capacity.
            if self.held_keys.capacity() > 64 + 8 * self.held_keys.len() {
                self.held_keys.shrink_to_fit();
            }
        }
    }

    /// Removes all waiting records. Their keys stay held until they are released.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = PendingRecord<T>> + use<T> {
        let mut old = std::mem::replace(self, Self::new(self.dispatch));
        self.held_keys = old.held_keys;
        std::iter::from_fn(move || old.fresh.remove_nth(0))
            .chain(std::iter::from_fn(move || old.timed_out.remove_nth(0)))
            .chain(old.arrived)
            .chain(old.retries.into_calls().flat_map(Batch::into_records))
            .chain(old.blocked.into_records())
    }
}
