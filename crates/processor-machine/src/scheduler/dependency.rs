//! The failure policy: what a route's calls have shown about the service behind its handler, and
//! which calls may therefore start.
//!
//! Every kind of handler reports the ends of its calls to one [`Dependency`]. It answers three
//! questions:
//!
//! | question | part |
//! |---|---|
//! | Is an ordinary error its record's fault, or an outage? | [`breaker`] |
//! | Is a rejection for load an outage? | [`Dependency::rejected`] |
//! | May a retry start, or a first attempt that follows a failed one? | [`budget`], with the clocks in [`pacing`] |
//!
//! "The failure policy" in `docs/design/processor.md` gives the reasons, and `tests/dependency.rs`
//! simulates the failures that the rules are for.
//!
//! The *dependency* is the service that a route's handler calls. A *route* is a set of partitions
//! that share a handler and its limits. A *slot* is the right to run one of a route's concurrent
//! handler calls. A *sink* is a handler that stores batches with records of any partitions, and its
//! calls are *writes*. A *probe* is a call that tests whether an outage has ended. An error is
//! *ordinary* if the handler has not marked its cause. A call is *rejected for load* if the handler
//! reports that the dependency is overloaded. An *adaptive limit* then lowers the route's number of
//! slots.

mod breaker;
mod budget;
mod pacing;

use std::ops::Range;
use std::time::{Duration, Instant};

use self::breaker::Breaker;
pub(super) use self::breaker::{Blame, Last};
use self::budget::RetryBudget;
pub(super) use self::budget::{Attempt, Permits};
pub(super) use self::pacing::Slots;

use super::work::{Call, CallStage, Outcome};

/// This many failures suggest that the dependency is at fault, and not the records.
pub(super) const OUTAGE_FAILURES: u32 = 8;

/// Rejections without a success are an outage after this time, by which a quota per second has been
/// renewed.
pub(super) const QUOTA_PERIOD: Duration = Duration::from_secs(2);

/// The time between two calls to a dependency that is down.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// A sink's writes that have failed as a whole since its latest success.
#[derive(Debug, Default)]
pub(super) struct FailedWrites {
    /// The failed writes that have met an outage.
    outages: u32,
    /// The failed writes that had several records and an ordinary error.
    errors: u32,
    /// The errors have suggested an outage, and no record that had failed alone has succeeded
    /// since.
    is_recovery_awaited: bool,
    /// The outages that a success has ended, which identifies the current one.
    pub(super) recoveries: u32,
}

impl FailedWrites {
    /// Counts a write. If the whole store may be failing, this returns the step of the backoff for
    /// which all writes wait. Step 0 is the shortest backoff.
    pub(super) fn ended(&mut self, call: &Call, outcome: Outcome) -> Option<u32> {
        match outcome {
            Outcome::Succeeded => {
                if self.is_down() {
                    self.recoveries = self.recoveries.wrapping_add(1);
                }
                self.errors = 0;
                self.outages = 0;
                None
            }
            Outcome::Outage => {
                self.outages = self.outages.saturating_add(1);
                Some(self.outages - 1)
            }
            // The handler has blamed a record, so the error is no sign of an outage.
            Outcome::Failed if call.has_permanent_error => None,
            // A growing backoff would make the search for one bad record take minutes.
            Outcome::Failed if call.records > 1 => {
                self.errors = self.errors.saturating_add(1);
                self.is_recovery_awaited |= self.do_errors_suggest_outage();
                // The first error delays nothing, and each later one causes the shortest backoff.
                (self.errors > 1).then_some(0)
            }
            _ => None,
        }
    }

    /// Whether a write has met an outage, and none has succeeded since.
    pub(super) const fn is_down(&self) -> bool {
        self.outages > 0
    }

    pub(super) const fn do_errors_suggest_outage(&self) -> bool {
        self.errors >= OUTAGE_FAILURES
    }

    /// Notes that records which had failed are now written. Returns whether that ends an outage
    /// which only ordinary errors have shown.
    pub(super) const fn repeated_successfully(&mut self) -> bool {
        std::mem::replace(&mut self.is_recovery_awaited, false)
    }
}

