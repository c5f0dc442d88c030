//! What the polls that filled their count show: that the broker has a backlog.

use std::time::Duration;

use tokio::time::Instant;

use crate::processor::model::settings::HandlerKind;

#[derive(Default)]
pub(super) struct FullPolls {
    /// When the latest poll for records ended, if it was full.
    latest_end: Option<Instant>,
}

impl FullPolls {
    /// A poll for `count` records has returned `received`.
    pub(super) const fn polled(&mut self, count: usize, received: usize, now: Instant) {
        if received < count {
            self.latest_end = None;
        } else if count > 0 {
            self.latest_end = Some(now);
        }
    }

    /// Whether the `count` records that would complete a sink's batch would arrive after its write has started. They would begin
    /// another partial batch, and so on for the whole backlog. A poll after the write fills a whole batch instead.
    pub(super) fn would_miss_batch(
        &self,
        kind: HandlerKind,
        count: usize,
        round_trip: Option<Duration>,
        now: Instant,
    ) -> bool {
        let HandlerKind::Sink(max_records, max_wait) = kind else {
            return false;
        };
        let time_left = self
            .latest_end
            .and_then(|end| max_wait.checked_sub(now - end));
        count < max_records
            && time_left
                .zip(round_trip)
                .is_some_and(|(left, round_trip)| left <= round_trip)
    }
}
