//! The state that a partition's stream shares with the driver. It holds at most one item.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use buffer_actor::{
    CommittedOffset, FetchEpoch, Offsets, PartitionEof, PartitionState, ReadLimit, SharedState,
};
use kafka_types::TopicPartition;
use tokio::sync::SetOnce;

use super::stuck::{Sample, Watch};
use crate::ConsumerConfig;
use crate::reader::Polled;
use crate::records::Records;
use crate::reports::Stuck;
use crate::stream_signals::Signals;

/// The slots of the assigned partitions, and of revoked ones until their handover.
#[derive(Clone, Default)]
pub(super) struct Slots(Arc<Mutex<BTreeMap<TopicPartition, Arc<Slot>>>>);

impl Slots {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Arc<Slot>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Slot {
    partition: Arc<PartitionState>,
    signals: Arc<Signals>,
    /// Whether a request also stores the offset after the previous item.
    stores_offsets: bool,
    state: Mutex<State>,
    /// The time at which the application dropped the stream.
    dropped: SetOnce<Instant>,
}

struct State {
    phase: Phase,
    /// The next item, and the data epoch in which it was made. A seek or an unassignment makes it
    /// stale.
    item: Option<(Records, FetchEpoch)>,
    watch: Watch,
    /// The last review found the stream waiting, and nothing has happened since. Any other stream
    /// is [listed](Signals::active).
    is_idle: bool,
}

enum Phase {
    /// The stream has not requested an item since this time.
    Busy(Instant),
    Waiting(Waker),
    Ended {
        /// Whether the application has received all delivered records, so that its next request
        /// marks them as processed.
        is_received: bool,
    },
}

impl Slot {
    pub(super) fn new(
        partition: Arc<PartitionState>,
        signals: Arc<Signals>,
        config: &ConsumerConfig,
        watch: Watch,
    ) -> Self {
        let has_group = config.group_id().is_some();
        signals.active().push(partition.name().clone());
        Self {
            partition,
            signals,
            stores_offsets: config.enable_auto_offset_store() || !has_group,
            state: Mutex::new(State {
                phase: Phase::Busy(actor_kit::now()),
                item: None,
                watch,
                is_idle: false,
            }),
            dropped: SetOnce::new(),
        }
    }

    pub(super) const fn partition(&self) -> &Arc<PartitionState> {
        &self.partition
    }

    /// Whether this assignment of the partition lasts.
    pub(super) fn is_assigned(&self, shared: &SharedState) -> bool {
        let current = shared.get(self.partition.name());
        current.is_some_and(|current| Arc::ptr_eq(&current, &self.partition))
            && !self.partition.is_revoked()
    }

