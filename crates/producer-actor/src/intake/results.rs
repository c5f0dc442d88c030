//! Carries results to receipts, and counts the failures that a flush has yet to report.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use super::lock;
use crate::machine::CallId;
use crate::{Failure, Outcome, Written};

/// Failures that no receipt has returned.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    pub not_written: u64,
    pub unknown: u64,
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
        self.first = self.first.take().or_else(|| later.first.clone());
    }
}

/// A point up to which some sender has reported, or at which a flush will end, with the failures from there to the next mark.
#[derive(Default)]
struct Mark {
    holders: usize,
    tally: Tally,
}

/// Its size follows the number of senders and pending flushes, however many records fail.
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

    pub(super) fn hold_frontier(&mut self) -> CallId {
        self.hold(self.frontier)
    }

    /// `at` must be held already, or follow every parcel so far.
    pub(super) fn hold(&mut self, at: CallId) -> CallId {
        self.marks.entry(at).or_default().holders += 1;
        at
    }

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

    /// Returns the failures in `range`, whose ends must be held, and moves the cursor past them.
    pub(super) fn report(&mut self, cursor: &mut CallId, range: Range<CallId>) -> Tally {
        let (mut tally, end) = (Tally::default(), range.end.max(*cursor));
        self.marks
            .range(range)
            .for_each(|(_, mark)| tally.add(&mark.tally));
        let former = [*cursor, self.frontier];
        (*cursor, self.frontier) = (self.hold(end), self.hold(end.max(self.frontier)));
        former.into_iter().for_each(|at| self.release(at));
        tally
    }

    /// The failures that no sender has reported.
    pub(super) fn rest(&self) -> Tally {
        let mut tally = Tally::default();
        self.marks
            .range(self.frontier..)
            .for_each(|(_, mark)| tally.add(&mark.tally));
        tally
    }

    pub(super) fn clear(&mut self) {
        self.marks
            .values_mut()
            .for_each(|mark| mark.tally = Tally::default());
    }

    pub(super) fn add(&mut self, parcel: CallId, failure: &Failure, count: usize) {
        if let Some(tally) = self.tally_of(parcel) {
            *tally.count_of(failure.outcome) += count as u64;
            tally.first.get_or_insert_with(|| failure.clone());
        }
    }

    fn returned(&mut self, parcel: CallId, outcome: Outcome) {
        if let Some(tally) = self.tally_of(parcel) {
            *tally.count_of(outcome) = tally.count_of(outcome).saturating_sub(1);
            tally
                .first
                .take_if(|_| tally.not_written + tally.unknown == 0);
        }
    }

    fn tally_of(&mut self, parcel: CallId) -> Option<&mut Tally> {
        Some(&mut self.marks.range_mut(..=parcel).next_back()?.1.tally)
    }
}

/// The results of one parcel.
pub(super) struct Results {
    parcel: CallId,
    unreported: Arc<Mutex<Unreported>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Ranges of records, ascending. A success has the place of its first record.
    ranges: Vec<(Range<usize>, Result<Written, Failure>)>,
    /// By record.
    wakers: Vec<Option<Waker>>,
}

fn advanced(result: &Result<Written, Failure>, records: usize) -> Result<Written, Failure> {
    result.clone().map(|first| Written {
        offset: first
            .offset
            .and_then(|offset| offset.checked_add(records as i64)),
        ..first
    })
}

impl State {
    fn get(&self, index: usize) -> Option<Result<Written, Failure>> {
        let (range, result) = self
            .ranges
            .get(self.ranges.partition_point(|(range, _)| range.end <= index))?;
        Some(advanced(result, index.checked_sub(range.start)?))
    }
}

impl Results {
    pub(super) fn new(parcel: CallId, unreported: &Arc<Mutex<Unreported>>) -> Arc<Self> {
        Arc::new(Self {
            parcel,
            unreported: Arc::clone(unreported),
            state: Mutex::default(),
        })
    }

    pub(super) fn receipt(self: &Arc<Self>, index: usize) -> Receipt {
        Receipt {
            results: Arc::clone(self),
            index,
            has_returned: false,
        }
    }

    pub(super) fn publish(
        &self,
        indices: &[usize],
        result: &Result<Written, Failure>,
        woken: &mut Vec<Waker>,
    ) {
        let (mut state, mut before) = (lock(&self.state), 0);
        for run in indices.chunk_by(|one, next| one + 1 == *next) {
            let at = state
                .ranges
                .partition_point(|(range, _)| range.start < run[0]);
            state
                .ranges
                .insert(at, (run[0]..run[0] + run.len(), advanced(result, before)));
            woken.extend(
                state
                    .wakers
                    .iter_mut()
                    .skip(run[0])
                    .take(run.len())
                    .filter_map(Option::take),
            );
            before += run.len();
        }
    }

    /// Those of the first `count` records that have no result.
    pub(super) fn missing(&self, count: usize) -> VecDeque<usize> {
        let state = lock(&self.state);
        (0..count)
            .filter(|index| state.get(*index).is_none())
            .collect()
    }
}

/// The future of one record's result.
pub struct Receipt {
    results: Arc<Results>,
    index: usize,
    has_returned: bool,
}

impl Future for Receipt {
    type Output = Result<Written, Failure>;

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let Self {
            results,
            index,
            has_returned,
        } = self.get_mut();
        let mut state = lock(&results.state);
        let Some(result) = state.get(*index) else {
            if state.wakers.len() <= *index {
                state.wakers.resize(*index + 1, None);
            }
            state.wakers[*index] = Some(task.waker().clone());
            return Poll::Pending;
        };
        drop(state);
        if let (Err(failure), false) = (&result, std::mem::replace(has_returned, true)) {
            lock(&results.unreported).returned(results.parcel, failure.outcome);
        }
        Poll::Ready(result)
    }
}
