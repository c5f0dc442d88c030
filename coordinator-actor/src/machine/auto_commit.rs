//! Schedules automatic commits: one at a time, every `auto.commit.interval.ms`, and sooner after a retriable failure.

use std::time::{Duration, Instant};

/// The lower limit for the configured interval.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct AutoCommit {
    interval: Duration,
    next: Instant,
    /// A commit became due while the previous one was still pending.
    is_overdue: bool,
}

impl AutoCommit {
    pub(super) fn new(interval: Duration, now: Instant) -> Self {
        let interval = interval.max(SHORTEST_INTERVAL);
        Self {
            interval,
            next: now + interval,
            is_overdue: false,
        }
    }

    pub(super) const fn due(&self) -> Instant {
        self.next
    }

    /// Whether to start a commit now. If the previous one is still pending (`is_busy`), the new one becomes overdue
    /// instead.
    pub(super) fn is_due(&mut self, now: Instant, is_busy: bool) -> bool {
        if now < self.next {
            return false;
        }
        self.next = now + self.interval;
        self.is_overdue = is_busy;
        !is_busy
    }

    /// Records the end of a commit, and returns whether the next one is overdue. After a retriable failure, `retry` is
    /// the time of the next attempt, which uses the newest offsets.
    pub(super) fn ended(&mut self, retry: Option<Instant>) -> bool {
        if let Some(retry) = retry {
            self.next = self.next.min(retry);
        }
        std::mem::take(&mut self.is_overdue) && retry.is_none()
    }
}
