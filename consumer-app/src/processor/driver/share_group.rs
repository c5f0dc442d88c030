//! Feeds the scheduler from a share group, and acknowledges finished records. The share actor
//! renews the locks meanwhile.
//!
//! Every acquisition spends one of a record's delivery attempts. The feed therefore acquires only
//! the records that can start, and a shutdown still runs all of them. After a crash, the broker
//! drops the records that were on their *last delivery*, so such a record runs apart from the
//! others.
//!
//! With several leaders, a handler of single records polls with *independent* requests: a poll
//! returns the first leader's records, and the requests to the others stay *open*.
//! The *suspects* are the partitions that may have last deliveries; see [`LastDeliveries`].
//!
//! The *feed* is this module's poll loop. A *slot* is the right to run one of the handler's
//! concurrent calls, and a *vacancy* is room for a record that could start at once. A partition is
//! *slow* if its calls take much longer than another's. A *sink* is the handler of `run_sink`, and
//! the *drain* is the time in which a shutdown lets calls end.

mod last_deliveries;

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use processor_machine::{Allowed, Arrival, LastDeliveries, RecordId, RouteId, Stop, Tracker};
use record_batch::PackedRecord;
use share_actor::Scheduling;
use tokio::time::{Instant, sleep_until, timeout_at};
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
/// The timeout of a poll while no record is unfinished.
const IDLE_POLL: Duration = Duration::from_millis(500);

/// How long after its poll's timeout the response to an open request may take, before the feed
/// continues without it.
const OPEN_REQUEST_GRACE: Duration = Duration::from_millis(500);

/// The shortest round trip that the feed takes into account. Shorter ones are below the timer's
/// precision.
const DISTANT: Duration = Duration::from_millis(5);

/// How often a stopping member looks for the records of a late ShareFetch response.
const RESPONSE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Feeds the scheduler until the shutdown. Then runs what has been acquired, and closes the
/// consumer.
pub(crate) async fn run(shared: &Arc<Shared>, consumer: &mut ShareConsumer) -> Result<()> {
    let observer = Arc::clone(shared);
    // Acknowledgements that the broker has not confirmed count as errors in the metrics.
    consumer.on_acknowledged(move |acknowledged| {
        if let Some(failure) = Unconfirmed::of(acknowledged) {
            observer.count_error(failure.into());
        }
    });
    let kind = shared.settings.kind_of(RouteId::ONLY);
    // The feed begins with one record. Batch handlers forgo that, for a full first batch.
    let single_polls = if kind.batch_size() == 1 { 1 } else { 0 };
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
        open_until: None,
        last_deliveries: LastDeliveries::new(single_polls),
    };
    feed.take_records().await;
    // Kafka may have assigned a partition to this member alone, and the drain can take minutes.
    feed.consumer.begin_drain();
    feed.finish_open_requests().await;
    let drain_timeout = shared.settings.drain_timeout;
    let deadline = Instant::now() + drain_timeout;
    // Half of the drain remains for the handlers of the last records that are admitted here.
    feed.take_leftovers(drain_timeout / 2).await;
    // From now on, only calls that can end by the deadline start.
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
    feed.cancel_calls().await;
    // Dead letters get the rest of the drain, and then at most half of the time for the close.
    let close_begins = deadline + CANCEL_TIMEOUT;
    let spare = CLOSE_TIMEOUT / 2;
    feed.give_up_last_deliveries(close_begins + spare).await;
    let used = close_begins.elapsed().min(spare);
    handover::release(shared, &shared.assigned());
    consumer.close(CLOSE_TIMEOUT - used).await
}

/// An unfinished record, with its latest delivery.
struct HeldRecord {
    received: Arc<Received>,
    /// Identifies the delivery that the acknowledgement will name.
    receipt: Receipt,
    delivery_count: u16,
}

struct Feed<'a> {
    shared: &'a Arc<Shared>,
    consumer: &'a mut ShareConsumer,
    kind: HandlerKind,
    /// The records that the scheduler has received and the feed has yet to acknowledge.
    held: BTreeMap<RecordId, HeldRecord>,
    /// The mean memory of the latest new records.
    record_bytes: u64,
    /// Decides what each poll may acquire, so that last deliveries stay apart.
    last_deliveries: LastDeliveries,
    /// The partitions from which the consumer acquires nothing.
    excluded: BTreeSet<TopicPartition>,
    /// The number of consecutive polls that have left out slow partitions and returned too few
    /// records.
    short_polls: usize,
    /// The records of the latest poll that may be unfinished.
    latest: Vec<RecordId>,
    /// When the latest poll for records ended, if it was full, which shows that the broker has a
    /// backlog.
    full_poll_end: Option<Instant>,
    /// Until this time, a request that an earlier poll has left open may bring records.
    open_until: Option<Instant>,
}

