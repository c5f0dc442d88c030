//! A time that another process can read, for retry deadlines.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const SECOND: i128 = 1_000_000_000;

/// Nanoseconds since 1970, below 2^63.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WallTime(u64);

impl WallTime {
    pub(super) const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    pub(super) const fn as_nanos(self) -> u64 {
        self.0
    }

    pub(super) fn of(time: SystemTime) -> Self {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(signed(since_epoch).min(i64::MAX.into()) as u64)
    }

    /// Advances with tokio's clock, so that deadlines work in tests that pause it. It also follows the system clock when that has
    /// been set by a second or more, or has run during a suspension.
    #[expect(
        clippy::disallowed_methods,
        reason = "separates a paused clock from a changed system time"
    )]
    pub(super) fn now() -> Self {
        static ORIGIN: OnceLock<(Instant, i128)> = OnceLock::new();
        let (unpaused, system) = (Instant::now(), SystemTime::now());
        let system = signed(system.duration_since(UNIX_EPOCH).unwrap_or_default());
        let (origin, origin_nanos) = *ORIGIN.get_or_init(|| (unpaused, system));
        let nanos_at = |at: Instant| {
            origin_nanos + signed(at.saturating_duration_since(origin))
                - signed(origin.saturating_duration_since(at))
        };
        let correction = (system - nanos_at(unpaused)) / SECOND * SECOND;
        let nanos = nanos_at(actor_kit::now()) + correction;
        Self(nanos.clamp(0, i64::MAX.into()) as u64)
    }

    /// Zero if `earlier` is later.
    pub(super) const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

const fn signed(duration: Duration) -> i128 {
    duration.as_nanos() as i128
}
