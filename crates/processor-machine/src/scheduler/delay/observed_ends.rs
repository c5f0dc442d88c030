//! Remembers when a partition's log end was seen at each offset, from which the delay of a record
//! without a usable timestamp counts.
//!
//! The *delay* is the least time from a record's timestamp to its first handler call. A timestamp
//! is not *usable* if it is missing, or well ahead of the time at which the record was seen.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{LogId, LogView};
use crate::seen_metadata::Seen;
use crate::wall_time::WallTime;

/// A partition keeps about twice this many observed log ends per delay. Merging the others prolongs
/// a delay by at most one part in this many.
const ENDS_PER_DELAY: u32 = 64;

/// Like [`ENDS_PER_DELAY`], for the observed log ends in a commit. A timestamp that is ahead by
/// less than this part of the delay needs none.
const STORED_ENDS_PER_DELAY: u32 = 16;

#[derive(Debug, Clone, Copy)]
struct ObservedEnd {
    end: i64,
    /// One delay after the log had reached `end`.
    due: Instant,
    /// When the log had reached `end`, in milliseconds since 1970.
    millis: u64,
    /// A record of a later epoch was written after the observed log end, in place of one that an
    /// unclean election has removed.
    leader_epoch: Option<i32>,
}

/// Rounds up, so that no call is early.
const fn millis(time: WallTime) -> u64 {
    time.as_nanos().div_ceil(1_000_000)
}

/// Offsets that the log end has reached, each with its time. Both ascend.
#[derive(Debug, Default)]
pub(super) struct ObservedEnds {
    /// The log that the observed log ends are about.
    log: Option<LogId>,
    /// Only an earlier assignment has seen that log. A new leader may have truncated it since, and
    /// reused the offsets.
    is_inherited: bool,
    entries: VecDeque<ObservedEnd>,
    /// The log end when a record without a usable timestamp last waited. Commits before it carry
    /// the observed log ends. It is 0 if no such record has waited.
    needed_end: i64,
}

impl ObservedEnds {
    /// Adds the log end of `view`, after forgetting what was seen of another log.
    pub(super) fn see(&mut self, view: LogView, delay: Duration) {
        // Within one assignment, `truncate` and `forget_replaced` handle a change of the leader.
        let is_other = |log: LogId| {
            if self.is_inherited {
                log != view.log
            } else {
                log.topic != view.log.topic
            }
        };
        if self.log.is_some_and(is_other) {
            *self = Self::default();
        }
        self.log = Some(view.log);
        self.is_inherited = false;
        if let Some(end) = view.end {
            self.truncate(end);
            self.add(end, view, delay);
        }
    }

    /// Notes that the log has reached `end`.
    pub(super) fn add(&mut self, end: i64, view: LogView, delay: Duration) {
        let new = ObservedEnd {
            end,
            due: view.now + delay,
            millis: millis(view.wall),
            leader_epoch: view.log.leader_epoch,
        };
        self.push(new, view.now, delay / ENDS_PER_DELAY);
    }

    /// Appends an observed log end. It replaces the latest one if that delays the records by less
    /// than `step`.
    fn push(&mut self, mut new: ObservedEnd, now: Instant, step: Duration) {
        let entries = &mut self.entries;
        if entries.back().is_some_and(|latest| latest.end >= new.end) {
            return;
        }
        // The system clock may have been set back.
        if let Some(latest) = entries.back() {
            new.millis = new.millis.max(latest.millis);
        }
        let before_latest = entries.iter().nth_back(1);
        if before_latest.is_some_and(|before| new.due < before.due + step) {
            entries.pop_back();
        }
        entries.push_back(new);
        // Of the entries that are due, the latest covers all offsets of the others.
        while entries.get(1).is_some_and(|second| second.due <= now) {
            entries.pop_front();
        }
    }

    /// Forgets the offsets beyond `end`. After a truncation, other records will have them.
    fn truncate(&mut self, end: i64) {
        let first_beyond = self.entries.partition_point(|seen| seen.end <= end);
        // The first entry beyond `end` stays, because it shows when the offsets before `end`
        // existed.
        self.entries.truncate(first_beyond + 1);
        if let Some(seen) = self.entries.get_mut(first_beyond) {
            seen.end = end;
        }
    }

