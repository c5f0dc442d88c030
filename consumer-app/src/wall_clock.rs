//! Reads the time that commits store for retry deadlines, and with which delays compare timestamps.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use processor_machine::WallTime;

const SECOND: i128 = 1_000_000_000;

/// Advances with tokio's clock, so that deadlines work in tests that pause it. It also follows the
/// system clock when that has been set by a second or more, or has run during a suspension.
#[expect(
    clippy::disallowed_methods,
    reason = "separates a paused clock from a changed system time"
)]
pub(crate) fn now() -> WallTime {
    static ORIGIN: OnceLock<(Instant, i128)> = OnceLock::new();
    let unpaused = Instant::now();
    let system = SystemTime::now();
    let system = signed(system.duration_since(UNIX_EPOCH).unwrap_or_default());
    let (origin, origin_nanos) = *ORIGIN.get_or_init(|| (unpaused, system));
    let nanos_at = |at: Instant| {
        origin_nanos + signed(at.saturating_duration_since(origin))
            - signed(origin.saturating_duration_since(at))
    };
    let correction = (system - nanos_at(unpaused)) / SECOND * SECOND;
    let nanos = nanos_at(actor_kit::now()) + correction;
    WallTime::from_nanos(nanos.clamp(0, i64::MAX.into()) as u64)
}

const fn signed(duration: Duration) -> i128 {
    duration.as_nanos() as i128
}
