//! Measures for how long results have been failures, for the health.

use std::time::{Duration, Instant};

/// After this time without a further failure, the application is assumed to have stopped trying.
const LONGEST_GAP: Duration = Duration::from_secs(60);

/// Failures that no success has followed.
#[derive(Debug)]
pub(crate) struct Streak<E> {
    /// When the first failed attempt began.
    since: Instant,
    /// The time of the latest failure, whose cause is `error`.
    latest: Instant,
    pub(crate) error: E,
}

impl<E> Streak<E> {
    /// The streak after the failure of an attempt that `began` at that time. It continues the
    /// `earlier` one, unless that had ended by then.
    pub(crate) fn after(earlier: Option<Self>, began: Instant, now: Instant, error: E) -> Self {
        let earlier = earlier.filter(|earlier| began < earlier.latest + LONGEST_GAP);
        Self {
            since: earlier.map_or(began, |earlier| earlier.since),
            latest: now,
            error,
        }
    }

    /// For how long the streak has lasted; `None` once it has ended. It grows only while
    /// `is_trying`, so a single failure stays brief.
    pub(crate) fn duration(&self, now: Instant, is_trying: bool) -> Option<Duration> {
        let end = if is_trying { now } else { self.latest };
        (now < self.latest + LONGEST_GAP).then(|| end - self.since)
    }
}
