//! Remembers when a partition's log end was seen at each offset, from which the delay of a record without a usable timestamp counts.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::{LogId, LogView};

/// A partition keeps about twice this many sightings per delay. Merging the others prolongs a delay by at most this fraction.
const SIGHTINGS: u32 = 64;

#[derive(Debug, Clone, Copy)]
struct Sighting {
    end: i64,
    /// One delay after the log had reached `end`.
    due: Instant,
}

/// The log that the sightings are about.
#[derive(Debug, Clone, Copy, Default)]
enum Subject {
    #[default]
    Unknown,
    /// The current assignment has seen it.
    Own(LogId),
    /// An earlier assignment has seen it. A new leader may have truncated it since, and other records may have the offsets by now.
    Inherited(LogId),
}

/// Offsets that the log end has reached, each with its time. Both ascend.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    subject: Subject,
    entries: VecDeque<Sighting>,
}

impl Sightings {
    pub(super) fn see(&mut self, view: LogView, delay: Duration) {
        let is_same_log = match self.subject {
            Subject::Unknown => true,
            Subject::Own(log) => log.topic == view.log.topic,
            Subject::Inherited(log) => log == view.log,
        };
        if !is_same_log {
            *self = Self::default();
        }
        self.subject = Subject::Own(view.log);
        if let Some(end) = view.end {
            self.truncate(end);
            self.add(end, view, delay);
        }
    }

    /// Notes that the log has reached `end`.
    pub(super) fn add(&mut self, end: i64, view: LogView, delay: Duration) {
        let due = view.now + delay;
        self.push(Sighting { end, due }, view.now, delay / SIGHTINGS);
    }

    /// Replaces the latest sighting if that delays its records by less than `step`.
    fn push(&mut self, new: Sighting, now: Instant, step: Duration) {
        let entries = &mut self.entries;
        if entries.back().is_some_and(|latest| latest.end >= new.end) {
            return;
        }
        let before_latest = entries.iter().nth_back(1);
        if before_latest.is_some_and(|before| new.due < before.due + step) {
            entries.pop_back();
        }
        entries.push_back(new);
        while entries.get(1).is_some_and(|second| second.due <= now) {
            entries.pop_front();
        }
    }

    /// Forgets the offsets beyond `end`. After a truncation, other records will have them.
    fn truncate(&mut self, end: i64) {
        let first_beyond = self.entries.partition_point(|seen| seen.end <= end);
        self.entries.truncate(first_beyond + 1);
        if let Some(seen) = self.entries.get_mut(first_beyond) {
            seen.end = end;
        }
    }

    /// The end that was seen at least one delay ago.
    pub(super) fn due_end(&self, now: Instant) -> i64 {
        let due = self.entries.iter().take_while(|seen| seen.due <= now);
        due.last().map_or(0, |seen| seen.end)
    }

    fn covering(&self, offset: i64) -> Option<&Sighting> {
        self.entries.iter().find(|seen| seen.end > offset)
    }

    /// One delay after the record was first known to exist.
    pub(super) fn due_at(&self, offset: i64) -> Option<Instant> {
        Some(self.covering(offset)?.due)
    }

    /// The sightings for the partition's next assignment, if there are any.
    pub(super) fn bequeath(mut self) -> Option<Self> {
        self.subject = Subject::Inherited(self.log()?);
        Some(self)
    }

    const fn log(&self) -> Option<LogId> {
        match self.subject {
            Subject::Unknown => None,
            Subject::Own(log) | Subject::Inherited(log) => Some(log),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WallTime;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    fn view(end: i64, start: Instant, elapsed: Duration) -> LogView {
        let wall = WallTime::from_nanos((HOUR + elapsed).as_nanos() as u64);
        LogView::new(LogId::new(None, Some(1)), Some(end), start + elapsed, wall)
    }

    #[test]
    fn merged_sightings_are_few_and_never_early() {
        let (mut sightings, start) = (Sightings::default(), actor_kit::now());
        for second in 0..20_000 {
            let view = view(second.into(), start, SECOND * second);
            sightings.see(view, HOUR);
            assert!(sightings.entries.len() <= 2 * SIGHTINGS as usize + 2);
            let exact = i64::from(second.saturating_sub(3_600));
            let latest = exact - i64::from(3_600 / SIGHTINGS) - 1;
            assert!((latest..=exact).contains(&sightings.due_end(view.now)));
        }
    }

    #[test]
    fn offsets_that_a_truncation_has_removed_are_seen_again() {
        let (mut sightings, start) = (Sightings::default(), actor_kit::now());
        for (end, quarters) in [(100, 0), (200, 1), (50, 2), (150, 2)] {
            sightings.see(view(end, start, HOUR / 4 * quarters), HOUR);
        }
        let times = [49, 50, 150].map(|offset| sightings.due_at(offset));
        assert_eq!(
            times,
            [Some(start + HOUR), Some(start + HOUR * 3 / 2), None]
        );
    }

    #[test]
    fn inherited_sightings_hold_only_for_the_same_topic_and_leader_epoch() {
        let start = actor_kit::now();
        for (log, due_end) in [
            (LogId::new(None, Some(1)), 100),
            (LogId::new(None, Some(2)), 0),
            (LogId::new(Some([7; 16]), Some(1)), 0),
        ] {
            let mut sightings = Sightings::default();
            sightings.see(view(100, start, Duration::ZERO), HOUR);
            let mut sightings = sightings.bequeath().unwrap();
            let later = view(200, start, HOUR);
            sightings.see(LogView { log, ..later }, HOUR);
            assert_eq!(sightings.due_end(later.now), due_end);
        }
    }
}
