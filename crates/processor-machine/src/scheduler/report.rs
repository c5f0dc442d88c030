//! What the scheduler reports to metrics and health checks.
//!
//! A record is *staged* from the end of its last handler call until its outputs are durable. A
//! *route* is a set of partitions that share a handler and its limits. A *slot* is the right to run
//! one of a route's concurrent handler calls. A *sink* is a handler that stores batches with
//! records of any partitions, and its calls are *writes*. A *job* is a processor that stops at the
//! end of its topics. A partition is *full* if its memory or its commit metadata lets it take no
//! record.

use std::time::{Duration, Instant};

use kafka_types::TopicPartition;

use super::wait::Wait;
use super::{Floor, RouteId, Scheduler, Work};
use crate::handler_time::HandlerTime;
use crate::segments::Receipt;
use crate::tracker::Tracker;

/// The scheduler's gauges.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// The records in a call, or being written as dead letters.
    pub running: usize,
    /// The records that wait for a slot or for an earlier record.
    pub waiting: usize,
    /// The records in backoff.
    pub retrying: usize,
    /// The records that wait for a transaction's commit.
    pub staged: usize,
    /// The memory of the running, waiting, retrying and staged records.
    pub held_bytes: u64,
    /// The keys whose latest call met an outage.
    pub failing_keys: usize,
    /// The lowest unfinished record of each partition that has one.
    pub oldest: Vec<OldestRecord>,
    /// One entry per route.
    pub routes: Vec<RouteReport>,
    /// The durations of the calls that have ended.
    pub handler_time: HandlerTime,
}

/// The record at which a partition's commits stop.
#[derive(Debug)]
#[non_exhaustive]
pub struct OldestRecord {
    /// The record's partition.
    pub partition: TopicPartition,
    /// The record's offset.
    pub offset: i64,
    /// The time since the record was admitted.
    pub age: Duration,
    /// Whether the partition takes no more records.
    pub is_partition_full: bool,
    /// The text of the record's latest failure.
    pub last_error: Option<String>,
}

/// One route's slots and controls.
#[derive(Debug)]
#[non_exhaustive]
pub struct RouteReport {
    /// The route's slots.
    pub concurrency: usize,
    /// The most slots that an adaptive limit allows; without one, equal to `concurrency`.
    pub max_concurrency: usize,
    /// Set while an adaptive limit cannot relieve an overload.
    pub floor: Option<Floor>,
    /// The time until the first of the route's delayed partitions continues.
    pub next_due: Option<Duration>,
    /// The slots in use.
    pub running: usize,
    /// Whether the application has paused the route.
    pub is_paused: bool,
    /// Whether the route's circuit breaker is open.
    pub is_breaker_open: bool,
    /// Since when calls that fail have been using more than half of the route's slots.
    #[doc(hidden)]
    pub crowded_since: Option<Instant>,
}

impl<T> Scheduler<T> {
    /// The keys of all topics whose latest call met an outage. A sink's batch counts as one.
    pub fn failing_keys(&self) -> usize {
        let mut total = 0;
        for (index, route) in self.routes.iter().enumerate() {
            let keys = self.retries.failing_keys(RouteId(index));
            total += if route.batching.is_store_down() {
                keys.max(1)
            } else {
                keys
            };
        }
        total
    }

    /// Keeps the error of each partition's lowest failing record, which is the one that can block
    /// its commits.
    pub fn note_error(&mut self, work: &Work<T>, error: &str) {
        let owners = work.others.iter().map(|(owner, _)| owner);
        let others = owners.zip(work.other_heads());
        for (owner, record) in std::iter::once((&work.owner, &work.first)).chain(others) {
            let partition = &mut self.partitions[owner.partition];
            // A record from before a rewind blocks no commit, so it ranks after all others.
            let rank = |receipt: Receipt| (!partition.is_unfinished(receipt), receipt.offset);
            let is_lowest = match &partition.assigned.last_error {
                Some((other, _)) => rank(record.receipt) <= rank(*other),
                None => true,
            };
            if is_lowest && partition.revocations == owner.revocations {
                partition.assigned.last_error = Some((record.receipt, error.to_owned()));
            }
        }
    }

    /// The latest error of this record, if it is its partition's lowest failing one.
    pub fn last_error(&self, name: &TopicPartition, offset: i64) -> Option<&str> {
        let partition = self.get(name)?;
        let (failed, error) = partition.assigned.last_error.as_ref()?;
        // A record from before a rewind may have failed at the same offset.
        let is_same_record = failed.offset == offset && partition.is_unfinished(*failed);
        is_same_record.then_some(error)
    }

    /// Like [`last_error`](Self::last_error), for a record that may be from before a rewind.
    #[doc(hidden)]
    pub fn last_error_of(&self, name: &TopicPartition, receipt: Receipt) -> Option<&str> {
        let (failed, error) = self.get(name)?.assigned.last_error.as_ref()?;
        (*failed == receipt).then_some(error)
    }

