//! Shares two times between the reader and the coordinator actor, in atomics instead of messages.
//! The reader writes that of the last poll, and the actor writes the end of the member's session.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::model::LastPoll;

/// The bit of the stored poll time that is set during a poll.
const POLLING_BIT: u64 = 1;

/// The time of the last poll, for enforcing `max.poll.interval.ms`. The reader and the coordinator
/// actor share it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct PollClock(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The instant from which the stored poll time is measured.
    start: Instant,
    /// Nanoseconds since `start`, shifted left by one. The lowest bit is set during a poll, and the
    /// time is then that poll's deadline.
    word: AtomicU64,
    /// Nanoseconds from `start` until the session ends, unless the coordinator renews it.
    session_end: AtomicU64,
}

impl PollClock {
    /// Creates a clock that counts `now` as the last poll.
    pub fn new(now: Instant) -> Self {
        Self(Arc::new(Inner {
            start: now,
            word: AtomicU64::new(0),
            session_end: AtomicU64::new(u64::MAX),
        }))
    }

    /// Records the start of a poll, which lasts until the returned guard is dropped. If the
    /// application hangs and stops driving the future, the poll counts as having ended at
    /// `deadline`.
    pub fn enter(&self, now: Instant, deadline: Instant) -> Polling {
        let polling = Polling {
            clock: self.clone(),
            at: now,
            waits: false,
        };
        self.set(deadline, true);
        polling
    }

    /// Records that the current poll is about to call the rebalance listener. During a poll,
    /// `max.poll.interval.ms` normally counts from the poll's deadline. If that deadline has
    /// passed, it counts from `now` instead, so that the listener gets the whole interval.
    pub fn calls(&self, now: Instant) {
        if matches!(self.last(), LastPoll::Until(until) if until < now) {
            self.set(now, true);
        }
    }

    pub(crate) fn last(&self) -> LastPoll {
        let word = self.0.word.load(Ordering::Acquire);
        let at = self.0.start + Duration::from_nanos(word >> 1);
        if word & POLLING_BIT != 0 {
            LastPoll::Until(at)
        } else {
            LastPoll::At(at)
        }
    }

    /// Whether the group may have removed the member by `now`, because no response has shown a
    /// renewal of its session.
    #[doc(hidden)]
    #[inline]
    pub fn has_session_ended(&self, now: Instant) -> bool {
        let end = self.0.session_end.load(Ordering::SeqCst);
        end < u64::MAX && end <= self.nanos(now)
    }

    /// `None` stands for a consumer without a session. Returns whether a poll may be waiting for
    /// this change.
    pub(crate) fn set_session_end(&self, end: Option<Instant>) -> bool {
        let new = end.map_or(u64::MAX, |end| self.nanos(end));
        let old = self.0.session_end.swap(new, Ordering::SeqCst);
        // The clock is read after the swap, so it is not behind that of a poll which has seen the
        // old value.
        old < new && old <= self.nanos(actor_kit::now())
    }

    fn set(&self, at: Instant, is_polling: bool) {
        let mut word = self.nanos(at) << 1;
        if is_polling {
            word |= POLLING_BIT;
        }
        self.0.word.store(word, Ordering::Release);
    }

    /// The time is capped to fit into 63 bits, which hold 292 years in nanoseconds.
    #[inline]
    fn nanos(&self, at: Instant) -> u64 {
        let since = at.saturating_duration_since(self.0.start).as_nanos();
        u64::try_from(since).unwrap_or(u64::MAX).min(u64::MAX >> 1)
    }
}

/// The guard of a poll in progress. Dropping it records the end of the poll.
#[derive(Debug)]
pub struct Polling {
    clock: PollClock,
    at: Instant,
    waits: bool,
}

impl Polling {
    /// Records that the poll is about to wait. If the poll is cancelled during the wait, this guard
    /// reads the clock to get the poll's end time.
    pub const fn waits(&mut self) {
        self.waits = true;
    }

    /// Records that the poll has resumed at `now` after waiting. Unless the poll waits again, `now`
    /// is also recorded as its end time, which saves reading the clock when it returns.
    #[doc(alias = "resumed")]
    pub const fn goes_on(&mut self, now: Instant) {
        self.at = now;
        self.waits = false;
    }
}

impl Drop for Polling {
    fn drop(&mut self) {
        // Reading the clock in every poll would be costly, so the end time is normally the time
        // that the poll last supplied. The clock is read only if the poll was cancelled while it
        // waited.
        let end = if self.waits {
            actor_kit::now()
        } else {
            self.at
        };
        self.clock.set(end, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_poll_time_is_the_deadline_of_a_running_poll_or_the_end_of_a_finished_one() {
        let start = actor_kit::now();
        let clock = PollClock::new(start);
        assert_eq!(clock.last(), LastPoll::At(start));
        let later = start + Duration::from_millis(1500);
        let end = later + Duration::from_secs(7);
        let mut polling = clock.enter(later, end);
        assert_eq!(clock.last(), LastPoll::Until(end));
        // A listener call before the poll's deadline leaves the recorded deadline unchanged. A call
        // after the deadline moves the deadline to the time of that call.
        clock.calls(later);
        assert_eq!(clock.last(), LastPoll::Until(end));
        let called = end + Duration::from_secs(1);
        clock.calls(called);
        assert_eq!(clock.last(), LastPoll::Until(called));
        polling.goes_on(end);
        drop(polling);
        assert_eq!(clock.last(), LastPoll::At(end));
    }
}
