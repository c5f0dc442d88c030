//! Carries results to receipts, and counts the failures that a flush has yet to report.
//!
//! A *receipt* is the future of one record's result. A *set* is records that were admitted
//! together, and whose receipts share one *promise*. Sets have ascending ids, so an id also marks a
//! point in the order of the records. A *run* is a part of a set whose records are consecutive in
//! one batch, and get one result.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use super::lock;
use crate::machine::{CallId, Indices};
use crate::{Cause, FailedRecord, Failure, Outcome, Written};

/// The failures of admitted records that no receipt has returned.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    pub not_written: u64,
    pub unknown: u64,
    /// The first failure that was counted.
    pub first: Option<Failure>,
}

impl Tally {
    const fn count_of(&mut self, outcome: Outcome) -> &mut u64 {
        match outcome {
            Outcome::NotWritten => &mut self.not_written,
            Outcome::Unknown => &mut self.unknown,
        }
    }

    fn add(&mut self, later: &Self) {
        self.not_written += later.not_written;
        self.unknown += later.unknown;
        if self.first.is_none() {
            self.first = later.first.clone();
        }
    }
}

/// A position among the sets: the point up to which a sender has reported failures, or at which a
/// flush will end.
#[derive(Default)]
struct Mark {
    /// The number of senders and flushes that need this position.
    holders: usize,
    /// The failures in the sets from this mark to the next.
    tally: Tally,
}

/// The failures that a flush may still have to report. They are summed between marks, so the size
/// follows the number of senders and pending flushes, however many records fail.
pub(crate) struct Unreported {
    marks: BTreeMap<CallId, Mark>,
    /// The furthest that any sender has reported. A new sender begins there.
    frontier: CallId,
}

impl Unreported {
    pub(super) fn new() -> Self {
        let mut new = Self {
            marks: BTreeMap::new(),
            frontier: CallId(0),
        };
        new.hold_frontier();
        new
    }

    /// Adds a holder to the mark at the frontier, and returns its position.
    pub(super) fn hold_frontier(&mut self) -> CallId {
        self.hold(self.frontier)
    }

    /// Adds a holder to the mark at `at`, and returns `at`. A tally cannot be divided, so `at` must
    /// be held already, or follow every set so far.
    pub(super) fn hold(&mut self, at: CallId) -> CallId {
        self.marks.entry(at).or_default().holders += 1;
        at
    }

    /// Removes a holder. A mark without holders is merged into the one before it.
    pub(super) fn release(&mut self, at: CallId) {
        let Some(mark) = self.marks.get_mut(&at) else {
            return;
        };
        mark.holders -= 1;
        if mark.holders == 0
            && let Some(mark) = self.marks.remove(&at)
            && let Some(earlier) = self.tally_of(at)
        {
            earlier.add(&mark.tally);
        }
    }

    /// Returns the failures in `range`, whose ends must be held. The sender's `cursor` and the
    /// frontier move past them, unless they are further already.
    pub(super) fn report(&mut self, cursor: &mut CallId, range: Range<CallId>) -> Tally {
        let mut tally = Tally::default();
        for (_, mark) in self.marks.range(range.clone()) {
            tally.add(&mark.tally);
        }
        let former_cursor = *cursor;
        let former_frontier = self.frontier;
        let end = range.end.max(former_cursor);
        // The new marks are held before the former ones are released, because they may be the same.
        *cursor = self.hold(end);
        self.frontier = self.hold(end.max(former_frontier));
        self.release(former_cursor);
        self.release(former_frontier);
        tally
    }

    /// The failures that no sender has reported.
    pub(super) fn rest(&self) -> Tally {
        let mut tally = Tally::default();
        for (_, mark) in self.marks.range(self.frontier..) {
            tally.add(&mark.tally);
        }
        tally
    }

    pub(super) fn clear(&mut self) {
        for mark in self.marks.values_mut() {
            mark.tally = Tally::default();
        }
    }

    pub(super) fn add(&mut self, set: CallId, failure: &Failure, count: u64) {
        if let Some(tally) = self.tally_of(set) {
            *tally.count_of(failure.outcome) += count;
            tally.first.get_or_insert_with(|| failure.clone());
        }
    }

    /// Adds failures whose sets are not known.
    pub(super) fn add_to_all(&mut self, failure: &Failure, count: u64) {
        for set in Vec::from_iter(self.marks.keys().copied()) {
            self.add(set, failure, count);
        }
    }

    /// Subtracts a failure that a receipt has returned, so that no flush reports it again.
    fn returned(&mut self, set: CallId, outcome: Outcome) {
        if let Some(tally) = self.tally_of(set) {
            let count = tally.count_of(outcome);
            *count = count.saturating_sub(1);
            if tally.not_written + tally.unknown == 0 {
                tally.first = None;
            }
        }
    }

    /// The tally of the last mark at or before `set`.
    fn tally_of(&mut self, set: CallId) -> Option<&mut Tally> {
        let (_, mark) = self.marks.range_mut(..=set).next_back()?;
        Some(&mut mark.tally)
    }
}