impl Feed<'_> {
    /// Polls for as many records as can start, and passes them to the scheduler, until the
    /// shutdown. It never cancels a round, which would waste delivery attempts.
    async fn take_records(&mut self) {
        let shared = self.shared;

        let mut polled_at = Instant::now();
        while !shared.stopping.initialized() {
            // A member that has crashed keeps its partitions until its session times out, so their
            // last deliveries can arrive long after the start.
            if self.kind.batch_size() == 1 && self.consumer.take_new_partitions() {
                self.last_deliveries.start_again();
            }
            self.advance_last_deliveries();
            let count = self.demand();
            self.acknowledge();
            let allowed = self.last_deliveries.allowed(
                actor_kit::now(),
                |id| self.held.contains_key(id),
                |name| shared.with(|state| state.scheduler.is_only_retrying(name)),
            );
            // Nothing is acquired beside a last delivery, so a sink must not wait for a batch to
            // fill.
            shared.with_quietly(|state| state.scheduler.set_flushing(allowed == Allowed::Nothing));
            // An open request could bring records that a restricted poll must not acquire, so those
            // requests end before a round.
            let scheduling = self.scheduling(allowed);
            if scheduling == Scheduling::Rounds && self.open_until.is_some() {
                self.finish_open_requests().await;
                continue;
            }
            let wants_none = count == 0 || self.would_miss_batch(count);
            let allowed = if wants_none {
                Allowed::Nothing
            } else {
                allowed
            };
            // A poll would return the records of a late response too, but would spend a round trip
            // on the acknowledgements alone.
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
                // With no demand, a poll only carries the acknowledgements, at most once per
                // `BUSY_POLL`.
                0 if self.is_woken_by(polled_at + BUSY_POLL).await => continue,
                0 => Duration::ZERO,
                // The previous poll of these partitions could send no ShareFetch, so this one
                // waits.
                _ if self.last_deliveries.is_prolonged(allowed) => BUSY_POLL,
                // The partitions that this poll leaves out may have records, so it does not wait.
                _ if is_selective || self.last_deliveries.is_hurried(allowed) => Duration::ZERO,
                _ if self.held.is_empty() => IDLE_POLL,
                _ => BUSY_POLL,
            };
            let fetches = self.fetches_in_turn(allowed).await;
            // With a backlog, the requested records are about to arrive. An adaptive limit counts
            // them as load already.
            let has_backlog = self.full_poll_end.is_some();
            let requested = if has_backlog { count } else { 0 };
            shared.with_quietly(|state| state.scheduler.set_requested(requested));
            let polled = self.poll(count, allowed, scheduling, timeout).await;
            shared.with_quietly(|state| state.scheduler.set_requested(0));
            let Some(polled) = polled else {
                continue;
            };
            match polled {
                Ok(records) => {
                    let is_full = match self.consumer.leaders() {
                        // The poll has returned only one leader's part of the count.
                        Some(leaders) if scheduling == Scheduling::Independent => {
                            leaders.has_backlog && !records.is_empty()
                        }
                        _ => records.len() >= count,
                    };
                    if count > 0 {
                        self.full_poll_end = is_full.then(Instant::now);
                    }
                    if allowed != Allowed::OneOfSuspects {
                        let is_short = is_selective && !is_full;
                        self.short_polls = if is_short { self.short_polls + 1 } else { 0 };
                    }
                    self.admit(&records);
                    let has_records = !records.is_empty();
                    drop(records);
                    // A poll that has sent no ShareFetch shows nothing about its partitions, so
                    // they may get another poll before the others have their turn.
                    let is_unsent =
                        fetches.is_some() && fetches == self.fetches_in_turn(allowed).await;
                    let is_prolonged =
                        is_unsent && self.last_deliveries.prolong_turn(actor_kit::now());
                    if !is_prolonged {
                        self.last_deliveries.polled(allowed, has_records);
                    }
                    if count > 0
                        && self.last_deliveries.is_starting()
                        && self.consumer.are_all_leaders_empty().await
                    {
                        self.last_deliveries.end_start();
                    }
                }
                Err(error) => shared.report(error),
            }
            polled_at = Instant::now();
            self.await_latest_calls(scheduling).await;
        }
    }

    /// How the next poll requests its records. An open request needs slots that stay free for its
    /// records. A batch handler or a stream cannot keep any, because any record may fill its only
    /// vacancy. A single leader delays no other.
    fn scheduling(&self, allowed: Allowed) -> Scheduling {
        let has_slots =
            self.kind.batch_size() == 1 && self.shared.settings.entry_point != EntryPoint::Stream;
        if has_slots && allowed == Allowed::All && self.consumer.leaders().is_some() {
            Scheduling::Independent
        } else {
            Scheduling::Rounds
        }
    }

    /// Polls for `count` records. With independent requests, it returns `None` as soon as a call
    /// ends, so that the next poll can offer that slot to a leader.
    async fn poll(
        &mut self,
        count: usize,
        allowed: Allowed,
        scheduling: Scheduling,
        timeout: Duration,
    ) -> Option<Result<ShareRecords>> {
        let mode = self.acquire_mode(allowed);
        let poll = self.consumer.acquire(count, mode, scheduling, timeout);
        if scheduling == Scheduling::Rounds || count == 0 {
            return Some(poll.await);
        }
        let deadline = Instant::now() + timeout;
        let polled = tokio::select! {
            biased;
            polled = poll => Some(polled),
            () = self.shared.intake_changed.notified() => None,
        };
        let end = deadline.max(Instant::now()) + OPEN_REQUEST_GRACE;
        self.open_until = self.open_until.max(Some(end));
        polled
    }

    /// Admits the records of the open requests, before the feed stops or restricts its polls. One
    /// of them may be a last delivery.
    async fn finish_open_requests(&mut self) {
        if let Some(end) = self.open_until.take() {
            self.take_leftovers(end.saturating_duration_since(Instant::now()))
                .await;
        }
    }

    /// The configured mode applies only to unrestricted polls. If the broker acquired whole batches
    /// for a poll of one record, last deliveries would not stay apart.
    fn acquire_mode(&self, allowed: Allowed) -> ShareAcquireMode {
        match allowed {
            Allowed::All => self.shared.consumer.config().share_acquire_mode(),
            _ => ShareAcquireMode::RecordLimit,
        }
    }

    /// The round trip to the brokers; `None` if it is unknown or below [`DISTANT`].
    fn round_trip(&self, scheduling: Scheduling) -> Option<Duration> {
        let round_trip = match scheduling {
            Scheduling::Rounds => self.consumer.round_trip(),
            // A distant leader must not make the feed wait longer than a near one would.
            Scheduling::Independent => self.consumer.leaders()?.round_trip,
        };
        round_trip.filter(|time| *time >= DISTANT)
    }

    /// Waits for the calls of the latest poll, for at most a round trip. A slot that becomes free
    /// just after a request has left stays idle for two round trips, so short calls would use only
    /// half of the slots.
    async fn await_latest_calls(&mut self, scheduling: Scheduling) {
        let began = Instant::now();
        // Batch handlers are not awaited, because a batch may itself be waiting for more records.
        while let Some(round_trip) = self.round_trip(scheduling)
            && self.kind.batch_size() == 1
        {
            let is_independent = scheduling == Scheduling::Independent;
            // The records of open requests have their slots, and do not wait for these calls.
            if is_independent {
                self.advance_last_deliveries();
                let records = self.consumer.take_acquired(self.demand());
                self.admit(&records);
            }
            self.acknowledge();
            self.latest.retain(|id| self.held.contains_key(id));
            // The more slots are idle, the less the others are worth waiting for.
            let running = self.latest.len() as f64;
            let running_share = running / (running + self.demand() as f64).max(1.0);
            let limit = round_trip.min(IDLE_POLL).mul_f64(running_share);
            if self.latest.is_empty() {
                break;
            }
            tokio::select! {
                biased;
                () = self.shared.intake_changed.notified() => {}
                () = self.consumer.next_event(), if is_independent => {}
                () = sleep_until(began + limit) => break,
            }
        }
        self.latest.clear();
    }

    /// Waits until more records are wanted or some have finished. Returns `false` if `deadline`
    /// comes first.
    async fn is_woken_by(&self, deadline: Instant) -> bool {
        let changed = self.shared.intake_changed.notified();
        timeout_at(deadline, changed).await.is_ok()
    }

    /// The number of ShareFetch requests so far, or `None` unless polls alternate between the
    /// suspects and the other partitions.
    async fn fetches_in_turn(&mut self, allowed: Allowed) -> Option<u64> {
        if !self.last_deliveries.is_hurried(allowed) {
            return None;
        }
        self.consumer.fetch_count(&self.excluded).await
    }

    /// Whether the `count` records that would complete a sink's batch would arrive after its write
    /// has started. They would begin another partial batch, and so on for the whole backlog. A poll
    /// after the write fills a whole batch instead.
    fn would_miss_batch(&self, count: usize) -> bool {
        let HandlerKind::Sink(max_records, max_wait) = self.kind else {
            return false;
        };
        let Some(full_poll_end) = self.full_poll_end else {
            return false;
        };
        let Some(time_left) = max_wait.checked_sub(full_poll_end.elapsed()) else {
            return false;
        };
        count < max_records
            && self
                .round_trip(Scheduling::Rounds)
                .is_some_and(|round_trip| time_left <= round_trip)
    }

    /// Admits the records that were acquired but not polled: those of a late response, and those
    /// beyond a poll's count or memory. It returns when no more are expected, when no further call
    /// can start, or after `limit`.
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

    /// Excludes partitions from the next poll. Returns the number of records to request, and
    /// whether the poll leaves out slow partitions.
    fn choose_partitions(&mut self, mut count: usize, allowed: Allowed) -> (usize, bool) {
        if count == 0 {
            return (0, false);
        }
        // The scheduler holds a partition back while it must get no records, as after a run of
        // records in backoff.
        let (mut excluded, slow) = self.shared.with(|State { scheduler, .. }| {
            let held_back = BTreeSet::from_iter(scheduler.held_back().cloned());
            (held_back, scheduler.slow_partitions())
        });
        let assignment = || self.shared.consumer.assignment();
        excluded.extend(self.last_deliveries.excluded(allowed, assignment));
        let mut is_selective = false;
        if allowed != Allowed::OneOfSuspects
            && let Some(slow) = slow
        {
            // Slow partitions would otherwise collect nearly all slots. `room` is the number of
            // records that they may add before they have half of them.
            if slow.room > 0 && self.short_polls == 0 {
                count = count.min(slow.room);
            } else {
                // A poll leaves out all slow partitions. If that finds too few records, the next
                // one leaves out the slower half, and the one after it none.
                let left_out = match self.short_polls {
                    0 => slow.names.len(),
                    1 => slow.names.len() / 2,
                    _ => 0,
                };
                excluded.extend(slow.names.into_iter().rev().take(left_out));
                is_selective = left_out > 0;
            }
        }
        if excluded != self.excluded {
            self.excluded = excluded.clone();
            self.consumer.exclude(excluded);
        }
        (count, is_selective)
    }

    /// The number of records that can start and are expected to fit into memory.
    fn demand(&self) -> usize {
        self.shared.with(|State { scheduler, .. }| {
            // A stream has vacancies only while the application waits for its next item.
            let vacancies = if self.shared.settings.entry_point != EntryPoint::Stream {
                scheduler.vacancies()
            } else if self.shared.is_stream_waiting.load(Ordering::Relaxed) {
                scheduler.stream_vacancies()
            } else {
                0
            };
            let fitting = scheduler.free_bytes().div_ceil(self.record_bytes);
            vacancies.min(fitting.try_into().unwrap_or(usize::MAX))
        })
    }

    /// Passes acquired records to the scheduler, and updates the estimate of a record's memory.
    fn admit(&mut self, records: &ShareRecords) {
        if records.is_empty() {
            return;
        }
        let now = actor_kit::now();
        // At the first records, the scheduler must keep slots free for the partitions that it has
        // not seen yet.
        let is_first = self.shared.with(|state| state.assignments.is_empty());
        if is_first && self.shared.consumer.assignment().len() > 1 {
            self.shared
                .with(|state| state.scheduler.expect_traffic(now));
        }
        let mut rest = records.iter().peekable();
        let mut bytes = 0;
        let mut count = 0;
        while let Some(partition) = rest.peek().map(|record| record.topic_partition()) {
            let assignment = self.shared.with(|state| assignment(state, partition));
            let mut arrivals = Vec::new();
            while let Some(record) = rest.next_if(|record| record.topic_partition() == partition) {
                if let Some(arrival) = self.receive(record, &assignment, now) {
                    arrivals.push(arrival);
                }
            }
            bytes += arrivals.iter().map(|arrival| arrival.bytes).sum::<u64>();
            count += arrivals.len() as u64;
            // The stream resets this flag too, but only after it has taken the record. The next
            // poll may have begun by then, and would acquire a record for which the application is
            // not waiting.
            if !arrivals.is_empty() {
                self.shared
                    .is_stream_waiting
                    .store(false, Ordering::Relaxed);
            }
            self.shared
                .with(|state| state.scheduler.admit(partition, arrivals, now));
        }
        self.record_bytes = bytes.checked_div(count).unwrap_or(self.record_bytes);
    }

    /// Copies a delivered record for the scheduler. Returns `None` for the redelivery of an
    /// unfinished record, whose handler takes over the new lock.
    fn receive(
        &mut self,
        delivered: ShareRecord<'_>,
        assignment: &Arc<Assignment>,
        now: std::time::Instant,
    ) -> Option<Arrival<Input>> {
        let offset = delivered.offset();
        let record = PackedRecord::from(delivered.inner);
        let id = (offset, assignment.partition.clone());
        self.latest.push(id.clone());
        let partitions = || self.shared.consumer.assignment().len();
        self.last_deliveries
            .delivered(&id, delivered.delivery_count(), now, partitions);
        // The bytes are compared, because after a truncation or in a recreated topic the same
        // offset names another record.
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
        let held = HeldRecord {
            received: Arc::clone(&record),
            receipt: delivered.receipt(),
            delivery_count: delivered.delivery_count(),
        };
        self.held.insert(id, held);
        // The record has no leader epoch to commit, and no key to be ordered by.
        Some(Arrival::new(Some(record), offset, None, None, bytes))
    }

    /// Queues the acknowledgements of the finished records, for the next poll or commit.
    fn acknowledge(&mut self) {
        let take = |state: &mut State| std::mem::take(&mut state.acknowledgements);
        for (finished, kind) in self.shared.with(take) {
            let id = (finished.offset(), finished.assignment.partition.clone());
            // Another record may have replaced this one at its offset, and must not be acknowledged
            // unhandled.
            if let Entry::Occupied(entry) = self.held.entry(id)
                && Arc::ptr_eq(&entry.get().received, &finished)
            {
                self.consumer
                    .queue_acknowledgement(&entry.remove().receipt, kind);
            }
        }
    }

    /// Cancels the running calls, and starts no other. Their records stay in the scheduler, and the
    /// producer continues to write.
    async fn cancel_calls(&mut self) {
        let assignments = self.shared.with(|state| {
            state.scheduler.stop(Stop::NoHandler);
            Vec::from_iter(state.assignments.values().cloned())
        });
        for assignment in assignments {
            assignment.cancel();
        }
        // This waits for the cancelled calls to be dropped, and acknowledges any that still finish.
        self.drain(Instant::now() + CANCEL_TIMEOUT).await;
    }

    /// Acknowledges records as they finish, and returns whether all handlers ended by `deadline`.
    /// It returns earlier if the process is about to exit.
    async fn drain(&mut self, deadline: Instant) -> bool {
        loop {
            let is_busy = |state: &mut State| state.scheduler.is_busy(deadline.into_std());
            let has_changed = |state: &mut State| {
                (!is_busy(state) || !state.acknowledgements.is_empty()).then_some(())
            };
            // The share actor stops renewing the locks unless a poll or a commit arrives within
            // `max.poll.interval.ms`, and a drain can be longer than that.
            let next_commit = deadline.min(Instant::now() + IDLE_POLL);
            let changed = timeout_at(next_commit, self.shared.until(has_changed));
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

/// The partition's assignment, which its first record creates. Locks outlast a change of the
/// group's assignment, so the scheduler keeps the partition until the shutdown.
fn assignment(state: &mut State, partition: &TopicPartition) -> Arc<Assignment> {
    let entry = state.assignments.entry(partition.clone());
    let assignment = entry.or_insert_with(|| {
        let added = (partition.clone(), RouteId::ONLY, Tracker::unordered());
        state.scheduler.assign([added]);
        Assignment::new(partition.clone(), RouteId::ONLY)
    });
    Arc::clone(assignment)
}
