//! Keeps a sink's writes below a size that times out, or that the store rejects.
//!
//! A timeout halves the size, and successful writes raise it again. A store can be fast up to some
//! size and hang above it, so after a repeated timeout the halved size stays for one maximum
//! backoff. A longer time would delay the recovery if the size was not the cause.
//!
//! An ordinary error can also mean that a write was too large. A short outage looks the same, so
//! the sink keeps a size only after two searches that find no bad record, with no larger write
//! succeeding in between.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. A
//! *search* repeats the records of a failed write in smaller writes, to find the one that caused
//! the failure.

use std::time::{Duration, Instant};

/// The part of a timeout that a write should take.
const TIMEOUT_PART: f64 = 0.75;

/// A failed write that may have been too large. It was not if a record fails alone, or if a write
/// of its size succeeds.
#[derive(Debug, Clone, Copy)]
struct Doubt {
    records: usize,
    /// The records that smaller writes have stored since.
    stored: usize,
    /// When the write's size may be tried again, should it be the cause.
    retry_at: Instant,
}

#[derive(Debug)]
pub(in crate::scheduler) struct BatchSize {
    /// The records per write at present.
    records: usize,
    /// The records per write that the application allows.
    most: usize,
    /// After how long a write has last timed out.
    timeout: Option<Duration>,
    /// The largest write that has succeeded since a write last timed out, or failed without a bad
    /// record. It is `None` before the first such failure, and 0 until a write succeeds after a
    /// timeout.
    largest: Option<usize>,
    /// The smallest write of the current search that has failed.
    doubt: Option<Doubt>,
    /// The size does not grow before this time.
    kept_until: Option<Instant>,
}

impl BatchSize {
    pub(super) const fn new(most: usize) -> Self {
        Self {
            records: most,
            most,
            timeout: None,
            largest: None,
            doubt: None,
            kept_until: None,
        }
    }

    pub(super) const fn get(&self) -> usize {
        self.records
    }

    /// The largest write that has succeeded since the previous unexplained failure, if `records`
    /// are more. Their number is then the likely cause of this failure, as in a store with a fixed
    /// limit.
    fn limit_below(&self, records: usize) -> Option<usize> {
        self.largest
            .filter(|largest| (1..records).contains(largest))
    }

    /// Notes that a write of `records` has timed out after `time`, and lowers the size to at most
    /// half of that write.
    pub(in crate::scheduler) fn timed_out(
        &mut self,
        records: usize,
        time: Duration,
        retry_at: Instant,
    ) {
        // If only smaller writes have succeeded since the previous failure, the size is the likely
        // cause, so it must not grow again before `retry_at`.
        self.kept_until = self.limit_below(records).map(|_| retry_at);
        self.records = self.records.min(records.div_ceil(2));
        self.timeout = Some(time);
        // The next failure is judged only by the writes that follow this timeout.
        self.largest = Some(0);
        self.doubt = None;
    }

    /// Notes a write of `records` that has returned an error, which a bad record or a passing
    /// outage would cause too. If its size turns out to be the cause, the size does not grow before
    /// `retry_at`.
    pub(in crate::scheduler) fn failed(&mut self, records: usize, retry_at: Instant) {
        if records == 1 {
            // The search has found a bad record, or an outage. Either explains its larger failures,
            // which have thus shown no limit.
            if self.doubt.take().is_some() {
                self.kept_until = None;
            }
        } else if let Some(limit) = self.limit_below(records)
            && self.records < self.most
        {
            // An attempt at a larger size has failed. Until a search had confirmed that, each
            // partition would fail at it too.
            self.keep(limit, records, retry_at);
        } else if self.doubt.is_none_or(|doubt| records < doubt.records) {
            // This is the smallest write of the search that has failed so far.
            self.doubt = Some(Doubt {
                records,
                stored: 0,
                retry_at,
            });
        }
    }

    /// Keeps the size at `limit` until that time. A trickle of small writes shows nothing about
    /// larger ones, so the size is at least half of the one that has `failed`.
    fn keep(&mut self, limit: usize, failed: usize, until: Instant) {
        self.records = self.records.min(limit.max(failed / 2));
        self.kept_until = Some(until);
    }

    /// Notes a successful write of `records` that took `time`. Unless the size is being kept, this
    /// allows twice as many records. After a timeout, it allows at most as many as would have taken
    /// `TIMEOUT_PART` of it, but always one more than this write had.
    pub(super) fn stored(&mut self, records: usize, time: Duration, now: Instant) {
        self.largest = self.largest.map(|largest| largest.max(records));
        self.review_doubt(records);
        if self.kept_until.is_none_or(|until| until <= now) {
            let in_time = |timeout: Duration| TIMEOUT_PART * timeout.div_duration_f64(time);
            let growth = self.timeout.map_or(2.0, in_time).min(2.0);
            let fitting = (records + 1).max((records as f64 * growth) as usize);
            self.records = self.records.max(fitting).min(self.most);
        }
    }

    /// Counts a successful write against the doubted one. The search has found no bad record once
    /// smaller writes have stored as many records as the failed one had.
    fn review_doubt(&mut self, stored: usize) {
        let Some(mut doubt) = self.doubt.take() else {
            return;
        };
        // A write of the same size has succeeded, so the size was not the cause.
        if stored >= doubt.records {
            return;
        }
        doubt.stored += stored;
        if doubt.stored < doubt.records {
            self.doubt = Some(doubt);
        } else if let Some(limit) = self.limit_below(doubt.records) {
            // This is the second failure without a bad record, and no write as large has succeeded
            // in between, so the size is the likely cause.
            self.keep(limit, doubt.records, doubt.retry_at);
        } else {
            // One such search also follows a short outage, after which the backlog needs full
            // batches.
            self.largest = Some(stored);
            self.kept_until = None;
        }
    }
}
