//! The histogram of handler time.

use std::time::Duration;

/// The buckets' upper bounds: Prometheus's defaults, extended at both ends.
const BOUNDS_MS: [u64; 15] = [
    1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000,
];

/// The durations of all handler calls that have ended, whatever their results. A batch is one call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HandlerTime {
    /// The last bucket has no bound.
    counts: [u64; BOUNDS_MS.len() + 1],
    sum: Duration,
}

impl HandlerTime {
    /// The number of calls.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The total duration of the calls.
    pub const fn sum(&self) -> Duration {
        self.sum
    }

    /// Ascending bounds from 1 ms to 60 s, each with the number of calls that took at most that
    /// long.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + use<> {
        let cumulative = self.counts.into_iter().scan(0, |total, count| {
            *total += count;
            Some(*total)
        });
        std::iter::zip(BOUNDS_MS.map(Duration::from_millis), cumulative)
    }

    #[inline]
    pub(crate) fn add(&mut self, duration: Duration) {
        let bucket = BOUNDS_MS
            .iter()
            .position(|bound| duration <= Duration::from_millis(*bound));
        self.counts[bucket.unwrap_or(BOUNDS_MS.len())] += 1;
        self.sum = self.sum.saturating_add(duration);
    }
}
