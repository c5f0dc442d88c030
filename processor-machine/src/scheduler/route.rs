//! The partitions that share a handler, its slots and its limits. A processor without routes has one.

use std::time::{Duration, Instant};

use actor_kit::Backoff;
use kafka_types::TopicPartition;

use super::Scheduler;
use super::breaker::Breaker;
use super::rate::{Limiter, Rate};
use super::solo::Solo;
use super::turns::Turns;

/// A set of routes is one word.
pub const MAX_ROUTES: usize = u64::BITS as usize;

/// The time that a call of a paused or held route is taken to last, when its memory is weighed against another route's.
const STOPPED_PACE: Duration = Duration::from_secs(60);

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

    /// Its place among the routes.
    pub const fn index(self) -> usize {
        self.0
    }
}

/// Yields each of its routes.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct RouteSet(u64);

impl RouteSet {
    /// The routes that are not in `other`.
    pub const fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl Iterator for RouteSet {
    type Item = RouteId;

    fn next(&mut self) -> Option<RouteId> {
        let index = self.0.trailing_zeros();
        self.0 &= self.0.checked_sub(1)?;
        Some(RouteId(index as usize))
    }
}

/// The settings of one route.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RouteLimits {
    /// Its slots.
    pub concurrency: usize,
    /// The delays between a record's attempts.
    pub backoff: Backoff,
    /// Its own limit, in addition to [`Limits::rate`](super::Limits::rate).
    pub rate: Option<Rate>,
    /// Whether a circuit breaker judges its failures.
    pub has_breaker: bool,
}

