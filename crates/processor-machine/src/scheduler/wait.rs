//! Why a call does not start.
//!
//! Every condition that holds a call back is a variant of [`Wait`]. To add one:
//!
//! 1. Add its variant. The compiler then lists the two matches that must know it: whether a drain
//!    waits for it, and what the health reports.
//! 2. If it concerns a whole route, return it from [`Route::own_wait`]. The route then counts as
//!    [stopped](Route::is_stopped). The scheduler wakes at [`Route::next_wait_end`], and calls
//!    [`Route::end_waits`], where you clear its state.
//! 3. If it concerns one partition, return it from [`Partition::wait_with`]. That result is cached,
//!    so call [`Scheduler::refresh`] when its cause changes.
//!
//! A delay of single records needs no variant: put them into a [backoff](super::retries), which
//! holds only their keys.
//!
//! The terms of this module:
//!
//! - A record is *staged* from the end of its last handler call until its outputs are durable.
//! - A *probe* is a call that tests whether an outage has ended.
//! - A *route* is a set of partitions that share a handler and its limits.
//! - A *slot* is the right to run one of a route's concurrent handler calls.
//! - A *sink* is a handler that stores batches with records of any partitions, and its calls are
//!   *writes*.
//! - A *hold* is a time in which a route starts no call.
//! - A *drain* is the time in which a partition's calls may end before it is released.
//! - A partition's *gate* limits which of its records may start while outputs fill the memory.
//! - The *pool* is the memory that any partition may use beyond its own share.
//! - In a *long turn*, one partition has its route to itself while its calls return at once.
//! - A partition *claims* a slot while it has a record ready or expects one. It is the *turn* of
//!   the partition with the first of a route's `slot_claims`.
//! - A *last delivery* is a share group's record that has reached the delivery count limit, so the
//!   broker will not deliver it again.
//! - A route is *exempt* while its share group stops and it starts only last deliveries.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::Partition;
use super::rate::Limiter;
use super::route::Route;
use super::staging::Backpressure;
use super::{RouteId, RouteSet, Scheduler};

/// The reason why a partition's next call does not start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    /// The application has paused the route.
    Paused,
    /// The coordinator has not confirmed the membership within the session timeout, so another
    /// member may own the partition.
    Unconfirmed,
    /// The partition is being handed back, or the processor is stopping.
    Closed,
    /// The partition has no record to start, or only those that are ordered after a running call.
    NoRecord,
    /// The partition's next record is not due yet.
    Delay,
    /// Outputs fill the partition's memory until a transaction commits.
    Commit,
    /// Outputs or dead letters that Kafka has yet to acknowledge fill the partition's memory.
    SideWrites,
    /// The partition's records are in backoff, or are ordered after one that is.
    Backoff,
    /// The dependency is down, so only probes start.
    Outage,
    /// A sink's whole store is down, so its next write starts at this time.
    StoreDown(Instant),
    /// The handler has requested that no call starts before this time, or a sink is spacing its
    /// failed writes.
    Hold(Instant),
    /// A rate limit allows the next call at this time, if that is known yet.
    RateLimit(Option<Instant>),
    /// All slots of the route are taken. An adaptive limit changes their number.
    Slots,
    /// Never returned: a call that waits for short ones waits for its [`Turn`](Self::Turn).
    Solo,
    /// A sink is waiting for its batch to fill.
    Batch,
    /// Another partition or route has its turn first.
    Turn,
}

/// A wait that the application has chosen, so that its length is no sign of trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Intent {
    /// The application has paused the route.
    Pause,
    /// A sink's batch is filling.
    Batch,
    /// Calls are ending, and a rate limit, an adaptive limit or a sink's batches make the
    /// partitions queue for them.
    Turn,
}

impl Wait {
    /// Whether a drain that starts calls until `last_start` should wait for this to end.
    pub(super) fn ends_by(self, last_start: Instant) -> bool {
        match self {
            Self::Slots | Self::Solo | Self::Batch | Self::Turn | Self::RateLimit(None) => true,
            Self::Hold(until) | Self::RateLimit(Some(until)) => until <= last_start,
            Self::Paused
            | Self::Unconfirmed
            | Self::Closed
            | Self::NoRecord
            | Self::Delay
            | Self::Commit
            | Self::SideWrites
            | Self::Backoff
            | Self::Outage
            | Self::StoreDown(_) => false,
        }
    }

