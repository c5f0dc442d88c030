//! Feeds the scheduler from a share group, and acknowledges finished records. The share actor renews the locks meanwhile.
//!
//! Every acquisition spends a delivery attempt. The feed therefore acquires only what can start, and a stop still runs all of that. A
//! crash cannot, so a record that would be dropped by one runs apart from the others.

mod last_deliveries;

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use processor_machine::{Allowed, Arrival, LastDeliveries, RecordId, RouteId, Tracker};
use record_batch::PackedRecord;
use share_actor::IdleLeaders;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::handover::{self, CANCEL_TIMEOUT};
use crate::config::ShareAcquireMode;
use crate::processor::model::{
    Assignment, CLOSE_TIMEOUT, EntryPoint, HandlerKind, Input, LOCK_OVERHEAD, RECORD_OVERHEAD,
    Received,
};
use crate::processor::shared::{Shared, State};
use crate::share::{Receipt, ShareRecord, ShareRecords, Unconfirmed};
use crate::{Result, ShareConsumer, TopicPartition};

/// Polls carry the acknowledgements, so they are short while handlers run.
const BUSY_POLL: Duration = Duration::from_millis(100);
const IDLE_POLL: Duration = Duration::from_millis(500);

/// How long after its poll's timeout the response to a watch may take, before the feed continues without it.
const WATCH_GRACE: Duration = Duration::from_millis(500);

/// Shorter round trips are below the timer's precision.
const DISTANT: Duration = Duration::from_millis(5);

/// How often a stopping member looks for the records of a late ShareFetch response.
const RESPONSE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) async fn run(shared: &Arc<Shared>, consumer: &mut ShareConsumer) -> Result<()> {
    let observer = Arc::clone(shared);
    consumer.on_acknowledged(move |acknowledged| {
        if let Some(failure) = Unconfirmed::of(acknowledged) {
            observer.count_error(failure.into());
        }
    });
    let kind = shared.settings.kind_of(RouteId::ONLY);
    let mut feed = Feed {
        shared,
        consumer,
        kind,
        held: BTreeMap::new(),
        record_bytes: RECORD_OVERHEAD,
        excluded: BTreeSet::new(),
        short_polls: 0,
        latest: Vec::new(),
        full_poll_end: None,
        watches_end: None,
        // The feed begins with one record. Batch handlers forgo that, for a full first batch.
        last_deliveries: LastDeliveries::new(usize::from(kind.batch_size() == 1)),
    };
    feed.take_records().await;
    feed.finish_watches().await;
    let drain_timeout = shared.settings.drain_timeout;
    let deadline = Instant::now() + drain_timeout;
    // The last of these records need time to finish.
    feed.take_leftovers(drain_timeout / 2).await;
    shared.with(|state| state.scheduler.close_by(deadline.into_std()));
    feed.await_last_deliveries(deadline).await;
    if !feed.drain(deadline).await {
        warn!(
            ?drain_timeout,
            "cancelling handlers that did not finish in time; their records will be released"
        );
    }
    if feed.consumer.has_backlog() || shared.metrics().waiting > 0 {
        warn!(
            group = shared.group(),
            "releasing records that no handler has started; each has spent a delivery attempt"
        );
    }
    handover::cancel(shared, &shared.assigned());
    feed.drain(Instant::now() + CANCEL_TIMEOUT).await;
    handover::release(shared, &shared.assigned());
    consumer.close(CLOSE_TIMEOUT).await
}

/// An unfinished record, with its latest delivery.
struct Held {
    received: Arc<Received>,
    receipt: Receipt,
    delivery_count: u16,
}

struct Feed<'a> {
    shared: &'a Shared,
    consumer: &'a mut ShareConsumer,
    kind: HandlerKind,
    held: BTreeMap<RecordId, Held>,
    /// The mean memory of the latest new records.
    record_bytes: u64,
    last_deliveries: LastDeliveries,
    /// The partitions from which the consumer acquires nothing.
    excluded: BTreeSet<TopicPartition>,
    /// The latest polls that have left out slow partitions, and returned too few records.
    short_polls: usize,
    /// The records of the latest poll that may be unfinished.
    latest: Vec<RecordId>,
    /// When the latest poll for records ended, if it was full, which shows that the broker has a backlog.
    full_poll_end: Option<Instant>,
    /// Until this time, a request that an earlier poll has left open at an idle leader may bring a record.
    watches_end: Option<Instant>,
}