    /// The end that was seen at least one delay ago, and the leader epoch at that time. The end is
    /// 0 if there is none.
    pub(super) fn due_end(&self, now: Instant) -> (i64, Option<i32>) {
        let due = self.entries.iter().take_while(|seen| seen.due <= now);
        due.last()
            .map_or((0, None), |seen| (seen.end, seen.leader_epoch))
    }

    /// Forgets the observed log ends of `offset` and beyond that a record of `epoch` disproves, and
    /// returns whether there were any.
    pub(super) fn forget_replaced(&mut self, offset: i64, epoch: i32) -> bool {
        let is_replaced = |seen: &ObservedEnd| {
            seen.end > offset && seen.leader_epoch.is_some_and(|then| then < epoch)
        };
        let count = self.entries.len();
        self.entries.retain(|seen| !is_replaced(seen));
        self.entries.len() < count
    }

    /// The earliest observed log end beyond `offset`.
    fn covering(&self, offset: i64) -> Option<&ObservedEnd> {
        self.entries.iter().find(|seen| seen.end > offset)
    }

    /// One delay after the record was first known to exist.
    pub(super) fn due_at(&self, offset: i64) -> Option<Instant> {
        Some(self.covering(offset)?.due)
    }

    /// Notes a waiting record. If its timestamp would not show its age to the next owner, commits
    /// must carry the observed log ends.
    pub(super) fn wait_for(&mut self, offset: i64, timestamp: i64, delay: Duration) {
        let is_usable = |seen: &ObservedEnd| {
            let ahead = u64::try_from(timestamp).map(|stamp| stamp.saturating_sub(seen.millis));
            ahead.is_ok_and(|ahead| Duration::from_millis(ahead) <= delay / STORED_ENDS_PER_DELAY)
        };
        if !self.covering(offset).is_some_and(is_usable) {
            self.needed_end = self.entries.back().map_or(0, |latest| latest.end);
        }
    }

    /// Whether a commit may carry the observed log ends.
    pub(super) const fn are_stored(&self) -> bool {
        self.needed_end > 0
    }

    /// The observed log ends that a commit of the offset `committed` carries, thinned out; `None`
    /// if it needs none.
    pub(super) fn to_store(&self, committed: i64, delay: Duration) -> Option<Seen> {
        if committed >= self.needed_end {
            return None;
        }
        let log = self.log?;
        let step = (delay / STORED_ENDS_PER_DELAY).as_millis() as u64;
        let mut ends: Vec<(i64, u64)> = Vec::new();
        for seen in self.entries.iter().filter(|seen| seen.end > committed) {
            // As in `push`, an entry replaces the previous one if that delays the records by less
            // than `step`. A truncation can also have left two entries with the same end.
            let before_latest = ends.iter().nth_back(1);
            if before_latest.is_some_and(|(_, millis)| seen.millis < millis.saturating_add(step))
                || ends.last().is_some_and(|(end, _)| *end == seen.end)
            {
                ends.pop();
            }
            ends.push((seen.end, seen.millis));
        }
        Some(Seen {
            log,
            needed_end: self.needed_end,
            ends,
        })
    }

    /// Adds the observed log ends of a commit to those that this process has kept, unless those are
    /// of another log.
    pub(super) fn inherit(&mut self, stored: Seen, now: Instant, wall: WallTime, delay: Duration) {
        if self.log != Some(stored.log) {
            *self = Self::default();
        }
        self.log = Some(stored.log);
        self.is_inherited = true;
        self.needed_end = self.needed_end.max(stored.needed_end);
        let leader_epoch = stored.log.leader_epoch;
        let stored = stored.ends.into_iter().map(|(end, seen)| {
            // Another host's clock may be ahead.
            let seen = seen.min(millis(wall));
            let age = wall.since(WallTime::from_nanos(seen * 1_000_000));
            ObservedEnd {
                end,
                due: now + delay.saturating_sub(age),
                millis: seen,
                leader_epoch,
            }
        });
        let mut all = Vec::from_iter(self.entries.drain(..).chain(stored));
        all.sort_by_key(|seen| seen.due);
        for seen in all {
            self.push(seen, now, Duration::ZERO);
        }
    }

