//! Membership under the classic group protocol, eager or cooperative (KIP-429): JoinGroup,
//! SyncGroup, Heartbeat and LeaveGroup.
//!
//! This module implements [`Membership`], which documents its inputs and the caller's duties. The
//! effects are these four requests, a static member's DescribeGroups, and the assignments and
//! revocations that go through [`Ownership`]. A rebalance passes through the states `Joining`,
//! `Assigning`, `Syncing` and `Stable`, and an error returns the member to `Unjoined`.

mod beating;
mod heartbeat;
mod joining;
mod leader;
mod leaving;
mod restart;
mod topics;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use metadata_actor::messages::WatchTopics;

use self::heartbeat::Heartbeat;
use self::leader::Leader;
use self::leaving::LastJoin;
use self::restart::Restart;
use self::topics::Topics;
use super::context::{Context, Retry};
use super::finder::rejection_error;
use super::leave::Leave;
use super::membership::{Membership, poll_deadline};
use super::ownership::Ownership;
use crate::assign::{AssignError, Assignments, Assignor, RebalanceProtocol, common_protocol};
use crate::config::GroupConfig;
use crate::error::GroupError;
use crate::model::{
    Connection, Identity, JobId, Joined, LeaveOption, Note, Request, RequestId, Response,
    Subscription as Wanted,
};

/// The longest join reason that brokers accept (KIP-800).
const LONGEST_REASON: usize = 255;

/// Each assignor's name and encoded subscription.
type Protocols = Vec<(Arc<str>, Bytes)>;

#[derive(Debug)]
pub(super) struct Classic {
    assignors: Vec<Arc<dyn Assignor>>,
    session_timeout: Duration,
    rebalances: RebalanceProtocol,
    /// The subscribed topics; `None` without a subscription.
    topics: Option<Topics>,
    /// For a pattern, the time since which the first JoinGroup request may wait for the list of
    /// topics.
    lists_since: Option<Instant>,
    restart: Restart,
    state: State,
    member_id: Arc<str>,
    generation: i32,
    /// The id under which the member lost its partitions, until its next assignment.
    lost_as: Option<Arc<str>>,
    /// `None` if the member has had no SyncGroup response since it last lost its membership.
    synced: Option<Synced>,
    assigned: LastAssignment,
    ownership: Ownership,
    /// The reason to send in the next JoinGroup request (KIP-800); `None` if the member does not
    /// need to rejoin.
    rejoin: Option<Arc<str>>,
    /// The protocols of the last JoinGroup request, if it listed owned partitions and no assignment
    /// has followed.
    unfinished_join: Option<Protocols>,
    /// The JoinGroup request during which a heartbeat has found the group still waiting for another
    /// member.
    waiting_join: Option<RequestId>,
    retry: Retry,
    heartbeat: Heartbeat,
    leader: Leader,
    last_job: JobId,
    /// Whether `topics` or `leader` has changed since the machine read the watched topics.
    is_watch_stale: bool,
    leaving: Option<Leaving>,
    /// The application exceeded `max.poll.interval.ms` and has not polled since.
    is_late: bool,
}

#[derive(Debug)]
enum State {
    /// No JoinGroup or SyncGroup request is in flight, and the member has to join to get a current
    /// assignment.
    Unjoined,
    Joining(RequestId),
    /// JoinGroup has succeeded and SyncGroup is not sent yet. The leader waits, until this time,
    /// for the metadata of all members' topics, and then for the assignor.
    Assigning(Joined, Instant),
    /// SyncGroup was sent at this time.
    Syncing(RequestId, Instant),
    Stable,
}

/// The member's state at its last successful SyncGroup response.
#[derive(Debug)]
struct Synced {
    member_id: Arc<str>,
    generation: i32,
    /// The time of the last revocation before that response.
    revoked_at: Option<Instant>,
    /// The next rebalance had not begun at this time, as SyncGroup or a later heartbeat has shown.
    stable_at: Instant,
}

