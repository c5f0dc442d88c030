//! What the polls that filled their count show: the round trip, and that the broker has a backlog.

use std::time::Duration;

use actor_kit::RoundTrip;
use tokio::time::Instant;

use crate::processor::model::settings::HandlerKind;

/// Shorter round trips are below the timer's precision.
const DISTANT: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct FullPolls {
    round_trip: RoundTrip,
    /// When the latest poll for records ended, if it was full.
    latest_end: Option<Instant>,
}

impl FullPolls {
    /// A poll for `count` records, which started at `began`, has returned `received`.
    pub(super) fn polled(&mut self, count: usize, received: usize, began: Instant, now: Instant) {
        if received < count {
            self.latest_end = None;
        } else if count > 0 {
            self.round_trip.observe(now - began);
            self.latest_end = Some(now);
        }
    }

    /// `None` if the brokers are near.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        Some(self.round_trip.recent()).filter(|time| *time >= DISTANT)
    }

    /// Whether the `count` records that would complete a sink's batch would arrive after its write has started. They would begin
    /// another partial batch, and so on for the whole backlog. A poll after the write fills a whole batch instead.
    pub(super) fn would_miss_batch(&self, kind: HandlerKind, count: usize, now: Instant) -> bool {
        let HandlerKind::Sink(max_records, max_wait) = kind else {
            return false;
        };
        let time_left = self
            .latest_end
            .and_then(|end| max_wait.checked_sub(now - end));
        count < max_records
            && time_left
                .zip(self.round_trip())
                .is_some_and(|(left, round_trip)| left <= round_trip)
    }
}
