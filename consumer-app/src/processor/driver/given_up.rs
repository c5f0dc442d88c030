//! Notices when records keep becoming dead letters or being skipped. Each of them counts as progress, so no stall reveals that.

use std::collections::VecDeque;

use crate::reports::GivenUp;

/// The window has this many samples, so that the report ends within one default maximum backoff.
const SAMPLES: usize = 5;

/// Fewer may be bad records in light traffic.
const LEAST_RECORDS: u64 = 3;

/// The health reports a route that gives up one in this many records, as when one shard of its dependency is down.
const ONE_IN: u64 = 20;

/// One route's totals at the latest samples, oldest first.
pub(super) struct Outcomes(VecDeque<GivenUp>);

impl Outcomes {
    pub(super) fn new() -> Self {
        Self([GivenUp::default(); SAMPLES].into())
    }

    pub(super) fn sample(&mut self, now: GivenUp) {
        self.0.pop_front();
        self.0.push_back(now);
    }

    /// The shortest recent time in which too many records were given up. It is at least one whole interval.
    pub(super) fn excess(&self, now: GivenUp) -> Option<GivenUp> {
        // A sample on another thread can be newer than `now`.
        let mut windows = self.0.iter().rev().skip(1).map(|then| GivenUp {
            records: now.records.saturating_sub(then.records),
            finished: now.finished.saturating_sub(then.finished),
        });
        windows.find(|window| window.records >= LEAST_RECORDS.max(window.finished / ONE_IN))
    }
}
