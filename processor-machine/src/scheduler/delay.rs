//! Keeps a route's records from starting before their timestamp plus its delay.
//!
//! A partition stops at its first record that is not due, which stays with the consumer. Waiting thus takes no slot, no attempt and no
//! commit metadata, and a new owner needs no stored state.
//!
//! A record's age counts from its timestamp, or from when this member first saw the log end beyond it, if that is earlier or the
//! timestamp is missing. Counting from when it becomes the first in line would let one wrong clock cost a delay for each record.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::Scheduler;
use crate::wall_time::WallTime;

/// A partition keeps about twice this many sightings per delay. Merging the others prolongs a delay by at most this fraction.
const SIGHTINGS: u32 = 64;

/// The resolution of timestamps.
const MILLISECOND: Duration = Duration::from_millis(1);

/// What the caller sees of a partition's log, and when.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct LogView {
    end: Option<i64>,
    now: Instant,
    wall: WallTime,
}

impl LogView {
    /// A log that ends at `end`, if that is known.
    pub const fn new(end: Option<i64>, now: Instant, wall: WallTime) -> Self {
        Self { end, now, wall }
    }
}

/// Selects the records of a partition that may be admitted now.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Due {
    latest_timestamp: i64,
    /// The records before this offset were seen at least one delay ago.
    seen_end: i64,
    /// A job drops the records from this offset on, so it need not wait for them.
    bound: i64,
}

impl Due {
    /// Whether the record is due. A negative timestamp is a missing one.
    #[inline]
    pub fn includes(self, offset: i64, timestamp: i64) -> bool {
        (0..=self.latest_timestamp).contains(&timestamp)
            || !(self.seen_end..self.bound).contains(&offset)
    }
}

/// Offsets that the log end has reached, each with a time at which it had. Both ascend.
#[derive(Debug, Default)]
struct Sightings(VecDeque<(i64, Instant)>);

impl Sightings {
    fn add(&mut self, end: i64, now: Instant, delay: Duration) {
        if self.0.back().is_some_and(|(latest, _)| *latest >= end) {
            return;
        }
        let before_latest = self.0.iter().nth_back(1);
        if before_latest.is_some_and(|(_, at)| now < *at + delay / SIGHTINGS) {
            self.0.pop_back();
        }
        self.0.push_back((end, now));
        while self.0.get(1).is_some_and(|(_, at)| *at + delay <= now) {
            self.0.pop_front();
        }
    }

    /// Forgets the offsets beyond `end`. After a truncation, other records will have them.
    fn truncate(&mut self, end: i64) {
        let first_beyond = self.0.partition_point(|(seen, _)| *seen <= end);
        self.0.truncate(first_beyond + 1);
        if let Some((seen, _)) = self.0.get_mut(first_beyond) {
            *seen = end;
        }
    }

    /// The end that was seen at least one delay ago.
    fn due_end(&self, now: Instant, delay: Duration) -> i64 {
        let due = self.0.iter().take_while(|(_, at)| *at + delay <= now);
        due.last().map_or(0, |(end, _)| *end)
    }

    fn seen_at(&self, offset: i64) -> Option<Instant> {
        Some(self.0.iter().find(|(end, _)| *end > offset)?.1)
    }
}

/// What one assignment of a partition knows about its delay.
#[derive(Debug, Default)]
pub(super) struct Delay {
    sightings: Sightings,
    /// When its next record is due, if that is in the future.
    pub(super) until: Option<Instant>,
}

const fn millis(time: WallTime) -> i64 {
    (time.as_nanos() / 1_000_000).cast_signed()
}

impl<T> Scheduler<T> {
    /// Notes the partition's log end, and returns which records it may take; `None` if its route has no delay.
    pub(super) fn due(&mut self, id: usize, view: Option<LogView>) -> Option<Due> {
        let delay = self.route_of(id).delay?;
        let view @ LogView { now, wall, .. } =
            view.expect("a route with a delay needs a view of the log");
        self.see(id, view);
        let partition = &self.partitions[id];
        Some(Due {
            latest_timestamp: wall.before(delay).map_or(-1, millis),
            seen_end: partition.assigned.delay.sightings.due_end(now, delay),
            bound: partition.bound(),
        })
    }

