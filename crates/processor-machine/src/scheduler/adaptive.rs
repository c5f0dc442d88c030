//! Adapts a route's slots to what its dependency can take, for `adaptive_concurrency`.
//!
//! Each [`Round`] measures the median call time at the present limit, and the [`Target`] decides
//! whether the limit rises or falls. Rejections and timeouts lower it without a round. While calls
//! are rejected or hang, no round can end, so a [`TemporaryLimit`] sets the slots until a later
//! call succeeds. `tests/adaptive` simulates the dependencies that these rules are for.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *slot* is the right to
//! run one of a route's concurrent handler calls. The *dependency* is the service that a route's
//! handler calls. It has *served* a successful call that has used it. A call's *number* gives the
//! order of its start.

mod round;
mod target;

use std::time::{Duration, Instant};

use self::round::{Median, Round};
use self::target::{Change, Target};
use super::work::{Call, Contact, Purpose};
use crate::retries::QUOTA_PERIOD;

/// The limit at the start and after an outage, unless the maximum is lower.
const INITIAL: usize = 4;

/// The successes that must follow each rejection before the limit rises.
const SUCCESSES_PER_REJECTION: usize = 10;

/// Calls count as hanging if none has started or ended for twice their expected time, and at least
/// for this long.
const SHORTEST_STALL: Duration = Duration::from_secs(2);

/// In light traffic, a decrease is forgotten after this time, so that the next burst does not meet
/// the limit of a past overload.
const MEMORY: Duration = Duration::from_secs(5);

/// How long a failure is reported if no call follows. This exceeds the default backoff between the
/// probes of an outage.
const FAILURE_REPORT: Duration = Duration::from_secs(60);

/// How long a slow call is reported, in addition to the time that the next one would take.
const SLOW_REPORT: Duration = Duration::from_secs(15);

/// What has lowered an adaptive limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OverloadSignal {
    /// The handler has reported an overload.
    Overloaded,
    /// A call has exceeded its timeout.
    TimedOut,
    /// Most calls of a round have taken longer than this target.
    Slow(Duration),
}

/// An overload that no lower limit relieves: calls fail at a limit of 1, or stay slow at half the
/// limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Floor {
    /// When the overload was first observed.
    pub since: Instant,
    /// How the overload shows.
    pub cause: OverloadSignal,
    /// When the report ends, unless the overload is observed again.
    until: Instant,
}

/// Replaces the limit with `slots` until a call with a number above `after` succeeds.
#[derive(Debug, Clone, Copy)]
struct TemporaryLimit {
    slots: usize,
    after: u64,
    cause: Cause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The dependency rejects calls, so the slots of those calls stay empty.
    Rejections,
    /// Hanging calls have all slots, so one is added.
    HangingCalls,
}

/// The adaptive limit of one route.
#[derive(Debug, Default)]
pub(super) struct Adaptive {
    target: Target,
    round: Round,
    /// Replaces `limit` while calls are rejected or hang.
    overload: Option<TemporaryLimit>,
    /// The latest overload that no lower limit has relieved, for the health report.
    floor: Option<Floor>,
    /// The concurrency that the application has set.
    maximum: usize,
    limit: usize,
    /// The most calls that the limit has allowed so far.
    peak: usize,
    /// The limit at which the next overload is expected, or 0 if the capacity is unknown. Steps
    /// grow with the distance above it.
    ceiling: usize,
    /// The successes that the recent rejections still require. A quota rejects nothing early in its
    /// period, however high the limit.
    owed: usize,
    /// The tenths of a slot that earlier decreases have rounded off. Without them, members with 10
    /// and 19 slots would yield equally.
    tenths: usize,
    /// The median of the latest round.
    median: Duration,
    /// A moving average of the latest served calls. While most calls time out, a round can take a
    /// minute to show that.
    recent: Duration,
    /// The time of the latest decrease, and the latest call that started before it.
    decrease: Option<(Instant, u64)>,
    /// When the dependency last served a call.
    served_at: Option<Instant>,
    /// The highest number of a call that the dependency has served.
    highest_served: u64,
    /// When a call last started or ended.
    active_at: Option<Instant>,
    /// When to check for hanging calls. It does not follow `active_at`, because each change wakes
    /// the caller's timer.
    check_at: Option<Instant>,
}

impl Adaptive {
    /// Starts at the initial limit. `target` is the highest acceptable median call time.
    pub(super) fn new(target: Duration, maximum: usize) -> Self {
        let mut adaptive = Self {
            target: Target::new(target),
            maximum,
            ..Self::default()
        };
        adaptive.set_limit(INITIAL);
        adaptive
    }

    pub(super) const fn limit(&self) -> usize {
        match self.overload {
            Some(overload) => overload.slots,
            None => self.limit,
        }
    }

    pub(super) fn peak(&self) -> usize {
        self.peak.min(self.maximum)
    }

