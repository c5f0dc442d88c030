//! Lets a partition's turn last for several calls, while calls are too short to gain from a second
//! thread.
//!
//! Threads that alternate at the scheduler spend one to three microseconds per call on moving its
//! state between their caches. A long turn instead has its route to itself, and updates the
//! partition's place among the others only at its end. Each call still takes its record when it
//! starts, so a pause or a revocation has nothing to take back.
//!
//! A call that waits or fails ends the turn at once. One that blocks its thread ends it within two
//! [`CHECK_INTERVAL`]s.
//!
//! A record takes its key only when it is next in line. In a long turn, the previous call has ended
//! by then, so a partition with one key is as fast as one with a million.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *worker* is a task that
//! runs handler calls. A record is *fresh* if it waits for its first attempt, and no earlier record
//! of its key blocks it.

use std::time::{Duration, Instant};

use crate::scheduler::staging::Backpressure;
use crate::scheduler::{RouteId, Scheduler, Work};

/// The most calls of one long turn.
const MAX_CALLS: u32 = 64;

/// Calls count as short once their mean duration is below this.
const SHORT_NANOS: u64 = 2_000;

/// Calls count as short until their mean duration exceeds this, which includes their scheduling.
const STILL_SHORT_NANOS: u64 = 3_000;

/// The mean covers about this many calls.
const WINDOW: u64 = 256;

/// The highest mean, which also follows a call that has waited or failed. Several hundred short
/// calls must come after it.
const LONG_NANOS: u64 = 4 * SHORT_NANOS;

/// One call counts for at most this long, since the operating system may have interrupted it.
const LONGEST_CALL: Duration = Duration::from_micros(400);

/// Fewer waiting records are not worth the timer for the check.
const MIN_RECORDS: usize = 32;

/// The time between two checks for a call that blocks its thread.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A long turn that has begun.
#[derive(Debug, Clone, Copy)]
struct Open {
    partition: usize,
    /// The calls that the turn has started.
    calls: u32,
    /// The number of the turn's running call. `None` means that its worker holds the scheduler
    /// between two calls.
    call: Option<u64>,
}

/// A route's long turn, and the call times that decide whether one may begin.
#[derive(Debug)]
pub(in crate::scheduler) struct LongTurn {
    /// The moving average of the calls' durations, times [`WINDOW`].
    total_nanos: u64,
    /// The calls are short enough for long turns.
    is_short: bool,
    open: Option<Open>,
    /// When to check for progress, and the number of the call that must have ended by then.
    check: Option<(Instant, u64)>,
}

impl LongTurn {
    /// The state at the start, and after a call that has waited or failed.
    pub(in crate::scheduler) const NONE: Self = Self {
        total_nanos: LONG_NANOS * WINDOW,
        is_short: false,
        open: None,
        check: None,
    };

    /// The partition that has a long turn.
    #[inline]
    pub(in crate::scheduler) fn partition(&self) -> Option<usize> {
        Some(self.open?.partition)
    }

    /// Whether the partition has a long turn that is between two calls.
    #[inline]
    pub(in crate::scheduler) fn is_between(&self, id: usize) -> bool {
        matches!(self.open, Some(Open { partition, call: None, .. }) if partition == id)
    }

    #[inline]
    pub(in crate::scheduler) fn has_call(&self, number: u64) -> bool {
        self.open.is_some_and(|open| open.call == Some(number))
    }

    /// Adds a call to the long turn, or begins one if that is worthwhile for this many waiting
    /// `records`. Returns the call's place in the turn, from 1; 0 if there is no long turn.
    #[inline]
    pub(in crate::scheduler) fn call_started(
        &mut self,
        partition: usize,
        number: u64,
        records: usize,
        now: Instant,
    ) -> u32 {
        let calls = self.open.map_or(0, |open| open.calls) + 1;
        let call = Some(number);
        if calls > 1 || (self.is_short && records >= MIN_RECORDS) {
            self.open = Some(Open {
                partition,
                calls,
                call,
            });
            self.check
                .get_or_insert_with(|| (now + CHECK_INTERVAL, number));
        }
        self.open.map_or(0, |open| open.calls)
    }

