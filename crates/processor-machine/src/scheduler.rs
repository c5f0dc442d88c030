//! Decides which record starts next. A pure state machine.
//!
//! The caller [admits](admission) records, calls [`Scheduler::start`] for each [route] while it
//! returns work, and passes each call's outcome to [`Scheduler::settle`]. It calls
//! [`Scheduler::end_backoffs`] at [`Scheduler::next_retry`], and applies the [pauses].
//!
//! A route's free slot goes to its partition with the fewest running calls, and among those to the
//! one that has used the least slot time. A partition with slow calls therefore gets no more of the
//! handlers than one with fast calls. Within a partition the oldest ready record goes first, which
//! advances the committed offset and keeps a busy key running. A sink's writes span partitions.
//! While calls return at once, a [turn](turns::current) lasts for many of them.
//!
//! The terms of this module:
//!
//! - A *call* is one invocation of a handler.
//! - A *route* is a set of partitions that share a handler and its limits.
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - A *sink* is a handler that stores batches with records of any partitions, and its calls are
//!   *writes*.
//! - A record is *fresh* if it waits for its first attempt, and no earlier record of its key blocks
//!   it.
//! - A record is *staged* from the end of its last handler call until its outputs are durable.
//! - A partition's *gate* limits which of its records may start while outputs fill the memory.
//! - A *permit* is the retry budget's consent to one call that is likely to fail.
//! - An *intake round* is one pass in which the processor takes records from the consumer.
//! - A *review* is the periodic check of which partitions to pause.
//!
//! Each partition has a *share* of the memory budget, and the *pool* is the memory that any
//! partition may use beyond its share. The *overdraft* is the one record that the processor may
//! hold beyond its memory budget. A parameter `id: usize` is a partition's index in
//! `Scheduler::partitions`, here and in the submodules.

mod acquisition;
mod adaptive;
mod admission;
mod batches;
mod changes;
mod delay;
mod dispatch;
mod drain;
mod ends;
mod failures;
#[cfg(test)]
pub(crate) mod invariants;
mod partial_writes;
mod partition;
mod pauses;
mod rate;
mod report;
mod rounds;
mod route;
mod staging;
mod turns;
mod wait;
mod waiters;
mod withdrawal;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use actor_kit::Jitter;
use kafka_types::TopicPartition;
use slab::Slab;

use self::acquisition::Acquisition;
pub use self::acquisition::SlowPartitions;
pub use self::acquisition::last_deliveries::{Allowed, LastDeliveries, RecordId};
pub use self::adaptive::{Floor, OverloadSignal};
use self::admission::Overdraft;
pub use self::admission::{Arrival, Incoming, Oversized, Quota};
use self::changes::Changes;
pub use self::changes::Sweep;
use self::delay::Delays;
pub use self::delay::{Due, LogId, LogView};
use self::drain::{Closing, SchedulerPhase};
pub use self::drain::{Drain, Stop};
pub use self::ends::{Cut, Lookup, Progress};
pub use self::failures::Verdict;
pub use self::partial_writes::{Chain, Remains};
use self::partition::Partition;
use self::pauses::Reviews;
pub use self::pauses::Shortage;
use self::rate::Limiter;
pub use self::rate::Rate;
pub use self::report::{OldestRecord, Report, RouteReport};
use self::rounds::Backlog;
use self::route::Route;
pub use self::route::{Control, MAX_ROUTES, RouteId, RouteLimits, RouteSet};
use self::staging::Staging;
pub use self::staging::{Refill, Selection, Taken, Written};
use self::turns::SlotClaim;
pub use self::wait::{Intent, Wait};
use self::waiters::Waiters;
pub use self::withdrawal::Withdrawal;
use self::work::{Call, CallEnd, CallStage, Owner, Purpose};
pub use self::work::{Contact, Outcome, Retry, Work};
use crate::batching::WriteLimits;
use crate::budget::Budget;
use crate::commit_metadata::MAX_METADATA_LENGTH;
use crate::handler_time::HandlerTime;
use crate::queue::{Batch, Dispatch, PendingRecord, Queue};
pub use crate::retries::{Fault, Mark, Next, WhenFull};
use crate::retries::{PartitionRetries, Retries, Space};
use crate::tracker::{FirstFailures, Tracker};

