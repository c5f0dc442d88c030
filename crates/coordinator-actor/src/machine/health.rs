//! Decides when a failure that is being retried reaches the application.
//!
//! No application call waits for a heartbeat, a starting-offset lookup or an automatic commit, so
//! `poll` returns their failures: at once if an operator must fix the cause, and otherwise after
//! `default.api.timeout.ms` without a success.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use actor_kit::Streak;
use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::context::Context;
use super::requests::Sent;
use crate::error::GroupError;
use crate::model::{Effect, Response};

/// The shortest time between two reports of the same failure to the application, even if
/// `default.api.timeout.ms` is lower.
const SHORTEST_PERIOD: Duration = Duration::from_millis(100);

/// A kind of work whose failures are tracked separately: membership, offset lookups or commits.
/// Successful heartbeats therefore do not hide failing commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Membership,
    Lookup,
    Commit,
}

impl Activity {
    pub(super) const ALL: [Self; 3] = [Self::Membership, Self::Lookup, Self::Commit];
}

#[derive(Debug, Default)]
pub(super) struct Health {
    failing: BTreeMap<Activity, FailingActivity>,
    /// The kind of work (membership, offset lookup or commit) whose failure was most recently
    /// reported to the application.
    reported: Option<Activity>,
    /// The send time of the last request that renewed the session.
    pub(super) session_renewed: Option<Instant>,
}

#[derive(Debug)]
struct FailingActivity {
    streak: Streak<WireError>,
    /// Whether the join itself is what fails: JoinGroup timed out, or the member keeps being
    /// removed from the group. Such a failure is reported to the application even while a JoinGroup
    /// request is in flight, whereas other failures are reported only after the join.
    includes_join: bool,
    /// Whether the failed request is not being retried in the background, as after a manual commit
    /// that failed. `poll` does not return such a failure.
    is_dormant: bool,
    /// Whether these consecutive failures have already been reported without the usual delay of
    /// `default.api.timeout.ms`. That happens once, if an operator must fix their cause, such as
    /// rejected credentials.
    is_escalated: bool,
}

impl FailingActivity {
    /// An ambiguous error is final once it is reported, so a response must show that it has lasted.
    /// Elapsed time does not show that, because a frozen process sends no retries.
    fn is_reportable(&self) -> bool {
        let streak = &self.streak;
        !self.is_dormant
            && (!streak.cause().is_ambiguous() || streak.last_failure() >= streak.next_report())
    }
}

impl Health {
    /// If the response shows that the coordinator renewed the member's session, records the
    /// request's send time as the time of renewal. The actual renewal cannot have been earlier.
    pub(super) fn observe_session(&mut self, sent: &Sent, response: &Result<Response, WireError>) {
        if matches!(
            (sent.api, response.as_ref().map(Response::error)),
            (
                ApiKey::Heartbeat,
                Ok(None | Some(ErrorCode::REBALANCE_IN_PROGRESS))
            ) | (ApiKey::ConsumerGroupHeartbeat | ApiKey::SyncGroup, Ok(None))
        ) {
            self.session_renewed = self.session_renewed.max(Some(sent.at));
        }
    }

