//! A partition's failed records, and what may end each of them.
//!
//! When failures have nearly filled a partition, it can *sacrifice* a record: the retry starts
//! early, and the record is given up if that fails too. A record's *number* gives the order of its
//! admission.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::queue::{Batch, Onset};

#[derive(Debug, Clone, Copy)]
pub(super) struct Failed {
    /// When the record's key began to fail.
    pub(super) onset: Onset,
    /// The time from which the record's end is near; `None` if its latest failure was not its own,
    /// or it is retried indefinitely.
    pub(super) ends_from: Option<Instant>,
    pub(super) status: GiveUpStatus,
}

/// Whether a record may be given up early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GiveUpStatus {
    /// The record's route gives nothing up early, or its latest failure was no ordinary error of
    /// its own.
    Protected,
    /// The record may be given up early from this time, at which its key's grace ends.
    Expendable(Instant),
    /// The record's next call is its last.
    Sacrificed,
}

#[derive(Debug, Default)]
pub(in crate::scheduler) struct Failures {
    /// The failed records, by their numbers.
    records: BTreeMap<u64, Failed>,
    /// The records that may be given up early, with the ends of their backoffs. An entry stays when
    /// its retry starts, until it is examined.
    candidates: BTreeMap<u64, Instant>,
    /// The same for the records that may still be in their grace, by the end of that.
    in_grace: BTreeMap<(Instant, u64), Instant>,
    /// How many of `records` are sacrificed.
    sacrificed: usize,
    /// The partition would make room, if a call succeeded.
    pub(in crate::scheduler) awaits_success: bool,
}

impl Failures {
    #[inline]
    pub(in crate::scheduler) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The failed records that are not sacrificed. If sacrificed ones counted, the start of each
    /// would sacrifice another.
    pub(super) fn staying(&self) -> usize {
        self.records.len() - self.sacrificed
    }

    pub(super) fn get(&self, number: u64) -> Option<Failed> {
        self.records.get(&number).copied()
    }

    pub(in crate::scheduler) fn is_sacrificed(&self, number: u64) -> bool {
        self.get(number)
            .is_some_and(|failed| failed.status == GiveUpStatus::Sacrificed)
    }

    pub(super) fn set(&mut self, number: u64, failed: Failed) {
        self.forget(number);
        if failed.status == GiveUpStatus::Sacrificed {
            self.sacrificed += 1;
        }
        self.records.insert(number, failed);
    }

    /// Forgets a record that needs no further call.
    #[inline]
    pub(in crate::scheduler) fn remove(&mut self, number: u64) {
        if !self.is_empty() {
            self.forget(number);
            // An empty map keeps its last node, which the budget does not count.
            if self.is_empty() {
                *self = Self::default();
            }
        }
    }

    fn forget(&mut self, number: u64) {
        self.candidates.remove(&number);
        match self.records.remove(&number).map(|failed| failed.status) {
            Some(GiveUpStatus::Sacrificed) => self.sacrificed -= 1,
            Some(GiveUpStatus::Expendable(from)) => {
                self.in_grace.remove(&(from, number));
            }
            Some(GiveUpStatus::Protected) | None => {}
        }
    }

    /// Notes that a failed call waits for its retry until `due`.
    pub(in crate::scheduler) fn backs_off<T>(&mut self, batch: &Batch<T>, due: Instant) {
        // A record that `is_delayed` joins a call with others after its backoff.
        if batch.len() == 1 && !batch.first.is_delayed {
            // A delay that the handler has chosen is never cut short.
            if !batch.first.has_delay() {
                self.awaits_retry(batch.first.receipt.number, due);
            }
            return;
        }
        // A record that has failed alone can join a batch again, whose failure is not its own.
        for number in batch.records().map(|record| record.receipt.number) {
            if let Some(mut failed) = self.get(number) {
                failed.ends_from = None;
                failed.status = GiveUpStatus::Protected;
                self.set(number, failed);
            }
        }
    }

    /// Notes that the record waits for a retry at `due`. Unless the record is protected, that retry
    /// may be started earlier.
    pub(in crate::scheduler) fn awaits_retry(&mut self, number: u64, due: Instant) {
        match self.get(number).map(|failed| failed.status) {
            Some(GiveUpStatus::Expendable(from)) => self.in_grace.insert((from, number), due),
            Some(GiveUpStatus::Sacrificed) => self.candidates.insert(number, due),
            Some(GiveUpStatus::Protected) | None => None,
        };
    }

    pub(super) fn has_candidates(&self) -> bool {
        !self.candidates.is_empty() || !self.in_grace.is_empty()
    }

    /// When the next record's grace ends.
    pub(super) fn next_grace_end(&self) -> Option<Instant> {
        self.in_grace.keys().next().map(|(end, _)| *end)
    }

    /// The number of the oldest record that may be given up early by `now` and `is_waiting`, and
    /// the end of its backoff. It drops the older candidates, which no longer wait.
    pub(super) fn oldest_candidate(
        &mut self,
        now: Instant,
        is_waiting: impl Fn(u64, Instant) -> bool,
    ) -> Option<(u64, Instant)> {
        for ((_, number), due) in self.in_grace.extract_if(..=(now, u64::MAX), |_, _| true) {
            self.candidates.insert(number, due);
        }
        loop {
            let (&number, &due) = self.candidates.first_key_value()?;
            if is_waiting(number, due) {
                return Some((number, due));
            }
            self.candidates.remove(&number);
        }
    }
}
