//! Decides which record starts next. A pure state machine.
//!
//! The caller [admits](admission) records, calls [`Scheduler::start`] while it returns work, and passes each call's outcome to
//! [`Scheduler::settle`]. It calls [`Scheduler::end_backoffs`] at [`Scheduler::next_retry`], and applies the [pauses].
//!
//! A free slot goes to the partition with the fewest running calls, and among those to the one that has used the least slot time. A
//! partition with slow calls therefore gets no more of the handlers than one with fast calls. Within a partition the oldest ready
//! record goes first, which advances the committed offset and keeps a busy key running.

mod admission;
mod outage;
mod partition;
mod pauses;
mod retries;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::{Backoff, Jitter};
use kafka_types::TopicPartition;
use slab::Slab;

use self::admission::Overdraft;
pub(super) use self::admission::{Arrival, Oversized};
use self::outage::Topic;
use self::partition::{Partition, Turn};
use self::retries::Backoffs;
use super::budget::Budget;
use super::metrics::{ProcessorMetrics, UnfinishedRecord};
use super::queue::{Batch, Job};
use super::tracker::Tracker;

/// A partition that becomes active is this much slot time ahead of the busy ones, however long it was idle.
const HEAD_START: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) concurrency: usize,
    pub(super) batch_size: usize,
    /// The records that a partition takes from the consumer at a time.
    pub(super) poll_records: usize,
    pub(super) bytes: u64,
    pub(super) backoff: Backoff,
    /// Every admitted record has spent a delivery attempt, so an outage does not delay its first call.
    pub(super) is_share_group: bool,
}

/// The records of one handler call. It occupies a slot until it is passed to [`Scheduler::settle`].
#[derive(Debug)]
pub(super) struct Work<T> {
    partition: usize,
    revocations: u64,
    started: Instant,
    purpose: Purpose,
    pub(super) first: Job<T>,
    pub(super) rest: Vec<Job<T>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    FirstAttempt,
    /// A first attempt in a partition that an outage has stopped.
    Probe,
    Retry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Finished,
    /// A record may be at fault, so each is retried alone.
    Failed,
    /// No record is at fault, so the call is retried whole.
    Outage,
    /// The call ended without a result. It is retried after the longest backoff.
    Abandoned,
}

#[derive(Debug)]
pub(super) struct Scheduler<T> {
    limits: Limits,
    partitions: Slab<Partition<T>>,
    by_name: BTreeMap<TopicPartition, usize>,
    topics: Slab<Topic>,
    /// The partitions that claim a slot, in order.
    turns: BTreeSet<Turn>,
    /// The highest slot time of a partition at one of its starts.
    slot_time: Duration,
    backoffs: Backoffs<T>,
    /// When each topic in an outage is probed next.
    rounds: BTreeSet<(Instant, usize)>,
    jitter: Jitter,
    budget: Budget,
    overdraft: Option<Overdraft>,
    /// The partitions to pause (`true`) and to resume (`false`).
    pauses: Vec<(TopicPartition, bool)>,
    sequence: u64,
    running: usize,
    running_records: usize,
    /// Records that may start their first attempt.
    fresh: usize,
    is_intake_due: bool,
    is_suspended: bool,
}

impl<T> Scheduler<T> {
    pub(super) fn new(limits: Limits, jitter: Jitter) -> Self {
        Self {
            limits,
            partitions: Slab::new(),
            by_name: BTreeMap::new(),
            topics: Slab::new(),
            turns: BTreeSet::new(),
            slot_time: Duration::ZERO,
            backoffs: Backoffs::default(),
            rounds: BTreeSet::new(),
            jitter,
            budget: Budget::new(limits.bytes, &[]),
            overdraft: None,
            pauses: Vec::new(),
            sequence: 0,
            running: 0,
            running_records: 0,
            fresh: 0,
            is_intake_due: false,
            is_suspended: false,
        }
    }

    /// Adds partitions that are not assigned.
    pub(super) fn assign(&mut self, added: impl IntoIterator<Item = (TopicPartition, Tracker)>) {
        for (name, tracker) in added {
            let id = match self.by_name.get(&name) {
                Some(id) => *id,
                None => self.insert(name),
            };
            self.partitions[id].tracker = Some(tracker);
            self.partitions[id].is_open = true;
            self.apply_outage(id);
        }
        self.budget = self.divide_budget();
    }

    fn insert(&mut self, name: TopicPartition) -> usize {
        let first = TopicPartition::new(name.topic(), i32::MIN);
        let sibling = self.by_name.range(first..).next();
        let topic = match sibling.filter(|(other, _)| other.topic() == name.topic()) {
            Some((_, id)) => self.partitions[*id].topic,
            None => self.topics.insert(Topic::default()),
        };
        let id = self.partitions.insert(Partition::new(name.clone(), topic));
        self.topics[topic].partitions.push(id);
        self.by_name.insert(name, id);
        id
    }

