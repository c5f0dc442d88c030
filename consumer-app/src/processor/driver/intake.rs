//! Polls the consumer and copies records into the scheduler, as far as each partition has demand and room.

use std::convert::Infallible;
use std::future::poll_fn;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::{MovedEnds, PartitionState, ReadLimit};
use futures_util::future::Either;
use kafka_types::Recurrence;
use processor_machine::{
    Arrival, Incoming, LARGEST_PACKED, LogId, LogView, OrderKey, Oversized, Position, Shortage,
};
use record_batch::Record;
use tokio::time::sleep;
use tracing::warn;
use uuid::Uuid;

use crate::facade::read_limit;
use crate::processor::model::{Assignment, Input, Order, Origin, RECORD_OVERHEAD, Received};
use crate::processor::shared::position::follow_jump;
use crate::processor::shared::{Shared, State};
use crate::reader::{Demand, Sink};
use crate::{Consumer, Error, GroupError, Records, TopicPartition};

/// The time between reviews of the partitions whose records wait in the consumer.
const REVIEW_INTERVAL: Duration = Duration::from_millis(100);
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// The brokers' default `group.consumer.max.session.timeout.ms`.
const LONGEST_SESSION: Duration = Duration::from_secs(60);

pub(crate) struct Intake<'a> {
    shared: &'a Shared,
    hasher: RandomState,
    next_review: Instant,
    /// Whether a partition had a backlog at the last review or since.
    has_backlog: bool,
    /// The buffer's current wait for memory, and when it was first seen.
    shortage: Option<(u64, Instant)>,
    /// The partitions that have been delayed, and whose log end has moved; `None` unless a route has a delay.
    moved_ends: Option<MovedEnds>,
    /// In a redrive, the latest letter's original partition.
    last_origin: Option<TopicPartition>,
    has_reported_missing_origin: bool,
    /// The rejections of the member that may end by themselves.
    rejections: Recurrence,
}

