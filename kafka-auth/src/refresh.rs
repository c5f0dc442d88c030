//! When tokens are refreshed and failed requests are retried.

use std::time::Duration;

/// Java's `sasl.login.refresh.*` and `sasl.login.retry.*` settings, with the same defaults.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RefreshPolicy {
    /// Fraction of the lifetime after which a token is refreshed.
    pub window_factor: f64,
    /// Maximum jitter added to the factor.
    pub window_jitter: f64,
    /// Minimum time before a refresh. This and `buffer` are ignored if their sum exceeds the
    /// lifetime.
    pub min_period: Duration,
    /// Minimum time between the refresh and the expiry.
    pub buffer: Duration,
    /// Backoff after the first failure; doubles with each further one.
    pub retry_backoff: Duration,
    /// Maximum backoff.
    pub retry_backoff_max: Duration,
}

impl Default for RefreshPolicy {
    fn default() -> Self {
        Self {
            window_factor: 0.8,
            window_jitter: 0.05,
            min_period: Duration::from_secs(60),
            buffer: Duration::from_secs(300),
            retry_backoff: Duration::from_millis(100),
            retry_backoff_max: Duration::from_secs(10),
        }
    }
}

/// Keeps any combination of settings from causing a busy loop.
const MIN_DELAY: Duration = Duration::from_millis(10);

impl RefreshPolicy {
    /// `random` is between 0 and 1.
    pub(crate) fn refresh_after(&self, lifetime: Duration, random: f64) -> Duration {
        let seconds = lifetime.as_secs_f64() * (self.window_factor + self.window_jitter * random);
        let mut after = Duration::try_from_secs_f64(seconds).unwrap_or(lifetime);
        if self.min_period.saturating_add(self.buffer) < lifetime {
            after = after.clamp(self.min_period, lifetime - self.buffer);
        }
        after.min(usable_for(lifetime)).max(MIN_DELAY)
    }

    /// The backoff after `earlier_failures + 1` consecutive failures, less up to 20 % of jitter.
    pub(crate) fn backoff(&self, earlier_failures: u32, random: f64) -> Duration {
        let doubled = self
            .retry_backoff
            .max(MIN_DELAY)
            .saturating_mul(2_u32.saturating_pow(earlier_failures));
        let capped = doubled.min(self.retry_backoff_max);
        (capped - capped.mul_f64(0.2 * random)).max(MIN_DELAY)
    }
}

/// A token is withdrawn shortly before its expiry. If it expired in transit, the broker's rejection
/// would not be retriable.
pub(crate) fn usable_for(lifetime: Duration) -> Duration {
    lifetime - (lifetime / 10).min(Duration::from_secs(5))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refresh_respects_the_window_and_the_buffer() {
        for (lifetime, random, expected) in [
            (60, 0.0, 48),
            (60, 1.0, 51),
            (300, 0.0, 240),
            (900, 0.0, 600),
            (3600, 0.0, 2880),
        ] {
            let after =
                RefreshPolicy::default().refresh_after(Duration::from_secs(lifetime), random);
            assert_eq!(after.as_secs(), expected, "{lifetime}");
        }
    }

    #[test]
    fn extreme_settings_neither_overflow_nor_spin() {
        let minute = Duration::from_secs(60);
        for time in [Duration::ZERO, Duration::MAX] {
            for window_factor in [0.0, 1.0, f64::NAN] {
                let policy = RefreshPolicy {
                    window_factor,
                    window_jitter: 0.25,
                    min_period: time,
                    buffer: time,
                    retry_backoff: time,
                    retry_backoff_max: time,
                };
                assert!((MIN_DELAY..minute).contains(&policy.refresh_after(minute, 1.0)));
                assert!(policy.backoff(u32::MAX, 1.0) >= MIN_DELAY);
            }
        }
    }
}
