//! Membership under the consumer group protocol (KIP-848). The coordinator computes a target
//! assignment, and the member reconciles its partitions with it and acknowledges them in a
//! heartbeat.
//!
//! This module implements [`Membership`], which documents its inputs and the caller's duties. The
//! effects are ConsumerGroupHeartbeat requests, and the assignments and revocations that go through
//! [`Ownership`]. A reconciliation revokes first, then assigns, then acknowledges.

mod leaving;
mod names;
mod reconcile;
mod recreation;
mod sent_fields;
mod session;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;
use uuid::Uuid;

use self::leaving::leave_epoch;
use self::names::TopicNames;
use self::recreation::IdCheck;
use self::sent_fields::SentFields;
use self::session::SessionTimeout;
use super::context::{Context, Retry};
use super::finder::rejection_error;
use super::leave::Leave;
use super::membership::{Membership, poll_deadline};
use super::ownership::Ownership;
use crate::config::GroupConfig;
use crate::error::GroupError;
use crate::model::{
    ConsumerHeartbeatResponse, Identity, LeaveOption, Note, Request, RequestId, Response,
    Subscription,
};

/// The member epoch that a heartbeat carries to join the group. `LEAVE` is the epoch for leaving,
/// and `LEAVE_STATIC` the epoch for a static member's temporary leave.
const JOIN: i32 = 0;
const LEAVE: i32 = -1;
const LEAVE_STATIC: i32 = -2;
/// The lower limit for the heartbeat interval that the coordinator specifies.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Consumer {
    remote_assignor: Option<Arc<str>>,
    /// The current subscription, if any.
    subscription: Option<Subscription>,
    /// The topics of the latest subscription that the application has named.
    named: BTreeSet<Arc<str>>,
    /// The member id. The client generates it (KIP-1082), and replaces it if a heartbeat response
    /// carries a different id.
    member_id: Arc<str>,
    epoch: i32,
    ownership: Ownership,
    /// The target assignment; `None` until the coordinator sends one.
    target: Option<Vec<(Uuid, Vec<i32>)>>,
    /// Whether the subscription or `target` has changed since the machine read the watched topics.
    is_watch_stale: bool,
    names: TopicNames,
    id_check: IdCheck,
    /// Whether the target assignment or the topic metadata has changed since the last
    /// reconciliation.
    is_unsettled: bool,
    /// Whether the coordinator has sent a new target assignment that no heartbeat has acknowledged
    /// yet (KIP-848). The member then lists its owned partitions in a heartbeat even if they are
    /// unchanged. The coordinator may have assigned a partition and revoked it again before the
    /// member applied either change, and it treats that partition as owned until a heartbeat omits
    /// it.
    is_unacknowledged: bool,
    reconciliation: Reconciliation,
    /// Whether an assignment, possibly empty, has been passed to the application since the member
    /// joined.
    was_assigned: bool,
    /// Whether a heartbeat has been sent since the member was last outside the group. If so, the
    /// coordinator may know the member, which must then send a heartbeat to leave.
    may_be_known: bool,
    /// Whether the next heartbeat must be sent at once, without waiting for the heartbeat interval.
    needs_heartbeat: bool,
    sent_fields: SentFields,
    heartbeat: Option<RequestId>,
    next_heartbeat: Option<Instant>,
    interval: Duration,
    session: SessionTimeout,
    retry: Retry,
    leaving: Option<Leaving>,
    /// The application exceeded `max.poll.interval.ms` and has not polled since.
    is_late: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reconciliation {
    None,
    /// The member waits until the listener call and the commits for the revoked partitions have
    /// finished.
    Revoking,
    /// The member waits until the application's listener has handled the newly assigned partitions.
    Announcing,
}

#[derive(Debug)]
enum Leaving {
    /// The member wants to leave the group, but has not sent the heartbeat for that yet. If the
    /// coordinator is still unknown at the time `until`, the member sends none and lets its session
    /// expire.
    Wanted {
        option: LeaveOption,
        until: Instant,
    },
    Sent(Leave),
}