impl<'a> Intake<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            hasher: RandomState::new(),
            next_review: actor_kit::now(),
            has_backlog: false,
            shortage: None,
            moved_ends: shared.settings.has_delay().then(MovedEnds::default),
            last_origin: None,
            has_reported_missing_origin: false,
            rejections: Recurrence::default(),
        }
    }

    /// Keeps polling whatever the handlers do, so that the member stays in its group and takes part in rebalances.
    pub(crate) async fn run(mut self, consumer: &mut Consumer) -> Infallible {
        let shared = self.shared;
        loop {
            self.review(consumer);
            let pauses = shared.with_quietly(|state| state.scheduler.take_pauses());
            for (partitions, is_paused) in pauses {
                set_paused(consumer, &partitions, is_paused).await;
            }
            let has_backlog = self.has_backlog;
            let polling = async {
                tokio::select! {
                    biased;
                    polled = consumer.poll_into(&mut self, POLL_TIMEOUT) => polled,
                    () = shared.intake_changed.notified() => Ok(()),
                    // A poll that timed out instead would end its take, and the next one lists all leases for the buffer.
                    () = async { sleep(REVIEW_INTERVAL).await }, if has_backlog => Ok(()),
                }
            };
            match yielding(polling).await {
                Ok(()) => {}
                Err(error) if !self.is_final(&error) => shared.tolerate(error),
                // The first error is the result; this one repeats until the close.
                Err(_) if shared.with(|state| state.scheduler.is_halted()) => {
                    sleep(REVIEW_INTERVAL).await
                }
                Err(error) => shared.fail(error.into()),
            }
        }
    }

    /// A poll reports at once that the member's static id is in use, although the session of a crashed predecessor expires.
    fn is_final(&mut self, error: &Error) -> bool {
        if let Error::Group(error) = error
            && let GroupError::Refused { error, .. } = **error
            && error.is_ambiguous()
        {
            let limit = self.shared.consumer.config().default_api_timeout();
            return (self.rejections).has_lasted(actor_kit::now(), limit.max(LONGEST_SESSION));
        }
        error.needs_operator()
    }

    fn review(&mut self, consumer: &Consumer) {
        let now = actor_kit::now();
        if now < self.next_review {
            return;
        }
        self.next_review = now + REVIEW_INTERVAL;
        let (ports, read_limit) = (&consumer.ports, read_limit(consumer.config()));
        let wait = ports.memory.shortage();
        self.shortage.take_if(|(earlier, _)| Some(*earlier) != wait);
        self.shortage = self.shortage.or(wait.map(|wait| (wait, now)));
        let shortage = (self.shortage)
            .map(|(_, since)| Shortage::new(now - since, ports.memory.has_evicted_much()));
        let is_caught_up = |name: &TopicPartition| {
            let partition = ports.shared.get(name);
            partition
                .is_none_or(|state| state.is_paused() || state.is_at_end(read_limit) == Some(true))
        };
        let moved = self.moved_ends.iter().flat_map(MovedEnds::take);
        let moved = moved.filter_map(|name| Some((self.watch(&*ports.shared.get(&name)?), name)));
        let moved = Vec::from_iter(moved);
        let settings = &self.shared.settings;
        let wall = self.moved_ends.is_some().then(|| settings.wall_time());
        self.has_backlog = self.shared.with(|State { scheduler, .. }| {
            for (view, name) in &moved {
                scheduler.see_log_end(name, *view);
            }
            if let Some(wall) = wall {
                scheduler.compare_clocks(now, wall);
            }
            scheduler.review(now, shortage, is_caught_up);
            scheduler.has_backlog()
        });
    }

    /// A record of an open transaction exists already, so its delay begins with the high watermark.
    fn view(&self, partition: &PartitionState) -> LogView {
        let (topic_id, leader_epoch) = partition.log_id();
        let log = LogId::new(topic_id.map(Uuid::into_bytes), leader_epoch);
        let end = partition.known_end(ReadLimit::HighWatermark);
        LogView::new(log, end, actor_kit::now(), self.shared.settings.wall_time())
    }

    /// Like [`view`](Self::view), and makes a review see the next change of the log end.
    fn watch(&self, partition: &PartitionState) -> LogView {
        if let Some(moved) = &self.moved_ends {
            moved.watch(partition);
        }
        self.view(partition)
    }

    fn origin(&mut self, letter: Record<'_>, partition: &TopicPartition) -> Option<Box<Origin>> {
        let origin = Origin::of(letter, &mut self.last_origin);
        if origin.is_none() && !std::mem::replace(&mut self.has_reported_missing_origin, true) {
            warn!(%partition, offset = letter.offset(), "a record has no valid dead-letter headers; such records are delivered with their own topic, partition and offset");
        }
        origin.map(Box::new)
    }

    #[inline]
    fn order_key(&self, record: Record<'_>, order: Option<Order>) -> Option<OrderKey> {
        match order.unwrap_or_default() {
            Order::NonNullKey if record.key().is_none() => None,
            Order::NonNullKey | Order::Key => Some(OrderKey::new(record.key().map_or(0, |key| {
                let mut hasher = self.hasher.build_hasher();
                hasher.write(key);
                hasher.finish()
            }))),
            Order::Partition => Some(OrderKey::new(0)),
            Order::Unordered => None,
        }
    }

    /// Gives the record its own allocation.
    fn copy(&mut self, record: Record<'_>, assignment: &Arc<Assignment>) -> Arrival<Input> {
        let settings = &self.shared.settings;
        let key = self.order_key(record, settings.policy_of(assignment.route).order);
        let origin = (settings.is_redrive).then(|| self.origin(record, &assignment.partition));
        let received = Arc::new(Received {
            origin: origin.flatten(),
            ..Received::new(Arc::clone(assignment), record.into())
        });
        let (offset, epoch) = (record.offset(), record.leader_epoch());
        let bytes = received.record.size() as u64 + RECORD_OVERHEAD;
        let mut arrival = Arrival::new(Some(Arc::clone(&received)), offset, epoch, key, bytes);
        arrival.keyed = Some(received);
        arrival
    }
}

