//! The partitions that share a handler, its slots and its limits. A processor without routes has
//! one.
//!
//! The terms of this module:
//!
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - A *worker* is a task that runs such calls.
//! - A *sink* is a handler that stores batches with records of any partitions, and its calls are
//!   *writes*.
//! - A record is *fresh* if it may start its first attempt.
//! - A *hold* is a time in which a route starts no call.
//! - An *intake round* is one pass in which the processor takes records from the consumer.
//! - A partition's *slot time* is the time for which it has used slots.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use actor_kit::{Backoff, earlier};

use super::acquisition::last_deliveries::RecordId;
use super::adaptive::{Adaptive, OverloadSignal};
use super::rate::{Limiter, Rate};
use super::turns::current::LongTurn;
use super::turns::{SlotClaim, SlotClaims, spare};
use super::work::{Call, CallStage, Purpose};
use super::{Limits, Scheduler, Source};
use crate::batching::{Batching, WriteLimits};
use crate::handler_time::HandlerTime;
use crate::queue::Dispatch;
use crate::retries::{Policy, RetryBackoff, Slots, WhenFull};

/// The most routes of a processor. [`RouteSet`] is a `u64` with one bit per route.
pub const MAX_ROUTES: usize = u64::BITS as usize;

/// The time that a call of a paused or held route is taken to last, when its memory is weighed
/// against another route's.
const STOPPED_PACE: Duration = Duration::from_secs(60);

/// Calls of this length make the health report the partitions that wait for them.
const SLOW_CALL: Duration = Duration::from_secs(15);

/// The tasks that a route starts with, if it has that many slots. Each takes about 2 kB.
const FIRST_WORKERS: usize = 128;

/// A route's index, in the order of their definitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteId(pub(crate) usize);

impl RouteId {
    /// The route of a processor that has no others.
    pub const ONLY: Self = Self(0);

    /// The route at `index`.
    pub const fn new(index: usize) -> Self {
        Self(index)
    }

    /// The route's place among the routes.
    pub const fn index(self) -> usize {
        self.0
    }
}

/// A set of routes, which is also an iterator over them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteSet(u64);

impl RouteSet {
    /// The routes that are not in `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<RouteId> for RouteSet {
    fn from_iter<I: IntoIterator<Item = RouteId>>(routes: I) -> Self {
        Self(routes.into_iter().fold(0, |set, route| set | 1 << route.0))
    }
}

impl Iterator for RouteSet {
    type Item = RouteId;

    fn next(&mut self) -> Option<RouteId> {
        if self.0 == 0 {
            return None;
        }
        let index = self.0.trailing_zeros();
        // Clears the lowest bit that is set.
        self.0 &= self.0 - 1;
        Some(RouteId(index as usize))
    }
}

/// The settings of one route.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RouteLimits {
    /// The route's slots, or the most that an adaptive limit allows.
    pub concurrency: usize,
    /// The highest acceptable median call time, if the number of slots adapts to it.
    pub target_call_time: Option<Duration>,
    /// The least time from a record's timestamp to its first call.
    pub delay: Option<Duration>,
    /// The delays between a record's attempts.
    pub backoff: Backoff,
    /// The attempts per record, including the first.
    pub max_attempts: u32,
    /// The time after its first failure for which a record is retried.
    pub retry_for: Option<Duration>,
    /// The route's own rate limit, in addition to [`Limits::rate`].
    pub rate: Option<Rate>,
    /// Whether a circuit breaker judges the route's failures.
    pub has_breaker: bool,
    /// Replaces [`Limits::batch_size`] for this route.
    #[doc(hidden)]
    pub batch_size: Option<usize>,
    /// Replaces [`Limits::writes`] for this route.
    #[doc(hidden)]
    pub writes: Option<WriteLimits>,
    /// Whether records are given up before their deadline to make room.
    #[doc(hidden)]
    pub when_full: WhenFull,
}