/// A partition that becomes active counts as having used at most this much less slot time than the
/// busy ones. After a long idle period it would otherwise take all slots.
const HEAD_START: Duration = Duration::from_secs(1);

/// Where a processor's records come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A consumer group reads the log, so a record that has not started can be read again at no
    /// cost.
    #[default]
    Log,
    /// Each admitted record has spent a delivery attempt, so neither an outage nor a shutdown
    /// prevents its first call.
    ShareGroup,
}

/// The settings that apply to all routes.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Limits {
    /// The most records per call.
    pub batch_size: usize,
    /// The records that a partition takes from the consumer at a time.
    pub poll_records: usize,
    /// The memory for unfinished records and their outputs.
    pub bytes: u64,
    /// The limit for the calls of all routes together.
    pub rate: Option<Rate>,
    /// Set for a sink.
    pub writes: Option<WriteLimits>,
    /// Each partition stops at the end offset that it had when it was assigned.
    pub is_bounded: bool,
    /// Where the records come from.
    pub source: Source,
    /// If set, a partition holds only as many records as commit metadata of this length is certain
    /// to list.
    #[doc(hidden)]
    pub binding_metadata: Option<usize>,
    /// The length of the commit metadata that the brokers accept.
    #[doc(hidden)]
    pub metadata: usize,
}

impl Limits {
    /// One record per call, with no rate limit and no end.
    pub const fn new(bytes: u64, poll_records: usize) -> Self {
        Self {
            bytes,
            poll_records,
            batch_size: 1,
            rate: None,
            writes: None,
            is_bounded: false,
            source: Source::Log,
            binding_metadata: None,
            metadata: MAX_METADATA_LENGTH,
        }
    }
}

/// The state of all partitions and routes. `T` is a record, which the scheduler never reads.
#[derive(Debug)]
#[non_exhaustive]
pub struct Scheduler<T> {
    // The assignment and the calls, which this module owns.
    limits: Limits,
    /// The state of each partition, by the id that the methods pass around.
    partitions: Slab<Partition<T>>,
    by_name: BTreeMap<TopicPartition, usize>,
    /// The first failures in the revoked partitions that the same rebalance may return. A commit
    /// stores only the first failure of the lowest record.
    revoked_failures: BTreeMap<TopicPartition, FirstFailures>,
    /// The id of the latest new topic.
    last_topic_id: usize,
    /// The number of the latest call, or of the latest lookup of a partition's end.
    last_call_id: u64,
    /// The records in all running calls.
    running_records: usize,
    handler_time: HandlerTime,
    /// See [`set_suspended`](Self::set_suspended).
    is_suspended: bool,
    /// See [`revision`](Self::revision).
    revision: u64,

    // The slots and their limits, which `route` owns.
    /// The state of each route, by its [`RouteId`].
    routes: Vec<Route>,
    /// The rate limit of all routes together.
    limiter: Option<Limiter>,

    // The intake, which `admission` owns.
    /// The memory for unfinished records. `staging` also charges their outputs to it.
    budget: Budget,
    overdraft: Option<Overdraft>,
    /// Makes the `T` of a *packed* record, which is a small one whose bytes the scheduler stores.
    blank: Option<fn() -> T>,
    /// Rises with each admitted record and each claim to the overdraft, and so orders them across
    /// partitions.
    sequence: u64,
    /// See [`is_intake_due`](Self::is_intake_due).
    is_intake_due: bool,

    // The partitions that a round, a review or a commit visits.
    /// The partitions that have changed. `changes` owns them.
    changes: Changes,
    /// The full partitions that wait for memory. `waiters` owns them.
    waiters: Waiters,
    /// The pending pauses, and what the latest review has found. `pauses` owns them.
    reviews: Reviews,
    /// The partitions whose records the consumer has stopped offering, and must offer again in the
    /// next intake round. Each has the `sequence` at which it last took records. `rounds` owns
    /// them.
    recalled: Vec<(u64, TopicPartition)>,

    // The failed records. `failures` routes the events to them.
    retries: Retries<T>,
    /// Spreads the backoffs, including a sink's waits between failed writes.
    jitter: Jitter,

    // The partitions whose next record is not due, which `delay` owns.
    delays: Delays,