/// The rejections for load that no success has followed.
#[derive(Debug, Clone, Copy)]
struct Rejections {
    since: Instant,
    /// The number of the call that was rejected last. Only a later call's success ends the
    /// rejections.
    latest_call: u64,
}

/// The failure policy's state for one route.
#[derive(Debug, Default)]
pub(super) struct Dependency {
    breaker: Option<Breaker>,
    budget: RetryBudget,
    pub(super) writes: FailedWrites,
    overload: Option<Rejections>,
    /// The time in which failed calls have used more than half of the slots. Each such call moves
    /// its end.
    crowded: Option<Range<Instant>>,
    /// Until when `crowded` is reported. A call counts only once it has failed, so this allows time
    /// for the running calls to fail too.
    crowded_until: Option<Instant>,
}

impl Dependency {
    pub(super) fn new(has_breaker: bool) -> Self {
        Self {
            breaker: has_breaker.then(Breaker::default),
            ..Self::default()
        }
    }

    /// The keys whose latest call met an outage. A sink's whole write counts as one.
    pub(super) fn failing_keys(&self) -> usize {
        let keys = self.budget.failing_keys();
        if self.writes.is_down() {
            keys.max(1)
        } else {
            keys
        }
    }

    /// Notes a successful call. Returns whether it has closed the breaker after a long outage.
    #[inline]
    pub(super) fn succeeded(&mut self, call: &Call, now: Instant) -> bool {
        self.overload
            .take_if(|rejected| call.needs_dependency() && call.number > rejected.latest_call);
        self.breaker
            .as_mut()
            .is_some_and(|breaker| breaker.succeeded(call, &self.budget, now))
    }

    /// Notes a call that has returned an error or has timed out, for
    /// [`crowded_since`](Self::crowded_since).
    pub(super) fn failed(&mut self, call: &Call, slots: usize, now: Instant) {
        // A call whose output is rejected has returned its slot long ago.
        if matches!(call.stage, CallStage::Detached | CallStage::WithoutSlot) {
            return;
        }
        let time = now.saturating_duration_since(call.started);
        let earlier = self.crowded.take();
        let from = earlier
            .as_ref()
            .map_or(call.started, |time| time.end.max(call.started));
        // The failed calls are laid end to end, as if they shared half of the slots. If they then
        // reach beyond the present, they have used more than that half.
        let end = from + time.mul_f64(2.0 / slots as f64);
        // The period continues if this call began within it. Otherwise a new one begins.
        let start = earlier
            .filter(|time| time.end >= call.started)
            .map_or(now, |time| time.start);
        let next_failure = now + time + PROBE_INTERVAL;
        self.crowded = Some(start..end.min(next_failure));
        if now < end {
            self.crowded_until = Some(next_failure);
        }
    }

    /// Since when failed calls have been using more than half of the slots.
    pub(super) fn crowded_since(&self, now: Instant) -> Option<Instant> {
        let crowded = self.crowded.as_ref()?;
        let until = self.crowded_until?;
        (now < until).then_some(crowded.start)
    }

    /// Notes a call that was rejected for load. Returns until when the route should start no call;
    /// `None` if the rejections have lasted for [`QUOTA_PERIOD`], and so count as an outage. The
    /// caller uses the result only if fewer slots are no remedy, because the adaptive limit is 1 or
    /// no other call is running.
    pub(super) fn rejected(&mut self, call: &Call, now: Instant) -> Option<Instant> {
        let since = self.overload.map_or(now, |overload| overload.since);
        let latest_call = call.number;
        self.overload = Some(Rejections { since, latest_call });
        // The first wait is much shorter than the time between probes, because a quota that refills
        // continuously soon allows the next call. The wait grows while the rejections last, to
        // spare the dependency. Its upper bound keeps the route from idling long after a quota is
        // renewed.
        let wait = (2 * (now - since)).clamp(PROBE_INTERVAL / 10, PROBE_INTERVAL * 2);
        (now < since + QUOTA_PERIOD).then_some(now + wait)
    }
}
