//! Measures for how long a resource, such as the budget, was exhausted.

use std::time::{Duration, Instant};

/// The sum of the periods during which a resource was exhausted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Depletion {
    since: Option<Instant>,
    total: Duration,
}

impl Depletion {
    /// Records whether the resource is exhausted from `now` on.
    pub(crate) fn observe(&mut self, now: Instant, is_depleted: bool) {
        match (self.since, is_depleted) {
            (None, true) => self.since = Some(now),
            (Some(since), false) => {
                self.total += now.saturating_duration_since(since);
                self.since = None;
            }
            _ => {}
        }
    }

    /// The total time, including a period that has not ended yet.
    pub(crate) fn total(&self, now: Instant) -> Duration {
        let lasting = self.since.map(|since| now.saturating_duration_since(since));
        self.total + lasting.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_includes_finished_and_current_periods() {
        let start = actor_kit::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut depletion = Depletion::default();
        depletion.observe(at(1), true);
        depletion.observe(at(2), true);
        assert_eq!(depletion.total(at(3)), Duration::from_secs(2));
        depletion.observe(at(4), false);
        depletion.observe(at(5), false);
        depletion.observe(at(6), true);
        assert_eq!(depletion.total(at(8)), Duration::from_secs(5));
    }
}