impl RouteLimits {
    /// A route that retries without a limit, and has neither a rate limit nor a breaker.
    pub const fn new(concurrency: usize, backoff: Backoff) -> Self {
        Self {
            concurrency,
            target_call_time: None,
            delay: None,
            backoff,
            max_attempts: u32::MAX,
            retry_for: None,
            rate: None,
            has_breaker: false,
            batch_size: None,
            writes: None,
            when_full: WhenFull::Wait,
        }
    }
}

/// A change that the application makes while the processor runs.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Control {
    /// Starts no further call.
    Pause,
    /// Ends a pause and a hold.
    Resume,
    /// Changes the number of slots, or the maximum of an adaptive limit.
    Concurrency(usize),
    /// Changes or removes the rate limit.
    Rate(Option<Rate>),
}

/// A time in which a route starts no call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hold {
    pub(super) until: Instant,
    /// A sink's write has met an outage.
    pub(super) is_outage: bool,
}

#[derive(Debug)]
pub(super) struct Route {
    /// The limits as the application has set them. An adaptive limit may allow fewer slots.
    pub(super) limits: RouteLimits,
    pub(super) adaptive: Option<Box<Adaptive>>,
    /// Whether a call has one record, a batch of one partition, or a sink's write.
    pub(super) dispatch: Dispatch,
    pub(super) batch_size: usize,
    /// Decides when a sink's next write is due and with which records, and how a failed batch is
    /// divided.
    pub(super) batching: Batching,
    pub(super) backoff: RetryBackoff,
    /// The route's own rate limit.
    pub(super) limiter: Option<Limiter>,
    source: Source,
    /// The application has paused this route. Resuming the whole processor does not end this pause.
    is_route_paused: bool,
    /// The application has paused the whole processor.
    is_processor_paused: bool,
    pub(super) hold: Option<Hold>,
    /// The longest of the route's recent calls. Each shorter call lowers it by an eighth.
    recent_call_nanos: u64,
    /// When a handler of the route last returned.
    last_return: Option<Instant>,
    /// The partitions that claim a slot, in order.
    pub(super) slot_claims: SlotClaims,
    /// The highest slot time of a partition at one of its starts.
    pub(super) slot_time: Duration,
    /// The slots in use.
    pub(super) running: usize,
    /// A bound on `running` so far. It doubles when it is exceeded.
    pub(super) running_bound: usize,
    /// The last deliveries that a stopping share group [starts regardless](Scheduler::exempt) of
    /// the route's waits.
    pub(super) exempt: BTreeSet<RecordId>,
    /// The route's handler has returned outputs that are written outside a transaction.
    pub(super) has_outputs: bool,
    /// The running calls that are no retries.
    pub(super) first_attempts: usize,
    /// Records that may start their first attempt.
    pub(super) fresh: usize,
    /// The records that a share group's poll is about to return.
    pub(super) requested: usize,
    /// The number of the route's latest call.
    pub(super) last_call: u64,
    /// Lets one partition start many calls in a row, while calls return at once.
    pub(super) long_turn: LongTurn,
}

impl Route {
    /// Creates an idle route. The processor's `defaults` supply the batch size and the write
    /// limits, unless the route has its own.
    pub(super) fn new(limits: RouteLimits, defaults: &Limits) -> Self {
        let batch_size = limits.batch_size.unwrap_or(defaults.batch_size);
        let writes = limits.writes.or(defaults.writes);

        let adaptive = |target| Box::new(Adaptive::new(target, limits.concurrency));
        Self {
            dispatch: match (writes, batch_size) {
                // Only a sink has write limits.
                (Some(_), _) => Dispatch::Sink,
                (None, 1) => Dispatch::Single,
                (None, _) => Dispatch::Batch,
            },
            batching: Batching::new(writes, batch_size, defaults.source),
            batch_size,
            limits,
            adaptive: limits.target_call_time.map(adaptive),
            backoff: RetryBackoff(limits.backoff),
            limiter: limits.rate.map(Limiter::new),
            source: defaults.source,
            is_route_paused: false,
            is_processor_paused: false,
            hold: None,
            recent_call_nanos: 0,
            last_return: None,
            slot_claims: SlotClaims::default(),
            slot_time: Duration::ZERO,
            running: 0,
            // `Scheduler::workers` requests twice this bound.
            running_bound: FIRST_WORKERS / 2,
            exempt: BTreeSet::new(),
            has_outputs: false,
            first_attempts: 0,
            fresh: 0,
            requested: 0,
            last_call: 0,
            long_turn: LongTurn::NONE,
        }
    }

