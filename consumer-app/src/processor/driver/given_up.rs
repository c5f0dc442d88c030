//! Notices when records keep being *given up*: they become dead letters or are skipped. Each of
//! them counts as progress, so no stall reveals that.
//!
//! A *route* is a set of topics with one handler, and an *excess* is a period in which a route has
//! given up too many records.

use std::collections::VecDeque;

use crate::reports::GivenUp;

/// The number of samples that are kept, which bounds the time over which a route is judged.
const SAMPLES: usize = 5;

/// The health reports no fewer records than this, because a few may just be bad records in light
/// traffic.
const LEAST_RECORDS: u64 = 3;

/// The health reports a route that gives up one in this many records, as when one shard of its
/// dependency is down.
const ONE_IN: u64 = 20;

/// One route's totals at the latest samples, oldest first.
pub(super) struct Outcomes {
    samples: VecDeque<GivenUp>,
    /// The index of a sample. An excess is reported only if a record has been given up since then.
    recent: usize,
}

impl Outcomes {
    /// An excess is reported for at most this many sample `intervals` after the last record was
    /// given up, but for at least one whole interval.
    pub(super) fn new(intervals: usize) -> Self {
        Self {
            samples: [GivenUp::default(); SAMPLES].into(),
            recent: SAMPLES - intervals.clamp(2, SAMPLES),
        }
    }

    pub(super) fn sample(&mut self, totals: GivenUp) {
        self.samples.pop_front();
        self.samples.push_back(totals);
    }

    /// The counts of the shortest recent period in which too many records were given up, given the
    /// route's current `totals`. The period is at least one whole interval.
    pub(super) fn excess(&self, totals: GivenUp) -> Option<GivenUp> {
        if totals.records <= self.samples[self.recent].records {
            return None;
        }

        // The newest sample is skipped, because it is less than one interval old.
        let mut windows = self.samples.iter().rev().skip(1).map(|earlier| GivenUp {
            records: totals.records - earlier.records,
            early: totals.early - earlier.early,
            finished: totals.finished - earlier.finished,
        });
        // A record that was given up early to make room is an incident, however few records fail.
        windows.find(|window| {
            window.early > 0 || window.records >= LEAST_RECORDS.max(window.finished / ONE_IN)
        })
    }
}
