//! Keeps a route's records from starting before their timestamp plus its delay.
//!
//! A partition stops at its first record that is not due, which stays with the consumer. Waiting
//! thus takes no slot and no attempt.
//!
//! A record's age counts from its timestamp, or from when a member first saw the log end beyond it,
//! if that is earlier or the timestamp is missing. Counting from when it becomes the first in line
//! would let one wrong clock cost a delay for each record. Only such records make commits carry
//! those [observed log ends], without which each new owner would begin the wait again.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *slot* is the right to
//! run one of a route's concurrent handler calls. A *job* is a processor that stops at the end of
//! its topics.

mod observed_ends;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use self::observed_ends::ObservedEnds;
use super::Scheduler;
use super::changes::List;
use super::partition::Partition;
use crate::index::Index;
use crate::seen_metadata::Seen;
use crate::wall_time::WallTime;

/// For how long the observed log ends of a revoked partition are kept for its return.
const RETENTION: Duration = Duration::from_secs(24 * 3_600);

/// A smaller step of the system clock is not worth fetching the waiting records again.
const CLOCK_STEP: Duration = Duration::from_secs(1);

/// The resolution of timestamps.
const MILLISECOND: Duration = Duration::from_millis(1);

/// Identifies a partition's log. While it stays the same, each offset names the same record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogId {
    /// The CRC-32 of the topic's id; 0 if that is unknown.
    pub(crate) topic: u32,
    pub(crate) leader_epoch: Option<i32>,
}

impl LogId {
    /// The log of the topic `topic_id` under its current leader.
    pub fn new(topic_id: Option<[u8; 16]>, leader_epoch: Option<i32>) -> Self {
        Self {
            topic: topic_id.map_or(0, |id| crc32fast::hash(&id)),
            leader_epoch: leader_epoch.filter(|epoch| *epoch >= 0),
        }
    }
}

/// What the caller sees of a partition's log, and when.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct LogView {
    log: LogId,
    end: Option<i64>,
    now: Instant,
    wall: WallTime,
}

impl LogView {
    /// A log that ends at `end`, if that is known.
    pub const fn new(log: LogId, end: Option<i64>, now: Instant, wall: WallTime) -> Self {
        Self {
            log,
            end,
            now,
            wall,
        }
    }
}

/// Selects the records of a partition that may be admitted now.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Due {
    /// The records with a timestamp up to this one are due. It is -1 if the delay reaches back
    /// before 1970.
    latest_timestamp: i64,
    /// The records before this offset were seen at least one delay ago.
    seen_end: i64,
    /// The leader epoch at that time.
    seen_epoch: Option<i32>,
    /// A job drops the records from this offset on, so it need not wait for them.
    bound: i64,
}

impl Due {
    /// Narrows the selection for the records of this leader epoch. The records of a later leader
    /// did not exist when the log end was seen.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn for_epoch(mut self, epoch: Option<i32>) -> Self {
        if self.seen_epoch.is_some() && epoch > self.seen_epoch {
            self.seen_end = 0;
        }
        self
    }

    /// Whether the record is due: its timestamp is old enough, it was seen long enough ago, or it
    /// is beyond a job's end. A negative timestamp is a missing one.
    #[inline]
    pub fn includes(self, offset: i64, timestamp: i64) -> bool {
        (0..=self.latest_timestamp).contains(&timestamp)
            || !(self.seen_end..self.bound).contains(&offset)
    }
}

/// What one assignment of a partition knows about its delay.
#[derive(Debug, Default)]
pub(super) struct Delay {
    observed_ends: ObservedEnds,
    /// When the partition's next record is due, if that is in the future.
    pub(super) until: Option<Instant>,
}

/// The delays of all partitions together. Each `id` in its methods is a partition's id.
#[derive(Debug, Default)]
pub(super) struct Delays {
    /// When the next record of each delayed partition is due.
    pub(super) waiting: Index<Instant>,
    /// The observed log ends of each revoked partition, with about the time of its revocation. If
    /// it returns, its wait continues.
    departed: BTreeMap<TopicPartition, (ObservedEnds, Instant)>,
    /// The time of the latest view of any log.
    now: Option<Instant>,
    /// The two clocks at their latest comparison.
    clocks: Option<(Instant, WallTime)>,
}

