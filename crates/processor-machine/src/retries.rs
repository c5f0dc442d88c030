//! Decides what becomes of failed records: when each is retried, and when it is given up. A pure
//! state machine.
//!
//! [`Retries`] has the state of all routes, and holds the records in backoff. The caller keeps one
//! [`PartitionRetries`] beside each partition's `Queue`, and passes both to the methods that
//! concern that partition. A failed record carries its own [`FailedRecord`].
//!
//! # Inputs and results
//!
//! | event | method | result |
//! |---|---|---|
//! | a call has succeeded | `call_succeeded`, then `record_succeeded` for each record | whether a long outage has ended |
//! | a call has failed | `call_failed`, then `judge` | a [`Judgement`]: retry or give up, and whether the route is held |
//! | a call was rejected for load | `rejected` | until when the route is held |
//! | a call's records need another one | `back_off`; in a search, `record_failed` and `retry_at` | the end of their backoff |
//! | a record has finished, or is discarded | `record_left` | |
//! | a partition has changed | `request_room`, `request_permits` | |
//! | a partition is revoked | `PartitionRetries::revoke`, `extract_backoffs` | its records in backoff |
//! | time has passed | `pop_due` and `PartitionRetries::queue_retry`; `next_crowded` and `relieve`; `next_turn` and `grant` | a partition that may start a call |
//!
//! # What the caller must do
//!
//! - Number the calls in the order of their starts, from 1.
//! - Start a retry only if it is hurried or the partition `allows_retry`, and a first attempt only
//!   if it `allows_first_attempt`. Then `spend` the permit, unless the retry is hurried.
//! - Pass each record to `record_left` when it needs no further call, also after a revocation.
//! - After each change of a partition, call `request_room` and then `request_permits`. A result
//!   that names a partition is such a change.
//! - Report the time after each call's start and end, and at `next_backoff_end` and `next_check`.
//! - Store the start of a retry deadline in the partition's tracker, and pass it to `judge`. A
//!   commit carries that time to the next owner, so it outlasts the `FailedRecord`.
//!
//! A key's `Onset` outlasts its records too, so the queue stores it for as long as the key is held.
//!
//! # The rules
//!
//! | question | module |
//! |---|---|
//! | Does a failure use an attempt, and is it the last? | [`verdict`] |
//! | Is an ordinary error its record's fault, or an outage? | [`breaker`] |
//! | Is a rejection for load an outage? | [`load`] |
//! | How long does a record wait? | [`backoffs`], [`backoff`] |
//! | Which of a partition's due retries is next? | [`due`] |
//! | May a retry start, or a first attempt that follows a failed one? | [`budget`], with the clocks in [`pacing`] |
//! | Which retries make room in a partition that failures fill? | [`crowding`] |
//!
//! "The failure policy" in `docs/design/processor.md` gives the reasons. `tests/retries.rs` checks
//! this contract, and `tests/dependency.rs` simulates the failures that the rules are for.
//!
//! A *route* is a set of partitions that share a handler and its limits, and its *dependency* is
//! the service that the handler calls. A *slot* is the right to run one of a route's concurrent
//! calls, and a route is *held* while it starts none. A *permit* is the retry budget's consent to
//! one call that is likely to fail. A *probe* is a call that tests whether an outage has ended. A
//! *hurried* retry starts early and without a permit, to make room. A *search* retries a failed
//! batch in parts.

mod backoff;
mod backoffs;
mod breaker;
mod budget;
mod crowding;
mod due;
mod load;
mod pacing;
mod record;
mod verdict;

use std::time::{Duration, Instant};

use actor_kit::earlier;
use kafka_types::TopicPartition;