    // The records whose outputs are not durable yet, which `staging` owns.
    staging: Staging,
    /// The records that acknowledgements have finished, until the caller takes them.
    written: Vec<Written<T>>,

    // The end of the input, which `batches` owns.
    /// No more records will come, so no sink waits for its batch to fill.
    is_flushing: bool,

    // The state of a share group, which `acquisition` owns. A consumer group has none.
    acquisition: Option<Acquisition>,

    // Revocations and the shutdown, which `drain` owns.
    phase: SchedulerPhase,
    /// The draining partitions that may still start calls, the earliest deadline first.
    closing: BTreeSet<(Closing, usize)>,

    #[cfg(test)]
    pub(crate) probe: invariants::Probe,
}

impl<T> Scheduler<T> {
    /// A scheduler without partitions. The routes get their ids in this order.
    pub fn new(
        limits: Limits,
        routes: impl IntoIterator<Item = RouteLimits>,
        jitter: Jitter,
    ) -> Self {
        let routes = routes.into_iter().map(|route| Route::new(route, &limits));
        let routes = Vec::from_iter(routes);
        // A share group acquires records only as fast as its calls end, and it has no metadata.
        let space = (limits.source == Source::Log).then_some(Space {
            bytes: limits.bytes,
            metadata: limits.metadata,
        });
        let retries = Retries::new(routes.iter().map(Route::policy), space);
        Self {
            limits,
            partitions: Slab::new(),
            by_name: BTreeMap::new(),
            revoked_failures: BTreeMap::new(),
            changes: Changes::default(),
            waiters: Waiters::default(),
            reviews: Reviews::default(),
            recalled: Vec::new(),
            last_topic_id: 0,
            routes,
            limiter: limits.rate.map(Limiter::new),
            retries,
            delays: Delays::default(),
            jitter,
            budget: Budget::new(limits.bytes),
            staging: Staging::default(),
            written: Vec::new(),
            blank: None,
            overdraft: None,
            sequence: 0,
            last_call_id: 0,
            running_records: 0,
            acquisition: (limits.source == Source::ShareGroup).then(Acquisition::default),
            handler_time: HandlerTime::default(),
            is_intake_due: false,
            is_suspended: false,
            is_flushing: false,
            phase: SchedulerPhase::Running,
            revision: 0,
            closing: BTreeSet::new(),
            #[cfg(test)]
            probe: invariants::Probe::default(),
        }
    }

    /// Adds partitions that are not assigned at present, each with its route and with the tracker
    /// of its finished records.
    pub fn assign(&mut self, added: impl IntoIterator<Item = (TopicPartition, RouteId, Tracker)>) {
        let mut has_gained = vec![false; self.routes.len()];
        for (name, route, mut tracker) in added {
            // A partition that returns in the same rebalance keeps its records' retry deadlines.
            if let Some(failures) = self.revoked_failures.remove(&name) {
                tracker.inherit(failures);
            }
            // A route that gains several partitions keeps slots free for those whose records arrive
            // later.
            if has_gained[route.0] {
                self.routes[route.0].slot_claims.has_new_partitions = true;
            }
            has_gained[route.0] = true;
            // The state still exists if a call or a transaction has outlasted the revocation.
            let id = match self.by_name.get(&name) {
                Some(id) => *id,
                None => self.insert(name, route),
            };
            self.partitions[id].assigned.tracker = Some(tracker);
            self.partitions[id].assigned.is_open = !self.is_halted();
            self.partitions[id].assigned.is_draining = false;
            // With `is_bounded`, the partition's end must be looked up. With a delay, the wait of
            // its previous assignment continues.
            self.reset_end(id);
            self.delays.resume(&mut self.partitions[id]);
            self.changes.add(id);
        }
        self.budget = self.divide_budget();
    }

    /// Forgets the first failures of the partitions that a rebalance has not returned. Another
    /// owner may finish their records, and an operator may replay them.
    #[doc(hidden)]
    pub fn end_rebalance(&mut self) {
        self.revoked_failures.clear();
    }

