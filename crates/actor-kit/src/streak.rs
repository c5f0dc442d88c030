//! The timer that decides when a lasting failure is reported.

use std::time::{Duration, Instant};

/// A longer period could overflow an [`Instant`].
const LONGEST_PERIOD: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A series of failures without a success between them, with the latest cause and the time of the
/// next report.
///
/// Retries hide a short failure from the application. One that lasts is reported once per period.
/// The owner decides what counts as a failure, and drops the streak on success.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Streak<E> {
    cause: E,
    began: Instant,
    last_failure: Instant,
    period: Duration,
    next_report: Instant,
}

impl<E> Streak<E> {
    /// Begins a streak. The first report is due one `period` after `began`.
    pub fn new(cause: E, began: Instant, period: Duration) -> Self {
        let period = period.min(LONGEST_PERIOD);
        Self {
            cause,
            began,
            last_failure: began,
            period,
            next_report: began + period,
        }
    }

    /// Records the latest failure. It does not move the next report.
    pub fn record(&mut self, cause: E, now: Instant) {
        self.cause = cause;
        self.last_failure = now;
    }

    /// The cause of the latest failure.
    pub const fn cause(&self) -> &E {
        &self.cause
    }

    /// When the streak began.
    pub const fn began(&self) -> Instant {
        self.began
    }

    /// When the latest failure occurred.
    pub const fn last_failure(&self) -> Instant {
        self.last_failure
    }

    /// The time from the beginning to the latest failure.
    pub fn lasted(&self) -> Duration {
        self.last_failure - self.began
    }

    /// The time between two reports.
    pub const fn period(&self) -> Duration {
        self.period
    }

    /// When the next report is due.
    pub const fn next_report(&self) -> Instant {
        self.next_report
    }

    /// Moves the next report, to escalate a failure or to leave out time that does not count.
    pub const fn report_at(&mut self, at: Instant) {
        self.next_report = at;
    }

    /// Records a report. The next one is due a period later.
    pub fn reported(&mut self, now: Instant) {
        self.next_report = now + self.period;
    }

    /// Returns whether a report is due, and if so schedules the next one.
    pub fn take_due(&mut self, now: Instant) -> bool {
        let is_due = self.next_report <= now;
        if is_due {
            self.reported(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn latest_cause_is_reported_once_per_period() {
        let start = crate::now();
        let mut streak = Streak::new("timeout", start, 10 * SECOND);
        streak.record("disconnect", start + 9 * SECOND);
        let due = [9, 10, 19, 25, 34, 35].map(|seconds| streak.take_due(start + seconds * SECOND));
        assert_eq!(due, [false, true, false, true, false, true]);
        assert_eq!(
            (*streak.cause(), streak.lasted()),
            ("disconnect", 9 * SECOND)
        );
    }

    #[test]
    fn unlimited_period_does_not_overflow() {
        let start = crate::now();
        let mut streak = Streak::new((), start, Duration::MAX);
        assert!(!streak.take_due(start + 1_000_000_000 * SECOND));
    }
}