pub(crate) use self::backoff::RetryBackoff;
use self::backoffs::Backoffs;
pub(crate) use self::backoffs::Unfinished;
use self::breaker::Breaker;
pub(crate) use self::budget::{Attempt, ProbeResult, Waiting};
use self::budget::{Permits, RetryBudget};
pub use self::crowding::WhenFull;
use self::crowding::{Failures, Relief};
pub(crate) use self::crowding::{Occupancy, Onset, Relieved, Space};
pub(crate) use self::due::DueRetries;
use self::load::Load;
pub(crate) use self::load::QUOTA_PERIOD;
pub(crate) use self::pacing::Slots;
pub(crate) use self::record::{Attempts, FailedRecord};
pub(crate) use self::verdict::{Circumstances, Judgement};
pub use self::verdict::{Fault, Mark, Next};
use crate::queue::{PendingRecord, Queue};
use crate::{Contact, RouteId};

/// This many failures suggest that the dependency is at fault, and not the records.
pub(crate) const OUTAGE_FAILURES: u32 = 8;

/// The time between two calls to a dependency that is down.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// A route's settings for failed records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) backoff: RetryBackoff,
    /// The attempts per record, including the first.
    pub(crate) max_attempts: u32,
    /// The time after its first failure for which a record is retried.
    pub(crate) retry_for: Option<Duration>,
    pub(crate) has_breaker: bool,
    pub(crate) when_full: WhenFull,
    /// The most records of a call.
    pub(crate) batch_size: usize,
}

/// A handler call that has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EndedCall {
    /// Later calls have higher numbers.
    pub(crate) number: u64,
    pub(crate) started: Instant,
    pub(crate) ended: Instant,
    /// The records with which the call started.
    pub(crate) size: u32,
    pub(crate) contact: Contact,
    /// The call must have used the dependency: it has waited, or its record has failed before.
    pub(crate) needs_dependency: bool,
}

impl EndedCall {
    fn duration(&self) -> Duration {
        self.ended.saturating_duration_since(self.started)
    }
}

/// What a route's calls have shown about its dependency.
#[derive(Debug)]
struct Dependency {
    policy: Policy,
    breaker: Option<Breaker>,
    budget: RetryBudget,
    load: Load,
    relief: Relief,
}

impl Dependency {
    fn new(policy: Policy) -> Self {
        Self {
            policy,
            breaker: policy.has_breaker.then(Breaker::default),
            budget: RetryBudget::default(),
            load: Load::default(),
            relief: Relief::default(),
        }
    }

    fn is_breaker_open(&self) -> bool {
        self.breaker.as_ref().is_some_and(Breaker::is_open)
    }
}

/// One partition's permits, and the counts of its failed records.
#[derive(Debug)]
pub(crate) struct PartitionRetries {
    /// The caller's id of the partition, by which results name it.
    id: usize,
    name: TopicPartition,
    /// The caller's id of the partition's topic.
    topic: usize,
    route: RouteId,
    permits: Permits,
    failures: Failures,
    /// The bytes that the partition contributes to `Retries::stuck_bytes`.
    stuck_bytes: u64,
}

impl PartitionRetries {
    pub(crate) fn new(id: usize, name: TopicPartition, topic: usize, route: RouteId) -> Self {
        Self {
            id,
            name,
            topic,
            route,
            permits: Permits::default(),
            failures: Failures::default(),
            stuck_bytes: 0,
        }
    }

    /// Forgets the failures of the assignment that has ended, including those of running records.
    pub(crate) fn revoke(&mut self) {
        self.permits.forget_failures();
        self.failures.revoke();
    }
}

/// The failed records and the failure policy of all routes. `T` is the caller's record.
#[derive(Debug)]
pub(crate) struct Retries<T> {
    /// The state of each route, by its [`RouteId`].
    routes: Vec<Dependency>,
    backoffs: Backoffs<T>,
    /// `None` if failed records cannot fill a partition.
    space: Option<Space>,
    /// The memory of the failed records, and of those that wait for them.
    stuck_bytes: u64,
}

