//! Adapts a route's slots to what its dependency can take, for `adaptive_concurrency`.
//!
//! A consumer with a backlog always saturates its dependency, so it could never learn the time of an unloaded call. The application
//! therefore states a target. The limit rises after each *round* of successful calls that has used all slots and has met the target in
//! the median. It falls after a round that has missed the target, and after a call that reports an overload or times out.
//!
//! The limit is the route's number of slots, so a call that it holds back waits for [`Wait::Slots`](super::Wait::Slots).

use std::time::{Duration, Instant};

/// The limit at the start, unless the maximum is lower.
const INITIAL: usize = 4;

/// A round has as many successful calls as the limit, but at least this many, so that one outlier is not its median.
const SHORTEST_ROUND: usize = 10;

/// After the first decrease, the limit rises by 1 in this many slots, and falls by 1 in that many.
const STEPS: (usize, usize) = (50, 10);

/// A limit of 1 is reported only this long after its latest cause. Without calls, nothing could raise it and end the report.
const RECENT: Duration = Duration::from_secs(60);

/// What has lowered an adaptive limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Strain {
    /// The handler has reported an overload.
    Overloaded,
    /// A call has exceeded its timeout.
    TimedOut,
    /// Most calls of a round have taken longer than this target.
    Slow(Duration),
}

/// An adaptive limit that has fallen to 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Floor {
    /// When it fell to 1.
    pub since: Instant,
    /// What keeps it there.
    pub cause: Strain,
    latest: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The capacity is unknown, so the limit doubles until the first decrease halves it.
    Searching,
    Tracking,
}

#[derive(Debug, Default)]
struct Round {
    calls: usize,
    slow: usize,
    /// Whether all slots were in use. If a lack of records or a rate limit leaves some idle, the round says nothing about more of them.
    is_saturated: bool,
}

#[derive(Debug)]
pub(super) struct Adaptive {
    target: Duration,
    maximum: usize,
    limit: usize,
    /// The highest limit so far.
    peak: usize,
    phase: Phase,
    round: Round,
    /// The latest call that started before the latest decrease. Calls up to it reflect the earlier limit.
    last_stale_call: u64,
    /// Whether a call has succeeded since the latest decrease.
    has_succeeded: bool,
    floor: Option<Floor>,
}

/// A call that has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ended {
    pub(super) number: u64,
    /// The number of the latest call that has started.
    pub(super) latest: u64,
    pub(super) is_retry: bool,
    pub(super) at: Instant,
}

impl Adaptive {
    pub(super) fn new(target: Duration, maximum: usize) -> Self {
        Self {
            target,
            maximum,
            limit: INITIAL.min(maximum),
            peak: INITIAL.min(maximum),
            phase: Phase::Searching,
            round: Round::default(),
            last_stale_call: 0,
            has_succeeded: false,
            floor: None,
        }
    }

    pub(super) const fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn peak(&self) -> usize {
        self.peak.min(self.maximum)
    }

    pub(super) const fn maximum(&self) -> usize {
        self.maximum
    }

    pub(super) fn set_maximum(&mut self, maximum: usize) {
        (self.maximum, self.limit) = (maximum, self.limit.min(maximum));
    }

    pub(super) fn is_slow(&self, call_time: Duration) -> bool {
        call_time > self.target
    }

    pub(super) fn floor(&self, now: Instant) -> Option<Floor> {
        (self.floor).filter(|floor| self.maximum > 1 && now < floor.latest + RECENT)
    }

    /// Counts a successful call. `running` includes it.
    pub(super) fn succeeded(&mut self, call: Ended, is_slow: bool, running: usize) {
        self.has_succeeded = true;
        if call.number <= self.last_stale_call {
            return;
        }
        self.round.calls += 1;
        self.round.slow += usize::from(is_slow);
        self.round.is_saturated |= running >= self.limit;
        if self.round.calls < self.limit.max(SHORTEST_ROUND) {
            return;
        }
        let round = std::mem::take(&mut self.round);
        if 2 * round.slow > round.calls {
            self.decrease(call, Strain::Slow(self.target));
        } else if round.is_saturated {
            let step = match self.phase {
                Phase::Searching => self.limit,
                Phase::Tracking => self.limit.div_ceil(STEPS.0),
            };
            (self.limit, self.floor) = (self.maximum.min(self.limit + step), None);
            self.peak = self.peak.max(self.limit);
        }
    }