/// The member's last assignment, even if it has been revoked since.
#[derive(Debug, Default)]
struct LastAssignment {
    /// The generation of the member's last assignment; `None` before its first assignment.
    generation: Option<i32>,
    /// The name of the assignor that computed the member's last assignment.
    assignor: Arc<str>,
    partitions: Vec<TopicPartition>,
}

#[derive(Debug)]
enum Leaving {
    Wanted {
        option: LeaveOption,
        /// If the coordinator is still unknown at this time, the leaving member stops looking for
        /// it and sends no LeaveGroup request.
        until: Instant,
        join: LastJoin,
    },
    Sent(Leave),
}

impl Classic {
    pub(super) fn new(
        assignors: Vec<Arc<dyn Assignor>>,
        session_timeout: Duration,
        heartbeat_interval: Duration,
    ) -> Result<Self, AssignError> {
        Ok(Self {
            rebalances: common_protocol(&assignors)?,
            assignors,
            session_timeout,
            topics: None,
            lists_since: None,
            restart: Restart::NEW,
            state: State::Unjoined,
            member_id: "".into(),
            generation: -1,
            lost_as: None,
            synced: None,
            assigned: LastAssignment::default(),
            ownership: Ownership::default(),
            rejoin: None,
            unfinished_join: None,
            waiting_join: None,
            retry: Retry::default(),
            heartbeat: Heartbeat::new(heartbeat_interval, session_timeout),
            leader: Leader::default(),
            last_job: JobId::default(),
            is_watch_stale: false,
            leaving: None,
            is_late: false,
        })
    }

    fn want_rejoin(&mut self, reason: &str) {
        if self.topics.is_none() {
            return;
        }
        let end = reason.floor_char_boundary(LONGEST_REASON);
        self.rejoin.get_or_insert_with(|| reason[..end].into());
    }

    fn current_identity(&self) -> Identity {
        Identity {
            member_id: Arc::clone(&self.member_id),
            epoch: self.generation,
            by_epoch: false,
        }
    }

    fn is_member(&self) -> bool {
        self.generation >= 0
    }

    /// Enforces `max.poll.interval.ms`: the member leaves if the application does not poll in time,
    /// and rejoins at the next poll.
    fn check_poll_interval(&mut self, context: &mut Context<'_>) {
        if self.is_late {
            if !self.ownership.awaits_poll_check() {
                self.is_late = false;
                self.want_rejoin("the application resumed polling");
            }
            return;
        }
        if self.poll_due(context).is_some_and(|due| due <= context.now) {
            context.log(Note::PollTooLate);
            let reason = "max.poll.interval.ms passed without a poll";
            if let Some(leave) = self.leave_request(reason, context.config) {
                context.send(leave);
                self.member_id = "".into();
            }
            self.is_late = true;
            self.forget_generation(context);
            self.ownership.request_poll_check(context);
        }
    }

    /// The time by which the application must poll to stay within `max.poll.interval.ms`. `None` if
    /// the consumer is not a subscribed group member, or has already missed that deadline.
    fn poll_due(&self, context: &Context<'_>) -> Option<Instant> {
        let waits = self.is_member() && self.topics.is_some() && !self.is_late;
        waits.then(|| poll_deadline(context)).flatten()
    }

    /// Resets the member to having no generation, so that it must join again. All its partitions
    /// are reported as lost, since other members may own them by now.
    fn forget_generation(&mut self, context: &mut Context<'_>) {
        self.generation = -1;
        if let Some(synced) = self.synced.take() {
            self.lost_as = Some(synced.member_id);
        }
        self.unfinished_join = None;
        self.state = State::Unjoined;
        self.heartbeat.end();
        self.resign();
        self.ownership.revoke_all(true, context);
    }

    /// Forgets what this member knew as the group's leader.
    fn resign(&mut self) {
        self.leader = Leader::default();
        self.is_watch_stale = true;
    }

    fn handle_no_response(&mut self, id: RequestId, context: &mut Context<'_>) {
        if self.heartbeat.awaits(id) {
            self.heartbeat.handle_no_response();
            return;
        }
        self.state = State::Unjoined;
        self.want_rejoin("a request got no response");
        self.retry.failed(context);
    }
}

impl Membership for Classic {
    fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    fn ownership_mut(&mut self) -> &mut Ownership {
        &mut self.ownership
    }