    /// Whether records after the partition's oldest unfinished one have finished, and others still
    /// can. A partition that is full or in an outage counts only if a record has finished `since`
    /// that time.
    pub fn is_overtaken(&self, name: &TopicPartition, since: Instant) -> bool {
        let Some(&id) = self.by_name.get(name) else {
            return false;
        };
        let partition = &self.partitions[id];
        let Some((oldest, _)) = partition.tracker().and_then(Tracker::oldest) else {
            return false;
        };
        let Some((highest_finished, finished_at)) = partition.assigned.last_finish else {
            return false;
        };
        let is_stopped = self.is_full(id) || partition.retries.is_probing();
        oldest < highest_finished && (!is_stopped || finished_at >= since)
    }

    /// Whether calls that have been running since that time hold all slots of the route.
    #[doc(hidden)]
    pub fn do_all_slots_hang(&self, route: RouteId, since: Instant) -> bool {
        let route = &self.routes[route.0];
        route.running >= route.concurrency()
            && route.slot_claims.last_start.is_some_and(|at| at <= since)
    }

    /// Whether staged or unread records of the partition wait for room in its commit metadata, and
    /// not just for a slot.
    #[doc(hidden)]
    pub fn waits_for_metadata(&self, name: &TopicPartition) -> bool {
        self.get(name).is_some_and(|found| {
            // The first case is that of unread records, and the second that of staged ones.
            let is_held_back = found.metadata_room(&self.limits) == 0
                && found.is_reading()
                && found.wait.is_some();
            is_held_back || (found.stage.is_metadata_full && found.stage.count > 0)
        })
    }

    /// Whether a slot is free, but records that wait for their keys fill the partition's memory, so
    /// that no other key can be read.
    #[doc(hidden)]
    pub fn is_blocked_by_keys(&self, name: &TopicPartition) -> bool {
        self.by_name.get(name).is_some_and(|&id| {
            let partition = &self.partitions[id];
            // A job also pauses a partition that has reached its end.
            (self.is_full(id) || partition.assigned.is_paused)
                && partition.is_reading()
                && partition.pending > partition.running
                // Otherwise the outputs or the commit metadata are the cause, and not the keys.
                && partition.stage.bytes <= partition.bytes / 2
                && partition.metadata_room(&self.limits) > 0
                && matches!(
                    partition.wait,
                    Some(Wait::NoRecord | Wait::Backoff | Wait::SideWrites)
                )
                && self.route_wait(self.route_of(id)).is_none()
        })
    }

    /// The offset and the timestamp of the partition's lowest unfinished record.
    pub fn next_unfinished(&self, name: &TopicPartition) -> Option<(i64, Option<i64>)> {
        let record = self.tracker(name)?.lowest()?;
        let timestamp = record.fields().and_then(|(_, timestamp)| timestamp);
        Some((record.receipt().offset, timestamp))
    }

    /// Collects the gauges. This takes time in proportion to the number of partitions.
    pub fn report(&self, now: Instant) -> Report {
        let partitions = || self.by_name.values().map(|id| (*id, &self.partitions[*id]));
        let waiting = partitions().map(|(_, found)| found.queue.len()).sum();
        let mut unfinished = 0;
        for (_, partition) in partitions() {
            unfinished += partition.pending;
            // An oversized record that was dropped from memory is still unfinished.
            if partition.assigned.deferred.is_some() {
                unfinished += 1;
            }
        }
        let oldest = partitions().filter_map(|(id, partition)| {
            let (offset, since) = partition.tracker()?.oldest()?;
            Some(OldestRecord {
                partition: partition.name.clone(),
                offset,
                age: now.saturating_duration_since(since),
                is_partition_full: self.is_full(id)
                    || partition.assigned.is_paused
                    || self.is_held_back(id),
                last_error: self.last_error(&partition.name, offset).map(str::to_owned),
            })
        });
        // The delays are sorted by their ends, so each route keeps its earliest.
        let mut next_due = vec![None; self.routes.len()];
        for (until, id) in self.delays.waiting.iter() {
            let route = self.partitions[*id].route;
            next_due[route.0].get_or_insert(until.saturating_duration_since(now));
        }
        let routes = self.routes.iter().enumerate().map(|(index, route)| {
            // A breaker and a lowered limit outlast the revocation of their route's records, but
            // then they hold nothing back.
            let floor = route.adaptive.as_ref().and_then(|limit| limit.floor(now));
            let has_partitions = || partitions().any(|(_, partition)| partition.route.0 == index);
            RouteReport {
                concurrency: route.concurrency(),
                max_concurrency: route.limits.concurrency,
                floor: if floor.is_some() && has_partitions() {
                    floor
                } else {
                    None
                },
                next_due: next_due[index],
                running: route.running,
                is_paused: route.is_paused(),
                is_breaker_open: self.retries.is_breaker_open(RouteId(index))
                    && self.has_unfinished(RouteId(index)),
                crowded_since: self.retries.crowded_since(RouteId(index), now),
            }
        });
        Report {
            running: self.running_records + self.staging.awaited,
            waiting,
            retrying: unfinished - self.running_records - waiting,
            staged: partitions()
                .map(|(_, partition)| partition.stage.uncommitted())
                .sum(),
            held_bytes: self.budget.used() + self.overdraft.map_or(0, |overdraft| overdraft.bytes),
            failing_keys: self.failing_keys(),
            oldest: oldest.collect(),
            routes: routes.collect(),
            handler_time: self.handler_time.clone(),
        }
    }
}