    /// Adds the state of a new partition, and returns its id. The partitions of a topic share one
    /// topic id.
    fn insert(&mut self, name: TopicPartition, route: RouteId) -> usize {
        // The names are sorted by topic, so this finds another partition of the topic, if any.
        let first = TopicPartition::new(name.topic(), i32::MIN);
        let sibling = self.by_name.range(first..).next();
        let sibling = sibling.filter(|(other, _)| other.topic() == name.topic());
        let known = sibling.map(|(_, id)| self.partitions[*id].topic);
        let entry = self.partitions.vacant_entry();
        let id = entry.key();
        let topic = match known {
            Some(topic) => topic,
            None => {
                self.last_topic_id += 1;
                self.last_topic_id
            }
        };
        let queue = Queue::new(self.routes[route.0].dispatch);
        let retries = PartitionRetries::new(id, name.clone(), topic, route);
        entry.insert(Partition::new(name.clone(), topic, route, queue, retries));
        self.routes[route.0].batching.add(id);
        self.by_name.insert(name, id);
        id
    }

    /// Discards the waiting records of these partitions. The outcome of their running records will
    /// be ignored. Writes outside a transaction must have been cancelled.
    pub fn revoke(&mut self, names: &[TopicPartition]) {
        self.revision += 1;
        let mut discarded = Vec::new();
        for name in names {
            if let Some(&id) = self.by_name.get(name) {
                // A turn does not continue with the records of a later assignment.
                self.end_turn(self.partitions[id].route);
                if let Some(closing) = self.partitions[id].closing.take() {
                    self.closing.remove(&(closing, id));
                }
                // The partition no longer waits for the consumer's records, or for one to become
                // due.
                self.set_backlog(id, Backlog::None);
                self.delays.suspend(id, &mut self.partitions[id]);
                let failures = self.partitions[id].tracker().map(Tracker::first_failures);
                if let Some(failures) = failures.filter(|failures| !failures.is_empty()) {
                    self.revoked_failures.insert(name.clone(), failures);
                }
                self.routes[self.partitions[id].route.0].batching.revoke(id);
                discarded.extend(self.partitions[id].revoke().map(|record| (id, record)));
                let Partition { stage, bytes, .. } = &mut self.partitions[id];
                self.budget.release(bytes, stage.clear());
                self.refresh(id);
            }
        }
        for (id, batch) in self.extract_backoffs(|_, partition, _| partition.tracker().is_none()) {
            discarded.extend(batch.into_records().map(|record| (id, record)));
        }
        // Releasing a key makes no record ready, because the queues are empty by now.
        for (id, mut record) in discarded {
            self.remove(id, &mut record);
        }
        // A partition outlives its revocation while a call or a transaction still has its id.
        let unused = self.by_name.extract_if(.., |_, id| {
            let partition = &self.partitions[*id];
            partition.tracker().is_none() && partition.running + partition.selections == 0
        });
        for (_, id) in Vec::from_iter(unused) {
            self.partitions.remove(id);
            if let Some(acquisition) = &mut self.acquisition {
                acquisition.forget(id);
            }
        }
        // The pending pauses and resumes of the revoked partitions are dropped.
        self.reviews.commands.retain(|(name, _)| {
            let id = self.by_name.get(name);
            id.is_some_and(|id| self.partitions[*id].assigned.tracker.is_some())
        });
        self.delays.expire_departed();
        self.budget = self.divide_budget();
    }

    /// Computes the shares and the pool for the current partitions and the memory that they hold.
    fn divide_budget(&self) -> Budget {
        let held = self.partitions.iter().map(|(_, partition)| partition.bytes);
        self.budget.divided(&Vec::from_iter(held))
    }

    fn get(&self, name: &TopicPartition) -> Option<&Partition<T>> {
        self.partitions.get(*self.by_name.get(name)?)
    }

    /// The tracker of an assigned partition.
    pub fn tracker(&self, name: &TopicPartition) -> Option<&Tracker> {
        self.get(name)?.tracker()
    }

    /// The part of the budget that no record takes.
    pub const fn free_bytes(&self) -> u64 {
        self.budget.free()
    }

    /// Changes whenever a task that waits for records to end must look again: a call or a
    /// transaction has ended, records were discarded, or a partition or a route has stopped. An
    /// intake round does not change it, because such a task can cause one.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Holds back all calls while the membership is [unconfirmed](Wait::Unconfirmed). Returns the
    /// previous value.
    pub const fn set_suspended(&mut self, is_suspended: bool) -> bool {
        if self.is_suspended != is_suspended {
            self.revision += 1;
        }
        std::mem::replace(&mut self.is_suspended, is_suspended)
    }