impl Consumer {
    pub(super) fn new(remote_assignor: Option<Arc<str>>, member_id: Arc<str>) -> Self {
        Self {
            remote_assignor,
            subscription: None,
            named: BTreeSet::new(),
            member_id,
            epoch: JOIN,
            ownership: Ownership::default(),
            target: None,
            is_watch_stale: false,
            names: TopicNames::default(),
            id_check: IdCheck::Done,
            is_unsettled: false,
            is_unacknowledged: false,
            reconciliation: Reconciliation::None,
            was_assigned: false,
            may_be_known: false,
            needs_heartbeat: false,
            sent_fields: SentFields::default(),
            heartbeat: None,
            next_heartbeat: None,
            interval: Duration::ZERO,
            session: SessionTimeout::Estimated,
            retry: Retry::default(),
            leaving: None,
            is_late: false,
        }
    }

    /// Enforces `max.poll.interval.ms`: the member leaves if the application does not poll in time,
    /// and rejoins at the next poll.
    fn check_poll_interval(&mut self, context: &mut Context<'_>) {
        if self.is_late {
            if !self.ownership.awaits_poll_check() {
                self.is_late = false;
                self.needs_heartbeat = true;
            }
            return;
        }
        if self.poll_due(context).is_some_and(|due| due <= context.now) {
            context.log(Note::PollTooLate);
            let epoch = leave_epoch(LeaveOption::Default, context.config).unwrap_or(LEAVE);
            let _ = context.send(Request::ConsumerHeartbeat(SentFields::empty_heartbeat(
                &self.member_id,
                epoch,
            )));
            self.is_late = true;
            self.fenced(context);
            self.ownership.request_poll_check(context);
        }
    }

    /// The time by which the application must poll to stay within `max.poll.interval.ms`. `None` if
    /// the consumer is not a subscribed group member, or has already missed that deadline.
    fn poll_due(&self, context: &Context<'_>) -> Option<Instant> {
        let waits = self.epoch > JOIN && self.subscription.is_some() && !self.is_late;
        waits.then(|| poll_deadline(context)).flatten()
    }

    /// Reports all partitions as lost, and resets the member so that its next heartbeat joins
    /// again.
    fn fenced(&mut self, context: &mut Context<'_>) {
        self.epoch = JOIN;
        self.target = None;
        self.is_watch_stale = true;
        self.is_unacknowledged = false;
        if self.reconciliation != Reconciliation::None {
            self.reconciliation = Reconciliation::None;
            context.stats.rebalance_fails(context.now);
            context.stats.discard_rebalance();
        }
        self.was_assigned = false;
        self.may_be_known = false;
        self.sent_fields.forget();
        self.heartbeat = None;
        self.next_heartbeat = None;
        self.needs_heartbeat = true;
        self.ownership.revoke_all(true, context);
    }

    fn beat(&mut self, context: &mut Context<'_>) {
        let is_due = self.needs_heartbeat || self.next_heartbeat.is_none_or(|at| at <= context.now);
        if self.heartbeat.is_some() || !is_due || !self.retry.is_due(context.now) {
            return;
        }
        if self.epoch == JOIN && self.ownership.is_handing_over() {
            // A fenced member delays the heartbeat that rejoins the group until the listener has
            // handled the lost partitions. A commit made in the `lost` callback would otherwise be
            // sent with the new member epoch and be accepted.
            return;
        }
        if context.coordinator.is_none() {
            // The member returns before building a heartbeat that it could not send. Building one
            // records its fields as sent, so later heartbeats would wrongly omit them as unchanged.
            return;
        }
        let request = match &self.subscription {
            Some(subscription) => self.sent_fields.next(
                &self.member_id,
                self.epoch,
                subscription,
                self.remote_assignor.as_ref(),
                self.names.ids_of(&self.ownership.held()),
                context.config,
            ),
            // The application has unsubscribed, but the member stays in the group until its
            // revocations and commits have finished. Meanwhile it sends heartbeats without optional
            // fields, only to keep its session alive.
            None => SentFields::empty_heartbeat(&self.member_id, self.epoch),
        };
        let mut limit = context.config.request_timeout;
        // A retry gets the whole timeout, so that a coordinator that is only slow can still
        // respond. So does a heartbeat behind another request, such as a slow commit, which would
        // be lost with their connection.
        if self.epoch > JOIN && self.retry.failures() == 0 && context.requests.is_empty() {
            limit = limit.min(self.session.first_attempt(self.interval));
        }
        if let Some(id) = context.send_within(Request::ConsumerHeartbeat(request), limit) {
            self.heartbeat = Some(id);
            self.may_be_known = true;
            self.needs_heartbeat = false;
            self.next_heartbeat = Some(context.now + self.interval);
        }
    }

