//! Measures for how long fetching was held up because the budget or a partition's credit was used
//! up.

use std::time::{Duration, Instant};

/// A stopwatch that sums the periods during which the budget or a partition's credit was used up.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Depletion {
    since: Option<Instant>,
    total: Duration,
}

impl Depletion {
    /// Starts the stopwatch at `now` if the budget or credit is used up (`is_depleted`), and stops
    /// it otherwise.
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

    /// The total time for which the budget or credit has been used up, including a period that
    /// still lasts at `now`.
    pub(crate) fn total(&self, now: Instant) -> Duration {
        let lasting = self.since.map(|since| now.saturating_duration_since(since));
        self.total + lasting.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_time_spent_waiting_for_memory_includes_past_waits_and_the_current_one() {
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