impl RouteLimits {
    /// A route without a rate limit or a breaker.
    pub const fn new(concurrency: usize, backoff: Backoff) -> Self {
        Self {
            concurrency,
            backoff,
            rate: None,
            has_breaker: false,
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
    /// Changes the number of slots.
    Concurrency(usize),
    /// Changes or removes the rate limit.
    Rate(Option<Rate>),
}

#[derive(Debug)]
pub(super) struct Route {
    pub(super) concurrency: usize,
    pub(super) backoff: Backoff,
    pub(super) limiter: Option<Limiter>,
    pub(super) breaker: Option<Breaker>,
    pub(super) is_paused: bool,
    /// No call starts before this time.
    pub(super) held_until: Option<Instant>,
    /// The partitions that claim a slot, in order.
    pub(super) turns: Turns,
    /// The highest slot time of a partition at one of its starts.
    pub(super) slot_time: Duration,
    pub(super) running: usize,
    /// The running calls that are no retries.
    pub(super) first_attempts: usize,
    /// Records that may start their first attempt.
    pub(super) fresh: usize,
    /// The number of its latest call.
    pub(super) last_call: u64,
    pub(super) solo: Solo,
}

impl Route {
    pub(super) fn new(limits: RouteLimits) -> Self {
        Self {
            concurrency: limits.concurrency,
            backoff: limits.backoff,
            limiter: limits.rate.map(Limiter::new),
            breaker: limits.has_breaker.then(Breaker::default),
            is_paused: false,
            held_until: None,
            turns: Turns::default(),
            slot_time: Duration::ZERO,
            running: 0,
            first_attempts: 0,
            fresh: 0,
            last_call: 0,
            solo: Solo::default(),
        }
    }

    pub(super) fn hold(&mut self, until: Instant) {
        self.held_until = self.held_until.max(Some(until));
    }

    /// Whether it starts no call, however long its records wait for a slot or the rate limit.
    pub(super) const fn is_stopped(&self) -> bool {
        self.is_paused || self.held_until.is_some()
    }

    /// The least time between two calls of one partition, on average, that its limits allow.
    pub(super) fn pace(&self) -> Duration {
        if self.is_stopped() {
            return STOPPED_PACE;
        }
        let partitions = u32::try_from(self.turns.len().max(1)).unwrap_or(u32::MAX);
        (self.limiter.as_ref()).map_or(Duration::ZERO, |Limiter { rate, .. }| {
            rate.period.saturating_mul(partitions) / rate.calls
        })
    }
}

impl<T> Scheduler<T> {
    pub(super) fn route_of(&self, id: usize) -> &Route {
        &self.routes[self.partitions[id].route.0]
    }

    /// Applies a control to one route, or to the whole processor.
    pub fn control(&mut self, scope: Option<RouteId>, control: Control) {
        let routes = match (scope, control) {
            (Some(route), _) => &mut self.routes[route.0..=route.0],
            (None, Control::Rate(rate)) => return Limiter::update(&mut self.limiter, rate),
            (None, _) => &mut self.routes[..],
        };
        for route in routes {
            match control {
                Control::Pause => route.is_paused = true,
                Control::Resume => (route.is_paused, route.held_until) = (false, None),
                Control::Concurrency(calls) => route.concurrency = calls,
                Control::Rate(rate) => Limiter::update(&mut route.limiter, rate),
            }
        }
    }

    /// The route's slots.
    pub fn concurrency(&self, route: RouteId) -> usize {
        self.routes[route.0].concurrency
    }

    /// Starts no call of the route before `until`.
    pub fn hold(&mut self, route: RouteId, until: Instant) {
        self.routes[route.0].hold(until);
    }

    /// The calls that pauses, holds and rate limits allow now, whether or not they have slots.
    pub(super) fn allowed_calls(&self, route: &Route) -> usize {
        if route.is_stopped() {
            return 0;
        }
        let available = |limiter: &Option<Limiter>| {
            (limiter.as_ref()).map_or(usize::MAX, |limiter| limiter.available() as usize)
        };
        available(&route.limiter).min(available(&self.limiter))
    }

    /// Whether the partition's oldest record waits because the application wants it to: for a resume, the rate limit or a sink's batch.
    pub fn is_waiting_by_design(&self, name: &TopicPartition) -> bool {
        self.get(name).is_some_and(|partition| {
            let route = &self.routes[partition.route.0];
            let is_limited = route.limiter.is_some()
                || self.limiter.is_some()
                || self.dispatch.collector().is_some();
            let is_untried =
                partition.is_ready && partition.running == 0 && partition.last_error.is_none();
            route.is_paused || (is_limited && is_untried)
        })
    }

    fn is_runnable(&self, route: &Route) -> bool {
        !route.solo.is_running()
            && route.running < route.concurrency
            && self.has_work(route)
            && self.allowed_calls(route) > 0
    }

    /// Routes take turns under the processor's rate limit, or the one whose handlers wake first would use all of it.
    pub(super) fn can_start(&self, id: RouteId) -> bool {
        let route = &self.routes[id.0];
        let has_priority =
            |other: &Route| other.last_call < route.last_call && self.is_runnable(other);
        !self.is_suspended
            && self.is_runnable(route)
            && (self.limiter.is_none() || !self.routes.iter().any(has_priority))
    }

    /// The routes for which [`start`](Self::start) has work.
    pub fn startable(&self) -> RouteSet {
        let routes = (0..self.routes.len()).filter(|index| self.can_start(RouteId(*index)));
        RouteSet(routes.fold(0, |set, index| set | 1 << index))
    }

    /// Reserves a call in the rate limits. Returns whether there are any.
    pub(super) fn reserve_call(&mut self, route: RouteId) -> bool {
        self.limiters(route).map(Limiter::reserve).count() > 0
    }

    /// Reports that the handler of a [metered](super::Work::is_metered) call has been entered, or never will be.
    pub fn entered(&mut self, route: RouteId, now: Instant) {
        self.limiters(route)
            .for_each(|limiter| limiter.entered(now));
    }

    fn limiters(&mut self, route: RouteId) -> impl Iterator<Item = &mut Limiter> {
        let own = self.routes[route.0].limiter.iter_mut();
        own.chain(&mut self.limiter)
    }

    /// Ends the route's waits that are over.
    pub(super) fn end_waits(&mut self, route: RouteId, now: Instant) {
        self.routes[route.0]
            .held_until
            .take_if(|until| *until <= now);
        self.limiters(route).for_each(|limiter| limiter.expire(now));
        if let Some(collector) = self.dispatch.collector_mut() {
            collector.advance_to(now);
        }
    }

    /// When to call [`end_waits`](Self::end_waits).
    pub(super) fn next_wait_end(&self) -> Option<Instant> {
        let reopens_at = |limiter: &Option<Limiter>| limiter.as_ref()?.reopens_at();
        let write = self
            .dispatch
            .collector()
            .and_then(|collector| collector.next_due());
        let mut next = earlier(reopens_at(&self.limiter), write);
        for route in &self.routes {
            next = earlier(next, earlier(route.held_until, reopens_at(&route.limiter)));
            next = earlier(next, route.solo.next_check());
        }
        next
    }
}

pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}