    fn handle_heartbeat(&mut self, response: ConsumerHeartbeatResponse, context: &mut Context<'_>) {
        let interval = response.interval.max(SHORTEST_INTERVAL);
        if response.epoch <= JOIN {
            // A member's epoch must be positive, so the response is invalid.
            self.sent_fields.forget();
            self.retry.failed(context);
            return;
        }
        self.retry.succeeded();
        if self.epoch != response.epoch {
            context.log(Note::Joined {
                generation: response.epoch,
                member_id: Arc::clone(&self.member_id),
            });
        }
        self.epoch = response.epoch;
        if let Some(member_id) = response.member_id {
            self.member_id = member_id;
        }
        self.interval = interval;
        self.next_heartbeat = context.now.checked_add(interval);
        if let Some(target) = response.assignment {
            let target = Some(target);
            if self.target != target {
                self.is_unacknowledged = true;
                self.id_check = IdCheck::Due;
            }
            self.target = target;
            self.is_watch_stale = true;
            self.is_unsettled = true;
        }
    }
}

impl Membership for Consumer {
    fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    fn ownership_mut(&mut self) -> &mut Ownership {
        &mut self.ownership
    }

    fn watched(&self) -> WatchTopics {
        let targets = self.target.iter().flatten();
        WatchTopics {
            names: self.named(),
            ids: targets.map(|(id, _)| *id).collect(),
            all: false,
        }
    }

    fn take_watch_change(&mut self) -> bool {
        std::mem::take(&mut self.is_watch_stale)
    }

    fn subscribe(
        &mut self,
        subscription: Subscription,
        named: BTreeSet<Arc<str>>,
        context: &mut Context<'_>,
    ) -> Result<(), GroupError> {
        if let Some(Leaving::Sent(_)) = self.leaving {
            // The heartbeat that leaves the group has already been sent, so the new subscription
            // has to join the group again.
            self.finish_leaving(context);
        }
        self.leaving = None;
        self.ownership.resubscribed();
        self.subscription = Some(subscription);
        self.named = named;
        self.is_watch_stale = true;
        self.needs_heartbeat = true;
        // If the application unsubscribes and subscribes again before the member has left, the
        // coordinator does not resend the target assignment. The member therefore applies the last
        // target that it received, to regain the partitions that the unsubscribe revoked.
        self.is_unsettled = true;
        Ok(())
    }

    fn unsubscribe(&mut self, option: LeaveOption, context: &mut Context<'_>) {
        if self.subscription.take().is_some() {
            self.is_watch_stale = true;
            self.reconciliation = Reconciliation::None;
            self.ownership.revoke_for_unsubscribe(context);
        }
        if !matches!(self.leaving, Some(Leaving::Sent(_))) {
            self.leaving = Some(Leaving::Wanted {
                option,
                until: context.now + context.config.api_timeout,
            });
        }
    }

    /// Does nothing, because only the coordinator starts rebalances under KIP-848.
    fn enforce_rebalance(&mut self, _: &str) {}

    fn named(&self) -> BTreeSet<Arc<str>> {
        match &self.subscription {
            Some(_) => self.named.clone(),
            None => BTreeSet::new(),
        }
    }