    /// The observed log ends for the partition's next assignment, if there are any.
    pub(super) fn for_next_assignment(mut self) -> Option<Self> {
        self.is_inherited = true;
        self.log.is_some().then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    fn view(end: i64, start: Instant, elapsed: Duration) -> LogView {
        let wall = WallTime::from_nanos((HOUR + elapsed).as_nanos() as u64);
        LogView::new(LogId::new(None, Some(1)), Some(end), start + elapsed, wall)
    }

    #[test]
    fn merged_observed_ends_are_few_and_never_early() {
        let mut observed_ends = ObservedEnds::default();
        let start = actor_kit::now();
        for second in 0..20_000 {
            let view = view(second.into(), start, SECOND * second);
            observed_ends.see(view, HOUR);
            assert!(observed_ends.entries.len() <= 2 * ENDS_PER_DELAY as usize + 2);
            let exact = i64::from(second.saturating_sub(3_600));
            let latest = exact - i64::from(3_600 / ENDS_PER_DELAY) - 1;
            assert!((latest..=exact).contains(&observed_ends.due_end(view.now).0));
        }
    }

    #[test]
    fn offsets_that_a_truncation_has_removed_are_seen_again() {
        let mut observed_ends = ObservedEnds::default();
        let start = actor_kit::now();
        for (end, quarters) in [(100, 0), (200, 1), (50, 2), (150, 2)] {
            observed_ends.see(view(end, start, HOUR / 4 * quarters), HOUR);
        }
        let times = [49, 50, 150].map(|offset| observed_ends.due_at(offset));
        assert_eq!(
            times,
            [Some(start + HOUR), Some(start + HOUR * 3 / 2), None]
        );
    }

    #[test]
    fn inherited_observed_ends_hold_only_for_the_same_topic_and_leader_epoch() {
        let start = actor_kit::now();
        for (log, due_end) in [
            (LogId::new(None, Some(1)), 100),
            (LogId::new(None, Some(2)), 0),
            (LogId::new(Some([7; 16]), Some(1)), 0),
        ] {
            let mut observed_ends = ObservedEnds::default();
            observed_ends.see(view(100, start, Duration::ZERO), HOUR);
            let mut observed_ends = observed_ends.for_next_assignment().unwrap();
            let later = view(200, start, HOUR);
            observed_ends.see(LogView { log, ..later }, HOUR);
            assert_eq!(observed_ends.due_end(later.now).0, due_end);
        }
    }

    #[test]
    fn stored_observed_ends_are_few_never_early_and_do_not_drift_over_many_owners() {
        let (mut stored, start): (Option<Seen>, _) = (None, actor_kit::now());
        let mut due_end = 0;
        for second in (0..20_000).step_by(10) {
            let mut owner = ObservedEnds::default();
            let view = view(i64::from(second) + 1, start, SECOND * second);
            if let Some(stored) = stored {
                owner.inherit(stored, view.now, view.wall, HOUR);
            }
            owner.see(view, HOUR);
            due_end = owner.due_end(view.now).0.max(due_end);
            let exact = (i64::from(second) - 3_599).max(0);
            assert!((exact - i64::from(3_600 / STORED_ENDS_PER_DELAY)..=exact).contains(&due_end));
            owner.wait_for(due_end, -1, HOUR);
            stored = owner.to_store(due_end, HOUR);
            assert!(stored.as_ref().unwrap().ends.len() <= 2 * STORED_ENDS_PER_DELAY as usize + 2);
        }
    }

    #[test]
    fn a_stored_time_in_the_future_costs_one_delay() {
        let mut owner = ObservedEnds::default();
        let view = view(5, actor_kit::now(), Duration::ZERO);
        let stored = Seen {
            log: view.log,
            needed_end: 5,
            ends: vec![(5, u64::MAX)],
        };
        owner.inherit(stored, view.now, view.wall, HOUR);
        assert_eq!(owner.due_at(0), Some(view.now + HOUR));
    }
}
