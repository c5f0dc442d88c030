//! Keeps a sink's writes below a size that times out.

use std::time::{Duration, Instant};

/// The part of a timeout that a write should take.
const TIMEOUT_PART: f64 = 0.75;

#[derive(Debug)]
pub(in crate::scheduler) struct BatchSize {
    /// The records per write, of which the application allows `most`.
    records: usize,
    most: usize,
    /// After how long a write has last timed out, and the largest write that has succeeded since.
    timeout: Option<(Duration, usize)>,
    /// The size does not grow before this time.
    kept_until: Option<Instant>,
}

impl BatchSize {
    pub(super) const fn new(most: usize) -> Self {
        Self {
            records: most,
            most,
            timeout: None,
            kept_until: None,
        }
    }

    pub(super) const fn get(&self) -> usize {
        self.records
    }

    /// Halves the size. If only smaller writes have succeeded since the previous timeout, the size is the likely cause, as in a store
    /// that hangs above a fixed one. The next attempt at it then waits until `retry_at`.
    pub(in crate::scheduler) fn timed_out(
        &mut self,
        records: usize,
        time: Duration,
        retry_at: Instant,
    ) {
        let is_cause = (self.timeout).is_some_and(|(_, stored)| (1..records).contains(&stored));
        self.kept_until = is_cause.then_some(retry_at);
        self.records = self.records.min(records.div_ceil(2));
        self.timeout = Some((time, 0));
    }

    /// Allows the size that would have taken [`TIMEOUT_PART`], but at most twice the stored one.
    pub(super) fn stored(&mut self, records: usize, time: Duration, now: Instant) {
        let Some((timeout, stored)) = &mut self.timeout else {
            return;
        };
        *stored = records.max(*stored);
        if self.kept_until.is_none_or(|until| until <= now) {
            let growth = (TIMEOUT_PART * timeout.div_duration_f64(time)).min(2.0);
            let fitting = (records + 1).max((records as f64 * growth) as usize);
            self.records = self.records.max(fitting).min(self.most);
        }
    }
}