    /// The application's intent behind this wait; `None` if a long wait of this kind is trouble.
    /// `is_paced` says that queueing for calls is normal on this route.
    fn intent(self, is_paced: bool) -> Option<Intent> {
        match self {
            Self::Paused => Some(Intent::Pause),
            Self::Batch => Some(Intent::Batch),
            Self::RateLimit(_) => Some(Intent::Turn),
            Self::Slots | Self::Solo | Self::Turn => is_paced.then_some(Intent::Turn),
            Self::Unconfirmed
            | Self::Closed
            | Self::NoRecord
            | Self::Delay
            | Self::Commit
            | Self::SideWrites
            | Self::Backoff
            | Self::Outage
            | Self::StoreDown(_)
            | Self::Hold(_) => None,
        }
    }
}

impl Route {
    /// The waits that depend on nothing but the route.
    pub(super) const fn own_wait(&self) -> Option<Wait> {
        if self.is_paused() {
            Some(Wait::Paused)
        } else {
            self.hold_wait()
        }
    }

    const fn hold_wait(&self) -> Option<Wait> {
        match self.hold {
            Some(hold) if hold.is_outage => Some(Wait::StoreDown(hold.until)),
            Some(hold) => Some(Wait::Hold(hold.until)),
            None => None,
        }
    }

    /// Whether the route is paused or held. Either may last indefinitely, so a stopped route takes
    /// no memory from the pool, which the other routes would lack.
    #[inline]
    pub(super) fn is_stopped(&self) -> bool {
        self.own_wait().is_some()
    }
}

impl<T> Partition<T> {
    /// Why none of the partition's records is ready, whatever its route allows.
    /// [`Scheduler::refresh`] caches the result. `for_outputs` is the wait while staged outputs
    /// fill the memory.
    pub(super) fn wait_with(&self, startable_fresh: usize, for_outputs: Wait) -> Option<Wait> {
        if !self.assigned.is_open {
            Some(Wait::Closed)
        } else if startable_fresh > 0 || self.has_startable_retry() {
            None
        } else if self.gate != Backpressure::Open {
            Some(for_outputs)
        } else if self.retries.is_probing() {
            Some(Wait::Outage)
        } else if !self.is_busy() && self.pending > 0 {
            Some(Wait::Backoff)
        } else if self.pending == 0 && self.is_delayed() {
            Some(Wait::Delay)
        } else {
            Some(Wait::NoRecord)
        }
    }
}

impl<T> Scheduler<T> {
    /// Why the route starts no call, whichever records are ready.
    #[inline]
    pub(super) fn route_wait(&self, route: &Route) -> Option<Wait> {
        let exhausted = |limiter: &Option<Limiter>| {
            let limiter = limiter
                .as_ref()
                .filter(|limiter| limiter.available() == 0)?;
            Some(Wait::RateLimit(limiter.reopens_at()))
        };
        if route.long_turn.partition().is_some() {
            Some(Wait::Turn)
        } else if route.is_exempt() {
            // The last deliveries of a stopping share group ignore every wait but the hold, because
            // nothing else spaces a sink's failed writes. Their first calls ignore that too.
            let hold = route.hold_wait()?;
            if self.has_untried() { None } else { Some(hold) }
        } else if let Some(wait) = route.own_wait() {
            Some(wait)
        } else if self.is_suspended {
            Some(Wait::Unconfirmed)
        } else if let Some(wait) = exhausted(&route.limiter).or_else(|| exhausted(&self.limiter)) {
            Some(wait)
        } else if !route.has_slot() {
            Some(Wait::Slots)
        } else {
            None
        }
    }

    #[inline]
    fn is_runnable(&self, route: &Route) -> bool {
        self.route_wait(route).is_none() && self.has_work(route)
    }

