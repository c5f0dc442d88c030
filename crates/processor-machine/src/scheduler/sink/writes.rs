//! Assembles a sink's next write.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. Each
//! write belongs to one `Track`, and takes a *slot*, the right to run one of the concurrent calls.
//! A *search* repeats the records of a failed write, the *suspects*, in smaller writes, to find the
//! one that caused the failure. A *probe* is a call that tests whether an outage has ended. The
//! *overdraft* is the one record that the processor may hold beyond its memory budget.

use std::time::Instant;

use super::collector::{Collector, Track, WriteState};
use crate::queue::{Batch, Pick, WriteRoom};
use crate::retries::Attempt;
use crate::scheduler::work::{Owner, Purpose};
use crate::scheduler::{RouteId, Scheduler, Work};

/// A write that is taking its records. They count as running from the moment at which they are
/// added.
pub(super) struct WriteDraft<'a, T> {
    scheduler: &'a mut Scheduler<T>,
    route: RouteId,
    now: Instant,
    room: WriteRoom,
    /// The records so far, one batch per partition.
    parts: Vec<(Owner, Batch<T>)>,
}

impl<'a, T> WriteDraft<'a, T> {
    /// Takes a slot and the track's next records, unless they all wait for their keys.
    pub(super) fn start(
        scheduler: &'a mut Scheduler<T>,
        route: RouteId,
        track: Track,
        now: Instant,
    ) -> Option<Work<T>> {
        let collector = &scheduler.routes[route.0].collector;
        let room = WriteRoom::new(collector.batch_size.get(), collector.limits.bytes);
        let mut draft = Self {
            scheduler,
            route,
            now,
            room,
            parts: Vec::new(),
        };
        let purpose = match track {
            Track::Shared | Track::Trial => draft.add_batch(track),
            Track::Search => draft.add_suspects()?,
            Track::Retry => draft.add_retry()?,
        };
        let scheduler = draft.scheduler;
        let parts = draft.parts;
        let records = parts.iter().map(|(_, batch)| batch.len()).sum();
        let partitions = parts.len();
        let mut parts = parts.into_iter();
        let (owner, batch) = parts.next()?;
        let mut call = scheduler.begin_call(route, purpose, records, now);
        call.partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        let mut work = Work::new(call, owner, batch);
        work.others.extend(parts);
        scheduler.routes[route.0].collector.took_turn(track);
        Some(work)
    }

    fn collector(&self) -> &Collector {
        &self.scheduler.routes[self.route.0].collector
    }

    /// Adds a retry. The record that has failed least often goes first, so that the probes of an
    /// outage rotate.
    fn add_retry(&mut self) -> Option<Purpose> {
        let retries = &self.collector().retries;
        let partitions = &self.scheduler.partitions;
        let failures = |id: &usize| {
            partitions[*id]
                .queue
                .next_retry()
                .map(|record| record.retries())
        };
        let id = retries.iter().map(|(_, id)| *id).min_by_key(failures)?;
        let batch = self.scheduler.partitions[id].pop_retry()?;
        let owner = self.scheduler.run(id, &batch);
        self.parts.push((owner, batch));
        self.scheduler.derive(id);
        Some(Purpose::Retry)
    }

    /// Adds the oldest suspects of the first partition in the queue of searches.
    fn add_suspects(&mut self) -> Option<Purpose> {
        let &(_, id) = self.collector().searches.first()?;
        self.add(id, Pick::Oldest);
        let (_, batch) = self.parts.first()?;
        // The sink has named this record as faulty, and a write without others tests that.
        if batch.first.is_isolated() && batch.len() == 1 {
            Some(Purpose::Confirmation)
        } else {
            Some(Purpose::FirstAttempt)
        }
    }

    /// Adds the records of the track's partitions in their order, until the write is full. Only
    /// partitions in the same [`WriteState`] share a write.
    fn add_batch(&mut self, track: Track) -> Purpose {
        // The number that this write's call will get.
        let number = self.scheduler.last_call_id + 1;
        let mut queued = None;
        // The state of the partitions that the write has so far.
        let mut group = None;
        while let Some(next @ (_, id)) = self.collector().next_queued(track, queued) {
            queued = Some(next);
            let partition = &self.scheduler.partitions[id];
            let write_state = partition.write_state();
            let served = partition.writer.served;
            // A partition of this write has queued again behind the others.
            let is_included = served.is_some_and(|(_, call)| call == number);
            if is_included || group.is_some_and(|group| group != write_state) {
                continue;
            }
            // The oldest records may be those of the keys that are down, so a probe takes new ones.
            let has_probe = write_state == WriteState::Down && self.add(id, Pick::Untried);
            let is_added = has_probe || self.add(id, Pick::Unsuspected);
            if is_added {
                let writer = &mut self.scheduler.partitions[id].writer;
                writer.served = Some((self.now, number));
                writer.is_split = false;
                self.scheduler.collect(id);
                group = Some(write_state);
                // `Doubted` has the most partitions that may share this write.
                if self.room.is_full() || write_state == WriteState::Doubted(self.parts.len()) {
                    break;
                }
            }
        }
        Purpose::FirstAttempt
    }

    /// Adds the partition's records of `pick` that fit. Returns whether there were any.
    fn add(&mut self, id: usize, pick: Pick) -> bool {
        let overhead = self.collector().limits.record_overhead;
        let scheduler = &mut *self.scheduler;
        // The overdraft's record counts no bytes in the budget, so its size is taken from the
        // overdraft.
        let overdraft = scheduler
            .overdraft
            .filter(|overdraft| overdraft.partition == id);
        let least = overdraft.map_or(0, |overdraft| overdraft.bytes);
        let size = |bytes: u64| bytes.max(least).saturating_sub(overhead);
        let partition = &mut scheduler.partitions[id];
        let Some(batch) = partition.queue.pop_for_write(pick, &mut self.room, size) else {
            // The attempt may have found keys held, which changes what the partition can offer.
            scheduler.refresh(id);
            return false;
        };
        partition.advanced_at = Some(self.now);
        // In an outage, a partition needs the retry budget's consent for each write.
        partition.retries.spend(Attempt::First);
        let owner = scheduler.run(id, &batch);
        self.parts.push((owner, batch));
        scheduler.derive(id);
        true
    }
}
