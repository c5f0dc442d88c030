//! The delays between a route's retries.

use std::time::Duration;

use actor_kit::Backoff;

/// A backoff that never exceeds its maximum, because the processor promises to recover within that
/// time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryBackoff(pub(crate) Backoff);

impl RetryBackoff {
    pub(crate) fn max(self) -> Duration {
        self.0.max.max(self.0.base)
    }

    /// Limits `time` to the range from the base to the maximum.
    pub(crate) fn clamp(self, time: Duration) -> Duration {
        time.clamp(self.0.base, self.max())
    }

    /// See [`Backoff::delay`].
    pub(crate) fn delay(self, attempt: u32, random: u64) -> Duration {
        self.limit(self.0.delay(attempt, random))
    }

    /// See [`Backoff::longest`].
    pub(crate) fn longest(self, random: u64) -> Duration {
        self.limit(self.0.longest(random))
    }

    /// Subtracts the jitter that exceeds the maximum. A plain cap would give half of the retries
    /// the same delay.
    fn limit(self, delay: Duration) -> Duration {
        delay.min(self.max()) - delay.saturating_sub(self.max())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_spreads_the_longest_delays_below_the_maximum() {
        let [base, least, max] = [1, 24, 30].map(Duration::from_secs);
        let backoff = RetryBackoff(Backoff { base, max });
        let mut delays: Vec<_> = (0..=400)
            .flat_map(|random| [backoff.delay(9, random), backoff.longest(random)])
            .collect();
        delays.sort();
        assert_eq!((delays.first(), delays.last()), (Some(&least), Some(&max)));
        assert_eq!(delays[delays.len() / 2].as_secs_f64().round(), 27.0);
        assert_eq!(backoff.delay(0, 400), base * 6 / 5);
    }
}