    fn is_subscribed(&self) -> bool {
        self.subscription.is_some()
    }

    fn has_left(&self) -> bool {
        self.subscription.is_none() && self.leaving.is_none() && !self.ownership.is_handing_over()
    }

    fn wants_coordinator(&self) -> bool {
        (self.subscription.is_some() && !self.is_late) || self.leaving.is_some()
    }

    fn identity(&self, context: &Context<'_>) -> Result<Option<Identity>, GroupError> {
        if self.epoch > JOIN {
            return Ok(Some(Identity {
                member_id: Arc::clone(&self.member_id),
                epoch: self.epoch,
                by_epoch: true,
            }));
        }
        // After an unsubscribe, the consumer commits without a member id, as with manual
        // assignment, but only once all revocations have ended. Until then such a commit could
        // overwrite the offsets of the partitions' next owner, because the broker would not check
        // the member epoch.
        if self.subscription.is_none() && !self.ownership.is_handing_over() {
            return Ok(None);
        }
        Err(GroupError::CommitFailed {
            group: context.group(),
            error: ErrorCode::NONE,
        })
    }

    fn is_identity_pending(&self) -> bool {
        // While the heartbeat that leaves the group is in flight, commits wait. Afterwards the
        // consumer is outside the group, and sends them without a member id.
        matches!(self.leaving, Some(Leaving::Sent(_)))
    }

    fn session_timeout(&self) -> Duration {
        self.session.timeout(self.interval)
    }

    fn assume_session_timeout(&mut self, timeout: Duration) {
        self.session = SessionTimeout::Stated(timeout);
    }

    fn id_and_generation(&self) -> (Arc<str>, i32) {
        if self.epoch > JOIN {
            (Arc::clone(&self.member_id), self.epoch)
        } else {
            ("".into(), -1)
        }
    }

    /// Schedules a reconciliation, because the new metadata may supply the names of topics that the
    /// target assignment lists by id.
    fn cluster_changed(&mut self, context: &mut Context<'_>) {
        self.is_unsettled = true;
        self.lose_recreated(context);
    }

    fn abandon_membership(&mut self, context: &mut Context<'_>) {
        self.leaving = None;
        self.fenced(context);
    }

    fn leave_request(&self, _: &'static str, config: &GroupConfig) -> Option<Request> {
        if self.epoch <= JOIN {
            return None;
        }
        let epoch = leave_epoch(LeaveOption::Default, config)?;
        Some(Request::ConsumerHeartbeat(SentFields::empty_heartbeat(
            &self.member_id,
            epoch,
        )))
    }

    fn act(&mut self, context: &mut Context<'_>) {
        self.ownership.act(context);
        self.check_poll_interval(context);
        if self.leaving.is_some() {
            self.leave(context);
            return;
        }
        if self.subscription.is_none() || self.is_late {
            return;
        }
        if self.check_topic_ids(context) {
            self.reconcile(context);
        }
        self.beat(context);
    }

    fn due(&self, context: &Context<'_>) -> Option<Instant> {
        if self.subscription.is_none() && self.leaving.is_none() {
            return self.ownership.due(context);
        }
        let waits = self.heartbeat.is_none()
            && !self.is_late
            && context.coordinator.is_some()
            && !matches!(self.leaving, Some(Leaving::Sent(_)));
        let retry = self.retry.at(context.now);
        let heartbeat = self
            .next_heartbeat
            .filter(|at| !self.needs_heartbeat && *at > context.now);
        let heartbeat = if waits { heartbeat.max(retry) } else { None };
        let poll = self.poll_due(context);
        let leave = match self.leaving {
            Some(Leaving::Wanted { until, .. }) if context.coordinator.is_none() => Some(until),
            Some(Leaving::Sent(ref leave)) => leave.due(),
            _ => None,
        };
        let leave = leave.filter(|until| *until > context.now);
        [self.ownership.due(context), heartbeat, poll, leave]
            .into_iter()
            .flatten()
            .min()
    }