impl Sink for Intake<'_> {
    const RECORD_OVERHEAD: u64 = RECORD_OVERHEAD;

    fn demand(&mut self, partition: &PartitionState, batch_bytes: u64) -> Demand {
        if self.shared.stopping.initialized() {
            return Demand::Skip;
        }
        self.has_backlog = true;
        let name = partition.name();
        let view = || self.view(partition);
        self.shared.with_quietly(|state| {
            // A new partition has no tracker yet, which would miss the jump.
            if !state.assignments.contains_key(name) {
                return Demand::Skip;
            }
            follow_jump(state, partition);
            match state.scheduler.quota(name, batch_bytes, view) {
                Some(quota) => Demand::Take(quota),
                None if state.scheduler.park(name) => Demand::Park,
                None => Demand::Skip,
            }
        })
    }

    fn recalled(&mut self) -> Vec<TopicPartition> {
        self.shared
            .with_quietly(|state| state.scheduler.begin_round())
    }

    fn accept(&mut self, partition: &PartitionState, records: &Records) {
        let assignment = |state: &mut State| state.assignments.get(partition.name()).cloned();
        let Some(assignment) = self.shared.with_quietly(assignment) else {
            return;
        };
        let (settings, route) = (&self.shared.settings, assignment.route);
        // The calls of batches can hold all records at once, which would then be in memory twice.
        let may_pack = settings.kind_of(route).batch_size() == 1 && !settings.is_redrive;
        let order = settings.policy_of(route).order;
        let mut arrivals = Vec::with_capacity(records.len());
        for record in records.iter().map(|record| record.inner) {
            arrivals.push(match may_pack && record.packed_size() <= LARGEST_PACKED {
                true => Incoming::Packed(record, self.order_key(record, order)),
                false => Incoming::Own(self.copy(record, &assignment)),
            });
        }
        let (next_offsets, now) = (records.next_offsets(), actor_kit::now());
        self.shared.with(|State { scheduler, .. }| {
            let copy = |record| self.copy(record, &assignment);
            scheduler.admit_packed(partition.name(), arrivals, copy, now);
            for (name, next) in &next_offsets {
                let position = Position::new(next.offset, next.leader_epoch);
                scheduler.advance(name, position);
            }
        });
    }

    fn accepts_oversized(
        &mut self,
        partition: &PartitionState,
        record: Record<'_>,
        bytes: u64,
    ) -> bool {
        let (name, now) = (partition.name(), actor_kit::now());
        let verdict = self.shared.with(|State { scheduler, .. }| {
            let (offset, epoch) = (record.offset(), record.leader_epoch());
            scheduler.oversized(name, offset, epoch, record.key(), bytes, now)
        });
        if verdict == Oversized::Overdraw
            && let Some(assignment) = self.shared.assignment(name)
        {
            let arrival = self.copy(record, &assignment);
            self.shared
                .with(|state| state.scheduler.admit_overdraft(name, arrival, now));
        }
        verdict == Oversized::Deliver
    }

    fn undue(&mut self, partition: &PartitionState, record: Record<'_>) {
        let (offset, timestamp, view) =
            (record.offset(), record.timestamp(), self.watch(partition));
        self.shared.with_quietly(|State { scheduler, .. }| {
            if let Some(epoch) = record.leader_epoch() {
                scheduler.see_epoch(partition.name(), offset, epoch, view);
            }
            scheduler.delay(partition.name(), offset, timestamp, view)
        });
    }

    fn exhausted(&mut self, partition: &PartitionState) {
        self.shared
            .with_quietly(|state| state.scheduler.exhausted(partition.name()));
    }

    fn end_round(&mut self) {
        self.shared
            .with_quietly(|state| state.scheduler.end_round());
    }
}

/// The change applies before the next poll. It fails only for a partition that has just been revoked, but then as a whole.
async fn set_paused(consumer: &Consumer, partitions: &[TopicPartition], is_paused: bool) {
    let send = |partitions| match is_paused {
        true => Either::Left(consumer.pause(partitions)),
        false => Either::Right(consumer.resume(partitions)),
    };
    if partitions.len() == 1 || send(partitions).await.is_err() {
        partitions.chunks(1).for_each(|single| drop(send(single)));
    }
}

/// Awaits `future`, and then yields unless it has waited. A needless yield costs a system call.
async fn yielding<F: Future>(future: F) -> F::Output {
    let (mut future, mut has_waited) = (pin!(future), false);
    let output = poll_fn(|context| {
        let polled = future.as_mut().poll(context);
        has_waited |= polled.is_pending();
        polled
    })
    .await;
    if !has_waited {
        tokio::task::yield_now().await;
    }
    output
}
