//! Decides what follows a failed call: a retry, or giving its record up.
//!
//! A *route* is a set of partitions that share a handler and its limits. The *dependency* is the
//! service that a route's handler calls. A *hold* is a time in which a route starts no call.

use std::time::{Duration, Instant};

use super::breaker::{Blame, Last};
use super::crowding::Setback;
use super::{EndedCall, PartitionRetries, Retries};
use crate::queue::{PendingRecord, Queue};
use crate::wall_time::WallTime;
use crate::{Outcome, OverloadSignal, Retry};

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
    /// When the failure occurred, for [`RouteLimits::retry_for`](crate::RouteLimits::retry_for).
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

/// What the caller knows about a failed call, beside its error.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Circumstances {
    pub(crate) call: EndedCall,
    /// The number of records that have failed.
    pub(crate) records: usize,
    /// The number of the latest call that has started.
    pub(crate) latest_call: u64,
    /// The partition has been revoked since the call started.
    pub(crate) is_revoked: bool,
    /// The call has failed under load, and a lower limit or a hold is the remedy.
    pub(crate) is_relieved: bool,
    /// First attempts of the route are waiting or running.
    pub(crate) has_first_attempts: bool,
    /// When the call's first record was received.
    pub(crate) received_at: Option<Instant>,
    /// When that record's retry deadline began, possibly under an earlier owner.
    pub(crate) failing_since: Option<WallTime>,
}

/// What follows a failed call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Judgement {
    pub(crate) next: Next,
    /// How the call has ended.
    pub(crate) outcome: Outcome,
    pub(crate) retry: Retry,
    /// The record is given up with attempts left, because its partition needs the room.
    pub(crate) is_early: bool,
    /// The record's retry deadline counts from this failure, unless it has begun earlier.
    pub(crate) counts_for_deadline: bool,
    /// Until when the route must start no call.
    pub(crate) hold_until: Option<Instant>,
}

impl Circumstances {
    /// The rest of the record's retry deadline. A batch has none, because its records may not be at
    /// fault.
    fn time_left(&self, retry_for: Option<Duration>, now: WallTime) -> Option<Duration> {
        let limit = retry_for?;
        if self.records != 1 {
            return None;
        }
        Some(limit.saturating_sub(now.since(self.failing_since.unwrap_or(now))))
    }
}

impl<T> Retries<T> {
    /// Decides what follows the failed call that begins with `record`, and counts its attempt. The
    /// caller then gives the record up, or retries the call's records.
    pub(crate) fn judge(
        &mut self,
        partition: &mut PartitionRetries,
        queue: &mut Queue<T>,
        record: &mut PendingRecord<T>,
        fault: Fault<'_>,
        circumstances: &Circumstances,
    ) -> Judgement {
        let dependency = &mut self.routes[partition.route.index()];
        let policy = dependency.policy;
        let is_alone = circumstances.records == 1;
        let time_left = circumstances.time_left(policy.retry_for, fault.at);
        let attempt = record.attempts().used.saturating_add(1);
        let is_spent = fault.mark == Some(Mark::Permanent) || attempt >= policy.max_attempts;
        // Why this attempt is the record's last, if the failure is blamed on the record.
        let last = match time_left {
            Some(Duration::ZERO) => Some(Last::Deadline),
            // The handler's delay would end after the deadline.
            Some(left) if fault.delay > Some(left) => Some(Last::Attempt),
            _ => is_spent.then_some(Last::Attempt),
        };
        // A partition that failures have nearly filled can *sacrifice* a record, which makes this
        // call its last.
        let is_sacrificed =
            is_alone && fault.is_ordinary() && partition.failures.is_sacrificed(record);
        let is_early = is_sacrificed && last.is_none();
        let last = last.or(is_sacrificed.then_some(Last::Attempt));
        let blame = match fault.mark {
            Some(Mark::Outage) => Blame::Outage,
            Some(Mark::Permanent) => Blame::Record,
            // The circuit breaker, if there is one, judges a failure that the handler has not
            // marked.
            None => {
                let blame = dependency.blame(partition, record, circumstances, last);
                // The bad records of a crowded partition open the breaker, and would keep out the
                // records that could close it.
                if is_sacrificed { Blame::Record } else { blame }
            }
        };
        let mut hold_until = None;
        let retry = match (fault.delay, time_left) {
            // The hold delays this record too, and a resume can end it.
            (Some(delay), _) if fault.mark == Some(Mark::Outage) => {
                hold_until = Some(circumstances.call.ended + delay);
                Retry::Within(delay)
            }
            (Some(delay), _) => Retry::After(delay),
            // The last attempt is due no later than the deadline.
            (None, Some(left)) if blame == Blame::Record => Retry::Within(left),
            (None, _) => Retry::Backoff,
        };
        let (next, outcome) = match blame {
            // The handler has reported an overload, and a lower limit or a hold is the remedy.
            Blame::Outage if fault.mark.is_some() && circumstances.is_relieved => {
                (Next::Overloaded, Outcome::Overloaded)
            }
            Blame::Outage if fault.mark.is_some() => (Next::Outage, Outcome::Outage),
            Blame::Outage => (Next::BreakerOpen, Outcome::Outage),
            // Any record of the batch may be the bad one, so none uses an attempt.
            _ if !is_alone => (Next::InParts, Outcome::Failed),
            Blame::Undecided => (Next::AwaitEvidence, Outcome::Failed),
            Blame::Record if last.is_some() => (Next::GiveUp, Outcome::GivenUp),
            Blame::Record => {
                record.use_attempt();
                (Next::Backoff, Outcome::Failed)
            }
        };
        // If failures fill the partition, it needs to know which record it may retry early. A call
        // from before a revocation says nothing about the current assignment.
        if is_alone && next != Next::GiveUp && !circumstances.is_revoked {
            let setback = Setback {
                fault,
                blame,
                attempts_left: policy.max_attempts.saturating_sub(attempt),
                time_left,
                call: circumstances.call,
                latest_call: circumstances.latest_call,
            };
            self.note_setback(partition, queue, record, &setback);
        }
        Judgement {
            next,
            outcome,
            retry,
            is_early,
            counts_for_deadline: blame == Blame::Record && time_left.is_some(),
            hold_until,
        }
    }
}
