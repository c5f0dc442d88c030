//! Exponential backoff with jitter (KIP-580), as a pure function of the attempt and a random
//! number.

use std::time::{Duration, Instant};

/// The jitter factor is between 80 % and 120 %, in this many steps of 0.1 %.
const JITTER_STEPS: u64 = 400;

/// The backoff between `retry.backoff.ms` and `retry.backoff.max.ms`, or their `reconnect.`
/// counterparts. The delay doubles with each attempt, with a jitter of ±20 %.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Backoff {
    /// The delay before the first retry.
    pub base: Duration,
    /// The maximum delay, before jitter.
    pub max: Duration,
}

impl Backoff {
    /// The delay before retry number `attempt`, counted from 0. `random` is a uniformly distributed
    /// number that selects the jitter.
    pub fn delay(&self, attempt: u32, random: u64) -> Duration {
        let base = u64::try_from(self.base.as_micros()).unwrap_or(u64::MAX);
        let max = u64::try_from(self.max.as_micros())
            .unwrap_or(u64::MAX)
            .max(base);
        let grown = base.saturating_mul(1 << attempt.min(20)).min(max);
        let permille = 800 + random % (JITTER_STEPS + 1);
        Duration::from_micros(
            u64::try_from(u128::from(grown) * u128::from(permille) / 1000).unwrap_or(u64::MAX),
        )
    }

    /// The maximum delay, with jitter. `random` is as in [`delay`](Self::delay).
    pub fn longest(&self, random: u64) -> Duration {
        let longest = Self {
            base: self.base.max(self.max),
            ..*self
        };
        longest.delay(0, random)
    }
}

/// Returns the end of a backoff that begins `now`. It is the time of another retry if the jitter
/// allows that, so that partitions that fail together are retried in one request. Jitter must
/// spread the requests of different clients only.
///
/// `delay` maps a random number to a [`Backoff::delay`]. `next_retry` returns the first retry at or
/// after a time.
#[doc(hidden)]
pub fn shared_retry_time(
    now: Instant,
    delay: impl Fn(u64) -> Duration,
    random: u64,
    next_retry: impl FnOnce(Instant) -> Option<Instant>,
) -> Instant {
    next_retry(now + delay(0))
        .filter(|at| *at <= now + delay(JITTER_STEPS))
        .unwrap_or_else(|| now + delay(random))
}

/// A pseudo-random generator for jitter. It reads neither entropy nor a clock, so a state machine
/// that holds one stays deterministic.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Jitter(u64);

impl Jitter {
    /// A generator that starts from `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(seed | 1)
    }

    /// The next number (xorshift64).
    pub const fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_maximum_with_20_percent_jitter() {
        let backoff = Backoff {
            base: Duration::from_millis(100),
            max: Duration::from_millis(1000),
        };
        let mut jitter = Jitter::new(7);
        for (attempt, middle) in [
            (0, 100),
            (1, 200),
            (2, 400),
            (3, 800),
            (4, 1000),
            (40, 1000),
        ] {
            for _ in 0..100 {
                let delay = backoff.delay(attempt, jitter.next());
                assert!(
                    delay >= Duration::from_millis(middle * 8 / 10),
                    "{attempt}: {delay:?}"
                );
                assert!(
                    delay <= Duration::from_millis(middle * 12 / 10),
                    "{attempt}: {delay:?}"
                );
            }
        }
    }

    #[test]
    fn a_maximum_below_the_base_and_huge_values_do_not_overflow() {
        let odd = Backoff {
            base: Duration::from_millis(100),
            max: Duration::ZERO,
        };
        assert!(odd.delay(5, 400) >= Duration::from_millis(100));
        let huge = Backoff {
            base: Duration::MAX,
            max: Duration::MAX,
        };
        assert!(huge.delay(u32::MAX, u64::MAX) > Duration::from_secs(1 << 30));
        let zero = Backoff {
            base: Duration::ZERO,
            max: Duration::ZERO,
        };
        assert_eq!(zero.delay(3, 5), Duration::ZERO);
    }
}