    /// Notes a change of a partition's log end. A delayed partition may take no turn for a whole delay.
    pub fn see_log_end(&mut self, name: &TopicPartition, view: LogView) {
        if let Some(id) = self.assigned_id(name) {
            self.see(id, view);
        }
    }

    fn assigned_id(&self, name: &TopicPartition) -> Option<usize> {
        let id = *self.by_name.get(name)?;
        self.partitions[id].assigned.tracker.is_some().then_some(id)
    }

    fn see(&mut self, id: usize, view: LogView) {
        if let (Some(end), Some(delay)) = (view.end, self.route_of(id).delay) {
            let sightings = &mut self.partitions[id].assigned.delay.sightings;
            sightings.truncate(end);
            sightings.add(end, view.now, delay);
        }
    }

    /// Stops the partition at its next record, which [`Due`] does not include, until that is due. From now on, the caller must pass
    /// the changes of its log end to [`see_log_end`](Self::see_log_end).
    pub fn delay(&mut self, name: &TopicPartition, offset: i64, timestamp: i64, view: LogView) {
        let (Some(id), LogView { now, wall, .. }) = (self.assigned_id(name), view) else {
            return;
        };
        self.see(id, view);
        let delay = self.route_of(id).delay.unwrap_or_default();
        let sightings = &mut self.partitions[id].assigned.delay.sightings;
        sightings.add(offset.saturating_add(1), now, delay);
        let since_seen = now.saturating_duration_since(sightings.seen_at(offset).unwrap_or(now));
        let since_stamped = u64::try_from(timestamp).map_or(Duration::ZERO, |millis| {
            wall.since(WallTime::from_nanos(millis.saturating_mul(1_000_000)))
        });
        let rest = delay.saturating_sub(since_seen.max(since_stamped));
        self.set_delayed(id, Some(now + rest.max(MILLISECOND)));
        self.refresh(id);
    }

    pub(super) fn set_delayed(&mut self, id: usize, until: Option<Instant>) {
        let delay = &mut self.partitions[id].assigned.delay;
        if let Some(former) = std::mem::replace(&mut delay.until, until) {
            self.delayed.remove(&(former, id));
        }
        self.delayed.extend(until.map(|until| (until, id)));
    }

    /// Another record is next after a jump of the position. After a rewind, the offsets that were seen may be those of another log.
    pub(super) fn reset_delay(&mut self, id: usize, is_rewind: bool) {
        self.set_delayed(id, None);
        if is_rewind {
            self.partitions[id].assigned.delay = Delay::default();
        }
    }

    /// Lets the partitions whose next record is due take records again.
    pub(super) fn end_delays(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.delayed.first().filter(|(until, _)| *until <= now) {
            self.set_delayed(id, None);
            self.refresh(id);
        }
    }

    /// The partitions whose next record is not due, each with the time until it is.
    pub fn delayed(&self, now: Instant) -> impl Iterator<Item = (&TopicPartition, Duration)> {
        let rest = move |until: &Instant| until.saturating_duration_since(now);
        (self.delayed.iter()).map(move |(until, id)| (&self.partitions[*id].name, rest(until)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn merged_sightings_are_few_and_never_early() {
        let (mut sightings, start) = (Sightings::default(), actor_kit::now());
        for second in 0..20_000 {
            let now = start + SECOND * second;
            sightings.add(second.into(), now, HOUR);
            assert!(sightings.0.len() <= 2 * SIGHTINGS as usize + 2);
            let exact = i64::from(second.saturating_sub(3_600));
            let latest = exact - i64::from(3_600 / SIGHTINGS) - 1;
            assert!((latest..=exact).contains(&sightings.due_end(now, HOUR)));
        }
    }

    #[test]
    fn offsets_that_a_truncation_has_removed_are_seen_again() {
        let (mut sightings, start) = (Sightings::default(), actor_kit::now());
        sightings.add(100, start, HOUR);
        sightings.add(200, start + HOUR / 4, HOUR);
        sightings.truncate(50);
        sightings.add(150, start + HOUR / 2, HOUR);
        let times = [49, 50, 150].map(|offset| sightings.seen_at(offset));
        assert_eq!(times, [Some(start), Some(start + HOUR / 2), None]);
    }
}
