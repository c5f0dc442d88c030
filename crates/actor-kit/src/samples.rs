//! Averages, extremes and rates of the last minute. Like the Java client with its default
//! `metrics.num.samples` and `metrics.sample.window.ms`, this module keeps two windows of 30 s.

use std::time::{Duration, Instant};

/// `metrics.sample.window.ms`.
const WINDOW: Duration = Duration::from_secs(30);

/// Aggregates the values of the last 30 to 60 s in constant memory.
#[derive(Debug, Clone, Default)]
pub struct Samples {
    /// The newer window comes first.
    windows: [Option<Window>; 2],
}

#[derive(Debug, Clone, Copy)]
struct Window {
    start: Instant,
    /// `start + WINDOW`, stored because comparing instants is cheaper than subtracting them.
    end: Instant,
    count: u64,
    sum: f64,
    min: f64,
    max: f64,
}

/// A snapshot of [`Samples`]. The mean, minimum and maximum are `None` without a value in the last
/// minute.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Sampled {
    /// The sample count.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
    /// The smallest value.
    pub min: Option<f64>,
    /// The largest value.
    pub max: Option<f64>,
    /// The sampling period used for rates; at least one window.
    pub elapsed: Duration,
}

impl Sampled {
    /// The mean of the values.
    pub fn avg(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / self.count as f64)
    }

    /// Values per second.
    pub fn frequency(&self) -> f64 {
        per_second(self.count as f64, self.elapsed)
    }

    /// Sum of the values per second.
    pub fn rate(&self) -> f64 {
        per_second(self.sum, self.elapsed)
    }
}

fn per_second(amount: f64, elapsed: Duration) -> f64 {
    if elapsed.is_zero() {
        0.0
    } else {
        amount / elapsed.as_secs_f64()
    }
}

impl Samples {
    /// Adds a value.
    pub fn record(&mut self, now: Instant, value: f64) {
        match &mut self.windows[0] {
            Some(window) if now < window.end => {
                window.count += 1;
                window.sum += value;
                // A fetch records a dozen values, and `f64::min` would check each for NaN.
                if value < window.min {
                    window.min = value;
                }
                if value > window.max {
                    window.max = value;
                }
            }
            newest => {
                let former = newest.replace(Window {
                    start: now,
                    end: now + WINDOW,
                    count: 1,
                    sum: value,
                    min: value,
                    max: value,
                });
                self.windows[1] = former;
            }
        }
    }

    /// Adds a duration, as milliseconds.
    pub fn record_time(&mut self, now: Instant, time: Duration) {
        self.record(now, time.as_secs_f64() * 1000.0);
    }

    /// Summarizes the windows that began less than a minute ago.
    pub fn read(&self, now: Instant) -> Sampled {
        let age = |window: &Window| now.saturating_duration_since(window.start);
        let live = |window: &&Window| age(window) < 2 * WINDOW;
        let mut sampled = Sampled::default();
        for window in self.windows.iter().flatten().filter(live) {
            sampled.count += window.count;
            sampled.sum += window.sum;
            sampled.min = Some(sampled.min.map_or(window.min, |min| min.min(window.min)));
            sampled.max = Some(sampled.max.map_or(window.max, |max| max.max(window.max)));
            // As in Java, a rate covers at least one window, or a recent value would inflate it.
            sampled.elapsed = sampled.elapsed.max(age(window)).max(WINDOW);
        }
        sampled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start() -> Instant {
        crate::now()
    }

    #[test]
    fn average_and_maximum_of_throttle_times() {
        let now = start();
        let mut samples = Samples::default();
        for time in [100, 200, 300, 400] {
            samples.record_time(now, Duration::from_millis(time));
        }
        let sampled = samples.read(now);
        assert_eq!(sampled.avg(), Some(250.0));
        assert_eq!((sampled.min, sampled.max), (Some(100.0), Some(400.0)));
    }

    #[test]
    fn values_expire_with_their_window() {
        let begin = start();
        let mut samples = Samples::default();
        samples.record(begin, 9.0);
        samples.record(begin + Duration::from_secs(40), 1.0);
        let at = |seconds| samples.read(begin + Duration::from_secs(seconds));
        assert_eq!(at(59).max, Some(9.0));
        assert_eq!(at(60).max, Some(1.0));
        assert_eq!(at(100), Sampled::default());
    }

    #[test]
    fn a_rate_covers_at_least_one_window() {
        let begin = start();
        let mut samples = Samples::default();
        samples.record(begin, 60.0);
        assert_eq!(samples.read(begin).rate(), 2.0);
        samples.record(begin + Duration::from_secs(40), 20.0);
        let sampled = samples.read(begin + Duration::from_secs(40));
        assert_eq!(sampled.rate(), 2.0);
        assert_eq!(sampled.frequency(), 0.05);
    }

    #[test]
    fn empty_samples_have_no_average_and_a_zero_rate() {
        let sampled = Samples::default().read(start());
        assert_eq!(
            (sampled.avg(), sampled.min, sampled.max),
            (None, None, None)
        );
        assert_eq!((sampled.rate(), sampled.frequency()), (0.0, 0.0));
    }
}