    /// Takes a slot and the records of the route's next call, if one may start.
    pub fn start(&mut self, route: RouteId, now: Instant) -> Option<Work<T>> {
        // While calls return at once, one partition starts many in a row, which is a *long turn*.
        if let Some(work) = self.continue_turn(route, now) {
            return Some(work);
        }
        self.routes[route.0].end_waits(self.limiter.as_mut(), now);
        self.grant_permits(route, now);
        // Another partition's outputs may have closed the gate of the one that is next.
        self.check_next_gate(route);
        // A draining partition starts no call that might not end by its deadline. The last
        // deliveries of a stopping share group are exempt, because the broker would drop them.
        if !self.closing.is_empty() && !self.routes[route.0].is_exempt() {
            self.close_late_partitions(now);
        }
        if !self.can_start(route) {
            return None;
        }
        let work = if self.routes[route.0].is_sink() {
            self.start_write(route, now)
        } else {
            let id = self.routes[route.0].slot_claims.first()?.partition;
            self.start_call(id, now)
        };
        // The next permit lets another worker start at once.
        self.grant_permits(route, now);
        work
    }

    /// Takes a slot, and reserves the call in the rate limits.
    fn begin_call(&mut self, id: RouteId, purpose: Purpose, records: usize, now: Instant) -> Call {
        self.last_call_id += 1;
        let route = &mut self.routes[id.0];
        route.running += 1;
        if purpose != Purpose::Retry {
            route.first_attempts += 1;
        }
        route.last_call = self.last_call_id;
        route.slot_claims.started(now);
        route.adapt(|adaptive| adaptive.started(self.last_call_id, now));
        let mut call = Call::new(id, self.last_call_id, purpose, records, now);
        // The bound doubles, so a route that grows to n calls requests workers only log n times.
        if route.running > route.running_bound {
            route.running_bound *= 2;
            call.wants_workers = true;
        }
        call.is_metered = route.meter(self.limiter.as_mut(), Limiter::reserve);
        call
    }

    /// Counts records that have left the partition's queue as running. The caller must then
    /// [derive](Self::derive) its state.
    fn run(&mut self, id: usize, batch: &Batch<T>) -> Owner {
        let partition = &mut self.partitions[id];
        let route = &mut self.routes[partition.route.0];
        partition.running += 1;
        // `HEAD_START` is measured from the route's slot time.
        route.slot_time = route.slot_time.max(partition.slot_time);
        // A start changes no commit and no pause, but a partition that runs low may now use the
        // pool.
        if partition.assigned.needed.is_some() {
            self.changes.add(id);
        }
        self.running_records += batch.len();
        if self.acquisition.is_some() {
            partition.acquired.call_started(batch);
        }
        Owner {
            partition: id,
            revocations: partition.revocations,
        }
    }

    /// Reports that the handler has returned. Without this call, the time until
    /// [`settle`](Self::settle) counts as handler time.
    pub fn returned(&mut self, work: &mut Work<T>, now: Instant) {
        self.end_handler(&mut work.call, now);
    }

    /// Records the end of the handler's own time. This also ends the call's long turn, unless
    /// `keep_turn` has kept that open.
    #[inline]
    fn end_handler(&mut self, call: &mut Call, now: Instant) {
        let route = &mut self.routes[call.route.0];
        if call.stage == CallStage::InHandler && route.long_turn.has_call(call.number) {
            self.end_turn(call.route);
        }
        self.routes[call.route.0].returned(call, &mut self.handler_time, now);
    }

