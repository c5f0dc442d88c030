//! Keeps a sink's writes below a size that times out, or that the store rejects.
//!
//! The size is halved after a write that timed out, or that failed although its halves succeeded.
//! Each success doubles it. If the doubled write fails, the next try waits for one maximum backoff.
//! A longer wait would delay the recovery if the size was not the cause.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls.

use std::time::Instant;

/// A write that has returned an error, and whose records are being written in smaller parts.
#[derive(Debug, Clone, Copy)]
struct FailedWrite {
    records: usize,
    /// The records that smaller writes have stored since.
    stored: usize,
}

/// Whether a success doubles the size.
#[derive(Debug, Clone, Copy)]
enum Growth {
    Allowed,
    /// A write of this many records has doubled the size, and no larger one has ended since.
    DoubledFrom(usize),
    /// The doubled write has failed, so the size stays until this time.
    WaitsUntil(Instant),
}

#[derive(Debug)]
pub(super) struct BatchSize {
    /// The records per write at present.
    records: usize,
    /// The records per write that the application allows.
    most: usize,
    growth: Growth,
    /// The smallest failed write whose cause is still unknown.
    failed: Option<FailedWrite>,
}

impl BatchSize {
    pub(super) const fn new(most: usize) -> Self {
        Self {
            records: most,
            most,
            growth: Growth::Allowed,
            failed: None,
        }
    }

    pub(super) const fn get(&self) -> usize {
        self.records
    }

    /// Notes that a write of `records` has timed out. If it was the doubled write, the size does
    /// not grow before `retry_at`.
    pub(super) fn timed_out(&mut self, records: usize, retry_at: Instant) {
        self.failed = None;
        self.halve(records, retry_at);
    }

    /// Notes that a write of `records` has returned an error. If it was the doubled write, the size
    /// does not grow before `retry_at`.
    pub(super) fn failed(&mut self, records: usize, retry_at: Instant) {
        if records == 1 {
            // A bad record or an outage explains the larger failure, so the size was not its cause.
            if self.failed.take().is_some() {
                self.growth = Growth::Allowed;
            }
            return;
        }
        // The size falls before the halves have succeeded, or every partition would try it too.
        if self.is_doubled(records) {
            self.halve(records, retry_at);
        }
        if self.failed.is_none_or(|failed| records < failed.records) {
            self.failed = Some(FailedWrite { records, stored: 0 });
        }
    }

    /// Notes a successful write of `records`.
    pub(super) fn stored(&mut self, records: usize, now: Instant) {
        // A write as large as the failed one shows that the size was not the cause.
        self.failed.take_if(|failed| records >= failed.records);
        if let Some(failed) = &mut self.failed {
            failed.stored += records;
        }
        match self
            .failed
            .take_if(|failed| failed.stored >= failed.records)
        {
            Some(failed) => self.halve(failed.records, now),
            None => self.double(records, now),
        }
    }

    const fn is_doubled(&self, records: usize) -> bool {
        matches!(self.growth, Growth::DoubledFrom(previous) if records > previous)
    }

    /// Lowers the size to half of a write of `records`.
    fn halve(&mut self, records: usize, retry_at: Instant) {
        let half = records.div_ceil(2);
        if self.is_doubled(records) {
            self.growth = Growth::WaitsUntil(retry_at);
        } else if half < self.records {
            // A wait concerned a larger size. It would keep the writes small after an outage.
            self.growth = Growth::Allowed;
        }
        self.records = self.records.min(half);
    }

    /// Raises the size to twice a successful write of `records`. A trickle of small writes thus
    /// does not raise it, since those show nothing about larger ones.
    fn double(&mut self, records: usize, now: Instant) {
        if matches!(self.growth, Growth::WaitsUntil(until) if now < until) {
            return;
        }
        let doubled = records.saturating_mul(2).min(self.most);
        if doubled > self.records {
            self.records = doubled;
            self.growth = Growth::DoubledFrom(records);
        } else if self.is_doubled(records) {
            self.growth = Growth::Allowed;
        }
    }
}
