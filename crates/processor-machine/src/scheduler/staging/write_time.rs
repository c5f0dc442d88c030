//! Measures how long a partition's outputs and dead letters wait for their acknowledgements. It
//! times one record at a time.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable.

use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(in crate::scheduler) struct WriteTime {
    /// The number of the record that is being timed, and when it was staged.
    sample: Option<(u64, Instant)>,
    /// How long the previous timed record has waited.
    latest: Duration,
}

impl WriteTime {
    /// Starts to time the record, unless another is being timed.
    #[inline]
    pub(super) fn began(&mut self, number: u64, now: Instant) {
        self.sample.get_or_insert((number, now));
    }

    /// Notes that the record's outputs were acknowledged, have failed or were withdrawn.
    #[inline]
    pub(super) fn ended(&mut self, number: u64, now: Instant) {
        if let Some((_, began)) = self.sample.take_if(|(timed, _)| *timed == number) {
            self.latest = now.saturating_duration_since(began);
        }
    }

    /// The time to expect for the next write: the latest measurement, or the current one if that is
    /// already longer.
    pub(in crate::scheduler) fn expected(&self, now: Instant) -> Duration {
        match self.sample {
            Some((_, began)) => self.latest.max(now.saturating_duration_since(began)),
            None => self.latest,
        }
    }
}