impl<T> Retries<T> {
    /// The routes get their ids in the order of their `policies`. Without `space`, no retry is
    /// hurried and no record is given up early.
    pub(crate) fn new(policies: impl IntoIterator<Item = Policy>, space: Option<Space>) -> Self {
        Self {
            routes: policies.into_iter().map(Dependency::new).collect(),
            backoffs: Backoffs::new(),
            space,
            stuck_bytes: 0,
        }
    }

    /// Notes a successful call. Returns whether it has closed the breaker after a long outage. The
    /// caller then retries the records of [`extract_outage`](Self::extract_outage) at once.
    #[inline]
    pub(crate) fn call_succeeded(&mut self, route: RouteId, call: &EndedCall) -> bool {
        let dependency = &mut self.routes[route.index()];
        dependency.load.succeeded(call);
        let breaker = dependency.breaker.as_mut();
        breaker.is_some_and(|breaker| breaker.succeeded(call, &dependency.budget))
    }

    /// Notes a call that has failed while it held one of the route's `slots`.
    pub(crate) fn call_failed(&mut self, route: RouteId, call: &EndedCall, slots: usize) {
        self.routes[route.index()].load.failed(call, slots);
    }

    /// Notes a call that was rejected for load. Returns until when the route should start no call;
    /// `None` if the rejections have lasted for [`QUOTA_PERIOD`], and so count as an outage.
    pub(crate) fn rejected(&mut self, route: RouteId, call: &EndedCall) -> Option<Instant> {
        self.routes[route.index()].load.rejected(call)
    }

    /// Notes one record of a successful call. `capacity` is the number of records that can be in
    /// the route's calls at once.
    #[inline]
    pub(crate) fn record_succeeded(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        record: &PendingRecord<T>,
        call: &EndedCall,
        capacity: usize,
    ) {
        let dependency = &mut self.routes[partition.route.index()];
        if let Some(breaker) = &mut dependency.breaker {
            breaker.key_succeeded(partition.id, record.key);
        }
        dependency.relief.succeeded(call);
        queue.forget_failure(record);
        dependency
            .budget
            .succeeded(partition, record, call, capacity);
    }

    /// Stops counting a record that has finished or was discarded.
    #[inline]
    pub(crate) fn record_left(
        &mut self,
        partition: &mut PartitionRetries,
        record: &mut PendingRecord<T>,
    ) {
        let Some(failed) = &mut record.failed else {
            return;
        };
        if std::mem::take(&mut failed.is_in_outage) {
            let budget = &mut self.routes[partition.route.index()].budget;
            budget.key_left(partition.topic);
        }
        partition.failures.remove(record);
    }

    /// When the route has a permit to grant or a retry to hurry. `slots` is called only if a
    /// partition waits for a permit.
    #[inline]
    pub(crate) fn next_check(
        &self,
        route: RouteId,
        slots: impl FnOnce() -> Slots,
    ) -> Option<Instant> {
        let dependency = &self.routes[route.index()];
        let permit = dependency
            .budget
            .next_permit(dependency.policy.backoff, slots);
        earlier(permit, dependency.relief.next_check())
    }

    /// Whether the route takes ordinary failures for an outage.
    pub(crate) fn is_breaker_open(&self, route: RouteId) -> bool {
        self.routes[route.index()].is_breaker_open()
    }

    /// Closes the route's breaker, and forgets its evidence.
    pub(crate) fn reset_breaker(&mut self, route: RouteId) {
        if let Some(breaker) = &mut self.routes[route.index()].breaker {
            *breaker = Breaker::default();
        }
    }

    /// The route's keys whose latest call met an outage.
    pub(crate) fn failing_keys(&self, route: RouteId) -> usize {
        self.routes[route.index()].budget.failing_keys()
    }

    /// Since when failed calls have been using more than half of the route's slots.
    pub(crate) fn crowded_since(&self, route: RouteId, now: Instant) -> Option<Instant> {
        self.routes[route.index()].load.crowded_since(now)
    }
}