    /// Returns the call's slot, and reports its outcome to the route's failure policy and adaptive
    /// limit. It reports nothing for a call that has already ended, or never had a slot.
    fn end_call(&mut self, call: &mut Call, outcome: Outcome, now: Instant) {
        self.end_handler(call, now);
        let route = &mut self.routes[call.route.0];
        let stage = call.stage;
        call.stage = CallStage::WithoutSlot;
        match stage {
            CallStage::InHandler | CallStage::Returned => route.running -= 1,
            // `detach` has already returned the slot.
            CallStage::Detached => {}
            CallStage::WithoutSlot => return,
        }
        if route.is_sink() {
            self.write_ended(CallEnd { call, outcome, now });
        } else if call.repeats_timeout {
            self.timed_out_part_ended(call.route);
        }
        if outcome == Outcome::Succeeded {
            // If the success has ended a long outage, the records that failed in it skip their
            // backoffs.
            if self.retries.call_succeeded(call.route, &call.ended(now)) {
                self.retry_all(call.route);
            }
            self.routes[call.route.0].adapt_to_success(call, now);
        } else {
            // A failure suspends the route's long turns, as a call that waits does.
            self.waited(call.route);
            self.routes[call.route.0].adapt(|adaptive| adaptive.failed(call));
        }
    }

    /// Ends a call: returns its slot, and finishes its records or schedules their retry.
    pub fn settle(&mut self, mut work: Work<T>, outcome: Outcome, now: Instant) {
        let call = &mut work.call;
        let had_slot = call.stage != CallStage::WithoutSlot;
        self.end_call(call, outcome, now);
        let first = work.first;
        let rest = work.rest;
        let end = CallEnd { call, outcome, now };
        self.settle_part(work.owner, Batch { first, rest }, end);
        // `detach` counts a call as detached only in the partition of its first record.
        call.is_detached = false;
        for (owner, batch) in work.others {
            self.settle_part(owner, batch, CallEnd { call, outcome, now });
        }
        // A partition that is no longer full must not make the sink's next write due.
        if had_slot && self.routes[call.route.0].is_sink() {
            self.review_full(call.route);
        }
        self.grant_permits(call.route, now);
    }

    /// Finishes, discards or retries one partition's records of a call that has ended.
    fn settle_part(&mut self, owner: Owner, mut batch: Batch<T>, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        let id = owner.partition;
        self.end_part(id, &mut batch, end);
        // A call that has outlasted a revocation finishes nothing: its partition may have been
        // assigned again, and the new assignment reads these records itself.
        if self.partitions[id].revocations != owner.revocations {
            for record in batch.records_mut() {
                self.remove(id, record);
            }
        } else if outcome.is_finish() {
            for record in batch.records_mut() {
                if outcome == Outcome::Succeeded {
                    self.record_succeeded(id, record, end);
                }
                self.partitions[id].finish(record.receipt, now);
                self.remove(id, record);
            }
            // An open breaker closes if these were the route's last records.
            if outcome == Outcome::GivenUp {
                self.close_unfounded_breaker(call.route);
            }
            // A *suspect* was in a failed batch, which is retried in parts to find the bad record.
            if outcome == Outcome::Succeeded && batch.first.is_suspect() {
                self.suspects_succeeded(id, call);
            }
            self.finished(id, end);
        } else if self.is_displaced(id, &batch) {
            // A stopping share group retries only its last deliveries. The broker delivers the
            // other records again.
            for record in batch.records_mut() {
                self.remove(id, record);
            }
        } else {
            self.retry(id, batch, end);
        }
        self.refresh(id);
    }

    /// Stops counting one partition's records of a call as running.
    fn end_part(&mut self, id: usize, batch: &mut Batch<T>, end: CallEnd<'_>) {
        let CallEnd { call, outcome, now } = end;
        self.revision += 1;
        self.running_records -= batch.len();
        let duration = now.saturating_duration_since(call.started);
        // A detached call has returned its slot early, and was charged for it then.
        if call.is_detached {
            self.partitions[id].detached -= 1;
        } else {
            self.charge_slot(id, duration);
        }
        // Another partition may be waiting for the overdraft.
        self.is_intake_due |= self.holds_overdraft(id);
        self.partitions[id].end_call(duration);
        if let Some(acquisition) = &mut self.acquisition {
            let acquired = &mut self.partitions[id].acquired;
            acquisition.call_ended(acquired, &self.routes[call.route.0], batch, outcome);
        }
    }

    /// Adds a call to its partition's slot time when it returns the slot.
    #[inline]
    fn charge_slot(&mut self, id: usize, duration: Duration) {
        let spacing = self.route_of(id).spacing(self.limiter.as_ref());
        self.partitions[id].charge_slot(duration, spacing);
    }

