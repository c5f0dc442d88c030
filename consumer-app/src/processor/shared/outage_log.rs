//! Limits the log lines for calls that return `Outage`. A pure state machine.

use std::time::{Duration, Instant};

/// The calls that are logged one by one at the beginning of an outage.
const LOGGED_CALLS: u64 = 8;
const SUMMARY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Line {
    Call,
    /// With the failed calls since the outage began.
    Summary(u64),
}

#[derive(Debug, Default)]
pub(crate) struct OutageLog {
    failed_calls: u64,
    last_failure: Option<Instant>,
    last_summary: Option<Instant>,
}

impl OutageLog {
    /// Counts a failed call, and returns the line to log for it.
    pub(crate) fn failed(&mut self, now: Instant) -> Option<Line> {
        self.failed_calls += 1;
        self.last_failure = Some(now);
        if self.failed_calls <= LOGGED_CALLS {
            return Some(Line::Call);
        }
        let is_due = |at| now >= at + SUMMARY_INTERVAL;
        self.last_summary.is_none_or(is_due).then_some(())?;
        self.last_summary = Some(now);
        Some(Line::Summary(self.failed_calls))
    }

    /// No key is failing. Returns the failed calls of an outage that ends with this. One that flickers counts as a single outage.
    pub(crate) fn end(&mut self, now: Instant) -> Option<u64> {
        let is_quiet = now >= self.last_failure? + SUMMARY_INTERVAL;
        is_quiet.then(|| std::mem::take(self).failed_calls)
    }
}