    /// Whether a sink has a write that is due, or the partition whose turn it is has a record
    /// ready.
    #[inline]
    fn has_work(&self, route: &Route) -> bool {
        if route.is_sink() {
            return route.batching.has_write(self.is_write_urgent());
        }
        // A partition whose next records are about to be admitted keeps its turn meanwhile, or a
        // slow one would take its slot.
        let first = route.slot_claims.first();
        first.is_some_and(|claim| self.partitions[claim.partition].wait.is_none())
    }

    /// Whether the route may start a call now. Routes take turns under the processor's rate limit,
    /// or the one whose handlers wake first would use all of it.
    #[inline]
    pub(super) fn can_start(&self, id: RouteId) -> bool {
        let route = &self.routes[id.0];
        let goes_first =
            |other: &Route| other.last_call < route.last_call && self.is_runnable(other);
        self.is_runnable(route) && (self.limiter.is_none() || !self.routes.iter().any(goes_first))
    }

    /// The routes for which [`start`](Self::start) has work. If they take turns, that is the next
    /// one.
    pub fn startable(&self) -> RouteSet {
        let routes = (0..self.routes.len()).map(RouteId);
        if self.limiter.is_none() {
            return routes
                .filter(|route| self.is_runnable(&self.routes[route.0]))
                .collect();
        }
        // Few routes have waited longer than the best so far, and only those are examined.
        let mut next = None;
        let mut earliest = u64::MAX;
        for (id, route) in routes.zip(&self.routes) {
            if route.last_call < earliest && self.is_runnable(route) {
                next = Some(id);
                earliest = route.last_call;
            }
        }
        RouteSet::from_iter(next)
    }

    /// Why the partition's next call does not start; `None` if it can start now.
    pub(super) fn wait_of(&self, id: usize) -> Option<Wait> {
        let partition = &self.partitions[id];
        let route = self.route_of(id);
        // A pause is reported before the partition's own wait, because it also explains why a retry
        // does not start. An exempt route ignores the pause, or its last deliveries would be lost.
        if route.is_paused() && !route.is_exempt() {
            return Some(Wait::Paused);
        }
        // A sink's partitions share its writes, so they take no turns.
        let is_next = route.is_sink()
            || route
                .slot_claims
                .first()
                .is_some_and(|claim| claim.partition == id);
        if let Some(wait) = partition.wait.or_else(|| self.route_wait(route)) {
            Some(wait)
        } else if route.is_sink() && !self.has_work(route) {
            // The partition has a record ready and the route allows a call, but no write is due.
            Some(Wait::Batch)
        } else if !is_next || !self.can_start(partition.route) {
            // Another partition has the first claim, or another route goes first under the
            // processor's rate limit.
            Some(Wait::Turn)
        } else {
            None
        }
    }

    /// Why the partition's next call does not start; `None` if it can start now.
    pub fn wait(&self, name: &TopicPartition) -> Option<Wait> {
        self.by_name
            .get(name)
            .map_or(Some(Wait::Closed), |id| self.wait_of(*id))
    }

    /// Why the application wants the partition's oldest record to wait; `None` if it may be stuck.
    pub fn intent(&self, name: &TopicPartition, now: Instant) -> Option<Intent> {
        let id = *self.by_name.get(name)?;
        let partition = &self.partitions[id];
        let route = self.route_of(id);
        let is_limited = route.limiter.is_some()
            || route.adaptive.is_some()
            || self.limiter.is_some()
            || route.is_sink();
        let is_paced = is_limited && route.calls_are_ending(now);
        // An outage of a sink's whole store explains the partition's error, and is over. The
        // partition only awaits its turn.
        let has_error = partition.assigned.last_error.is_some();
        let has_outlived_error = route.batching.has_only_past_errors(id, has_error);
        let wait = match self.wait_of(id) {
            Some(Wait::NoRecord) if has_outlived_error => Wait::Turn,
            wait => wait.unwrap_or(Wait::Turn),
        };
        let intent = wait.intent(is_paced)?;
        // Only a pause explains the age of a record that is running or has failed.
        let is_untried = has_outlived_error || (!partition.is_busy() && !has_error);
        (is_untried || intent == Intent::Pause).then_some(intent)
    }
}