    /// Discards the waiting records of these partitions. The outcome of their running records will be ignored.
    pub(super) fn revoke(&mut self, names: &[TopicPartition]) {
        let mut discarded = Vec::new();
        for name in names {
            if let Some(&id) = self.by_name.get(name) {
                discarded.extend(self.partitions[id].revoke().map(|job| (id, job)));
                self.refresh(id);
            }
        }
        let partitions = &self.partitions;
        let backoffs = self.backoffs.extract(|id| partitions[id].tracker.is_none());
        for (id, batch) in backoffs {
            discarded.extend(batch.into_jobs().map(|job| (id, job)));
        }
        // Releasing a key makes no job ready, because the queues are empty by now.
        for (id, mut job) in discarded {
            self.remove(id, &mut job);
        }
        self.partitions
            .retain(|_, partition| partition.tracker.is_some() || partition.running > 0);
        self.by_name.retain(|_, id| self.partitions.contains(*id));
        self.pauses.retain(|(name, _)| {
            let id = self.by_name.get(name);
            id.is_some_and(|id| self.partitions[*id].tracker.is_some())
        });
        self.prune_topics();
        self.budget = self.divide_budget();
    }

    fn divide_budget(&self) -> Budget {
        let held = self.partitions.iter().map(|(_, partition)| partition.bytes);
        Budget::new(self.limits.bytes, &Vec::from_iter(held))
    }

    fn get(&self, name: &TopicPartition) -> Option<&Partition<T>> {
        self.partitions.get(*self.by_name.get(name)?)
    }

    pub(super) fn tracker(&mut self, name: &TopicPartition) -> Option<&mut Tracker> {
        self.partitions[*self.by_name.get(name)?].tracker.as_mut()
    }

    /// Allows or forbids the start of a partition's records.
    pub(super) fn set_open(&mut self, name: &TopicPartition, is_open: bool) {
        if let Some(&id) = self.by_name.get(name) {
            self.partitions[id].is_open = is_open;
            self.refresh(id);
        }
    }

    /// Whether a record of the partition is running, or will start later.
    pub(super) fn is_active(&self, name: &TopicPartition) -> bool {
        self.get(name).is_some_and(|partition| {
            partition.running > 0 || (partition.is_open && partition.jobs > 0)
        })
    }

    /// How many more records could start at once, with room kept for those that wait or are in backoff.
    pub(super) fn vacancies(&self) -> usize {
        let (mut waiting, mut retries) = (0, self.backoffs.calls());
        for (_, partition) in &self.partitions {
            waiting += partition.queue.len();
            retries += partition.brake.as_ref().map_or(0, |brake| brake.calls());
        }
        let slots = (self.limits.concurrency - self.running).saturating_sub(retries);
        slots
            .saturating_mul(self.limits.batch_size)
            .saturating_sub(waiting)
    }

    /// The vacancies of a stream that waits for an item. Its real concurrency is unknown, so this at most doubles what it runs.
    pub(super) fn stream_vacancies(&self) -> usize {
        if self.turns.is_empty() {
            self.vacancies().min(self.running.max(1))
        } else {
            0
        }
    }

    pub(super) const fn free_bytes(&self) -> u64 {
        self.budget.free()
    }

    /// Whether a record is running or ready to start.
    pub(super) fn is_busy(&self) -> bool {
        self.running > 0 || !self.turns.is_empty()
    }

    /// A partition whose next records are about to be admitted keeps its turn, or a slow one would take its slot.
    pub(super) fn can_start(&self) -> bool {
        !self.is_suspended
            && self.running < self.limits.concurrency
            && (self.turns.first()).is_some_and(|turn| self.partitions[turn.partition].is_ready)
    }

    /// Forbids or allows all starts. Returns the previous value.
    pub(super) const fn set_suspended(&mut self, is_suspended: bool) -> bool {
        std::mem::replace(&mut self.is_suspended, is_suspended)
    }

    pub(super) fn start(&mut self, now: Instant) -> Option<Work<T>> {
        if !self.can_start() {
            return None;
        }
        let id = self.turns.first()?.partition;
        let is_exempt = self.holds_overdraft(id);
        let partition = &mut self.partitions[id];
        let (batch, purpose) =
            partition.pop(self.limits.batch_size, is_exempt, &mut self.jitter)?;
        if purpose == Purpose::FirstAttempt && batch.first.retries == 0 {
            partition.advanced_at = Some(now);
        }
        let revocations = partition.revocations;
        partition.running += 1;
        self.slot_time = self.slot_time.max(partition.slot_time);
        self.running += 1;
        self.running_records += batch.len();
        self.refresh(id);
        Some(Work {
            partition: id,
            revocations,
            started: now,
            purpose,
            first: batch.first,
            rest: batch.rest,
        })
    }