    /// The route's settings for failed records.
    pub(super) const fn policy(&self) -> Policy {
        Policy {
            backoff: self.backoff,
            max_attempts: self.limits.max_attempts,
            retry_for: self.limits.retry_for,
            has_breaker: self.limits.has_breaker,
            when_full: self.limits.when_full,
            batch_size: self.batch_size,
        }
    }

    #[inline]
    pub(super) const fn is_sink(&self) -> bool {
        matches!(self.dispatch, Dispatch::Sink)
    }

    /// The records that can be in the route's calls at once.
    pub(super) const fn capacity(&self) -> usize {
        self.batch_size.saturating_mul(self.concurrency())
    }

    /// The ready records that keep all slots of the route busy until the next intake round.
    pub(super) const fn enough(&self) -> usize {
        self.capacity().saturating_mul(2)
    }

    /// The route's slots at present.
    pub(super) const fn concurrency(&self) -> usize {
        match &self.adaptive {
            Some(adaptive) => adaptive.limit(),
            None => self.limits.concurrency,
        }
    }

    /// Whether the partition whose turn it is may take a slot. That needs a free one, within the
    /// partition's [`allowance`](Self::allowance).
    #[inline]
    pub(super) fn has_slot(&self) -> bool {
        let free = self.concurrency().saturating_sub(self.running);
        let is_allowed = |claim: &SlotClaim| {
            claim.running < self.allowance(claim.partition, claim.running + free)
        };
        free > 0 && self.slot_claims.first().is_none_or(is_allowed)
    }

    /// Whether the route has enough slots to keep some free for other partitions.
    #[inline]
    pub(super) const fn has_allowances(&self) -> bool {
        spare(self.limits.concurrency) > 0
    }

    /// Whether the route has all the slots that the application allows. A lower adaptive limit must
    /// be filled in order to rise, so it keeps no slots free.
    #[inline]
    pub(super) const fn is_at_maximum(&self) -> bool {
        self.concurrency() == self.limits.concurrency
    }

    /// How many of the `available` slots the partition may use. `available` counts the partition's
    /// own slots and the free ones.
    #[inline]
    pub(super) fn allowance(&self, id: usize, available: usize) -> usize {
        let slots = self.limits.concurrency;
        if !self.has_allowances() {
            return available;
        }
        // The reserve stays free for the next records of partitions that have caught up.
        let reserve = match self.source {
            Source::Log if self.is_at_maximum() => spare(slots),
            // In a share group the broker chooses the partition, so a record that is acquired for a
            // reserved slot would usually have to wait.
            Source::Log | Source::ShareGroup => 0,
        };
        self.slot_claims.allowance(id, slots, available, reserve)
    }

    /// The route's slots, and whether first attempts wait for them. A sink's records wait for a
    /// slot only once they fill a batch.
    pub(super) fn slots(&self) -> Slots {
        let records_per_call = if self.is_sink() { self.batch_size } else { 1 };
        Slots {
            count: u32::try_from(self.concurrency().max(1)).unwrap_or(u32::MAX),
            is_contended: self.fresh >= records_per_call,
        }
    }

    /// The most slots that an adaptive limit has allowed so far, or else the route's slots.
    pub(super) fn peak_concurrency(&self) -> usize {
        self.adaptive
            .as_deref()
            .map_or(self.concurrency(), Adaptive::peak)
    }

