//! Decides what follows a failed call: a retry, or giving its record up.
//!
//! A *route* is a set of partitions that share a handler and its limits. A *slot* is the right to
//! run one of a route's concurrent handler calls. The *dependency* is the service that a route's
//! handler calls. A *hold* is a time in which a route starts no call.

use std::time::{Duration, Instant};

use super::crowding::Setback;
use super::dependency::{Blame, Last};
use super::partition::Partition;
use super::route::Route;
use super::work::CallStage;
use super::{Outcome, OverloadSignal, Retry, Scheduler, Work};
use crate::wall_time::WallTime;

/// The cause with which the handler has marked its error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// The record is at fault, and no retry can succeed.
    Permanent,
    /// The dependency is at fault.
    Outage,
}

/// The failure of a call.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Fault<'a> {
    /// The error, for the health.
    pub text: &'a str,
    /// `None` for an ordinary error, a panic or a timeout.
    pub mark: Option<Mark>,
    /// The time until the retry, if the handler has chosen it.
    pub delay: Option<Duration>,
    /// Set if the failure suggests that too many calls are running.
    pub strain: Option<OverloadSignal>,
    /// When the failure occurred, for [`RouteLimits::retry_for`](super::RouteLimits::retry_for).
    pub at: WallTime,
    /// Giving the record up for this failure would stop the processor, which makes no room.
    #[doc(hidden)]
    pub would_stop: bool,
}

impl<'a> Fault<'a> {
    /// A failure that occurred `at` this time.
    pub const fn new(
        text: &'a str,
        mark: Option<Mark>,
        delay: Option<Duration>,
        at: WallTime,
    ) -> Self {
        Self {
            text,
            mark,
            delay,
            strain: None,
            would_stop: false,
            at,
        }
    }

    /// Whether the failure counts towards giving its record up early: it is an error, a panic, a
    /// timeout or a dropped delivery, and the handler has neither marked it nor chosen a delay.
    pub(super) const fn is_ordinary(&self) -> bool {
        self.mark.is_none() && self.delay.is_none() && !self.would_stop
    }
}

/// The result of [`Scheduler::failed`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Verdict<T> {
    /// What happens to the records.
    pub next: Next,
    /// With [`Next::GiveUp`], the record. It still counts as running.
    pub given_up: Option<Work<T>>,
}

/// What follows a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Next {
    /// The record has used an attempt, and is retried after a backoff.
    Backoff,
    /// The handler has reported an outage, so the call uses no attempt.
    Outage,
    /// The handler has reported an overload, and the route's limit has fallen. The call uses no
    /// attempt.
    Overloaded,
    /// The circuit breaker takes the failure for an outage.
    BreakerOpen,
    /// Never returned: a batch is retried [in parts](Self::InParts).
    Singly,
    /// The batch or the sink's write is retried in parts.
    InParts,
    /// The record's last attempt is repeated once other records have shown whether this is an
    /// outage.
    AwaitEvidence,
    /// The record has no attempt left, or its partition needs the room. The caller skips it, writes
    /// its dead letter or stops.
    GiveUp,
}

impl<T> Partition<T> {
    /// The rest of the record's retry deadline. A batch has none, because its records may not be at
    /// fault.
    fn time_left(&self, work: &Work<T>, route: &Route, now: WallTime) -> Option<Duration> {
        let limit = route.limits.retry_for?;
        if work.len() != 1 {
            return None;
        }
        let tracker = self.tracker();
        let since = tracker.and_then(|tracker| tracker.failing_since(work.first.receipt));
        Some(limit.saturating_sub(now.since(since.unwrap_or(now))))
    }
}

impl<T> Scheduler<T> {
    /// Returns the call's slot while its record keeps running, as while the application stores its
    /// dead letter. The result is always `true`.
    pub fn detach(&mut self, work: &mut Work<T>, now: Instant) -> bool {
        self.returned(work, now);
        let id = work.owner.partition;
        let call = &mut work.call;
        if !call.is_detached {
            call.is_detached = true;
            self.charge_slot(id, now.saturating_duration_since(call.started));
            self.partitions[id].detached += 1;
        }
        if call.stage == CallStage::Returned {
            call.stage = CallStage::Detached;
            self.routes[call.route.0].running -= 1;
        }
        self.refresh(id);
        true
    }

