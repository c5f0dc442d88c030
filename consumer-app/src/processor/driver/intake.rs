//! Polls the consumer and copies records into the scheduler, as far as each partition has demand
//! and room.
//!
//! The consumer offers each partition's fetched records, its *lease*, once per *round*. The
//! scheduler responds with a *quota*, the amount that the partition may take. The other records
//! stay in the consumer as the partition's *backlog*. A *review* is a periodic check of those
//! partitions.
//!
//! The scheduler keeps small records *packed* in shared buffers. The *overdraft* is the one record
//! that it may hold beyond its memory. A *redrive* reads dead letters as their original records.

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

/// The brokers' default `group.consumer.max.session.timeout.ms`. A crashed static member keeps its
/// id for at most this long.
const LONGEST_SESSION: Duration = Duration::from_secs(60);

/// The driver's poll loop, which is also the reader's `Sink` and so receives each poll's records.
pub(crate) struct Intake<'a> {
    shared: &'a Shared,
    /// Hashes the keys by which records are ordered.
    hasher: RandomState,
    next_review: Instant,
    /// Whether a partition had a backlog at the last review or since.
    has_backlog: bool,
    /// While the consumer's buffer waits for memory: its count of Fetch responses, and since when
    /// that count has been unchanged.
    shortage: Option<(u64, Instant)>,
    /// The delayed partitions whose log end has moved since the last review; `None` unless a route
    /// has a delay.
    moved_ends: Option<MovedEnds>,
    /// In a redrive, the latest letter's original partition.
    last_origin: Option<TopicPartition>,
    has_reported_missing_origin: bool,
    /// The group's repeated rejections of this member, which may end without an operator.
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

    /// Keeps polling whatever the handlers do, so that the member stays in its group and takes part
    /// in rebalances.
    pub(crate) async fn run(mut self, consumer: &mut Consumer) -> Infallible {
        let shared = self.shared;
        loop {
            self.review(consumer);
            // The scheduler pauses a partition whose backlog keeps others from being fetched. The
            // consumer can then drop those records.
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
                    // This timer starts the next review. A shorter poll timeout would cost more: a
                    // poll that times out ends its take, and the next take lists all leases for the
                    // buffer again.
                    () = async { sleep(REVIEW_INTERVAL).await }, if has_backlog => Ok(()),
                }
            };
            match yielding(polling).await {
                Ok(()) => {}
                Err(error) if !self.is_final(&error) => shared.tolerate(error),
                // The processor has its result already, and this error repeats until the consumer
                // closes.
                Err(_) if shared.with(|state| state.scheduler.is_halted()) => {
                    sleep(REVIEW_INTERVAL).await
                }
                Err(error) => shared.fail(error.into()),
            }
        }
    }

    /// Whether a poll's error stops the processor. A poll reports at once that the member's static
    /// id is in use, but the id becomes free when the session of a crashed predecessor expires.
    /// Such a rejection is therefore final only once it has outlasted any session.
    fn is_final(&mut self, error: &Error) -> bool {
        if let Error::Group(error) = error
            && let GroupError::Refused { error, .. } = **error
            && error.is_ambiguous()
        {
            let limit = self.shared.consumer.config().default_api_timeout();
            return self
                .rejections
                .has_lasted(actor_kit::now(), limit.max(LONGEST_SESSION));
        }
        error.needs_operator()
    }

    /// Once per [`REVIEW_INTERVAL`], passes to the scheduler what no record reveals: a shortage of
    /// the consumer's memory, moved log ends, and which partitions have caught up.
    fn review(&mut self, consumer: &Consumer) {
        let now = actor_kit::now();
        if now < self.next_review {
            return;
        }
        self.next_review = now + REVIEW_INTERVAL;
        let ports = &consumer.ports;
        let read_limit = read_limit(consumer.config());
        // A shortage counts from the latest Fetch response, so a new count restarts its time.
        self.shortage = match (ports.memory.shortage(), self.shortage) {
            (None, _) => None,
            (Some(wait), Some((earlier, since))) if wait == earlier => Some((wait, since)),
            (Some(wait), _) => Some((wait, now)),
        };
        let shortage = self
            .shortage
            .map(|(_, since)| Shortage::new(now - since, ports.memory.has_evicted_much()));
        let is_caught_up = |name: &TopicPartition| {
            let partition = ports.shared.get(name);
            partition.is_none_or(|state| {
                state.is_paused() || state.is_at_limit(read_limit) == Some(true)
            })
        };
        let mut moved = Vec::new();
        for name in self.moved_ends.iter().flat_map(MovedEnds::take) {
            if let Some(partition) = ports.shared.get(&name) {
                moved.push((self.watch(&partition), name));
            }
        }
        let settings = &self.shared.settings;
        let wall = self.moved_ends.is_some().then(|| settings.wall_time());
        self.has_backlog = self.shared.with(|State { scheduler, .. }| {
            for (view, name) in &moved {
                scheduler.see_log_end(name, *view);
            }
            if let Some(wall) = wall {
                // If the system clock has jumped ahead, delayed records may have become due.
                scheduler.compare_clocks(now, wall);
            }
            scheduler.review(now, shortage, is_caught_up);
            scheduler.has_backlog()
        });
    }

    /// The partition's log as the consumer knows it now. The end is the high watermark even under
    /// `read_committed`: a record of an open transaction exists already, so its delay has begun.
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

    /// Reads a dead letter's original location from its headers. Warns of the first letter without
    /// one.
    fn origin(&mut self, letter: Record<'_>, partition: &TopicPartition) -> Option<Box<Origin>> {
        let origin = Origin::of(letter, &mut self.last_origin);
        if origin.is_none() && !self.has_reported_missing_origin {
            self.has_reported_missing_origin = true;
            warn!(%partition, offset = letter.offset(), "a record has no valid dead-letter headers; such records are delivered with their own topic, partition and offset");
        }
        origin.map(Box::new)
    }

    /// The key by which the scheduler orders the record within its partition; `None` if it is
    /// unordered.
    #[inline]
    fn order_key(&self, record: Record<'_>, order: Option<Order>) -> Option<OrderKey> {
        match order.unwrap_or_default() {
            Order::NonNullKey if record.key().is_none() => None,
            Order::NonNullKey | Order::Key => Some(OrderKey::new(self.hash(record.key()))),
            Order::Partition => Some(OrderKey::new(0)),
            Order::Unordered => None,
        }
    }

    /// All null keys have the same hash.
    #[inline]
    fn hash(&self, key: Option<&[u8]>) -> u64 {
        let Some(key) = key else { return 0 };
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish()
    }

    /// Prepares a record for the scheduler, in an allocation of its own.
    fn copy(&mut self, record: Record<'_>, assignment: &Arc<Assignment>) -> Arrival<Input> {
        let settings = &self.shared.settings;
        let key = self.order_key(record, settings.policy_of(assignment.route).order);
        let origin = if settings.is_redrive {
            self.origin(record, &assignment.partition)
        } else {
            None
        };
        let received = Arc::new(Received {
            origin,
            ..Received::new(Arc::clone(assignment), record.into())
        });
        let offset = record.offset();
        let epoch = record.leader_epoch();
        let bytes = received.record.size() as u64 + RECORD_OVERHEAD;
        let mut arrival = Arrival::new(Some(Arc::clone(&received)), offset, epoch, key, bytes);
        // If the record gets stuck, a commit reads its key through this reference.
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
            // A partition has no tracker before its takeover. `follow_jump` would then take a jump
            // of the position that no tracker receives.
            if !state.assignments.contains_key(name) {
                return Demand::Skip;
            }
            // The partition's tracker must learn of a reset or a seek before the records that
            // follow it.
            follow_jump(state, partition);
            match state.scheduler.quota(name, batch_bytes, view) {
                Some(quota) => Demand::Take(quota),
                // The consumer does not offer a deferred lease again until `recalled` returns its
                // partition. That saves work in each round of a large assignment.
                None if state.scheduler.park(name) => Demand::Defer,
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
        let settings = &self.shared.settings;
        let route = assignment.route;
        // A packed record is copied for its call. Batch calls can hold all records at once, which
        // would then be in memory twice.
        let may_pack = settings.kind_of(route).batch_size() == 1 && !settings.is_redrive;
        let order = settings.policy_of(route).order;
        let mut arrivals = Vec::with_capacity(records.len());
        for record in records.iter().map(|record| record.inner) {
            let incoming = if may_pack && record.packed_size() <= LARGEST_PACKED {
                Incoming::Packed(record, self.order_key(record, order))
            } else {
                Incoming::Own(self.copy(record, &assignment))
            };
            arrivals.push(incoming);
        }
        let next_offsets = records.next_offsets();
        let now = actor_kit::now();
        self.shared.with(|State { scheduler, .. }| {
            let copy = |record| self.copy(record, &assignment);
            scheduler.admit_packed(partition.name(), arrivals, copy, now);
            // The position also passes offsets without a record, such as transaction markers.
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
        let name = partition.name();
        let now = actor_kit::now();
        let verdict = self.shared.with(|State { scheduler, .. }| {
            let offset = record.offset();
            let epoch = record.leader_epoch();
            scheduler.oversized(name, offset, epoch, record.key(), bytes, now)
        });
        // The scheduler gets a copy as its overdraft, and the consumer keeps the record.
        if verdict == Oversized::Overdraw
            && let Some(assignment) = self.shared.assignment(name)
        {
            let arrival = self.copy(record, &assignment);
            self.shared
                .with(|state| state.scheduler.admit_overdraft(name, arrival, now));
        }
        verdict == Oversized::Deliver
    }

    /// Makes the partition wait until the `delay` of its next record has passed.
    fn undue(&mut self, partition: &PartitionState, record: Record<'_>) {
        let offset = record.offset();
        let timestamp = record.timestamp();
        let view = self.watch(partition);
        self.shared.with_quietly(|State { scheduler, .. }| {
            // The epoch reveals whether a truncation has replaced records that were seen earlier.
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

/// Pauses or resumes partitions before the next poll. The whole request fails if one of them has
/// just been revoked, so it is then repeated for each partition.
async fn set_paused(consumer: &Consumer, partitions: &[TopicPartition], is_paused: bool) {
    let send = |partitions| match is_paused {
        true => Either::Left(consumer.pause(partitions)),
        false => Either::Right(consumer.resume(partitions)),
    };
    if partitions.len() == 1 || send(partitions).await.is_err() {
        for single in partitions.chunks(1) {
            // The call has queued the request, and its result is not needed.
            drop(send(single));
        }
    }
}

/// Awaits `future`, and then yields unless it has waited. A needless yield costs a system call.
async fn yielding<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let mut has_waited = false;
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
