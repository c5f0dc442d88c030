//! Polls the consumer for the waiting streams, and keeps one stream per assigned partition.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::messages::{GetStatus, Pause, Seek, SeekInEpoch, SeekTo};
use buffer_actor::{Offsets, PartitionEof, PartitionState};
use coordinator_actor::messages::UsePartitionStreams;
use kafka_types::TopicPartition;
use processor_machine::Sweep;
use tracing::warn;

use super::PartitionStream;
use super::handover::Listener;
use super::slot::{Slot, Slots};
use super::stuck::Watch;
use crate::facade::read_limit;
use crate::reader::Outlets;
use crate::{Consumer, Error, Records, Result};

/// The interval of [`Driver::review`], and so the longest poll.
const REVIEW: Duration = Duration::from_millis(500);
/// The delay before a dropped stream is replaced. It slows down a task that panics on every
/// attempt.
const REPLACE_AFTER: Duration = Duration::from_secs(1);
/// A stream that has requested no item for this long has stalled.
const STALL: Duration = Duration::from_secs(2);

pub(super) struct Driver {
    consumer: Consumer,
    slots: Slots,
    /// The streams to yield. No poll starts before that, so a revocation never waits for one of
    /// them.
    new: VecDeque<PartitionStream>,
    next_review: Instant,
    sweep: Sweep,
    /// The consumer's count of jumps at the last review.
    jumps: u64,
    /// The total time for which the buffer has lacked memory, as of the last review that found a
    /// stalled stream.
    shortage: Option<Duration>,
    has_ended: bool,
}

impl Driver {
    pub(super) fn new(mut consumer: Consumer, drain_timeout: Duration) -> Self {
        let slots = Slots::default();
        let ports = consumer.ports.clone();
        if let Some(coordinator) = &ports.coordinator {
            drop(consumer.command(coordinator, UsePartitionStreams::default()));
        }
        ports.streams.start();
        // A revocation that takes the whole interval costs the membership.
        let drain_timeout = drain_timeout.min(consumer.config().max_poll_interval() / 2);
        consumer.wrap_listener(|application| {
            Arc::new(Listener {
                ports,
                slots: slots.clone(),
                drain_timeout,
                application,
            })
        });
        Self {
            consumer,
            slots,
            new: VecDeque::new(),
            next_review: actor_kit::now(),
            sweep: Sweep::default(),
            jumps: 0,
            shortage: None,
            has_ended: false,
        }
    }

    /// Polls until there is a new stream or an error; `None` after a close or a failure.
    pub(super) async fn next(&mut self) -> Option<Result<PartitionStream>> {
        let signals = Arc::clone(&self.consumer.ports.streams);
        while !self.has_ended {
            if signals.take_reassigned() {
                self.consumer.ports.shared.commands().done().await;
                // An assignment that the coordinator has sent to the buffer is complete after a
                // round trip.
                let _ = self.consumer.ports.buffer.send(GetStatus).await;
                self.follow_assignment();
            }
            let now = actor_kit::now();
            if now >= self.next_review {
                self.next_review = now + REVIEW;
                self.review(now).await;
            }
            if let Some(stream) = self.new.pop_front() {
                return Some(Ok(stream));
            }
            self.resume_waiting();
            let polled = tokio::select! {
                biased;
                polled = self.consumer.poll_split(&self.slots, self.next_review - now) => polled,
                () = signals.wake.notified() => continue,
            };
            match polled {
                Ok(eofs) => self.add_eofs(eofs),
                Err(Error::Closed) => {
                    // The close has begun; this calls the listener until it is complete.
                    let _ = self.consumer.close(Duration::ZERO).await;
                    self.end();
                }
                // After `unsubscribe`, an application that stops at this error would skip the
                // drain.
                Err(Error::NothingAssigned) if !self.slots.lock().is_empty() => {}
                Err(error) => {
                    if matches!(error, Error::Failed) {
                        self.end();
                    }
                    return Some(Err(error));
                }
            }
        }
        None
    }