    /// Changes an adaptive limit. Returns `None` if the slots are fixed.
    #[inline]
    pub(super) fn adapt<R>(&mut self, change: impl FnOnce(&mut Adaptive) -> R) -> Option<R> {
        self.adaptive.as_deref_mut().map(change)
    }

    /// Whether the route starts only the last deliveries of a stopping share group.
    #[inline]
    pub(super) fn is_exempt(&self) -> bool {
        !self.exempt.is_empty()
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.is_route_paused | self.is_processor_paused
    }

    /// Starts no call before `until`. A longer hold stays. `is_outage` says that a sink's write has
    /// met an outage.
    pub(super) fn hold(&mut self, until: Instant, is_outage: bool) {
        self.hold = self.hold.max(Some(Hold { until, is_outage }));
    }

    /// Notes that the call's handler has returned, unless that is known already.
    #[inline]
    pub(super) fn returned(&mut self, call: &mut Call, times: &mut HandlerTime, now: Instant) {
        if call.stage != CallStage::InHandler {
            return;
        }
        call.stage = CallStage::Returned;
        if call.purpose != Purpose::Retry {
            self.first_attempts -= 1;
        }
        let duration = now.saturating_duration_since(call.started);
        self.last_return = Some(now);
        let decayed = self.recent_call_nanos - self.recent_call_nanos / 8;
        self.recent_call_nanos = decayed.max(duration.as_nanos() as u64);
        self.adapt(|adaptive| adaptive.returned(call, duration));
        times.add(duration);
    }

    pub(super) const fn recent_call_time(&self) -> Duration {
        Duration::from_nanos(self.recent_call_nanos)
    }

    /// Whether a partition that waits for a slot is merely queueing, as opposed to waiting behind
    /// slow or hanging calls.
    pub(super) fn calls_are_ending(&self, now: Instant) -> bool {
        self.recent_call_time() < SLOW_CALL
            && self.last_return.is_some_and(|at| now < at + SLOW_CALL)
    }

    /// The least time between two calls of one partition, on average, that the route's limits
    /// allow.
    pub(super) fn pace(&self) -> Duration {
        if self.is_stopped() {
            return STOPPED_PACE;
        }
        let partitions = u32::try_from(self.slot_claims.len().max(1)).unwrap_or(u32::MAX);
        self.limiter
            .as_ref()
            .map_or(Duration::ZERO, |Limiter { rate, .. }| {
                rate.period.saturating_mul(partitions) / rate.calls
            })
    }

    /// Reports a successful call, which has just returned its slot, to an adaptive limit.
    #[inline]
    pub(super) fn adapt_to_success(&mut self, call: &Call, now: Instant) {
        if let Some(adaptive) = &mut self.adaptive {
            // A share group acquires no more than its slots can take, so a slot is in use from the
            // request for its record. Calls that are shorter than a round trip would otherwise
            // never fill the limit.
            let acquired = match self.source {
                Source::Log => 0,
                Source::ShareGroup => (self.fresh + self.requested) / self.batch_size,
            };
            adaptive.succeeded(call, self.running + 1 + acquired, now);
        }
    }

    /// Reports a call that has failed under load to an adaptive limit. Returns whether a lower
    /// limit is the remedy. `rejected` notes a rejection, and returns until when the route may
    /// wait.
    pub(super) fn adapt_to_overload(
        &mut self,
        call: &Call,
        cause: OverloadSignal,
        rejected: impl FnOnce() -> Option<Instant>,
        now: Instant,
    ) -> bool {
        let Some(adaptive) = &mut self.adaptive else {
            return false;
        };
        // The only other failure under load is a timeout.
        if cause != OverloadSignal::Overloaded {
            adaptive.timed_out(call, now);
            return true;
        }
        let slots_left = adaptive.rejected(call, now);
        let wait_until = rejected();
        if slots_left > 0 {
            return true;
        }
        match wait_until {
            // No slot is left to give up, so the route waits instead.
            Some(until) => {
                self.hold(until, false);
                true
            }
            // The rejections have become an outage.
            None => {
                adaptive.restart(now);
                false
            }
        }
    }