    #[inline]
    pub(in crate::scheduler) fn next_check(&self) -> Option<Instant> {
        Some(self.check?.0)
    }

    /// Whether one call has been running since the previous check. It returns `false` until the
    /// next check is due, and schedules another while the turn has a running call.
    pub(in crate::scheduler) fn is_blocked(&mut self, now: Instant) -> bool {
        let Some((_, earlier)) = self.check.take_if(|(due, _)| *due <= now) else {
            return false;
        };
        let call = self.open.and_then(|open| open.call);
        self.check = call.map(|call| (now + CHECK_INTERVAL, call));
        call == Some(earlier)
    }
}

impl<T> Scheduler<T> {
    /// Reports a call that has succeeded without waiting.
    #[inline]
    pub fn returned_at_once(&mut self, route: RouteId, duration: Duration) {
        let turn = &mut self.routes[route.0].long_turn;
        let nanos = u64::from(duration.min(LONGEST_CALL).subsec_nanos());
        let total = turn.total_nanos - turn.total_nanos / WINDOW + nanos;
        turn.total_nanos = total.min(LONG_NANOS * WINDOW);
        let threshold = if turn.is_short {
            STILL_SHORT_NANOS
        } else {
            SHORT_NANOS
        };
        turn.is_short = total < WINDOW * threshold;
    }

    /// Reports a call that has waited or failed. If it [is solo](Work::is_solo), report this as
    /// soon as it begins to wait.
    pub fn waited(&mut self, route: RouteId) {
        self.end_turn(route);
        self.routes[route.0].long_turn = LongTurn::NONE;
    }

    /// Keeps a long turn open beyond this call. Before anything else, the caller must end the call,
    /// and then call [`start`](Self::start). It does nothing if the calls are no longer short, or
    /// the turn has had its most calls.
    #[doc(hidden)]
    #[inline]
    pub fn keep_turn(&mut self, work: &Work<T>) {
        let turn = &mut self.routes[work.call.route.0].long_turn;
        if turn.is_short
            && let Some(open) = &mut turn.open
            && open.call == Some(work.call.number)
            && open.calls < MAX_CALLS
        {
            open.call = None;
        }
    }

    /// Starts the next call of a turn that was kept open, unless anything but the partition's
    /// oldest fresh record needs attention.
    #[inline]
    pub(in crate::scheduler) fn continue_turn(
        &mut self,
        route: RouteId,
        now: Instant,
    ) -> Option<Work<T>> {
        let state = &self.routes[route.0];
        let id = state
            .long_turn
            .partition()
            .filter(|id| state.long_turn.is_between(*id))?;
        let partition = &self.partitions[id];
        // This path skips the checks of `Scheduler::start`, so the turn ends if any of them could
        // apply: a pause, the slots, a rate limit, a drain, a failure, or outputs that fill the
        // memory.
        let may_continue = state.own_wait().is_none()
            && state.running < state.concurrency()
            && state.limiter.is_none()
            && self.limiter.is_none()
            && !self.is_suspended
            && self.closing.is_empty()
            && partition.assigned.is_open
            && !partition.retries.uses_permits()
            && !partition.queue.has_retry()
            && self.gate(id) == Backpressure::Open;
        let work = if may_continue {
            self.start_call(id, now)
        } else {
            None
        };
        if work.is_none() {
            self.end_turn(route);
        }
        work
    }

    /// Ends the route's long turn, and derives the state that the turn has left outdated.
    pub(in crate::scheduler) fn end_turn(&mut self, route: RouteId) {
        if let Some(open) = self.routes[route.0].long_turn.open.take() {
            self.derive(open.partition);
        }
    }
}