    /// Ends the streams of former partitions, and creates those of new ones.
    fn follow_assignment(&mut self) {
        let ports = &self.consumer.ports;
        let mut assigned = ports.shared.all();
        let mut slots = self.slots.lock();
        slots.retain(|_, slot| {
            let is_assigned = slot.is_assigned(&ports.shared);
            if !is_assigned {
                slot.end();
            }
            // The listener waits for a revoked partition's stream, and removes its slot.
            is_assigned || slot.partition().is_revoked()
        });
        assigned.retain(|partition| {
            let slot = slots.get(partition.name());
            !partition.is_revoked()
                && slot.is_none_or(|slot| !Arc::ptr_eq(slot.partition(), partition))
        });
        drop(slots);
        assigned.sort_by(|one, other| one.name().cmp(other.name()));
        for partition in assigned {
            // A new assignment starts unpaused.
            self.consumer
                .ports
                .streams
                .stalled()
                .remove(partition.name());
            self.add_stream(partition, Watch::default());
        }
    }

    fn add_stream(&mut self, partition: Arc<PartitionState>, watch: Watch) {
        let name = partition.name().clone();
        let signals = Arc::clone(&self.consumer.ports.streams);
        let slot = Arc::new(Slot::new(partition, signals, self.consumer.config(), watch));
        self.slots.lock().insert(name, Arc::clone(&slot));
        self.new.push_back(PartitionStream {
            slot,
            consumer: self.consumer.handle(),
            has_ended: false,
        });
    }

    fn add_eofs(&mut self, eofs: Vec<PartitionEof>) {
        for eof in eofs {
            let shared = &self.consumer.ports.shared;
            // An empty partition can reach its end in the poll that has assigned it.
            if !self
                .slots
                .lock()
                .get(&eof.partition)
                .is_some_and(|slot| slot.is_assigned(shared))
            {
                self.follow_assignment();
            }
            if let Some(slot) = self.slots.lock().get(&eof.partition) {
                slot.add_eof(eof, actor_kit::now());
            }
        }
    }

    /// Reports stuck streams, stores the positions of idle ones, replaces dropped streams, and
    /// pauses stalled ones.
    async fn review(&mut self, now: Instant) {
        let shared = self.consumer.ports.shared.clone();
        let mut slots = self.slots_to_review();
        slots.retain(|slot| slot.is_assigned(&shared));
        self.report_stuck(&slots, now);
        for slot in &slots {
            slot.review(&shared);
            if slot
                .dropped_at()
                .is_some_and(|at| at + REPLACE_AFTER <= now)
            {
                self.replace(slot).await;
            }
        }
        slots.retain(|slot| slot.is_busy_for(STALL, now) && !slot.partition().is_paused());
        if slots.is_empty() || !self.is_any_waiting() {
            self.shortage = None;
        } else if self.has_lacked_memory().await {
            self.pause(&slots);
        }
    }

    /// The active streams. Idle ones are included after a jump, and in a sweep, which stores the
    /// positions that markers have moved.
    fn slots_to_review(&mut self) -> Vec<Arc<Slot>> {
        let ports = &self.consumer.ports;
        let mut active = std::mem::take(&mut *ports.streams.active());
        let jumps = ports.shared.jumps();
        let slots = self.slots.lock();
        let has_jumped = self.jumps != jumps;
        self.jumps = jumps;
        if has_jumped || self.sweep.is_due(slots.len()) {
            return slots.values().cloned().collect();
        }
        active.sort_unstable();
        active.dedup();
        active
            .iter()
            .filter_map(|name| slots.get(name))
            .cloned()
            .collect()
    }

    fn is_any_waiting(&self) -> bool {
        let shared = &self.consumer.ports.shared;
        let slots = self.slots.lock();
        slots
            .values()
            .any(|slot| slot.is_waiting() && slot.is_assigned(shared))
    }

    fn report_stuck(&self, slots: &[Arc<Slot>], now: Instant) {
        let limit = read_limit(self.consumer.config());
        let stuck = slots.iter().filter_map(|slot| {
            if self.is_unwanted(slot.partition()) {
                slot.reset_watch();
                return None;
            }
            let stuck = slot.observe(limit, now)?;
            Some((slot.partition().name().clone(), stuck))
        });
        let stuck = stuck.collect();
        *self.consumer.ports.streams.stuck() = stuck;
    }

