//! A time that another process can read, for retry deadlines and the timestamps of records.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Nanoseconds since 1970, below 2^63.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct WallTime(u64);

impl WallTime {
    /// The time at `nanos` since 1970.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The nanoseconds since 1970.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Converts a system time. Times before 1970 become 1970.
    pub fn of(time: SystemTime) -> Self {
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(since_epoch.as_nanos().min(i64::MAX as u128) as u64)
    }

    /// The time that lies `duration` earlier; `None` if that is before 1970.
    pub(crate) fn before(self, duration: Duration) -> Option<Self> {
        let nanos = u64::try_from(duration.as_nanos()).ok()?;
        self.0.checked_sub(nanos).map(Self)
    }

    /// The time since `earlier`; zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}
