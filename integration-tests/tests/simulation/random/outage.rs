//! An outage of a service with several parts, such as brokers, replicas or shards. The parts fail
//! and return one after another.

use std::ops::Range;
use std::time::Duration;

use super::draw;

#[derive(Debug)]
pub(super) struct Outage {
    /// When each part is down, on the run's clock. `None` stands for a part that stays up.
    parts: Vec<Option<Range<Duration>>>,
}

impl Outage {
    /// Draws an outage within `period`, which reaches `failing` of the parts.
    pub(super) fn draw(parts: usize, failing: usize, period: Range<Duration>) -> Self {
        let half = (period.end - period.start).as_millis() as usize / 2;
        let failing_time = draw::millis(half.div_ceil(30)..=half);
        let returning_time = draw::millis(half.div_ceil(30)..=half);
        let draw_part = |index| {
            let start = period.start + failing_time.mul_f64(fastrand::f64());
            let end = period.end - returning_time.mul_f64(fastrand::f64());
            (index < failing).then_some(start..end)
        };
        let mut parts = Vec::from_iter((0..parts).map(draw_part));
        fastrand::shuffle(&mut parts);
        Self { parts }
    }

    pub(super) fn downtime(&self, part: usize) -> Option<Range<Duration>> {
        self.parts[part].clone()
    }

    /// Whether every part is down for some of the time.
    pub(super) fn is_total(&self) -> bool {
        self.parts.iter().all(Option::is_some)
    }

    /// How many parts return after `time`.
    pub(super) fn returning_after(&self, time: Duration) -> usize {
        let downtimes = self.parts.iter().flatten();
        downtimes.filter(|downtime| downtime.end > time).count()
    }

    /// When the last part returns.
    pub(super) fn end(&self) -> Duration {
        let ends = self.parts.iter().flatten().map(|downtime| downtime.end);
        ends.max().unwrap()
    }
}