    /// Ends a call that has failed, and schedules its retry unless its record must be given up.
    pub fn failed(&mut self, mut work: Work<T>, fault: Fault<'_>, now: Instant) -> Verdict<T> {
        self.returned(&mut work, now);
        self.note_error(&work, fault.text);
        work.call.has_timed_out = fault.strain == Some(OverloadSignal::TimedOut);
        work.call.has_permanent_error = fault.mark == Some(Mark::Permanent);
        let id = work.owner.partition;
        let route = &mut self.routes[work.call.route.0];
        route
            .dependency
            .failed(&work.call, route.concurrency(), now);
        // The size of later batches adapts to the failure, unless the handler has reported an
        // outage.
        let batch_size = &mut route.collector.batch_size;
        let retry_at = now + route.backoff.max();
        if work.call.has_timed_out {
            batch_size.timed_out(work.call.records, retry_at);
        } else if fault.mark != Some(Mark::Outage) {
            batch_size.failed(work.call.records, retry_at);
        }
        // An adaptive limit may take the failure as a sign of overload.
        let is_relieved = match fault.strain {
            Some(cause) => route.adapt_to_overload(&work.call, cause, now),
            None => false,
        };
        let time_left = self.partitions[id].time_left(&work, route, fault.at);
        let attempt = work.first.attempts().used.saturating_add(1);
        let is_spent = fault.mark == Some(Mark::Permanent) || attempt >= route.limits.max_attempts;
        // Why this attempt is the record's last, if the failure is blamed on the record.
        let last = match time_left {
            Some(Duration::ZERO) => Some(Last::Deadline),
            // The handler's delay would end after the deadline.
            Some(left) if fault.delay > Some(left) => Some(Last::Attempt),
            _ => is_spent.then_some(Last::Attempt),
        };
        let failures = &self.partitions[id].assigned.failures;
        // A partition that failures have nearly filled can *sacrifice* a record, which makes this
        // call its last.
        let is_sacrificed = work.len() == 1
            && fault.is_ordinary()
            && failures.is_sacrificed(work.first.receipt.number);
        let is_early = is_sacrificed && last.is_none();
        let last = last.or(is_sacrificed.then_some(Last::Attempt));
        let blame = match fault.mark {
            Some(Mark::Outage) => Blame::Outage,
            Some(Mark::Permanent) => Blame::Record,
            // The circuit breaker, if there is one, judges a failure that the handler has not
            // marked.
            None => {
                let blame = route.blame(&mut work, &self.partitions[id], last, now);
                // The bad records of a crowded partition open the breaker, and would keep out the
                // records that could close it.
                if is_sacrificed { Blame::Record } else { blame }
            }
        };
        // The retry deadline counts from the first failure that is the record's fault. A commit can
        // store that time, so the partition has changed.
        if blame == Blame::Record
            && time_left.is_some()
            && let Some(tracker) = &mut self.partitions[id].assigned.tracker
        {
            tracker.failed(work.first.receipt, fault.at);
            self.changes.add(id);
        }
        work.call.retry = match (fault.delay, time_left) {
            // The hold delays this record too, and a resume can end it.
            (Some(delay), _) if fault.mark == Some(Mark::Outage) => {
                route.hold(now + delay, false);
                Retry::Within(delay)
            }
            (Some(delay), _) => Retry::After(delay),
            // The last attempt is due no later than the deadline.
            (None, Some(left)) if blame == Blame::Record => Retry::Within(left),
            (None, _) => Retry::Backoff,
        };
        let (next, outcome) = match blame {
            // The handler has reported an overload, and a lower limit or a hold is the remedy.
            Blame::Outage if fault.mark.is_some() && is_relieved => {
                (Next::Overloaded, Outcome::Overloaded)
            }
            Blame::Outage if fault.mark.is_some() => (Next::Outage, Outcome::Outage),
            Blame::Outage => (Next::BreakerOpen, Outcome::Outage),
            // Any record of the batch may be the bad one, so none uses an attempt.
            _ if work.len() > 1 => (Next::InParts, Outcome::Failed),
            Blame::Undecided => (Next::AwaitEvidence, Outcome::Failed),
            Blame::Record if last.is_some() => {
                work.call.is_given_up_early = is_early;
                return Verdict {
                    next: Next::GiveUp,
                    given_up: Some(work),
                };
            }
            Blame::Record => {
                work.first.use_attempt();
                (Next::Backoff, Outcome::Failed)
            }
        };
        // If failures fill the partition, it needs to know which record it may retry early.
        if work.len() == 1 {
            let setback = Setback {
                fault,
                blame,
                attempts_left: route.limits.max_attempts.saturating_sub(attempt),
                time_left,
            };
            self.note_setback(&work, setback, now);
        }
        self.settle(work, outcome, now);
        Verdict {
            next,
            given_up: None,
        }
    }
}
