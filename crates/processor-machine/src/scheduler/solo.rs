//! Runs a route's calls one after another while they are too short to gain from a second thread.
//!
//! Threads that take turns at the scheduler spend one to three microseconds per call on moving its state between their caches. So while
//! calls return at once, each runs *solo*: no other call of its route starts, and no other worker is woken. A solo call that has to
//! wait ends this immediately. One that blocks its thread ends it within two [`CHECK_INTERVAL`]s.

use std::time::{Duration, Instant};

use super::{RouteId, Scheduler};

/// Calls run solo once their mean duration is below the first, and until it exceeds the second, which includes their scheduling.
const SHORT_NANOS: (u64, u64) = (2_000, 3_000);

/// The mean covers about this many calls.
const WINDOW: u64 = 256;

/// The highest mean, which also follows a call that has waited or failed. Several hundred short calls must come after it.
const LONG_NANOS: u64 = 4 * SHORT_NANOS.0;

/// Fewer ready records are not worth the timer for the check.
const MIN_READY: usize = 32;

const CHECK_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug)]
pub(super) struct Solo {
    /// The moving average of the calls' durations, times [`WINDOW`].
    total_nanos: u64,
    is_short: bool,
    /// The number of the running solo call.
    call: Option<u64>,
    /// When to check for progress, and the number of the call that must have ended by then.
    check: Option<(Instant, u64)>,
}

impl Default for Solo {
    fn default() -> Self {
        Self {
            total_nanos: LONG_NANOS * WINDOW,
            is_short: false,
            call: None,
            check: None,
        }
    }
}

impl Solo {
    pub(super) const fn is_running(&self) -> bool {
        self.call.is_some()
    }

    /// Returns whether the call runs solo. `ready` counts the records that could start beside it.
    #[inline]
    pub(super) fn begin(&mut self, call: u64, ready: usize, now: Instant) -> bool {
        if self.is_short && ready >= MIN_READY {
            self.call = Some(call);
            self.check
                .get_or_insert_with(|| (now + CHECK_INTERVAL, call));
        }
        self.is_running()
    }

    #[inline]
    pub(super) fn end(&mut self, call: u64) {
        self.call.take_if(|solo| *solo == call);
    }

    #[inline]
    pub(super) fn next_check(&self) -> Option<Instant> {
        Some(self.check?.0)
    }

    pub(super) fn check(&mut self, now: Instant) {
        let Some((_, earlier)) = self.check.take_if(|(due, _)| *due <= now) else {
            return;
        };
        match self.call {
            Some(call) if call == earlier => *self = Self::default(),
            Some(call) => self.check = Some((now + CHECK_INTERVAL, call)),
            None => {}
        }
    }

    #[inline]
    fn add(&mut self, duration: Duration) {
        let total = duration.as_nanos() + u128::from(self.total_nanos - self.total_nanos / WINDOW);
        self.total_nanos = total.min((LONG_NANOS * WINDOW).into()) as u64;
        let (to_begin, to_end) = SHORT_NANOS;
        let limit = if self.is_short { to_end } else { to_begin };
        self.is_short = self.total_nanos < limit * WINDOW;
    }
}

impl<T> Scheduler<T> {
    /// Reports a call that has succeeded without waiting.
    pub fn returned_at_once(&mut self, route: RouteId, duration: Duration) {
        self.routes[route.0].solo.add(duration);
    }

    /// Reports a call that has waited or failed. For a [solo](super::Work::is_solo) call, report this as soon as it begins to wait.
    pub fn waited(&mut self, route: RouteId) {
        self.routes[route.0].solo = Solo::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_nanos(500);

    /// Runs calls of these durations, and returns how many ran solo.
    fn run(solo: &mut Solo, durations: impl IntoIterator<Item = Duration>) -> usize {
        let calls = durations.into_iter().filter(|duration| {
            let is_solo = solo.begin(1, MIN_READY, actor_kit::now());
            solo.add(*duration);
            solo.end(1);
            is_solo
        });
        calls.count()
    }

    #[test]
    fn only_calls_that_are_short_on_average_run_solo() {
        assert!(run(&mut Solo::default(), [SHORT; 10_000]) > 9_000);
        assert_eq!(run(&mut Solo::default(), [SHORT * 5; 10_000]), 0);
        let rarely_long = (0..10_000).map(|call| {
            if call % 100 == 0 {
                SHORT * 3_000
            } else {
                SHORT
            }
        });
        assert_eq!(run(&mut Solo::default(), rarely_long), 0);
    }

    #[test]
    fn a_call_that_blocks_its_thread_is_joined_within_two_checks() {
        let (mut solo, start) = (Solo::default(), actor_kit::now());
        run(&mut solo, [SHORT; 1_000]);
        assert!(solo.begin(2, MIN_READY, start));
        let mut checks = 0;
        while let Some(due) = solo.next_check() {
            assert!(solo.is_running());
            solo.check(due);
            checks += 1;
        }
        assert_eq!(checks, 2);
        assert!(!solo.begin(3, MIN_READY, start));
    }
}
