//! Limits the log lines for calls that return `Outage`. A pure state machine.

use std::time::{Duration, Instant};

/// The calls that are logged one by one at the beginning of an outage.
const LOGGED_CALLS: u64 = 8;
/// The shortest time between two summaries, and the time without a failure that ends an outage.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Line {
    /// The line for this one call.
    Call,
    /// A summary, with the number of failed calls since the outage began.
    Summary(u64),
}

#[derive(Debug, Default)]
pub(crate) struct OutageLog {
    /// The calls that have failed since the outage began.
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
        if self
            .last_summary
            .is_some_and(|last| now < last + SUMMARY_INTERVAL)
        {
            return None;
        }
        self.last_summary = Some(now);
        Some(Line::Summary(self.failed_calls))
    }

    /// Ends the outage and returns its number of failed calls, unless a call has failed recently.
    /// An outage that flickers thus counts as one. The caller must have checked that no key is
    /// failing.
    pub(crate) fn end(&mut self, now: Instant) -> Option<u64> {
        let last_failure = self.last_failure?;
        if now < last_failure + SUMMARY_INTERVAL {
            return None;
        }
        let failed_calls = self.failed_calls;
        *self = Self::default();
        Some(failed_calls)
    }
}