    /// Records the success or failure of a request for `activity`, the kind of work (membership,
    /// offset lookup or commit) that waited for it.
    pub(super) fn observe(
        &mut self,
        activity: Activity,
        sent: &Sent,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let cause = match (sent.api, response.as_ref().map(Response::error)) {
            // Two outcomes count as neither success nor failure: a successful FindCoordinator,
            // DescribeGroups or Metadata, which is only a preliminary step, and a request that the
            // client aborted because another had failed.
            (ApiKey::FindCoordinator | ApiKey::DescribeGroups | ApiKey::Metadata, Ok(None))
            | (_, Err(WireError::ShutDown { .. })) => return,
            (ApiKey::JoinGroup, Ok(None)) => {
                // JoinGroup blocked the connection while it waited for the other members, so failed
                // requests could not be retried. That time is added to the delay after which their
                // failures are reported to the application.
                for failing in self
                    .failing
                    .values_mut()
                    .filter(|failing| !failing.includes_join)
                {
                    let waited = context.now - sent.at;
                    failing
                        .streak
                        .report_at(failing.streak.next_report() + waited);
                }
                return;
            }
            // MEMBER_ID_REQUIRED is a normal step of joining (KIP-394). It must not overwrite the
            // stored error of an earlier failed request, which is the cause to report to the
            // application.
            (_, Ok(Some(ErrorCode::MEMBER_ID_REQUIRED)))
                if self.failing.contains_key(&activity) =>
            {
                return;
            }
            (_, Ok(None)) | (ApiKey::Heartbeat, Ok(Some(ErrorCode::REBALANCE_IN_PROGRESS))) => {
                return self.clear(activity, context);
            }
            (api, Ok(Some(code))) => WireError::Rejected {
                peer: sent.peer.clone(),
                api,
                code,
            },
            (_, Err(error)) => error.clone(),
        };
        let joins = sent.api == ApiKey::JoinGroup;
        let join_timed_out = joins && matches!(cause, WireError::Timeout { .. });
        let since = if joins && !join_timed_out {
            context.now
        } else {
            sent.at
        };
        let earlier = self.failing.get(&activity).filter(|earlier| {
            !earlier.is_dormant || sent.at < earlier.streak.last_failure() + period(context)
        });
        let removed_before =
            earlier.filter(|earlier| is_removal(earlier.streak.cause()) && is_removal(&cause));
        let latest =
            removed_before.map_or(since, |earlier| earlier.streak.last_failure()) + period(context);
        let report_at = match earlier {
            Some(earlier) if removed_before.is_some() && !earlier.includes_join => {
                earlier.streak.next_report().min(latest)
            }
            Some(earlier) => earlier.streak.next_report(),
            None => latest,
        };
        let began = earlier.map_or(since, |earlier| earlier.streak.began());
        let mut streak = Streak::new(cause.clone(), began, period(context));
        streak.record(cause, context.now);
        streak.report_at(report_at);
        let failing = FailingActivity {
            streak,
            includes_join: join_timed_out || removed_before.is_some(),
            is_dormant: false,
            is_escalated: earlier.is_some_and(|earlier| earlier.is_escalated),
        };
        self.failing.insert(activity, failing);
    }

    /// Skips the usual delay of `default.api.timeout.ms` before a failure of this kind of work
    /// (membership, offset lookup or commit) is reported to the application, if an operator must
    /// fix its cause, such as rejected credentials. The delay is skipped only once until the work
    /// succeeds again.
    pub(super) fn escalate(&mut self, activity: Activity, now: Instant) {
        if let Some(failing) = self.failing.get_mut(&activity)
            && needs_operator(failing.streak.cause())
            && !failing.is_escalated
        {
            failing.is_escalated = true;
            failing.streak.report_at(now);
        }
    }

    /// Forgets the recorded failure of `activity` (membership, offset lookup or commit), because
    /// that work has succeeded or is no longer needed. If an error about the failure is waiting for
    /// the next poll, it is cancelled.
    pub(super) fn clear(&mut self, activity: Activity, context: &mut Context<'_>) {
        self.failing.remove(&activity);
        if self.reported.take_if(|last| *last == activity).is_some() {
            context.push(Effect::Withdraw);
        }
    }

    /// The latest error of this kind of work (membership, offset lookup or commit), or `None` if
    /// the work has succeeded since.
    pub(super) fn cause(&self, activity: Activity) -> Option<&WireError> {
        self.failing
            .get(&activity)
            .map(|failing| failing.streak.cause())
    }