impl Delays {
    fn set<T>(&mut self, id: usize, partition: &mut Partition<T>, until: Option<Instant>) {
        partition.assigned.delay.until = until;
        self.waiting.set(id, until);
    }

    /// Ends the wait of a partition that is being revoked, and keeps its observed log ends.
    pub(super) fn suspend<T>(&mut self, id: usize, partition: &mut Partition<T>) {
        self.set(id, partition, None);
        let observed_ends = std::mem::take(&mut partition.assigned.delay.observed_ends);
        if let Some(kept) = observed_ends.for_next_assignment()
            && let Some(now) = self.now
        {
            self.departed.insert(partition.name.clone(), (kept, now));
        }
    }

    /// Returns the observed log ends that `suspend` has kept to a partition that is assigned again.
    pub(super) fn resume<T>(&mut self, partition: &mut Partition<T>) {
        if let Some((observed_ends, _)) = self.departed.remove(&partition.name) {
            partition.assigned.delay.observed_ends = observed_ends;
        }
    }

    pub(super) fn expire_departed(&mut self) {
        self.departed
            .retain(|_, (_, since)| self.now < Some(*since + RETENTION));
    }

    /// Ends the wait after a jump of the position, because another record is next. After a rewind,
    /// the offsets that were seen may be those of another log.
    pub(super) fn reset<T>(&mut self, id: usize, partition: &mut Partition<T>, is_rewind: bool) {
        self.set(id, partition, None);
        if is_rewind {
            partition.assigned.delay = Delay::default();
        }
    }
}

const fn millis(time: WallTime) -> i64 {
    (time.as_nanos() / 1_000_000).cast_signed()
}

impl<T> Scheduler<T> {
    /// Notes the partition's log end, and returns which records it may take; `None` if its route
    /// has no delay.
    pub(super) fn due(&mut self, id: usize, view: impl FnOnce() -> LogView) -> Option<Due> {
        let delay = self.route_of(id).limits.delay?;
        let view = view();
        let LogView { now, wall, .. } = view;
        self.see(id, view);
        let partition = &self.partitions[id];
        let (seen_end, seen_epoch) = partition.assigned.delay.observed_ends.due_end(now);
        Some(Due {
            latest_timestamp: wall.before(delay).map_or(-1, millis),
            seen_end,
            seen_epoch,
            bound: partition.bound(),
        })
    }

    /// Notes a change of a partition's log end. A delayed partition may take no turn for a whole
    /// delay.
    pub fn see_log_end(&mut self, name: &TopicPartition, view: LogView) {
        if let Some(id) = self.assigned_id(name) {
            self.see(id, view);
        }
    }

    fn assigned_id(&self, name: &TopicPartition) -> Option<usize> {
        let id = *self.by_name.get(name)?;
        self.partitions[id].assigned.tracker.is_some().then_some(id)
    }

    /// Records the log end of a partition whose route has a delay.
    fn see(&mut self, id: usize, view: LogView) {
        if let Some(delay) = self.route_of(id).limits.delay {
            self.delays.now = Some(view.now);
            let observed_ends = &mut self.partitions[id].assigned.delay.observed_ends;
            // The partition's commit metadata may change, even if its offset does not.
            if observed_ends.are_stored() {
                self.changes.add_to(List::Commit, id);
            }
            observed_ends.see(view, delay);
        }
    }

    /// Continues the wait of a newly assigned partition from the `metadata` of its commit at
    /// `offset`.
    pub fn restore_delay(
        &mut self,
        name: &TopicPartition,
        offset: i64,
        metadata: &str,
        now: Instant,
        wall: WallTime,
    ) {
        if let Some(id) = self.assigned_id(name)
            && let Some(delay) = self.route_of(id).limits.delay
            && let Some(stored) = Seen::decode(metadata, name, offset)
        {
            self.partitions[id]
                .assigned
                .delay
                .observed_ends
                .inherit(stored, now, wall, delay);
        }
    }