impl Feed<'_> {
    /// Runs until shutdown. It never cancels a poll, which would waste delivery attempts.
    async fn take_records(&mut self) {
        let shared = self.shared;

        let mut polled_at = Instant::now();
        while !shared.stopping.initialized() {
            self.advance_last_deliveries();
            let count = self.demand();
            self.acknowledge();
            let allowed = self.last_deliveries.allowed(
                actor_kit::now(),
                |id| self.held.contains_key(id),
                |name| shared.with(|state| state.scheduler.is_only_retrying(name)),
            );
            // Nothing is acquired beside a last delivery, so a sink must not wait for a batch to fill.
            shared.with_quietly(|state| state.scheduler.set_flushing(allowed == Allowed::Nothing));
            if allowed != Allowed::All && self.watches_end.is_some() {
                self.finish_watches().await;
                continue;
            }
            let idle_leaders = self.idle_leaders(allowed);
            let allowed = match count == 0 || self.would_miss_batch(count) {
                true => Allowed::Nothing,
                false => allowed,
            };
            // A poll would return the records of a late response too, but would spend a round trip on the acknowledgements alone.
            if allowed == Allowed::All
                && let late = self.consumer.take_acquired(count)
                && !late.is_empty()
            {
                self.admit(&late);
                continue;
            }
            let (count, is_selective) =
                self.choose_partitions(count.min(allowed.records()), allowed);
            let timeout = match count {
                0 if self.is_woken_by(polled_at + BUSY_POLL).await => continue,
                0 => Duration::ZERO,
                _ if self.last_deliveries.is_prolonged(allowed) => BUSY_POLL,
                _ if is_selective || self.last_deliveries.is_hurried(allowed) => Duration::ZERO,
                _ if self.held.is_empty() => IDLE_POLL,
                _ => BUSY_POLL,
            };
            let fetches = self.fetches_in_turn(allowed).await;
            let requested = self.full_poll_end.map_or(0, |_| count);
            shared.with_quietly(|state| state.scheduler.set_requested(requested));
            if idle_leaders == IdleLeaders::Watched {
                let end = Instant::now() + timeout + WATCH_GRACE;
                self.watches_end = self.watches_end.max(Some(end));
            }
            let mode = self.acquire_mode(allowed);
            let polled = (self.consumer.acquire(count, mode, idle_leaders, timeout)).await;
            shared.with_quietly(|state| state.scheduler.set_requested(0));
            match polled {
                Ok(records) => {
                    if count > 0 {
                        self.full_poll_end = (records.len() >= count).then(Instant::now);
                    }
                    if allowed != Allowed::OneOfSuspects {
                        let is_short = is_selective && records.len() < count;
                        self.short_polls = if is_short { self.short_polls + 1 } else { 0 };
                    }
                    self.admit(&records);
                    let has_records = !records.is_empty();
                    drop(records);
                    let is_unsent =
                        fetches.is_some() && fetches == self.fetches_in_turn(allowed).await;
                    if !(is_unsent && self.last_deliveries.prolong_turn(actor_kit::now())) {
                        self.last_deliveries.polled(allowed, has_records);
                    }
                }
                Err(error) => shared.report(error),
            }
            polled_at = Instant::now();
            self.await_latest_calls().await;
        }
    }

    /// A watch keeps room for its record. A batch or a stream has no such room: its first record can take all of it.
    fn idle_leaders(&self, allowed: Allowed) -> IdleLeaders {
        let has_slots =
            self.kind.batch_size() == 1 && self.shared.settings.entry_point != EntryPoint::Stream;
        match allowed {
            Allowed::All if has_slots => IdleLeaders::Watched,
            _ => IdleLeaders::Awaited,
        }
    }

    /// Admits the records of the open watches, before the feed stops or restricts its polls. One of them may be a last delivery.
    async fn finish_watches(&mut self) {
        if let Some(end) = self.watches_end.take() {
            self.take_leftovers(end.saturating_duration_since(Instant::now()))
                .await;
        }
    }

    /// Whole batches would defeat the single polls that keep last deliveries apart.
    fn acquire_mode(&self, allowed: Allowed) -> ShareAcquireMode {
        match allowed {
            Allowed::All => self.shared.consumer.config().share_acquire_mode(),
            _ => ShareAcquireMode::RecordLimit,
        }
    }

    /// `None` if the brokers are near.
    fn round_trip(&self) -> Option<Duration> {
        self.consumer.round_trip().filter(|time| *time >= DISTANT)
    }

    /// Waits for the calls of the latest poll, for at most a round trip. A slot that becomes free just after a request has left stays
    /// idle for two round trips, so short calls would use only half of the slots.
    async fn await_latest_calls(&mut self) {
        let began = Instant::now();
        // A batch may be waiting for more records.
        while let Some(round_trip) = self.round_trip()
            && self.kind.batch_size() == 1
        {
            self.acknowledge();
            self.latest.retain(|id| self.held.contains_key(id));
            // The more slots are idle, the less the others are worth waiting for.
            let running = self.latest.len() as f64;
            let limit = round_trip
                .min(IDLE_POLL)
                .mul_f64(running / (running + self.demand() as f64).max(1.0));
            if self.latest.is_empty() || !self.is_woken_by(began + limit).await {
                break;
            }
        }
        self.latest.clear();
    }

    /// Waits until more records are wanted or some have finished. Returns `false` if `deadline` comes first.
    async fn is_woken_by(&self, deadline: Instant) -> bool {
        let changed = self.shared.intake_changed.notified();
        timeout_at(deadline, changed).await.is_ok()
    }

    /// While the suspects and the others take turns, the number of ShareFetch requests so far.
    async fn fetches_in_turn(&mut self, allowed: Allowed) -> Option<u64> {
        match self.last_deliveries.is_hurried(allowed) {
            true => self.consumer.fetch_count(&self.excluded).await,
            false => None,
        }
    }

    /// Whether the `count` records that would complete a sink's batch would arrive after its write has started. They would begin
    /// another partial batch, and so on for the whole backlog. A poll after the write fills a whole batch instead.
    fn would_miss_batch(&self, count: usize) -> bool {
        let HandlerKind::Sink(max_records, max_wait) = self.kind else {
            return false;
        };
        let left = (self.full_poll_end).and_then(|end| max_wait.checked_sub(end.elapsed()));
        count < max_records && left.is_some() && left <= self.round_trip()
    }

    /// Admits the records that were acquired but not polled: those of a late response, and those beyond a poll's count or memory.
    async fn take_leftovers(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline
            && !self.shared.with(|state| state.scheduler.is_halted())
            && self.consumer.expects_records().await
        {
            self.advance_last_deliveries();
            let records = self.consumer.take_acquired(self.demand());
            self.admit(&records);
            self.acknowledge();
            self.consumer.commit_async();
            self.is_woken_by(Instant::now() + RESPONSE_CHECK_INTERVAL)
                .await;
        }
    }

    /// Excludes partitions from the next poll. Returns its count, and whether it leaves out slow partitions.
    fn choose_partitions(&mut self, count: usize, allowed: Allowed) -> (usize, bool) {
        if count == 0 {
            return (0, false);
        }
        let (mut excluded, slow) = self.shared.with(|State { scheduler, .. }| {
            let held_back = BTreeSet::from_iter(scheduler.held_back().cloned());
            (held_back, scheduler.slow_partitions())
        });
        let assignment = || self.shared.consumer.assignment();
        excluded.extend(self.last_deliveries.excluded(allowed, assignment));
        let mut choice = (count, false);
        match slow.filter(|_| allowed != Allowed::OneOfSuspects) {
            Some(slow) if slow.room > 0 && self.short_polls == 0 => choice.0 = count.min(slow.room),
            Some(slow) => {
                // A poll leaves out all slow partitions. If that finds too few records, it leaves out the slower half, and then none.
                let left_out = [slow.names.len(), slow.names.len() / 2, 0][self.short_polls];
                excluded.extend(slow.names.into_iter().rev().take(left_out));
                choice.1 = left_out > 0;
            }
            None => {}
        }
        if excluded != self.excluded {
            self.excluded = excluded.clone();
            self.consumer.exclude(excluded);
        }
        choice
    }

    /// The number of records that can start and are expected to fit into memory.
    fn demand(&self) -> usize {
        self.shared.with(|State { scheduler, .. }| {
            let vacancies = match self.shared.settings.entry_point == EntryPoint::Stream {
                false => scheduler.vacancies(),
                true if self.shared.is_stream_waiting.load(Ordering::Relaxed) => {
                    scheduler.stream_vacancies()
                }
                true => 0,
            };
            let fitting = scheduler.free_bytes().div_ceil(self.record_bytes);
            vacancies.min(fitting.try_into().unwrap_or(usize::MAX))
        })
    }

    fn admit(&mut self, records: &ShareRecords) {
        if records.is_empty() {
            return;
        }
        let now = actor_kit::now();
        let is_first = self.shared.with(|state| state.assignments.is_empty());
        if is_first && self.shared.consumer.assignment().len() > 1 {
            (self.shared).with(|state| state.scheduler.expect_traffic(now));
        }
        let mut rest = records.iter().peekable();
        let (mut bytes, mut count) = (0, 0);
        while let Some(partition) = rest.peek().map(|record| record.topic_partition()) {
            let assignment = self.shared.with(|state| assignment(state, partition));
            let records =
                std::iter::from_fn(|| rest.next_if(|record| record.topic_partition() == partition));
            let arrivals: Vec<_> = records
                .filter_map(|record| self.receive(record, &assignment, now))
                .collect();
            bytes += arrivals.iter().map(|arrival| arrival.bytes).sum::<u64>();
            count += arrivals.len() as u64;
            // The stream would reset this too late: after it has taken the record, when the next poll may have begun.
            if !arrivals.is_empty() {
                (self.shared.is_stream_waiting).store(false, Ordering::Relaxed);
            }
            self.shared
                .with(|state| state.scheduler.admit(partition, arrivals, now));
        }
        self.record_bytes = bytes.checked_div(count).unwrap_or(self.record_bytes);
    }

    /// Returns `None` for the redelivery of an unfinished record, whose handler takes over the new lock.
    fn receive(
        &mut self,
        delivered: ShareRecord<'_>,
        assignment: &Arc<Assignment>,
        now: std::time::Instant,
    ) -> Option<Arrival<Input>> {
        let (offset, record) = (delivered.offset(), PackedRecord::from(delivered.inner));
        let id = (offset, assignment.partition.clone());
        self.latest.push(id.clone());
        let partitions = || self.shared.consumer.assignment().len();
        (self.last_deliveries).delivered(&id, delivered.delivery_count(), now, partitions);
        // After a truncation or in a recreated topic, the offset names another record.
        if let Some(held) = self.held.get_mut(&id)
            && held.received.record == record
        {
            held.receipt = delivered.receipt();
            held.delivery_count = delivered.delivery_count();
            return None;
        }
        let bytes = record.size() as u64 + RECORD_OVERHEAD + LOCK_OVERHEAD;
        let record = Arc::new(Received {
            delivery_count: Some(delivered.delivery_count()),
            ..Received::new(Arc::clone(assignment), record)
        });
        let held = Held {
            received: Arc::clone(&record),
            receipt: delivered.receipt(),
            delivery_count: delivered.delivery_count(),
        };
        self.held.insert(id, held);
        Some(Arrival::new(Some(record), offset, None, None, bytes))
    }

    fn acknowledge(&mut self) {
        let take = |state: &mut State| std::mem::take(&mut state.acknowledgements);
        for (finished, kind) in self.shared.with(take) {
            let id = (finished.offset(), finished.assignment.partition.clone());
            if let Entry::Occupied(entry) = self.held.entry(id)
                && Arc::ptr_eq(&entry.get().received, &finished)
            {
                self.consumer
                    .queue_acknowledgement(&entry.remove().receipt, kind);
            }
        }
    }

    /// Acknowledges records as they finish, and returns whether all handlers ended in time.
    async fn drain(&mut self, deadline: Instant) -> bool {
        loop {
            let is_busy = |state: &mut State| state.scheduler.is_busy(deadline.into_std());
            let has_changed = |state: &mut State| {
                (!is_busy(state) || !state.acknowledgements.is_empty()).then_some(())
            };
            let changed = timeout_at(deadline, self.shared.until(has_changed));
            let is_cut_short = self.shared.exit.unless_cut_short(changed).await.is_none();
            let is_busy = self.shared.with(is_busy);
            self.acknowledge();
            if !is_busy || is_cut_short || Instant::now() >= deadline {
                return !is_busy;
            }
            self.consumer.commit_async();
        }
    }
}

/// Locks outlast a change of the assignment, so the scheduler keeps a partition from its first record until shutdown.
fn assignment(state: &mut State, partition: &TopicPartition) -> Arc<Assignment> {
    let entry = state.assignments.entry(partition.clone());
    Arc::clone(entry.or_insert_with(|| {
        let added = (partition.clone(), RouteId::ONLY, Tracker::unordered());
        state.scheduler.assign([added]);
        Assignment::new(partition.clone(), RouteId::ONLY)
    }))
}
