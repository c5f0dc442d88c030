//! Schedules automatic commits: one at a time, every `auto.commit.interval.ms`, and sooner after a
//! retriable failure.

use std::time::{Duration, Instant};

/// The lower limit for `auto.commit.interval.ms`.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct AutoCommit {
    interval: Duration,
    next: Instant,
    /// Whether an automatic commit became due while the previous one was still pending.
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

    /// Whether to start an automatic commit now. If the previous automatic commit is still pending
    /// (`is_busy`), returns false and marks the new commit as overdue, so that it starts when the
    /// previous commit ends.
    pub(super) fn is_due(&mut self, now: Instant, is_busy: bool) -> bool {
        if now < self.next {
            return false;
        }
        self.next = now + self.interval;
        self.is_overdue = is_busy;
        !is_busy
    }

    /// Records that an automatic commit has ended. If it failed with a retriable error, `retry` is
    /// the time at which to commit again. Returns true if the next automatic commit must start at
    /// once, because it became due while this one was pending.
    pub(super) fn ended(&mut self, retry: Option<Instant>) -> bool {
        if let Some(retry) = retry {
            self.next = self.next.min(retry);
        }
        std::mem::take(&mut self.is_overdue) && retry.is_none()
    }
}