    /// Whether the application, rather than the driver, has paused the partition.
    fn is_unwanted(&self, partition: &PartitionState) -> bool {
        partition.is_paused()
            && !self
                .consumer
                .ports
                .streams
                .stalled()
                .contains(partition.name())
    }

    /// Yields a new stream for a partition whose stream was dropped, from its first unstored
    /// record.
    async fn replace(&mut self, dropped: &Slot) {
        let ports = &self.consumer.ports;
        let partition = dropped.partition();
        let (now, unstored) = partition.first_unstored();
        // The result of a pending reset shows whether the unstored records still exist.
        let awaits_reset = now.given.is_none() && unstored.is_some();
        if self.is_unwanted(partition) || awaits_reset || ports.status.is_closed() {
            return;
        }
        // A seek to the position itself repeats the end-of-partition signal.
        let position = if self.consumer.config().enable_partition_eof() {
            now.given
        } else {
            None
        };
        if let Some(first) = unstored.or(position) {
            // With its leader epoch, the position is validated even if no record was delivered yet.
            let to = match now.leader_epoch {
                Some(epoch) => SeekTo::Behind(first, epoch),
                None => SeekTo::Offset(first),
            };
            let partition = partition.name().clone();
            // If another thread's seek or a reset comes first, the next review starts from its
            // result.
            let seek = SeekInEpoch::new(Seek { partition, to }, now.data_epoch);
            if !matches!(self.consumer.command(&ports.buffer, seek).await, Ok(true)) {
                return;
            }
        }
        if dropped.is_assigned(&self.consumer.ports.shared) {
            warn!(partition = %partition.name(), "the stream of an assigned partition was dropped; yielding a new one");
            let watch = dropped.watch_for_replacement(unstored.or(now.given));
            self.add_stream(Arc::clone(partition), watch);
        }
    }

    /// Whether a request has waited for memory since the previous review.
    async fn has_lacked_memory(&mut self) -> bool {
        let Ok(status) = self.consumer.ports.buffer.send(GetStatus).await else {
            return false;
        };
        let before = self.shortage.replace(status.budget_depleted);
        before.is_some_and(|before| before < status.budget_depleted)
    }

    /// Pauses partitions, so that the buffer may evict their records for the others.
    fn pause(&self, slots: &[Arc<Slot>]) {
        let ports = &self.consumer.ports;
        let mut stalled = ports.streams.stalled();
        // A queued command may be the application's own pause, which must outlast the stall.
        if ports.shared.commands().is_idle() {
            for slot in slots.iter().filter(|slot| !slot.partition().is_paused()) {
                stalled.insert(slot.partition().name().clone());
                self.set_paused(slot.partition().name(), true);
            }
        }
    }

    fn resume_waiting(&self) {
        let ports = &self.consumer.ports;
        let slots = self.slots.lock();
        ports.streams.stalled().retain(|name| {
            let slot = slots
                .get(name)
                .filter(|slot| slot.is_assigned(&ports.shared));
            let is_waiting = slot.is_some_and(|slot| slot.is_waiting());
            if is_waiting {
                self.set_paused(name, false);
            }
            slot.is_some() && !is_waiting
        });
    }

    /// Each partition has its own command, because a revoked one would fail the whole command.
    fn set_paused(&self, partition: &TopicPartition, paused: bool) {
        let partitions = vec![partition.clone()];
        let buffer = &self.consumer.ports.buffer;
        drop(self.consumer.command(buffer, Pause { partitions, paused }));
    }

    fn end(&mut self) {
        self.has_ended = true;
        let mut slots = self.slots.lock();
        for slot in std::mem::take(&mut *slots).values() {
            slot.end();
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.end();
    }
}

impl Outlets for Slots {
    fn is_waiting(&self, partition: &Arc<PartitionState>) -> bool {
        let slots = self.lock();
        let slot = slots.get(partition.name());
        slot.is_some_and(|slot| Arc::ptr_eq(slot.partition(), partition) && slot.is_waiting())
    }

    fn deliver(&self, partition: &PartitionState, records: Records, before: Offsets, now: Instant) {
        if let Some(slot) = self.lock().get(partition.name()) {
            slot.deliver(records, before, now);
        }
    }
}