    /// Adds what [`restore_delay`](Self::restore_delay) needs to the `metadata` of a commit at
    /// `offset`, within `limit` characters.
    pub fn store_delay(
        &self,
        name: &TopicPartition,
        offset: i64,
        metadata: &mut String,
        limit: usize,
    ) {
        if let Some(id) = self.assigned_id(name)
            && let Some(delay) = self.route_of(id).limits.delay
            && let Some(seen) = self.partitions[id]
                .assigned
                .delay
                .observed_ends
                .to_store(offset, delay)
        {
            seen.append(metadata, name, offset, limit);
        }
    }

    /// Notes the leader epoch of the record that is passed to [`delay`](Self::delay) next. A later
    /// epoch than that of an observed log end shows that the log was truncated, so the record's
    /// wait begins now.
    #[doc(hidden)]
    pub fn see_epoch(&mut self, name: &TopicPartition, offset: i64, epoch: i32, mut view: LogView) {
        let Some(id) = self.assigned_id(name) else {
            return;
        };
        let observed_ends = &mut self.partitions[id].assigned.delay.observed_ends;
        let were_replaced = observed_ends.forget_replaced(offset, epoch);
        if were_replaced {
            view.log.leader_epoch = view.log.leader_epoch.max(Some(epoch));
            self.see(id, view);
        }
    }

    /// Stops the partition at its next record, which [`Due`] does not include, until that is due.
    /// From now on, the caller must pass the changes of its log end to
    /// [`see_log_end`](Self::see_log_end).
    pub fn delay(&mut self, name: &TopicPartition, offset: i64, timestamp: i64, view: LogView) {
        let Some(id) = self.assigned_id(name) else {
            return;
        };
        let LogView { now, wall, .. } = view;
        self.see(id, view);
        let delay = self.route_of(id).limits.delay.unwrap_or_default();
        let observed_ends = &mut self.partitions[id].assigned.delay.observed_ends;
        // The record itself shows that the log has reached the next offset, even if `view` has no
        // end.
        observed_ends.add(offset.saturating_add(1), view, delay);
        observed_ends.wait_for(offset, timestamp, delay);
        // A negative timestamp is a missing one, and counts as the present.
        let since_stamped = u64::try_from(timestamp).map_or(Duration::ZERO, |millis| {
            wall.since(WallTime::from_nanos(millis.saturating_mul(1_000_000)))
        });
        let by_stamp = now + delay.saturating_sub(since_stamped);
        let due = observed_ends
            .due_at(offset)
            .map_or(by_stamp, |due| due.min(by_stamp));
        let until = Some(due.max(now + MILLISECOND));
        self.delays.set(id, &mut self.partitions[id], until);
        self.refresh(id);
    }

    /// Compares the system clock with the monotonic one, on which the delays run. If it has jumped
    /// ahead, as after a suspension of the host, each waiting record is examined again.
    #[doc(hidden)]
    pub fn compare_clocks(&mut self, now: Instant, wall: WallTime) {
        let previous = self.delays.clocks.replace((now, wall));
        if let Some((then, wall_then)) = previous
            && wall.since(wall_then) > now - then + CLOCK_STEP
            && let Some(&(last, _)) = self.delays.waiting.last()
        {
            // `last` is the latest due time, so this ends every wait.
            self.end_delays(last);
        }
    }

    /// Lets the partitions whose next record is due take records again.
    pub(super) fn end_delays(&mut self, now: Instant) {
        while let Some(&(until, id)) = self.delays.waiting.first()
            && until <= now
        {
            self.delays.set(id, &mut self.partitions[id], None);
            self.refresh(id);
        }
    }

    /// The partitions whose next record is not due, each with the time until it is.
    pub fn delayed(&self, now: Instant) -> impl Iterator<Item = (&TopicPartition, Duration)> {
        let rest = move |until: &Instant| until.saturating_duration_since(now);
        self.delays
            .waiting
            .iter()
            .map(move |(until, id)| (&self.partitions[*id].name, rest(until)))
    }
}