    /// Stops counting a record that needs no further call, and releases its key and the overdraft.
    fn remove(&mut self, id: usize, record: &mut PendingRecord<T>) {
        self.uncount(id, record);
        self.end_overdraft(record);
        self.partitions[id].queue.release(record);
    }

    /// Stops counting a record that needs no further call. It may still hold its key, and be the
    /// overdraft.
    fn uncount(&mut self, id: usize, record: &mut PendingRecord<T>) {
        // The retry budget may still count the record's key as failing.
        self.retries
            .record_left(&mut self.partitions[id].retries, record);
        if let Some(acquisition) = &mut self.acquisition {
            acquisition.removed(&mut self.partitions[id].acquired, record);
        }
        let partition = &mut self.partitions[id];
        partition.pending -= 1;
        self.budget.release(&mut partition.bytes, record.bytes);
    }

    /// Lists the partition as changed, and derives its state. Every change of a partition, except
    /// the start of a call, ends with this.
    #[inline]
    fn refresh(&mut self, id: usize) {
        self.changes.add(id);
        self.derive(id);
    }

    /// Updates what is derived from a partition's state, which other partitions can affect without
    /// a change of its own.
    ///
    /// The order of the steps matters, because most of them read what an earlier one has written. A
    /// step that read an outdated value could leave a ready partition without a claim to a slot,
    /// and nothing would wake it.
    fn derive(&mut self, id: usize) {
        let partition = &mut self.partitions[id];
        let route = &mut self.routes[partition.route.0];
        // The parts of batches that have timed out count as fresh only while they may start.
        if route.dispatch == Dispatch::Batch {
            route.batching.hold_parts(id, &mut partition.queue);
        }
        // Between two calls of a long turn nothing else starts, and the turn's end derives the
        // state.
        if route.long_turn.is_between(id) {
            return;
        }
        #[cfg(test)]
        self.probe.visit();
        // The keys come first. Until a record is examined it counts as fresh even if its key is
        // held, and the gate cannot see it.
        //
        // A long turn skips this step. Its running call would block the records of its key,
        // although that call ends before the next one starts.
        if route.long_turn.partition() != Some(id) {
            let is_probing = partition.retries.is_probing();
            let wanted = if is_probing { usize::MAX } else { 1 };
            partition.queue.examine(wanted);
        }
        // The check for crowding, the gate and the intake all read the partition's bytes, so those
        // must be current before them.
        partition.charge_waste(&mut self.budget);

        // A partition that failed records have nearly filled requests an early retry. That request
        // can end its wait for a success, which decides how much room `request_records` requires.
        if partition.retries.may_be_crowded() {
            self.request_room(id);
        }
        // The gate precedes the permits, because a retry behind a closed gate requests no permit.
        if self.may_gate_change(id) {
            self.refresh_gate(id);
        }
        if let Some(acquisition) = &mut self.acquisition {
            acquisition.changed(id, &mut self.partitions[id]);
        }
        self.request_permits(id);
        // The gate and the permits together decide which records may start, and thus the wait.
        let partition = &mut self.partitions[id];
        let route = &mut self.routes[partition.route.0];
        let fresh = partition.startable_fresh();
        route.fresh = route.fresh - partition.counted_fresh + fresh;
        partition.counted_fresh = fresh;
        partition.wait = partition.wait_with(fresh, self.staging.wait());
        // The intake reads both `route.fresh` and the wait. A partition that expects records from
        // the next round keeps its claim, or a slow partition would take its slot meanwhile.
        let is_expected = self.request_records(id);

        let partition = &mut self.partitions[id];
        let route = &mut self.routes[partition.route.0];
        let has_claim = partition.wait.is_none() || is_expected;
        let was_active = partition.is_active;
        partition.is_active = has_claim || partition.running > 0;
        if !was_active {
            // The slot time orders the claims, so the head start is limited before the claim is
            // set.
            let earliest = route.slot_time.saturating_sub(HEAD_START);
            partition.slot_time = partition.slot_time.max(earliest);
        }
        if has_claim {
            route.slot_claims.set(SlotClaim {
                running: partition.running - partition.detached,
                slot_time: partition.slot_time,
                partition: id,
            });
        } else {
            route.slot_claims.remove(id);
        }
        // The offer comes last, because it reads the wait, the gate and the permits.
        if route.is_sink() {
            self.offer(id);
        }
    }
}