    /// Counts a call that has failed under load. Returns `false` if the limit can fall no further.
    pub(super) fn strained(&mut self, call: Ended, cause: Strain) -> bool {
        // A record that keeps failing beside successes must not take the slots of all others.
        if call.number <= self.last_stale_call || (call.is_retry && self.has_succeeded) {
            return true;
        }
        let can_fall = self.limit > 1;
        self.decrease(call, cause);
        can_fall
    }

    fn decrease(&mut self, call: Ended, cause: Strain) {
        let step = match self.phase {
            Phase::Searching => self.limit / 2,
            Phase::Tracking => (self.limit / STEPS.1).max(1),
        };
        self.limit = (self.limit - step).max(1);
        (self.round, self.last_stale_call) = (Round::default(), call.latest);
        (self.phase, self.has_succeeded) = (Phase::Tracking, false);
        if self.limit == 1 {
            // This is more likely an outage than the capacity, and single steps would take too long to recover from it.
            self.phase = Phase::Searching;
            self.floor = Some(Floor {
                since: self.floor.map_or(call.at, |floor| floor.since),
                cause,
                latest: call.at,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Duration = Duration::from_millis(50);

    /// Numbers calls that run one after another.
    struct Calls(Adaptive, u64);

    impl Calls {
        fn new(maximum: usize) -> Self {
            Self(Adaptive::new(TARGET, maximum), 0)
        }

        fn next(&mut self) -> Ended {
            self.1 += 1;
            let (number, latest, at) = (self.1, self.1, actor_kit::now());
            Ended {
                number,
                latest,
                at,
                is_retry: false,
            }
        }

        /// Returns the limit after a round whose first `slow` calls miss the target.
        fn round(&mut self, slow: usize, running: usize) -> usize {
            for index in 0..self.0.limit().max(SHORTEST_ROUND) {
                let call = self.next();
                self.0.succeeded(call, index < slow, running);
            }
            self.0.limit()
        }

        fn overload(&mut self) -> bool {
            let call = self.next();
            self.0.strained(call, Strain::Overloaded)
        }
    }

    #[test]
    fn the_limit_doubles_until_the_first_decrease_and_then_takes_small_steps() {
        let mut calls = Calls::new(100);
        assert_eq!([(); 5].map(|()| calls.round(0, 100)), [8, 16, 32, 64, 100]);
        assert_eq!(calls.round(51, 100), 50);
        assert_eq!(calls.round(25, 100), 51);
        assert!(calls.overload());
        assert_eq!(calls.0.limit(), 46);
    }

    #[test]
    fn a_limit_that_is_not_reached_does_not_rise() {
        assert_eq!(Calls::new(100).round(0, INITIAL - 1), INITIAL);
    }

    #[test]
    fn calls_that_started_before_a_decrease_cause_no_further_one() {
        let (mut adaptive, at) = (Adaptive::new(TARGET, 100), actor_kit::now());
        for number in 1..=4 {
            let latest = 4;
            assert!(adaptive.strained(
                Ended {
                    number,
                    latest,
                    at,
                    is_retry: false
                },
                Strain::TimedOut
            ));
        }
        assert_eq!(adaptive.limit(), 2);
    }

    #[test]
    fn a_limit_of_one_absorbs_no_overload_and_recovers_by_doubling() {
        let (mut calls, now) = (Calls::new(100), actor_kit::now());
        assert_eq!([(); 3].map(|()| calls.overload()), [true, true, false]);
        assert_eq!(calls.0.floor(now).unwrap().cause, Strain::Overloaded);
        assert_eq!(calls.0.floor(now + 2 * RECENT), None);
        assert_eq!([(); 3].map(|()| calls.round(0, 100)), [2, 4, 8]);
        assert_eq!(calls.0.floor(now), None);
    }
}
