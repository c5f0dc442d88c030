//! Decides which record starts next. A pure state machine.
//!
//! Partitions take turns. Within a partition the oldest ready record goes first, which advances the committed offset and keeps a
//! busy key running.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use kafka_types::TopicPartition;
use slab::Slab;

use super::budget::Budget;
use super::metrics::{ProcessorMetrics, UnfinishedRecord};
use super::queue::{Job, OrderKey, Queue};
use super::tracker::Tracker;

#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) concurrency: usize,
    pub(super) batch_size: usize,
    pub(super) bytes: u64,
}

/// A polled record.
pub(super) struct Arrival<T> {
    pub(super) record: T,
    pub(super) offset: i64,
    pub(super) leader_epoch: Option<i32>,
    pub(super) key: Option<OrderKey>,
    pub(super) bytes: u64,
}

/// The records of one handler call. It occupies a slot until it is passed to [`Scheduler::settle`].
#[derive(Debug)]
pub(super) struct Work<T> {
    partition: usize,
    revocations: u64,
    pub(super) first: Job<T>,
    pub(super) rest: Vec<Job<T>>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Outcome {
    Finished,
    RetryAt(Instant),
}

/// Outlives its assignment while handlers are running, so that they keep their keys if the partition is assigned again.
#[derive(Debug)]
struct Partition<T> {
    name: TopicPartition,
    /// `None` while it is not assigned.
    tracker: Option<Tracker>,
    revocations: u64,
    queue: Queue<T>,
    running: usize,
    bytes: u64,
    /// Its records may start.
    is_open: bool,
    is_paused: bool,
    has_turn: bool,
    /// Its part of [`Scheduler::fresh`].
    fresh: usize,
}

#[derive(Debug)]
pub(super) struct Scheduler<T> {
    limits: Limits,
    partitions: Slab<Partition<T>>,
    by_name: BTreeMap<TopicPartition, usize>,
    /// The open partitions with a ready record.
    turns: VecDeque<usize>,
    backoffs: BTreeMap<(Instant, u64), (usize, Job<T>)>,
    budget: Budget,
    sequence: u64,
    running: usize,
    running_records: usize,
    /// Records that are ready for their first attempt. Retries do not count, or they could stop the intake of all partitions.
    fresh: usize,
    paused: usize,
    can_resume: bool,
    is_suspended: bool,
}

impl<T> Scheduler<T> {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            limits,
            partitions: Slab::new(),
            by_name: BTreeMap::new(),
            turns: VecDeque::new(),
            backoffs: BTreeMap::new(),
            budget: Budget::new(limits.bytes, &[]),
            sequence: 0,
            running: 0,
            running_records: 0,
            fresh: 0,
            paused: 0,
            can_resume: false,
            is_suspended: false,
        }
    }

    /// Adds partitions that are not assigned.
    pub(super) fn assign(&mut self, added: impl IntoIterator<Item = (TopicPartition, Tracker)>) {
        for (name, tracker) in added {
            let id = *self.by_name.entry(name.clone()).or_insert_with(|| {
                self.partitions.insert(Partition {
                    name,
                    tracker: None,
                    revocations: 0,
                    queue: Queue::new(),
                    running: 0,
                    bytes: 0,
                    is_open: false,
                    is_paused: false,
                    has_turn: false,
                    fresh: 0,
                })
            });
            self.partitions[id].tracker = Some(tracker);
            self.partitions[id].is_open = true;
        }
        self.divide_budget();
    }

    /// Discards the waiting records of these partitions. The outcome of their running records will be ignored.
    pub(super) fn revoke(&mut self, names: &[TopicPartition]) {
        for name in names {
            let Some(&id) = self.by_name.get(name) else {
                continue;
            };
            let partition = &mut self.partitions[id];
            partition.tracker = None;
            partition.revocations += 1;
            self.paused -= usize::from(std::mem::take(&mut partition.is_paused));
            for job in partition.queue.take_all() {
                self.remove(id, &job);
            }
            self.refresh(id);
        }
        let revoked = self
            .backoffs
            .extract_if(.., |_, (id, _)| self.partitions[*id].tracker.is_none());
        for (_, (id, job)) in revoked.collect::<Vec<_>>() {
            self.remove(id, &job);
        }
        self.partitions
            .retain(|_, partition| partition.tracker.is_some() || partition.running > 0);
        self.by_name.retain(|_, id| self.partitions.contains(*id));
        self.divide_budget();
    }

    fn divide_budget(&mut self) {
        let held: Vec<_> = self
            .partitions
            .iter()
            .map(|(_, partition)| partition.bytes)
            .collect();
        self.budget = Budget::new(self.limits.bytes, &held);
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
            partition.running > 0 || (partition.is_open && partition.bytes > 0)
        })
    }

    /// The bytes that the next poll should return at most; 0 while enough records are ready.
    pub(super) fn demand(&self) -> u64 {
        let enough = self
            .limits
            .batch_size
            .saturating_mul(2 * self.limits.concurrency);
        if self.fresh < enough {
            self.budget.poll_bytes()
        } else {
            0
        }
    }

    /// How many more records could start at once, with room kept for those that wait or are in backoff.
    pub(super) fn vacancies(&self) -> usize {
        let waiting: usize = self
            .turns
            .iter()
            .map(|id| self.partitions[*id].queue.len())
            .sum();
        let slots = (self.limits.concurrency - self.running).saturating_sub(self.backoffs.len());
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

    /// The bytes that may be admitted for a partition. The last record may exceed them.
    pub(super) fn room(&self, name: &TopicPartition) -> u64 {
        self.get(name)
            .map_or(0, |partition| self.budget.room(partition.bytes))
    }

    /// Whether a paused partition has finished enough records to be resumed.
    pub(super) const fn can_resume(&self) -> bool {
        self.can_resume
    }

    /// Returns the partitions to pause (`true`) and to resume (`false`).
    pub(super) fn take_pauses(&mut self) -> Vec<(TopicPartition, bool)> {
        self.can_resume = false;
        let mut changes = Vec::new();
        if self.paused == 0 && !self.budget.is_full(u64::MAX, false) {
            return changes;
        }
        self.paused = 0;
        for (_, partition) in &mut self.partitions {
            let is_full = partition.tracker.is_some()
                && self.budget.is_full(partition.bytes, partition.is_paused);
            if is_full != std::mem::replace(&mut partition.is_paused, is_full) {
                changes.push((partition.name.clone(), is_full));
            }
            self.paused += usize::from(is_full);
        }
        changes
    }

    /// Queues records of an assigned partition, except those that an earlier owner has finished.
    pub(super) fn admit(
        &mut self,
        name: &TopicPartition,
        arrivals: impl IntoIterator<Item = Arrival<T>>,
        now: Instant,
    ) {
        let Some(&id) = self.by_name.get(name) else {
            return;
        };
        let partition = &mut self.partitions[id];
        let Some(tracker) = &mut partition.tracker else {
            return;
        };
        for arrival in arrivals {
            if let Some(receipt) = tracker.receive(arrival.offset, arrival.leader_epoch, now) {
                self.sequence += 1;
                self.budget.charge(&mut partition.bytes, arrival.bytes);
                partition.queue.push(Job {
                    record: arrival.record,
                    receipt,
                    key: arrival.key,
                    bytes: arrival.bytes,
                    sequence: self.sequence,
                    failures: 0,
                    retries: 0,
                    holds_key: false,
                });
            }
        }
        self.refresh(id);
    }

    pub(super) fn can_start(&self) -> bool {
        !self.is_suspended && self.running < self.limits.concurrency && !self.turns.is_empty()
    }

    /// Forbids or allows all starts. Returns the previous value.
    pub(super) const fn set_suspended(&mut self, is_suspended: bool) -> bool {
        std::mem::replace(&mut self.is_suspended, is_suspended)
    }

    pub(super) fn start(&mut self) -> Option<Work<T>> {
        if !self.can_start() {
            return None;
        }
        let id = self.turns.pop_front()?;
        let partition = &mut self.partitions[id];
        partition.has_turn = false;
        let (first, rest) = partition.queue.pop(self.limits.batch_size)?;
        let revocations = partition.revocations;
        partition.running += 1;
        self.running += 1;
        self.running_records += 1 + rest.len();
        self.refresh(id);
        Some(Work {
            partition: id,
            revocations,
            first,
            rest,
        })
    }

    pub(super) fn settle(&mut self, work: Work<T>, outcome: Outcome) {
        let id = work.partition;
        let is_stale = self.partitions[id].revocations != work.revocations;
        self.partitions[id].running -= 1;
        self.running -= 1;
        self.running_records -= 1 + work.rest.len();
        for mut job in std::iter::once(work.first).chain(work.rest) {
            let partition = &mut self.partitions[id];
            match (partition.tracker.as_mut().filter(|_| !is_stale), outcome) {
                (None, _) => self.remove(id, &job),
                (Some(tracker), Outcome::Finished) => {
                    tracker.finish(job.receipt);
                    self.remove(id, &job);
                }
                (Some(_), Outcome::RetryAt(due)) => {
                    job.retries = job.retries.saturating_add(1);
                    if job.holds_key {
                        self.backoffs.insert((due, job.sequence), (id, job));
                    } else {
                        partition.queue.push(job);
                    }
                }
            }
        }
        self.refresh(id);
    }

    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.backoffs.keys().next().map(|(due, _)| *due)
    }

    /// Ends the backoffs that are due. Their records queue last, so that failing records cannot starve the others.
    pub(super) fn end_backoffs(&mut self, now: Instant) {
        while let Some(first) = self
            .backoffs
            .first_entry()
            .filter(|first| first.key().0 <= now)
        {
            let (id, mut job) = first.remove();
            self.sequence += 1;
            job.sequence = self.sequence;
            self.partitions[id].queue.push(job);
            self.refresh(id);
        }
    }

    fn remove(&mut self, id: usize, job: &Job<T>) {
        let partition = &mut self.partitions[id];
        partition.queue.release(job);
        self.budget.release(&mut partition.bytes, job.bytes);
        self.can_resume |= partition.is_paused && !self.budget.is_full(partition.bytes, true);
    }

    /// Updates what is derived from a partition's queue.
    fn refresh(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        self.fresh -= std::mem::replace(&mut partition.fresh, partition.queue.fresh());
        self.fresh += partition.fresh;
        let wants_turn = partition.is_open && partition.queue.has_ready();
        match (
            std::mem::replace(&mut partition.has_turn, wants_turn),
            wants_turn,
        ) {
            (false, true) => self.turns.push_back(id),
            (true, false) => self.turns.retain(|other| *other != id),
            _ => {}
        }
    }

    /// Fills in the gauges.
    pub(super) fn measure(&self, metrics: &mut ProcessorMetrics, now: Instant) {
        let partitions = || self.by_name.values().map(|id| &self.partitions[*id]);
        metrics.in_flight = self.running_records;
        metrics.waiting = partitions().map(|partition| partition.queue.len()).sum();
        metrics.retrying = self.backoffs.len();
        metrics.held_bytes = self.budget.used();
        let oldest = partitions().filter_map(|partition| {
            let (offset, since) = partition.tracker.as_ref()?.oldest()?;
            Some(UnfinishedRecord {
                partition: partition.name.clone(),
                offset,
                age: now.saturating_duration_since(since),
                is_partition_full: partition.is_paused,
            })
        });
        metrics.oldest_unfinished = oldest.collect();
    }
}