    pub(super) fn set_maximum(&mut self, maximum: usize) {
        self.maximum = maximum;
        self.limit = self.limit.min(maximum);
        if let Some(overload) = &mut self.overload {
            overload.slots = overload.slots.min(maximum);
        }
    }

    /// The overload to report at `now`. With a maximum of 1 there is none.
    pub(super) fn floor(&self, now: Instant) -> Option<Floor> {
        self.floor
            .filter(|floor| self.maximum > 1 && now < floor.until)
    }

    /// When to call [`check`](Self::check).
    pub(super) const fn next_check(&self) -> Option<Instant> {
        self.check_at
    }

    /// Adds a slot if hanging calls have all of them. Its call shows whether the dependency still
    /// serves other records.
    pub(super) fn check(&mut self, now: Instant) {
        let running = self.round.in_handler();
        let is_due = self.check_at.take_if(|due| *due <= now).is_some();
        if !is_due || running == 0 {
            return;
        }
        self.check_at = self.after_stall(self.active_at.unwrap_or(now));
        let has_stalled = self.check_at.is_some_and(|due| due <= now);
        // If a call has started or ended recently enough, the check is only postponed.
        if !has_stalled {
            return;
        }
        self.check_at = self.after_stall(now);
        if self.limit() <= running && running < self.maximum {
            self.peak = self.peak.max(running + 1);
            self.overload = Some(TemporaryLimit {
                slots: running + 1,
                after: self.round.latest(),
                cause: Cause::HangingCalls,
            });
        }
    }

    /// When the running calls count as hanging, if none starts or ends after `from`.
    fn after_stall(&self, from: Instant) -> Option<Instant> {
        let expected = self.target.stated().max(self.median);
        from.checked_add(expected.saturating_mul(2).max(SHORTEST_STALL))
    }

    pub(super) fn started(&mut self, number: u64, now: Instant) {
        self.round.start(number);
        self.active_at = Some(now);
        self.check_at = self.check_at.or_else(|| self.after_stall(now));
    }

    /// Notes the handler's own time, which excludes the write of its outputs.
    pub(super) fn returned(&mut self, call: &Call, time: Duration) {
        self.round.returned(call.number, time);
        self.active_at = Some(call.started + time);
    }

    /// Ends a call that has not succeeded. Its time does not count, because fast errors would lower
    /// the median.
    pub(super) fn failed(&mut self, call: &Call) {
        self.round.discard(call.number);
    }

    /// Ends a successful call. `running` includes it.
    pub(super) fn succeeded(&mut self, call: &Call, running: usize, now: Instant) {
        let time = self.round.time_of(call.number);
        let target = self.target.stated();
        let is_served = match call.contact {
            Contact::Likely => true,
            // A call that has not waited may have blocked its thread on the dependency. It counts
            // as served if it took more than a hundredth of the target.
            Contact::Unlikely => time > target / 100,
            Contact::None => false,
        };
        // A record that was rejected before does need the dependency, however fast its call is.
        if is_served || call.needs_dependency() {
            self.round.measure(call.number, target, running);
            self.served(call.number, time, now);
        } else {
            // A call without the dependency, such as a cache hit, says nothing about its load.
            self.round.bypass(call.number, running);
        }
        if self.overload.is_none()
            && let Some(median) = self.round.median(self.ceiling == 0)
        {
            self.end_round(median, now);
        }
    }

    /// Notes a successful call that has used the dependency. If it started after a temporary limit
    /// was set, that limit ends.
    fn served(&mut self, number: u64, time: Duration, now: Instant) {
        let target = self.target.stated();
        self.served_at = Some(now);
        self.highest_served = self.highest_served.max(number);
        self.owed = self.owed.saturating_sub(1);
        self.recent = self.recent - self.recent / 8 + time / 8;
        if let Some(overload) = self.overload.take_if(|overload| number > overload.after) {
            if overload.cause == Cause::Rejections {
                self.set_limit(self.limit);
            } else if time <= target {
                // A fast call beside hanging ones shows that those are no load, so its slot stays.
                self.set_limit(self.limit.max(overload.slots));
            } else {
                // The calls are slow instead, and the next ones must not count as hanging again.
                self.median = self.median.max(time);
            }
        }
        // The target is unreachable if halving the limit has not shortened the calls.
        if !self.target.is_unreachable() {
            self.floor = None;
        } else if time > target {
            self.report(OverloadSignal::Slow(target), SLOW_REPORT + time, now);
        }
    }

