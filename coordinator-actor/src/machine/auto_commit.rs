//! Schedules automatic commits: one at a time, every `auto.commit.interval.ms`, and sooner after a retriable failure.

use std::time::{Duration, Instant};

/// The lower limit for `auto.commit.interval.ms`.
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

    /// Whether to start an automatic commit now. If the previous automatic commit is still pending (`is_busy`), returns
    /// false and marks the new commit as overdue, so that it starts when the previous commit ends.
    pub(super) fn is_due(&mut self, now: Instant, is_busy: bool) -> bool {
        if now < self.next {
            return false;
        }
        self.next = now + self.interval;
        self.is_overdue = is_busy;
        !is_busy
    }

    /// Records the end of an automatic commit, and returns whether the next one is overdue and must start at once.
    /// After a retriable failure, `retry` is the time of the next attempt, which commits the newest offsets.
    pub(super) fn ended(&mut self, retry: Option<Instant>) -> bool {
        if let Some(retry) = retry {
            self.next = self.next.min(retry);
        }
        std::mem::take(&mut self.is_overdue) && retry.is_none()
    }
}
