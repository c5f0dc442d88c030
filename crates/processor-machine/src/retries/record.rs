//! What is known about one record that has failed.
//!
//! A record gets a [`FailedRecord`] at its first failure, and carries it into its backoffs, its
//! queue and its calls. A record that succeeds at once never has one.
//!
//! A *slot* is the right to run one of the concurrent handler calls.

use std::time::Duration;

use super::crowding::LoneFailure;
use crate::queue::PendingRecord;

/// A record's failed calls. They outlast a copy of the record that is dropped and read again.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Attempts {
    /// The failures that count towards `max_attempts`.
    pub(super) used: u32,
    /// All failures, which set the backoff.
    pub(super) retries: u32,
    /// The number of the first failed call, for the circuit breaker; 0 if it has judged none.
    pub(super) first_call: u64,
}

#[derive(Debug, Default)]
pub(crate) struct FailedRecord {
    pub(super) attempts: Attempts,
    /// The record's part of the time for which its latest failed call held a slot.
    pub(super) slot_micros: u32,
    /// The record has failed alone, or the handler has named it as faulty.
    pub(super) is_isolated: bool,
    /// The record counts as a failing key of its topic.
    pub(super) is_in_outage: bool,
    /// The handler chose the length of the record's latest backoff.
    pub(super) has_delay: bool,
    /// Set from the record's first failure in a call of its own. It has its own allocation, because
    /// the many records of a failed batch need none.
    pub(super) alone: Option<Box<LoneFailure>>,
}

impl<T> PendingRecord<T> {
    pub(super) fn failed_mut(&mut self) -> &mut FailedRecord {
        self.failed.get_or_insert_default()
    }

    #[inline]
    pub(crate) fn attempts(&self) -> Attempts {
        let failed = self.failed.as_ref();
        failed.map_or_else(Attempts::default, |failed| failed.attempts)
    }

    /// The number of all failures, including those that have used no attempt.
    #[inline]
    pub(crate) const fn retries(&self) -> u32 {
        match &self.failed {
            Some(failed) => failed.attempts.retries,
            None => 0,
        }
    }

    /// The record's part of the time for which its latest failed call held a slot.
    pub(crate) fn slot_time(&self) -> Duration {
        let micros = self.failed.as_ref().map_or(0, |failed| failed.slot_micros);
        Duration::from_micros(micros.into())
    }

    /// Whether the record has failed alone, or the handler has named it as faulty.
    pub(crate) fn is_isolated(&self) -> bool {
        let failed = self.failed.as_ref();
        failed.is_some_and(|failed| failed.is_isolated)
    }

    /// Whether the record counts as a failing key of its topic.
    #[inline]
    pub(crate) fn is_in_outage(&self) -> bool {
        let failed = self.failed.as_ref();
        failed.is_some_and(|failed| failed.is_in_outage)
    }

    /// Whether the handler chose the length of the record's latest backoff.
    pub(crate) fn has_delay(&self) -> bool {
        self.failed.as_ref().is_some_and(|failed| failed.has_delay)
    }

    /// Notes that the record has failed alone, or that the handler has named it as faulty.
    pub(crate) fn isolate(&mut self) {
        self.failed_mut().is_isolated = true;
    }

    /// Counts a backoff, so that the next one is longer. `has_delay` says that the handler has
    /// chosen its length.
    pub(crate) fn count_backoff(&mut self, has_delay: bool) {
        let failed = self.failed_mut();
        failed.has_delay = has_delay;
        failed.attempts.retries = failed.attempts.retries.saturating_add(1);
    }

    /// Counts a backoff within the search for a batch's bad record. A whole search counts once, or
    /// the record that it finds would begin with the longest backoff.
    pub(crate) fn count_search(&mut self) {
        let failed = self.failed_mut();
        failed.has_delay = false;
        failed.attempts.retries = failed.attempts.retries.max(1);
    }

    /// Counts a failure towards `max_attempts`.
    pub(super) fn use_attempt(&mut self) {
        let attempts = &mut self.failed_mut().attempts;
        attempts.used = attempts.used.saturating_add(1);
        self.failures = attempts.used;
    }

    /// Continues with the attempts of an earlier copy of the record.
    pub(crate) fn resume(&mut self, attempts: Attempts) {
        self.failures = attempts.used;
        let failed = self.failed_mut();
        failed.attempts = attempts;
        // A record that has used an attempt is retried alone.
        failed.is_isolated = attempts.used > 0;
    }
}
