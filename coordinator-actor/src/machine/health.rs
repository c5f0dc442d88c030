//! Decides when a failure that is being retried reaches the application.
//!
//! No call waits for a heartbeat, a position lookup or an automatic commit, so `poll` reports their failures: at once if they need
//! an operator, otherwise after `default.api.timeout.ms` without a success.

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

/// The shortest time between two reports of one failure, whatever `default.api.timeout.ms` is.
const SHORTEST_PERIOD: Duration = Duration::from_millis(100);

/// Work that succeeds or fails independently: successful heartbeats must not hide failing commits.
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
    failing: BTreeMap<Activity, Failing>,
    /// The activity whose failure was reported last.
    reported: Option<Activity>,
    /// The send time of the last request that renewed the session.
    pub(super) session_renewed: Option<Instant>,
}

#[derive(Debug)]
struct Failing {
    streak: Streak<WireError>,
    /// Joining is what fails, so a JoinGroup request in flight does not delay the report.
    includes_join: bool,
    /// Nothing in the background has depended on the activity since its last failure.
    is_dormant: bool,
    /// A cause that needs an operator has been reported.
    is_escalated: bool,
}

impl Health {
    /// Records a response that proves the membership. The coordinator restarted the session no earlier than the request was sent.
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

    /// Records the outcome of a request that `activity` depends on.
    pub(super) fn observe(
        &mut self,
        activity: Activity,
        sent: &Sent,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let cause = match (sent.api, response.as_ref().map(Response::error)) {
            // Neither counts: finding the coordinator is no success yet, and a request is shut down only because
            // another one failed.
            (ApiKey::FindCoordinator, Ok(None)) | (_, Err(WireError::ShutDown { .. })) => return,
            (ApiKey::JoinGroup, Ok(None)) => {
                // Time spent waiting for other members does not count.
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
            // MEMBER_ID_REQUIRED is a step of every new join, and must not hide the failure that made the member
            // rejoin.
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
        let failing = Failing {
            streak,
            includes_join: join_timed_out || removed_before.is_some(),
            is_dormant: false,
            is_escalated: earlier.is_some_and(|earlier| earlier.is_escalated),
        };
        self.failing.insert(activity, failing);
    }

    /// Makes the report due now, the first time that the cause is one that needs an operator.
    pub(super) fn escalate(&mut self, activity: Activity, now: Instant) {
        if let Some(failing) = self.failing.get_mut(&activity)
            && needs_operator(failing.streak.cause())
            && !std::mem::replace(&mut failing.is_escalated, true)
        {
            failing.streak.report_at(now);
        }
    }

    /// Forgets the activity's failure and withdraws its report, because it has succeeded or is no longer needed.
    pub(super) fn clear(&mut self, activity: Activity, context: &mut Context<'_>) {
        self.failing.remove(&activity);
        if self.reported.take_if(|last| *last == activity).is_some() {
            context.push(Effect::Withdraw);
        }
    }

    /// The last failure of the activity since its last success.
    pub(super) fn cause(&self, activity: Activity) -> Option<&WireError> {
        self.failing
            .get(&activity)
            .map(|failing| failing.streak.cause())
    }

    /// Why the activity fails, and for how long it has. A failure that nothing retries expires after `max_age`.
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

    /// Reports the failures of background work that are due. A waiting call gets the cause in its own result instead.
    pub(super) fn act(
        &mut self,
        is_background: impl Fn(Activity) -> bool,
        context: &mut Context<'_>,
    ) {
        for (activity, failing) in &mut self.failing {
            // A lookup that a rebalance interrupted still counts as failing since its first failure.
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
        // JoinGroup blocks the connection until every member has joined, and may still succeed.
        let is_joining = context.requests.is_in_flight(ApiKey::JoinGroup);
        self.failing
            .iter()
            .filter(|(_, failing)| !failing.is_dormant && (!is_joining || failing.includes_join))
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
        // The part that sent the request handles its error codes, and one malformed response does not prove a lasting
        // fault.
        WireError::Rejected { .. }
        | WireError::Malformed { .. }
        | WireError::Decode { .. }
        | WireError::FrameLength { .. } => false,
        _ => !cause.is_retriable(),
    }
}