/// The results of one set.
struct SetResults {
    set: CallId,
    topic: Arc<str>,
    unreported: Arc<Mutex<Unreported>>,
    state: Mutex<ReceiptState>,
}

/// The result of a run: the place of its first record, or else its failure and its first record.
type Stored = Result<Written, (Arc<Failure>, Option<FailedRecord>)>;

#[derive(Default)]
struct ReceiptState {
    /// The results so far, each with the indices of its records in the set.
    runs: Vec<(Indices, Stored)>,
    /// For each record, the index of the only entry of `runs` that can contain it. For the records
    /// beyond the end of this list, that index is 0.
    entries: Vec<u32>,
    /// For each record, the task that waits for its receipt.
    wakers: Vec<Option<Waker>>,
    /// No further result will come.
    is_final: bool,
}

impl ReceiptState {
    /// Stores the result of the records at `indices`.
    fn insert(&mut self, indices: Indices, result: Stored) {
        let entry = self.runs.len() as u32;
        if entry == 0 {
            // Nearly every set gets one result.
            self.runs.reserve_exact(1);
        } else {
            let length = self.entries.len().max(indices.last() + 1);
            self.entries.resize(length, 0);
            for index in indices.iter() {
                self.entries[index] = entry;
            }
        }
        self.runs.push((indices, result));
    }

    /// The result of a record's run, and how many records precede it there.
    fn find(&self, index: usize) -> Option<(usize, &Stored)> {
        let entry = self.entries.get(index).copied().unwrap_or(0);
        let (indices, result) = self.runs.get(entry as usize)?;
        Some((indices.position(index)?, result))
    }
}

/// The writer's side of a set's results.
pub(crate) struct Promise(Arc<SetResults>);

impl Promise {
    pub(super) fn new(set: CallId, topic: &Arc<str>, unreported: &Arc<Mutex<Unreported>>) -> Self {
        Self(Arc::new(SetResults {
            set,
            topic: Arc::clone(topic),
            unreported: Arc::clone(unreported),
            state: Mutex::default(),
        }))
    }

    /// The receipt of the set's record at `index`, whose own timestamp is `timestamp`.
    pub(crate) fn receipt(&self, index: usize, timestamp: i64) -> Receipt {
        Receipt {
            results: Arc::clone(&self.0),
            index,
            timestamp,
            has_returned: false,
        }
    }

    /// Whether the application still holds a receipt of this set.
    pub(crate) fn has_receipts(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Stores the result of the records at `indices`, and adds the tasks that wait for them to
    /// `woken`.
    pub(super) fn fulfil(&self, indices: Indices, result: Stored, woken: &mut Vec<Waker>) {
        if !self.has_receipts() {
            return;
        }
        let mut state = lock(&self.0.state);
        let waiting = state.wakers.len();
        for index in indices.iter().take_while(|index| *index < waiting) {
            woken.extend(state.wakers[index].take());
        }
        state.insert(indices, result);
    }
}

impl std::fmt::Debug for Promise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.set.fmt(f)
    }
}

/// Only a panic drops a promise while a receipt still waits.
impl Drop for Promise {
    fn drop(&mut self) {
        if self.has_receipts() {
            let mut state = lock(&self.0.state);
            state.is_final = true;
            let wakers = std::mem::take(&mut state.wakers);
            drop(state);
            for waker in wakers.into_iter().flatten() {
                waker.wake();
            }
        }
    }
}

/// The future of one record's result.
pub struct Receipt {
    results: Arc<SetResults>,
    /// The index of the record in its set.
    index: usize,
    /// The record's own timestamp, which is reported unless the broker has set another.
    timestamp: i64,
    /// Whether the failure has been returned, and subtracted from those that a flush reports.
    has_returned: bool,
}

impl Receipt {
    /// The record's topic.
    pub fn topic(&self) -> Arc<str> {
        Arc::clone(&self.results.topic)
    }
}

impl Future for Receipt {
    type Output = Result<Written, Failure>;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let own = self.get_mut();
        let results = &own.results;
        let index = own.index;
        let mut state = lock(&results.state);
        let failure = match state.find(index) {
            Some((skipped, Ok(first))) => {
                let mut written = first.advanced(skipped);
                // The broker reports a timestamp only for a topic with `LogAppendTime`.
                if written.timestamp < 0 {
                    written.timestamp = own.timestamp;
                }
                return Poll::Ready(Ok(written));
            }
            Some((skipped, Err((failure, first)))) => Failure {
                record: first.as_ref().map(|first| first.advanced(skipped)),
                ..Failure::clone(failure)
            },
            // A panic has dropped the record without a result.
            None if state.is_final => Failure::new(&results.topic, Cause::Closed, Outcome::Unknown),
            None => {
                if state.wakers.len() <= index {
                    state.wakers.resize(index + 1, None);
                }
                state.wakers[index] = Some(task.waker().clone());
                return Poll::Pending;
            }
        };
        drop(state);
        if !own.has_returned {
            own.has_returned = true;
            lock(&results.unreported).returned(results.set, failure.outcome);
        }
        Poll::Ready(Err(failure))
    }
}