    /// Returns, for the health report, the latest error of `activity` (membership, offset lookup or
    /// commit) and how long it has been failing. Returns `None` if it is not failing, if a normal
    /// rebalance is in progress, or if the request is not being retried and failed more than
    /// `max_age` ago.
    pub(super) fn streak(
        &self,
        activity: Activity,
        now: Instant,
        is_joining: bool,
        max_age: Duration,
    ) -> Option<(WireError, Duration)> {
        let failing = self.failing.get(&activity)?;
        let is_expired = failing.is_dormant && now - failing.streak.last_failure() > max_age;
        let is_rebalance = matches!(
            failing.streak.cause(),
            WireError::Rejected {
                code: ErrorCode::REBALANCE_IN_PROGRESS | ErrorCode::MEMBER_ID_REQUIRED,
                ..
            }
        );
        if is_expired || is_rebalance || (is_joining && !failing.includes_join) {
            return None;
        }
        Some((failing.streak.cause().clone(), failing.streak.lasted()))
    }

    pub(super) fn report(
        &mut self,
        activity: Activity,
        error: GroupError,
        context: &mut Context<'_>,
    ) {
        if let Some(failing) = self.failing.get_mut(&activity) {
            failing.streak.reported(context.now);
        }
        self.reported = Some(activity);
        context.push(Effect::Report(error));
    }

    /// Makes `poll` return an error for each kind of background work, such as heartbeats or
    /// automatic commits, that has been failing for `default.api.timeout.ms` or needs an operator.
    /// Failures of the application's own calls, such as a manual commit, are skipped, because the
    /// call itself returns the error.
    pub(super) fn act(
        &mut self,
        is_background: impl Fn(Activity) -> bool,
        context: &mut Context<'_>,
    ) {
        for (activity, failing) in &mut self.failing {
            // A rebalance can briefly interrupt the retries of a failing committed-offset lookup.
            // When they resume, the failure keeps its original start time, so that rebalances do
            // not keep postponing its report to the application.
            let resumes = *activity == Activity::Lookup
                && context.now < failing.streak.last_failure() + period(context);
            failing.is_dormant = !is_background(*activity) || (failing.is_dormant && !resumes);
        }
        while let Some((at, activity)) = self.next(context)
            && at <= context.now
        {
            let group = context.group();
            let error = match self.cause(activity).cloned() {
                Some(source) if needs_operator(&source) => {
                    GroupError::CoordinatorUnusable { group, source }
                }
                last => GroupError::TimedOut { group, last },
            };
            self.report(activity, error, context);
        }
    }

    pub(super) fn due(&self, context: &Context<'_>) -> Option<Instant> {
        self.next(context).map(|(at, _)| at)
    }

    fn next(&self, context: &Context<'_>) -> Option<(Instant, Activity)> {
        // While JoinGroup is in flight, failures are reported to the application only if the join
        // itself is failing. JoinGroup blocks the connection until every member has joined, so
        // other failed requests cannot be retried meanwhile.
        let is_joining = context.requests.is_in_flight(ApiKey::JoinGroup);
        self.failing
            .iter()
            .filter(|(_, failing)| {
                failing.is_reportable() && (!is_joining || failing.includes_join)
            })
            .map(|(activity, failing)| (failing.streak.next_report(), *activity))
            .min()
    }
}

fn period(context: &Context<'_>) -> Duration {
    context.config.api_timeout.max(SHORTEST_PERIOD)
}

const fn is_removal(cause: &WireError) -> bool {
    matches!(
        cause,
        WireError::Rejected {
            code: ErrorCode::UNKNOWN_MEMBER_ID,
            ..
        }
    )
}

fn needs_operator(cause: &WireError) -> bool {
    match cause {
        // A broker's error code or a malformed response does not count as a failure that an
        // operator must fix. The code that sent the request handles error codes itself, and the
        // next response may be well-formed.
        WireError::Rejected { .. }
        | WireError::Malformed { .. }
        | WireError::Decode { .. }
        | WireError::FrameLength { .. } => false,
        _ => !cause.is_retriable(),
    }
}
