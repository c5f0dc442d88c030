//! Draws sizes and times from the thread's generator, which each run seeds.

use std::ops::RangeInclusive;
use std::time::Duration;

use fastrand::Rng;

pub(super) use crate::matrix::world::one_of;

/// Draws on a logarithmic scale, on which 1 to 10 is as likely as 100 to 1,000. The range must not
/// include 0.
pub(super) fn size(range: RangeInclusive<usize>) -> usize {
    size_from(&mut Rng::new(), range)
}

pub(super) fn size_from(random: &mut Rng, range: RangeInclusive<usize>) -> usize {
    let (low, high) = range.into_inner();
    let ratio = (high + 1) as f64 / low as f64;
    let drawn = low as f64 * ratio.powf(random.f64());
    (drawn as usize).clamp(low, high)
}

/// Draws a number of milliseconds, like a [`size`].
pub(super) fn millis(range: RangeInclusive<usize>) -> Duration {
    Duration::from_millis(size(range) as u64)
}

pub(super) fn one_in(count: usize) -> bool {
    fastrand::usize(..count) == 0
}

/// How often something happens in one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rate {
    Never,
    OneIn(usize),
}

impl Rate {
    /// Most runs do without each kind of event, so that the frequent kinds do not hide the others.
    pub(super) fn in_one_run_of(runs: usize, intervals: RangeInclusive<usize>) -> Self {
        match one_in(runs) {
            true => Self::OneIn(size(intervals)),
            false => Self::Never,
        }
    }

    pub(super) fn occurs(self) -> bool {
        matches!(self, Self::OneIn(count) if one_in(count))
    }

    pub(super) fn occurs_in(self, random: &mut Rng) -> bool {
        matches!(self, Self::OneIn(count) if random.usize(..count) == 0)
    }
}

/// The pauses of a task that works in bursts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    pauses: Rate,
    longest: Duration,
}

impl Pace {
    /// The pauses of so many steps add up to `time` at most, on average.
    pub(super) fn draw(steps: usize, time: Duration) -> Self {
        let burst = size(1..=steps.max(1));
        let limit = time.as_millis() as usize * 2 * burst / steps.max(1);
        Self {
            pauses: Rate::OneIn(burst),
            longest: millis(1..=limit.max(1)),
        }
    }

    pub(super) async fn step(self) {
        if self.pauses.occurs() {
            tokio::time::sleep(self.longest.mul_f64(fastrand::f64())).await;
        }
    }
}