    /// Changes the limit according to the median of the round that has just ended.
    fn end_round(&mut self, median: Median, now: Instant) {
        let limit = self.limit;
        let used = self.round.busiest().min(self.limit);
        // `calm` is the time since the latest decrease.
        let calm = self.decrease.map_or(Duration::MAX, |(at, _)| now - at);
        self.median = median.time;
        if calm >= QUOTA_PERIOD {
            self.owed = 0;
        }
        // So few calls, with slots to spare, are not slow because of the limit.
        if used < limit.min(INITIAL) && median.time > self.target.stated() {
            return self.set_limit(limit);
        }
        match self.target.judge(used, used == limit, median) {
            Change::Lower(lower) => self.lower(lower, now),
            Change::Restore(earlier) => self.search_from(earlier),
            // The limit rises only if it was filled. Up to the ceiling, it rises by 2 %, rounded
            // up.
            Change::RaiseBy(most) if used == limit && self.owed == 0 => {
                let step = limit.saturating_sub(self.ceiling).min(most);
                self.set_limit(limit + step.max(limit.div_ceil(50)));
            }
            // The limit was not filled, and its latest decrease is old enough to be forgotten.
            Change::RaiseBy(_) if calm >= MEMORY => self.search_from(limit.max(INITIAL)),
            // Setting the same limit begins the next round.
            Change::RaiseBy(_) | Change::Keep => self.set_limit(limit),
        }
    }

    /// Lowers the limit after a timeout: by a tenth if later calls succeed with a margin, and
    /// otherwise by half. A call that started before the latest decrease lowers nothing.
    pub(super) fn timed_out(&mut self, call: &Call, now: Instant) {
        let is_overtaken = self.highest_served > call.number;
        let timeout = now - call.started;
        // A record that hangs while later ones succeed quickly must not lower the limit of all
        // others.
        let is_outlier = is_overtaken && self.recent < timeout / 3;
        if !is_outlier && self.decrease.is_none_or(|(_, stale)| call.number > stale) {
            self.overload
                .take_if(|overload| overload.cause == Cause::HangingCalls);
            // Each step takes a whole timeout. If even the successes are near it, small steps would
            // use up the records' attempts.
            let has_margin = is_overtaken && self.recent <= timeout / 2;
            let tenths = if has_margin {
                9
            } else {
                self.target.cancel_comparison();
                5
            };
            self.lower(self.limit * tenths / 10, now);
            // A limit of 1 can fall no further, so the overload is reported and the capacity
            // forgotten.
            if self.limit == 1 {
                self.ceiling = 0;
                self.report(OverloadSignal::TimedOut, FAILURE_REPORT, now);
            }
        }
    }

    /// Counts a call that was rejected for load. Returns the slots that remain, although the limit
    /// is never below 1.
    pub(super) fn rejected(&mut self, call: &Call, now: Instant) -> usize {
        // The slot is not used again, or fast rejections would run through the whole backlog.
        let slots = (self.limit() - 1).min(self.round.in_handler());
        if self
            .overload
            .is_none_or(|overload| overload.cause != Cause::Rejections)
        {
            // A few records that keep failing beside successes must not take the slots of all
            // others.
            let is_serving = self.served_at.is_some_and(|at| now < at + QUOTA_PERIOD);
            if call.purpose == Purpose::Retry && is_serving && self.round.excuse() {
                return self.limit();
            }
            if self.decrease.is_none_or(|(_, stale)| call.number > stale) {
                // Rejections whose successes are still owed show that the previous decrease was too
                // small.
                let excess = (self.owed / SUCCESSES_PER_REJECTION).min(self.limit / 2);
                // The limit falls by a tenth or by the excess, and at least by one slot.
                let tenths = self.limit + self.tenths;
                self.lower(self.limit - (tenths / 10).max(excess).max(1), now);
                self.owed = 0;
                self.tenths = tenths % 10;
            }
        }
        self.owed += SUCCESSES_PER_REJECTION;
        self.overload = Some(TemporaryLimit {
            slots: slots.clamp(1, self.limit),
            after: call.number,
            cause: Cause::Rejections,
        });
        slots
    }

    /// Returns to the initial limit once the rejections have become an outage, after which the
    /// capacity is unknown.
    pub(super) fn restart(&mut self, now: Instant) {
        self.search_from(INITIAL);
        self.report(OverloadSignal::Overloaded, FAILURE_REPORT, now);
    }

    /// Lowers the limit, and expects the next overload a little above the new one, but no higher
    /// than the old one.
    fn lower(&mut self, limit: usize, now: Instant) {
        self.ceiling = self.limit.min(limit + limit / 8 + 2);
        self.decrease = Some((now, self.round.latest()));
        self.set_limit(limit);
    }

    /// Sets the limit and forgets the capacity, so that the limit rises in large steps.
    fn search_from(&mut self, limit: usize) {
        self.ceiling = 0;
        self.owed = 0;
        self.set_limit(limit);
    }

    /// Sets the limit, between 1 and the maximum, and begins a new round.
    fn set_limit(&mut self, limit: usize) {
        self.limit = limit.min(self.maximum).max(1);
        self.peak = self.peak.max(self.limit);
        self.round.restart(self.limit);
    }

    /// Reports for the next `time` that no lower limit relieves the overload.
    fn report(&mut self, cause: OverloadSignal, time: Duration, now: Instant) {
        let since = self.floor(now).map_or(now, |floor| floor.since);
        self.floor = Some(Floor {
            since,
            cause,
            until: now + time,
        });
    }
}