    fn watched(&self) -> WatchTopics {
        let own = self.topics.iter().flat_map(Topics::names);
        WatchTopics {
            names: own.chain(self.leader.topics()).cloned().collect(),
            ids: BTreeSet::new(),
            all: self.topics.as_ref().is_some_and(Topics::is_pattern),
        }
    }

    fn take_watch_change(&mut self) -> bool {
        std::mem::take(&mut self.is_watch_stale)
    }

    fn subscribe(
        &mut self,
        subscription: Wanted,
        named: BTreeSet<Arc<str>>,
        context: &mut Context<'_>,
    ) -> Result<(), GroupError> {
        let mut topics = Topics::of(&subscription, named)?;
        topics.match_pattern(context.cluster, context.config.exclude_internal_topics);
        let reason = match &self.topics {
            Some(former)
                if former.names() == topics.names()
                    && (self.rejoin.is_some() || !matches!(self.state, State::Unjoined)) =>
            {
                None
            }
            Some(_) => Some("the subscription changed"),
            None => Some("the consumer subscribed"),
        };
        match self.leaving {
            // The application subscribes again after LeaveGroup has been sent, so the consumer
            // joins as a new member.
            Some(Leaving::Sent(_)) => self.finish_leaving(context),
            // The application unsubscribed and subscribed again during a join. The JoinGroup
            // request still lists as owned the partitions that the unsubscribe revoked, so the
            // member abandons that join and starts a new one.
            Some(Leaving::Wanted { .. })
                if self.is_joining() && !self.awaits_member_id(context) =>
            {
                self.abandon_join(context);
            }
            _ => {}
        }
        self.leaving = None;
        self.ownership.resubscribed();
        self.lists_since = topics.is_pattern().then_some(context.now);
        self.topics = Some(topics);
        self.is_watch_stale = true;
        if let Some(reason) = reason {
            self.want_rejoin(reason);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, option: LeaveOption, context: &mut Context<'_>) {
        if self.topics.take().is_some() {
            self.is_watch_stale = true;
            self.rejoin = None;
            self.ownership.revoke_for_unsubscribe(context);
        }
        if !matches!(self.leaving, Some(Leaving::Sent(_))) {
            self.leaving = Some(Leaving::Wanted {
                option,
                until: context.now + self.session_timeout,
                join: self.last_join(context),
            });
        }
    }

    fn enforce_rebalance(&mut self, reason: &str) {
        if self.topics.is_some() {
            self.want_rejoin(reason);
        }
    }

    fn named(&self) -> BTreeSet<Arc<str>> {
        let named = self.topics.iter().flat_map(Topics::named);
        named.cloned().collect()
    }

    fn is_subscribed(&self) -> bool {
        self.topics.is_some()
    }

    fn has_left(&self) -> bool {
        self.topics.is_none() && self.leaving.is_none() && !self.ownership.is_handing_over()
    }

    fn wants_coordinator(&self) -> bool {
        (self.topics.is_some() && !self.is_late) || self.leaving.is_some()
    }

    fn identity(&self, context: &Context<'_>) -> Result<Option<Identity>, GroupError> {
        let group = context.group();
        match self.state {
            // After an unsubscribe, the consumer commits without a member id, as with manual
            // assignment, but only once all revocations have ended. Until then such a commit could
            // overwrite the offsets of the partitions' next owner, because the broker would not
            // check the generation.
            _ if self.topics.is_none()
                && !self.is_member()
                && !self.ownership.is_handing_over() =>
            {
                Ok(None)
            }
            State::Joining(_) | State::Assigning(..) | State::Syncing(..) => {
                Err(GroupError::RebalanceInProgress { group })
            }
            State::Unjoined | State::Stable if !self.is_member() => Err(GroupError::CommitFailed {
                group,
                error: ErrorCode::NONE,
            }),
            State::Unjoined | State::Stable => Ok(Some(self.current_identity())),
        }
    }

    fn is_identity_pending(&self) -> bool {
        match self.leaving {
            // While LeaveGroup is in flight, commits wait. Afterwards the consumer is outside the
            // group, and sends them without a member id.
            Some(Leaving::Sent(_)) => true,
            Some(Leaving::Wanted { join, .. }) => self.is_joining() || join.is_due(),
            // A cooperative member keeps its partitions while it rejoins, so its commits wait and
            // are then sent in the new generation.
            None => {
                self.is_member()
                    && match self.state {
                        State::Stable => false,
                        // The member has to rejoin and its generation may be stale, so commits
                        // normally wait for the new generation. While partitions are being revoked,
                        // commits are sent at once instead: JoinGroup waits for those commits, so
                        // holding them back would deadlock.
                        State::Unjoined => !self.ownership.is_handing_over(),
                        State::Joining(_) | State::Assigning(..) | State::Syncing(..) => true,
                    }
            }
        }
    }

    /// The broker accepts the old generation until all members have joined, which a busy or crashed
    /// one can delay for minutes.
    fn interim_identity(&self) -> Option<Identity> {
        let is_waiting = matches!(self.state, State::Joining(id) if self.waiting_join == Some(id));
        (is_waiting && self.leaving.is_none()).then(|| self.current_identity())
    }

    fn interim_commit_failed(&mut self) {
        self.waiting_join = None;
    }

    fn rejoin_to_commit(&mut self, now: Instant) -> bool {
        let can_resume = self.unfinished_join.is_some();
        match &mut self.leaving {
            Some(Leaving::Wanted { join, .. }) if can_resume => join.resume(now),
            _ => false,
        }
    }

    fn is_rejoining(&self) -> bool {
        !matches!(self.state, State::Stable)
    }

    fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// As in Java, a generation counts only once its assignment has arrived. The coordinator has
    /// not stored it before that, so the next coordinator can use the number again, and would then
    /// accept a transaction's offsets for partitions that the member has lost meanwhile.
    fn id_and_generation(&self) -> (Arc<str>, i32) {
        match &self.synced {
            Some(synced) => (Arc::clone(&synced.member_id), synced.generation),
            None => ("".into(), -1),
        }
    }

    /// The partitions that a generation's own assignment revokes reach other members only in the
    /// next one (KIP-429), so they do not count.
    fn revoked_before_generation(&self) -> Option<Instant> {
        self.synced.as_ref()?.revoked_at
    }

    /// Rejoins the group if the new metadata changes which topics match the subscription pattern
    /// or, if this member is the group leader, the partitions of any member's topics.
    fn cluster_changed(&mut self, context: &mut Context<'_>) {
        let exclude_internal = context.config.exclude_internal_topics;
        let Some(topics) = &mut self.topics else {
            return;
        };
        if topics.match_pattern(context.cluster, exclude_internal) {
            self.is_watch_stale = true;
            self.want_rejoin("the topics matching the pattern changed");
        }
        if self.leader.sees_change(context.cluster) {
            self.want_rejoin("partitions of the group's topics changed");
        }
    }

    fn computed(&mut self, id: JobId, result: Result<Assignments, AssignError>) {
        self.leader.computed(id, result);
    }

    fn abandon_membership(&mut self, context: &mut Context<'_>) {
        if self.topics.is_none() {
            self.finish_leaving(context);
        } else {
            self.forget_generation(context);
        }
    }

    fn leave_request(&self, reason: &'static str, config: &GroupConfig) -> Option<Request> {
        let leaves = !self.member_id.is_empty() && config.instance_id.is_none();
        leaves.then(|| Request::LeaveGroup {
            member_id: Arc::clone(&self.member_id),
            reason,
        })
    }

    fn act(&mut self, context: &mut Context<'_>) {
        self.ownership.act(context);
        self.check_poll_interval(context);
        if self.leaving.is_some() {
            self.leave(context);
            return;
        }
        if self.topics.is_none() || self.is_late {
            return;
        }
        self.check_coverage(context);
        if matches!(self.state, State::Unjoined | State::Stable) && self.rejoin.is_some() {
            self.join(context);
        }
        self.assign(context);
        self.beat(context);
    }

    fn due(&self, context: &Context<'_>) -> Option<Instant> {
        if self.topics.is_none() && self.leaving.is_none() {
            return self.ownership.due(context);
        }
        let has_coordinator = context.coordinator.is_some();
        let retry = self.rejoin.as_ref().and(self.retry.at(context.now));
        let assigning = match self.state {
            State::Assigning(_, until) if has_coordinator && !self.leader.is_computing() => {
                Some(until)
            }
            _ => None,
        };
        let beats = self.heartbeat_connection().is_some();
        let heartbeat = beats.then(|| self.heartbeat.due(has_coordinator)).flatten();
        let poll = self.poll_due(context);
        let leave = match self.leaving {
            Some(Leaving::Wanted { join, .. }) if self.is_joining() || join.is_due() => {
                Some(join.next_timer(context.now))
            }
            Some(Leaving::Wanted { until, .. }) if !has_coordinator => Some(until),
            Some(Leaving::Sent(ref leave)) => leave.due(),
            _ => None,
        };
        let leave = leave.filter(|until| *until > context.now);
        [
            self.ownership.due(context),
            retry,
            self.listing_due(context),
            assigning,
            heartbeat,
            poll,
            leave,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn awaits(&self, id: RequestId) -> bool {
        let sent = match self.state {
            State::Joining(sent) | State::Syncing(sent, _) => sent == id,
            State::Unjoined | State::Assigning(..) | State::Stable => false,
        };
        sent || self.heartbeat.awaits(id)
            || self.restart.awaits(id)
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
        if self.restart.awaits(id) {
            self.described(response, context);
            return;
        }
        if self.heartbeat.awaits(id) && self.heartbeat.connection() == Some(Connection::Spare) {
            self.handle_spare_heartbeat(&response, context);
            return;
        }
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                self.handle_no_response(id, context);
                if let WireError::UnsupportedVersion {
                    api: ApiKey::JoinGroup,
                    ..
                } = error
                {
                    let group = context.group();
                    let source = error;
                    context.fail(match context.config.instance_id {
                        Some(_) => GroupError::StaticMembershipUnsupported { group, source },
                        None => GroupError::Unsupported { group, source },
                    });
                } else {
                    context.lose_coordinator("a request got no response", Some(error));
                }
                return;
            }
        };
        match response {
            Response::JoinGroup(Ok(joined)) => self.joined(joined, context),
            Response::JoinGroup(Err((error, member_id))) => {
                self.state = State::Unjoined;
                self.handle_join_error(error, member_id, context);
            }
            Response::SyncGroup(Ok(assignment)) => self.synced(assignment, context),
            Response::SyncGroup(Err(error)) => {
                self.state = State::Unjoined;
                self.want_rejoin("SyncGroup was rejected");
                self.handle_group_error(error, String::new(), context);
            }
            Response::Done(error) => self.handle_heartbeat(error, context),
            _ => {}
        }
    }

    fn handle_group_error(&mut self, error: ErrorCode, _: String, context: &mut Context<'_>) {
        match error {
            ErrorCode::NONE => {}
            ErrorCode::REBALANCE_IN_PROGRESS => {
                self.want_rejoin("the group is rebalancing");
                if !matches!(self.state, State::Stable) {
                    self.retry.ended(context);
                }
            }
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION => {
                if error == ErrorCode::UNKNOWN_MEMBER_ID {
                    self.member_id = "".into();
                }
                context.log(Note::Fenced(error));
                self.want_rejoin("the member was removed from the group");
                self.forget_generation(context);
                // After a removal from the group, the member rejoins at once. If it is removed
                // again before a join succeeds, it backs off first.
                self.retry.ended(context);
            }
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                context.lose_coordinator("the broker is not the coordinator", None);
                if !matches!(self.state, State::Stable) {
                    self.retry.ended(context);
                }
            }
            ErrorCode::FENCED_INSTANCE_ID => {
                context.fail(GroupError::Fenced {
                    group: context.group(),
                    instance_id: context.config.instance_id.clone(),
                });
            }
            error if error.is_retried() => self.retry.failed(context),
            error => {
                self.retry.rejected(context);
                context.reject(rejection_error(context, error));
            }
        }
    }
}