    pub(super) fn settle(&mut self, work: Work<T>, outcome: Outcome, now: Instant) {
        let Work {
            partition: id,
            started,
            purpose,
            first,
            rest,
            ..
        } = work;
        let batch = Batch { first, rest };
        self.running -= 1;
        self.running_records -= batch.len();
        // Another partition may be waiting for the overdraft.
        self.is_intake_due |= self.holds_overdraft(id);
        let partition = &mut self.partitions[id];
        partition.end_call(now.saturating_duration_since(started));
        if partition.revocations != work.revocations {
            for mut job in batch.into_jobs() {
                self.remove(id, &mut job);
            }
        } else if outcome == Outcome::Finished {
            for mut job in batch.into_jobs() {
                self.partitions[id].finish(job.receipt, now);
                self.remove(id, &mut job);
            }
            self.succeeded(id, purpose, started, now);
        } else {
            self.back_off(id, batch, outcome, now);
            if outcome == Outcome::Outage {
                self.met_outage(id, purpose, now);
            }
        }
        self.end_outage_if_over(self.partitions[id].topic);
        self.refresh(id);
    }

    fn remove(&mut self, id: usize, job: &mut Job<T>) {
        self.set_in_outage(id, job, false);
        self.overdraft
            .take_if(|overdraft| overdraft.sequence == job.sequence);
        let partition = &mut self.partitions[id];
        partition.jobs -= 1;
        partition.queue.release(job);
        self.budget.release(&mut partition.bytes, job.bytes);
    }

    /// Updates what is derived from a partition's state. Every change of a partition ends with this.
    fn refresh(&mut self, id: usize) {
        let is_exempt = self.holds_overdraft(id);
        let partition = &mut self.partitions[id];
        let fresh = partition.startable_fresh(is_exempt);
        self.fresh = self.fresh - std::mem::replace(&mut partition.counted_fresh, fresh) + fresh;
        partition.is_ready = partition.is_open && (fresh > 0 || partition.queue.has_retry());
        let is_expected = self.request_records(id);

        let partition = &mut self.partitions[id];
        let has_turn = partition.is_ready || is_expected;
        if !std::mem::replace(&mut partition.is_active, has_turn || partition.running > 0) {
            let earliest = self.slot_time.saturating_sub(HEAD_START);
            partition.slot_time = partition.slot_time.max(earliest);
        }
        let turn = has_turn.then_some(Turn {
            running: partition.running,
            slot_time: partition.slot_time,
            partition: id,
        });
        if turn != partition.turn {
            if let Some(old) = std::mem::replace(&mut partition.turn, turn) {
                self.turns.remove(&old);
            }
            self.turns.extend(turn);
        }
    }

    /// Whether records after the partition's oldest unfinished one have finished, and others still can.
    pub(super) fn is_overtaken(&self, name: &TopicPartition, since: Instant) -> bool {
        self.by_name.get(name).is_some_and(|&id| {
            let partition = &self.partitions[id];
            let oldest = partition.tracker.as_ref().and_then(Tracker::oldest);
            let is_stopped = self.is_full(id) || partition.is_braked();
            partition.last_finish.is_some_and(|(offset, at)| {
                oldest.is_some_and(|(oldest, _)| oldest < offset) && (!is_stopped || at >= since)
            })
        })
    }

    /// Fills in the gauges.
    pub(super) fn measure(&self, metrics: &mut ProcessorMetrics, now: Instant) {
        let partitions = || self.by_name.values().map(|id| (*id, &self.partitions[*id]));
        metrics.in_flight = self.running_records;
        metrics.waiting = partitions().map(|(_, found)| found.queue.len()).sum();
        let unfinished: usize = partitions()
            .map(|(_, found)| found.jobs + usize::from(found.deferred.is_some()))
            .sum();
        metrics.retrying = unfinished - metrics.in_flight - metrics.waiting;
        metrics.held_bytes = self.budget.used() + self.overdraft.map_or(0, |record| record.bytes);
        let oldest = partitions().filter_map(|(id, partition)| {
            let (offset, since) = partition.tracker.as_ref()?.oldest()?;
            Some(UnfinishedRecord {
                partition: partition.name.clone(),
                offset,
                age: now.saturating_duration_since(since),
                is_partition_full: self.is_full(id) || partition.is_paused,
            })
        });
        metrics.oldest_unfinished = oldest.collect();
    }
}