    fn awaits(&self, id: RequestId) -> bool {
        self.heartbeat == Some(id)
            || self.id_check == IdCheck::InFlight(id)
            || matches!(&self.leaving, Some(Leaving::Sent(leave)) if leave.awaits(id))
    }

    fn handle_response(
        &mut self,
        id: RequestId,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        if let Some(Leaving::Sent(leave)) = &mut self.leaving
            && leave.awaits(id)
        {
            if leave.handle_response(&response, context).is_ready() {
                self.finish_leaving(context);
            }
            return;
        }
        if self.id_check == IdCheck::InFlight(id) {
            self.topic_ids_found(response, context);
            return;
        }
        self.heartbeat = None;
        match response {
            Ok(Response::ConsumerHeartbeat(Ok(response))) => {
                self.handle_heartbeat(response, context)
            }
            Ok(Response::ConsumerHeartbeat(Err((error, message)))) => {
                self.sent_fields.forget();
                self.handle_group_error(error, message, context);
            }
            Ok(_) => {}
            Err(error) => {
                self.sent_fields.forget();
                self.next_heartbeat = None;
                // An encoding error also counts as an unsupported broker: it occurs when the
                // subscription is a pattern and the broker's ConsumerGroupHeartbeat version has no
                // field for patterns.
                if let WireError::UnsupportedVersion {
                    api: ApiKey::ConsumerGroupHeartbeat,
                    ..
                }
                | WireError::Encode { .. } = error
                {
                    context.fail(GroupError::Unsupported {
                        group: context.group(),
                        source: error,
                    });
                } else {
                    self.retry.failed(context);
                    context.lose_coordinator("a request got no response", Some(error));
                }
            }
        }
    }

    fn handle_group_error(&mut self, error: ErrorCode, message: String, context: &mut Context<'_>) {
        match error {
            // The member only backs off before its next heartbeat, and keeps its partitions. Even
            // STALE_MEMBER_EPOCH needs no rejoin, because the next heartbeat response carries the
            // current epoch.
            ErrorCode::NONE | ErrorCode::STALE_MEMBER_EPOCH | ErrorCode::REBALANCE_IN_PROGRESS => {
                self.retry.failed(context);
            }
            ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION => {
                context.log(Note::Fenced(error));
                self.fenced(context);
                // After being fenced, the member rejoins at once. If it is fenced again before a
                // heartbeat succeeds, it backs off first.
                self.retry.ended(context);
            }
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                self.next_heartbeat = None;
                context.lose_coordinator("the broker is not the coordinator", None);
            }
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                // TOPIC_AUTHORIZATION_FAILED is reported but not fatal, because an operator may
                // still add the ACL.
                self.retry.failed(context);
                if let Some(subscription) = &self.subscription {
                    context.report_once(GroupError::TopicAuthorizationFailed {
                        group: context.group(),
                        subscription: subscription.clone(),
                        reason: message,
                    });
                }
            }
            ErrorCode::FENCED_INSTANCE_ID => {
                context.fail(GroupError::Fenced {
                    group: context.group(),
                    instance_id: context.config.instance_id.clone(),
                });
            }
            ErrorCode::GROUP_ID_NOT_FOUND if self.epoch > JOIN => {
                // The group was deleted, or the client now reaches a different cluster. The member
                // rejoins, which creates the group again.
                self.handle_group_error(ErrorCode::UNKNOWN_MEMBER_ID, message, context);
            }
            // As in Java, a poll reports a static id that is in use at once. The member retries it
            // too.
            error if error.is_retried() && error != ErrorCode::UNRELEASED_INSTANCE_ID => {
                self.retry.failed(context)
            }
            error => match (error, &self.subscription) {
                (ErrorCode::INVALID_REGULAR_EXPRESSION, Some(Subscription::Pattern(pattern))) => {
                    context.fail(GroupError::InvalidPattern {
                        pattern: Arc::clone(pattern),
                        reason: message,
                    });
                }
                _ => {
                    self.retry.rejected(context);
                    context.reject(rejection_error(context, error));
                }
            },
        }
    }
}
