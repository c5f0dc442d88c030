//! Notices when records keep becoming dead letters or being skipped. Each of them counts as progress, so no stall reveals that.

use std::collections::VecDeque;

use crate::reports::GivenUp;

/// The window has this many samples.
const SAMPLES: usize = 5;

/// Fewer may be bad records in light traffic.
const LEAST_RECORDS: u64 = 3;

/// The health reports a route that gives up one in this many records, as when one shard of its dependency is down.
const ONE_IN: u64 = 20;

/// One route's totals at the latest samples, oldest first.
pub(super) struct Outcomes {
    samples: VecDeque<GivenUp>,
    /// The index of the sample after which a record must have been given up.
    recent: usize,
}

impl Outcomes {
    /// The report ends at most this many `intervals` after the last record was given up, but lasts for at least a whole one.
    pub(super) fn new(intervals: usize) -> Self {
        Self {
            samples: [GivenUp::default(); SAMPLES].into(),
            recent: SAMPLES - intervals.clamp(2, SAMPLES),
        }
    }

    pub(super) fn sample(&mut self, now: GivenUp) {
        self.samples.pop_front();
        self.samples.push_back(now);
    }

    /// The shortest recent time in which too many records were given up. It is at least one whole interval.
    pub(super) fn excess(&self, now: GivenUp) -> Option<GivenUp> {
        if now.records <= self.samples[self.recent].records {
            return None;
        }

        let mut windows = self.samples.iter().rev().skip(1).map(|then| GivenUp {
            records: now.records - then.records,
            early: now.early - then.early,
            finished: now.finished - then.finished,
        });
        // A partition that needs room is an incident, however few of the records fail.
        windows.find(|window| {
            window.early > 0 || window.records >= LEAST_RECORDS.max(window.finished / ONE_IN)
        })
    }
}
