//! Collects the records of all partitions into a sink's writes, and halves a write that fails.
//!
//! A failed write returns its records to their queues with a lower `batch_limit`. They are still the oldest there, so the halves are
//! written in offset order before any later record. A record's attempts begin when it is alone in a write.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::route::Hold;
use super::work::{Call, Purpose};
use super::{Outcome, Retry, RouteId, Scheduler, Work};
use crate::queue::{Batch, Room, UNLIMITED};

/// When a sink's batch is complete, apart from its number of records.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct WriteLimits {
    /// The longest time for which a record waits for others.
    pub wait: Duration,
    /// The most bytes per write.
    pub bytes: u64,
    /// The part of a job's bytes that is bookkeeping, and does not count against `bytes`.
    pub record_overhead: u64,
}

impl WriteLimits {
    /// Limits a write to `bytes`, and its delay to `wait`.
    pub const fn new(wait: Duration, bytes: u64, record_overhead: u64) -> Self {
        Self {
            wait,
            bytes,
            record_overhead,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    /// Its records are flushed, or were in a failed write.
    Now,
    At(Instant),
}

/// What one partition contributes to the [`Collector`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Collected {
    due: Option<Due>,
    records: usize,
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct Collector {
    limits: WriteLimits,
    /// The partitions with records to write, the longest waiting first.
    due: BTreeSet<(Due, usize)>,
    /// The partitions with a single record whose backoff has ended.
    retries: BTreeSet<usize>,
    /// The partitions with records to write and no room for more. They make a write due, but do not get ahead of the others.
    full: BTreeSet<usize>,
    records: usize,
    bytes: u64,
    clock: Option<Instant>,
    /// No more records will come, so none waits for others.
    is_flushing: bool,
    prefers_retry: bool,
    /// No write has succeeded since the latest failed one.
    has_failed: bool,
    /// The writes that have met an outage since the latest success.
    pub(super) outages: u32,
}

impl Collector {
    pub(super) const fn new(limits: WriteLimits) -> Self {
        Self {
            limits,
            due: BTreeSet::new(),
            retries: BTreeSet::new(),
            full: BTreeSet::new(),
            records: 0,
            bytes: 0,
            clock: None,
            is_flushing: false,
            prefers_retry: false,
            has_failed: false,
            outages: 0,
        }
    }

    pub(super) fn advance_to(&mut self, now: Instant) {
        self.clock = self.clock.max(Some(now));
    }

    /// When the oldest record will have waited long enough, unless it has already.
    pub(super) fn next_due(&self) -> Option<Instant> {
        match self.due.first()?.0 {
            Due::At(due) if Some(due) > self.clock => Some(due),
            _ => None,
        }
    }
}

impl<T> Scheduler<T> {
    /// Makes a sink write without waiting for more records.
    pub fn set_flushing(&mut self, is_flushing: bool) {
        if let Some(collector) = self.dispatch.collector_mut() {
            collector.is_flushing = is_flushing;
        }
    }

    pub(super) fn has_write(&self, collector: &Collector) -> bool {
        !collector.retries.is_empty() || self.is_write_due(collector)
    }

    fn is_write_due(&self, collector: &Collector) -> bool {
        !collector.due.is_empty()
            && (collector.next_due().is_none()
                || collector.is_flushing
                || !collector.full.is_empty()
                || collector.records >= self.limits.batch_size
                || collector.bytes >= collector.limits.bytes
                || self.budget.free() == 0)
    }

    /// Updates the partition's contribution to the next write.
    pub(super) fn collect(&mut self, id: usize) {
        let Some(limits) = self.dispatch.collector().map(|collector| collector.limits) else {
            return;
        };
        let partition = &self.partitions[id];
        let oldest = partition.queue.first_fresh().filter(|_| partition.is_open);
        let new = oldest.map_or_else(Collected::default, |oldest| {
            let is_urgent = partition.is_flushing || oldest.batch_limit != UNLIMITED;
            let tracker = partition.tracker.as_ref().filter(|_| !is_urgent);
            let received = tracker.and_then(|tracker| tracker.received_at(oldest.receipt.offset));
            let records = partition.queue.fresh();
            let overhead = records as u64 * limits.record_overhead;
            Collected {
                due: Some(received.map_or(Due::Now, |at| Due::At(at + limits.wait))),
                records,
                bytes: partition.queue.fresh_bytes().saturating_sub(overhead),
            }
        });
        let is_full = new.due.is_some() && self.is_full(id);
        let has_retry = partition.is_open && partition.queue.has_retry();
        let old = std::mem::replace(&mut self.partitions[id].collected, new);
        let Some(collector) = self.dispatch.collector_mut() else {
            return;
        };
        collector.records = collector.records - old.records + new.records;
        collector.bytes = collector.bytes - old.bytes + new.bytes;
        if old.due != new.due {
            if let Some(due) = old.due {
                collector.due.remove(&(due, id));
            }
            collector.due.extend(new.due.map(|due| (due, id)));
        }
        for (set, is_member) in [
            (&mut collector.retries, has_retry),
            (&mut collector.full, is_full),
        ] {
            if is_member {
                set.insert(id);
            } else {
                set.remove(&id);
            }
        }
    }

    /// Takes the next write. Retries and batches alternate, so that during an outage both serve as probes.
    pub(super) fn start_write(&mut self, now: Instant) -> Option<Work<T>> {
        let is_due = self.is_write_due(self.dispatch.collector()?);
        let collector = self.dispatch.collector_mut()?;
        collector.prefers_retry = !collector.prefers_retry;
        if collector.prefers_retry || !is_due {
            // The record that has failed least often goes first, so that the probes rotate.
            let queue = |id: usize| &self.partitions[id].queue;
            let retries = collector.retries.iter().copied();
            if let Some(id) =
                retries.min_by_key(|id| queue(*id).next_retry().map(|job| job.retries))
            {
                let batch = self.partitions[id].queue.pop_retry()?;
                let call = self.begin_call(RouteId::ONLY, Purpose::Retry, batch.len(), now);
                return Some(Work::new(call, self.run(id, &batch), batch));
            }
        }
        let mut room = Room::new(self.limits.batch_size, collector.limits.bytes);
        let overhead = collector.limits.record_overhead;
        let mut parts = Vec::new();
        for id in Vec::from_iter(collector.due.iter().map(|(_, id)| *id)) {
            // The overdraft's own job has no size.
            let overdraft = self.overdraft.filter(|record| record.partition == id);
            let least = overdraft.map_or(0, |record| record.bytes);
            let partition = &mut self.partitions[id];
            let size = |bytes: u64| bytes.max(least).saturating_sub(overhead);
            match partition.queue.pop_for_write(&mut room, size) {
                Some(batch) => {
                    partition.advanced_at = Some(now);
                    parts.push((self.run(id, &batch), batch));
                }
                None => self.refresh(id),
            }
            if room.is_full() {
                break;
            }
        }
        let mut parts = parts.into_iter();
        let (owner, batch) = parts.next()?;
        let call = self.begin_call(RouteId::ONLY, Purpose::FirstAttempt, room.taken(), now);
        let mut work = Work::new(call, owner, batch);
        work.others.extend(parts);
        Some(work)
    }

    /// Returns the records of a write to their queue. A single record backs off as it does without a sink.
    pub(super) fn write_again(
        &mut self,
        id: usize,
        batch: Batch<T>,
        call: &Call,
        outcome: Outcome,
        now: Instant,
    ) {
        let limit = match outcome {
            Outcome::Named => 1,
            Outcome::Abandoned => UNLIMITED,
            _ if call.records == 1 => return self.back_off(id, batch, outcome, call.retry, now),
            // An open breaker may be wrong, so the search for a faulty record continues at the pace of the probes.
            Outcome::Outage if !self.is_breaker_open(call.route) => UNLIMITED,
            _ => u32::try_from(call.records.div_ceil(2)).unwrap_or(UNLIMITED - 1),
        };
        for mut job in batch.into_jobs() {
            self.set_in_outage(id, &mut job, false);
            job.batch_limit = job.batch_limit.min(limit);
            self.partitions[id].queue.put_back(job);
        }
    }

    /// Delays the next write after a failed one. A sink has one destination, so an outage delays all of its records.
    pub(super) fn pace_writes(&mut self, call: &Call, outcome: Outcome, now: Instant) {
        let Some(collector) = self.dispatch.collector_mut() else {
            return;
        };
        let route = &mut self.routes[call.route.0];
        let backoff = match outcome {
            Outcome::Succeeded => {
                (collector.has_failed, collector.outages) = (false, 0);
                None
            }
            Outcome::Outage => {
                collector.outages = collector.outages.saturating_add(1);
                Some(collector.outages - 1)
            }
            // A growing backoff would make the search for one faulty record take minutes.
            Outcome::Failed if call.records > 1 => {
                std::mem::replace(&mut collector.has_failed, true).then_some(0)
            }
            _ => None,
        };
        let delay = match call.retry {
            Retry::After(delay) if call.records > 1 || outcome != Outcome::Failed => Some(delay),
            _ => backoff.map(|attempt| route.backoff.delay(attempt, self.jitter.next())),
        };
        if let Some(delay) = delay {
            route.hold(Hold {
                until: now + delay,
                is_outage: outcome == Outcome::Outage,
            });
        }
    }

    /// A write has freed memory, so partitions that were full can wait for more records again.
    pub(super) fn collect_again(&mut self) {
        let full = self
            .dispatch
            .collector()
            .into_iter()
            .flat_map(|collector| &collector.full);
        for id in Vec::from_iter(full.copied()) {
            self.refresh(id);
        }
    }
}
