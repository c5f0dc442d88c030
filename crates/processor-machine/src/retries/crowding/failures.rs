//! Counts a partition's failed records, and finds the one that may be given up early.
//!
//! When failures have nearly filled a partition, it can *sacrifice* a record: the retry starts
//! early, and the record is given up if that fails too. A record's *number* gives the order of its
//! admission.

use std::collections::BTreeMap;
use std::time::Instant;

use super::Onset;
use crate::queue::{Batch, PendingRecord};

/// What may end a record that has failed in a call of its own.
#[derive(Debug, Clone, Copy)]
pub(in crate::retries) struct LoneFailure {
    /// The partition's assignment in which the record failed.
    pub(super) assignment: u64,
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
pub(in crate::retries) struct Failures {
    /// How often the partition was revoked. The failures of earlier assignments do not count.
    pub(super) assignment: u64,
    /// The number of records that have failed alone.
    records: usize,
    /// The records that may be given up early, with the ends of their backoffs. An entry stays when
    /// its retry starts, until it is examined.
    candidates: BTreeMap<u64, Instant>,
    /// The same for the records that may still be in their grace, by the end of that.
    in_grace: BTreeMap<(Instant, u64), Instant>,
    /// How many of `records` are sacrificed.
    sacrificed: usize,
    /// The partition would make room, if a call succeeded.
    pub(super) awaits_success: bool,
}

impl Failures {
    #[inline]
    pub(super) const fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// The failed records that are not sacrificed. If sacrificed ones counted, the start of each
    /// would sacrifice another.
    pub(super) const fn staying(&self) -> usize {
        self.records - self.sacrificed
    }

    pub(super) fn get<T>(&self, record: &PendingRecord<T>) -> Option<LoneFailure> {
        let failure = **record.failed.as_ref()?.alone.as_ref()?;
        (failure.assignment == self.assignment).then_some(failure)
    }

    pub(in crate::retries) fn is_sacrificed<T>(&self, record: &PendingRecord<T>) -> bool {
        self.get(record)
            .is_some_and(|failure| failure.status == GiveUpStatus::Sacrificed)
    }

    pub(super) fn set<T>(&mut self, record: &mut PendingRecord<T>, failure: LoneFailure) {
        self.uncount(record);
        self.records += 1;
        if failure.status == GiveUpStatus::Sacrificed {
            self.sacrificed += 1;
        }
        record.failed_mut().alone = Some(Box::new(failure));
    }

    /// Forgets a failed record that needs no further call.
    pub(in crate::retries) fn remove<T>(&mut self, record: &mut PendingRecord<T>) {
        self.uncount(record);
        record.failed_mut().alone = None;
        // An empty map keeps its last node, which the budget does not count.
        if self.is_empty() {
            self.clear();
        }
    }

    /// Forgets all records, and ignores the failures that they carry.
    pub(in crate::retries) fn revoke(&mut self) {
        self.assignment += 1;
        self.clear();
    }

    fn clear(&mut self) {
        *self = Self {
            assignment: self.assignment,
            ..Self::default()
        };
    }

    fn uncount<T>(&mut self, record: &PendingRecord<T>) {
        let Some(failure) = self.get(record) else {
            return;
        };
        let number = record.receipt.number;
        self.records -= 1;
        self.candidates.remove(&number);
        match failure.status {
            GiveUpStatus::Sacrificed => self.sacrificed -= 1,
            GiveUpStatus::Expendable(from) => {
                self.in_grace.remove(&(from, number));
            }
            GiveUpStatus::Protected => {}
        }
    }

    /// Notes that a failed call waits for its retry until `due`.
    pub(in crate::retries) fn backs_off<T>(&mut self, batch: &mut Batch<T>, due: Instant) {
        // A record that `is_delayed` joins a call with others after its backoff.
        if batch.len() == 1 && !batch.first.is_delayed {
            // A delay that the handler has chosen is never cut short.
            if !batch.first.has_delay() {
                self.awaits_retry(&batch.first, due);
            }
            return;
        }
        // A record that has failed alone can join a batch again, whose failure is not its own.
        for record in batch.records_mut() {
            if let Some(mut failure) = self.get(record) {
                failure.ends_from = None;
                failure.status = GiveUpStatus::Protected;
                self.set(record, failure);
            }
        }
    }

    /// Notes that the record waits for a retry at `due`. Unless the record is protected, that retry
    /// may be started earlier.
    pub(in crate::retries) fn awaits_retry<T>(&mut self, record: &PendingRecord<T>, due: Instant) {
        let number = record.receipt.number;
        match self.get(record).map(|failure| failure.status) {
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