    /// The time for which one call uses up the route's rate limit, or the processor's `shared` one.
    #[inline]
    pub(super) fn spacing(&self, shared: Option<&Limiter>) -> Duration {
        let spacing = |limiter: Option<&Limiter>| limiter.map_or(Duration::ZERO, Limiter::spacing);
        spacing(self.limiter.as_ref()).max(spacing(shared))
    }

    /// Applies `change` to each rate limit of the route's calls. Returns whether there is any.
    #[inline]
    pub(super) fn meter(
        &mut self,
        shared: Option<&mut Limiter>,
        change: impl Fn(&mut Limiter),
    ) -> bool {
        let mut is_limited = false;
        if let Some(limiter) = &mut self.limiter {
            change(limiter);
            is_limited = true;
        }
        if let Some(limiter) = shared {
            change(limiter);
            is_limited = true;
        }
        is_limited
    }

    /// Ends the route's waits that are over.
    #[inline]
    pub(super) fn end_waits(&mut self, shared: Option<&mut Limiter>, now: Instant) {
        self.hold.take_if(|hold| hold.until <= now);
        self.meter(shared, |limiter| limiter.expire(now));
        if self.is_sink() {
            self.batching.advance_to(now);
        }
    }

    /// When one of the route's own waits ends.
    #[inline]
    pub(super) fn next_wait_end(&self) -> Option<Instant> {
        let reopens_at = self.limiter.as_ref().and_then(Limiter::reopens_at);
        let mut next = reopens_at;
        // The end of a hold starts no call while the route is paused.
        if let Some(hold) = self.hold
            && (!self.is_paused() || self.is_exempt())
        {
            next = earlier(Some(hold.until), next);
        }
        next = earlier(next, self.long_turn.next_check());
        if let Some(adaptive) = &self.adaptive {
            next = earlier(next, adaptive.next_check());
        }
        if self.is_sink() {
            next = earlier(next, self.batching.next_due());
        }
        next
    }
}

impl<T> Scheduler<T> {
    pub(super) fn route_of(&self, id: usize) -> &Route {
        &self.routes[self.partitions[id].route.0]
    }

    /// Applies a control to one route, or to the whole processor.
    pub fn control(&mut self, scope: Option<RouteId>, control: Control) {
        self.revision += 1;
        let routes = match (scope, control) {
            (Some(route), _) => &mut self.routes[route.0..=route.0],
            (None, Control::Rate(rate)) => return Limiter::update(&mut self.limiter, rate),
            (None, _) => &mut self.routes[..],
        };
        for route in routes {
            match control {
                Control::Pause if scope.is_some() => route.is_route_paused = true,
                Control::Pause => route.is_processor_paused = true,
                // Resuming one route also exempts it from a pause of the whole processor.
                Control::Resume => {
                    if scope.is_some() {
                        route.is_route_paused = false;
                    }
                    route.is_processor_paused = false;
                    route.hold = None;
                }
                Control::Concurrency(calls) => {
                    route.limits.concurrency = calls;
                    route.adapt(|adaptive| adaptive.set_maximum(calls));
                }
                Control::Rate(rate) => Limiter::update(&mut route.limiter, rate),
            }
        }
    }

    /// The tasks that the route needs for its calls. There are spare ones, since a task can be busy
    /// without a slot.
    pub fn workers(&self, route: RouteId) -> usize {
        let route = &self.routes[route.0];
        if route.is_exempt() {
            // The last deliveries of a stopping share group start regardless of the slots.
            2 * route.running_bound
        } else {
            route.limits.concurrency.min(2 * route.running_bound)
        }
    }

    /// Reports that the handler of a [metered](super::Work::is_metered) call has been entered, or
    /// never will be.
    pub fn entered(&mut self, route: RouteId, now: Instant) {
        self.routes[route.0].meter(self.limiter.as_mut(), |limiter| limiter.entered(now));
    }
}