    /// Handles the stream's request for an item.
    pub(super) fn poll_next(&self, waker: &Waker) -> Poll<Option<Records>> {
        let state = &mut *self.lock();
        if let Phase::Waiting(registered) = &mut state.phase {
            registered.clone_from(waker);
            return Poll::Pending;
        }
        let item = state.item.take();
        let has_records = item.as_ref().is_some_and(|(item, _)| item.has_moved());
        let is_received = matches!(
            state.phase,
            Phase::Busy(_) | Phase::Ended { is_received: true }
        );
        if !has_records && is_received {
            self.store(self.partition.process());
        }
        if let Phase::Ended { is_received } = &mut state.phase {
            *is_received = false;
            return Poll::Ready(None);
        }
        match item {
            Some((item, epoch)) if self.partition.is_valid(epoch) => Poll::Ready(Some(item)),
            _ => {
                state.phase = Phase::Waiting(waker.clone());
                self.signals.wake.notify_one();
                Poll::Pending
            }
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        matches!(self.lock().phase, Phase::Waiting(_)) && self.dropped_at().is_none()
    }

    /// Whether the stream has requested no item for this long.
    pub(super) fn is_busy_for(&self, time: Duration, now: Instant) -> bool {
        matches!(self.lock().phase, Phase::Busy(since) if since + time <= now)
    }

    /// Passes records to a waiting stream. `before` are the partition's offsets before their
    /// delivery.
    pub(super) fn deliver(&self, records: Records, before: Offsets, now: Instant) {
        let mut state = self.lock();
        // Without this, a task that hangs in its first item would leave the group without an
        // offset, and with `auto.offset.reset=latest` the next owner would skip the item.
        self.store(before);
        self.activate(&mut state);
        state.item = Some((records, before.data_epoch));
        state.wake(Phase::Busy(now));
    }

    /// Adds an end-of-partition signal to the pending item, or else to an empty one.
    pub(super) fn add_eof(&self, eof: PartitionEof, now: Instant) {
        let mut state = self.lock();
        // The stream of a revoked partition may have discarded records, which its next request must
        // not mark as processed.
        if matches!(state.phase, Phase::Ended { .. }) || self.partition.is_revoked() {
            return;
        }
        self.activate(&mut state);
        let epoch = self.partition.offsets().data_epoch;
        if state
            .item
            .as_ref()
            .is_some_and(|(_, item_epoch)| *item_epoch != epoch)
        {
            state.item = None;
        }
        let (item, _) = state
            .item
            .get_or_insert_with(|| (Records::default(), epoch));
        item.set_partition_eofs(vec![eof]);
        if matches!(state.phase, Phase::Waiting(_)) {
            state.wake(Phase::Busy(now));
        }
    }

    /// Stores the position of a waiting stream, which a lookup, a seek or a transaction marker may
    /// have moved. Lists the stream for the next review unless it is idle.
    pub(super) fn review(&self, shared: &SharedState) {
        let mut state = self.lock();
        let is_waiting = matches!(state.phase, Phase::Waiting(_)) && self.dropped_at().is_none();
        // In this order: a stream that has discarded a revoked partition's item is waiting too.
        if is_waiting && self.is_assigned(shared) {
            self.store(self.partition.offsets());
        }
        state.is_idle = is_waiting && state.watch.is_clear();
        if !state.is_idle {
            self.signals.active().push(self.partition.name().clone());
        }
    }

    /// Samples the stream's progress, and returns whether it is stuck.
    pub(super) fn observe(&self, limit: ReadLimit, now: Instant) -> Option<Stuck> {
        let partition = &self.partition;
        let has_records = |offset: &i64| partition.readable_from(*offset, limit) > Some(0);
        let (offsets, unstored) = partition.first_unstored();
        let sample = Sample {
            busy_at: partition
                .processed_end()
                .filter(|offset| has_records(offset) && !self.is_waiting()),
            restarts_at: unstored.or(offsets.given).filter(has_records),
        };
        self.lock().watch.observe(sample, now)
    }

    /// Forgets the stream's lack of progress, because the application has paused its partition.
    pub(super) fn reset_watch(&self) {
        self.lock().watch = Watch::default();
    }

    /// The history that the replacement of this dropped stream inherits. It begins at `offset`, if
    /// that is known.
    pub(super) fn watch_for_replacement(&self, offset: Option<i64>) -> Watch {
        let mut watch = self.lock().watch;
        if let Some((offset, at)) = offset.zip(self.dropped_at()) {
            watch.dropped(offset, at);
        }
        watch
    }

    /// Ends the stream. Records that it has not received are discarded, and no commit covers them.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        let has_records = state.item.take().is_some_and(|(item, _)| item.has_moved());
        let is_received = match state.phase {
            Phase::Busy(_) => !has_records,
            Phase::Waiting(_) => false,
            Phase::Ended { .. } => return,
        };
        state.wake(Phase::Ended { is_received });
    }

    pub(super) fn mark_dropped(&self) {
        let _ = self.dropped.set(actor_kit::now());
        self.activate(&mut self.lock());
    }

    fn activate(&self, state: &mut State) {
        if std::mem::take(&mut state.is_idle) {
            self.signals.active().push(self.partition.name().clone());
        }
    }

    pub(super) fn dropped_at(&self) -> Option<Instant> {
        self.dropped.get().copied()
    }

    pub(super) async fn dropped(&self) {
        self.dropped.wait().await;
    }

    /// Stores a position before which the stream has processed all records, unless the application
    /// stores offsets.
    fn store(&self, offsets: Offsets) {
        if self.stores_offsets
            && let Some(offset) = offsets.given
        {
            self.partition.store(CommittedOffset {
                offset,
                leader_epoch: offsets.leader_epoch,
            });
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn wake(&mut self, next: Phase) {
        if let Phase::Waiting(waker) = std::mem::replace(&mut self.phase, next) {
            waker.wake();
        }
    }
}
