use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// The source of default record timestamps and of LogAppendTime.
///
/// Timeouts use tokio's clock instead.
///
/// ```
/// use test_broker::{Clock, TestBroker};
///
/// // A fixed clock makes timestamps reproducible.
/// let broker = TestBroker::builder().clock(Clock::new(|| 1_700_000_000_000));
/// ```
#[derive(Clone)]
pub struct Clock(Arc<dyn Fn() -> i64 + Send + Sync>);

impl Clock {
    /// A clock that calls `now` for Unix time in milliseconds.
    pub fn new(now: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        Self(Arc::new(now))
    }

    /// The system clock; the default.
    pub fn system() -> Self {
        Self::new(system_time)
    }

    /// A clock that starts at `epoch_ms` and follows tokio's time, even when paused. Requires a
    /// runtime.
    pub fn starting_at(epoch_ms: i64) -> Self {
        let start = Instant::now();
        Self::new(move || epoch_ms.saturating_add(millis(start.elapsed())))
    }

    pub(crate) fn now(&self) -> i64 {
        (self.0)()
    }
}

/// The latest time that a client's clock can show, `elapsed` on tokio's clock after the system time
/// `started`. A paused clock can run ahead of the system's, or stay behind it.
pub(crate) fn client_time(started: i64, elapsed: Duration) -> i64 {
    system_time().max(started.saturating_add(millis(elapsed)))
}

/// Unix time in milliseconds.
pub(crate) fn system_time() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    millis(since_epoch.unwrap_or_default())
}

impl Default for Clock {
    fn default() -> Self {
        Self::system()
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").finish_non_exhaustive()
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
