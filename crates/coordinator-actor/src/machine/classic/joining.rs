//! The steps of a classic rebalance: JoinGroup, SyncGroup and applying the assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_types::{ErrorCode, TopicPartition};

use super::super::context::Context;
use super::super::finder::rejection_error;
use super::super::membership::Membership;
use super::leader::Computation;
use super::topics::Topics;
use super::{Classic, Protocols, Restart, State, Synced};
use crate::assign::{AssignError, Assignment, Assignor, RebalanceProtocol, Subscription, verified};
use crate::error::GroupError;
use crate::model::{Effect, JoinGroup, Joined, Note, Request, SyncGroup};

/// The JoinGroup timeout exceeds `max.poll.interval.ms` by this margin, because the response waits
/// until all members have joined.
const JOIN_MARGIN: Duration = Duration::from_secs(5);

/// A coordinator that has loaded a migrated group replaces each member's timeout with
/// `group.consumer.session.timeout.ms`. This is the default of that setting, and of its minimum.
const RELOADED_SESSION: Duration = Duration::from_secs(45);

/// A cluster may have no topics but the named ones, and nothing else shows that the list has
/// arrived.
const LISTING_WAIT: Duration = Duration::from_secs(1);

impl Classic {
    pub(super) fn join(&mut self, context: &mut Context<'_>) {
        let revoked = match self.rebalances {
            RebalanceProtocol::Eager => self.ownership.owned().iter().cloned().collect(),
            RebalanceProtocol::Cooperative => self.unsubscribed(),
        };
        self.ownership.revoke(revoked, false, context);
        let is_busy = self.ownership.is_handing_over() || self.ownership.is_announcing();
        if is_busy || !self.retry.is_due(context.now) || self.listing_due(context).is_some() {
            return;
        }
        if self.describe_before_joining(context) {
            return;
        }
        let protocols = match self.protocols(context) {
            Ok(protocols) => protocols,
            Err(error) => {
                context.fail(unwritable(context, &error));
                return;
            }
        };
        let claims = (!self.ownership.owned().is_empty()).then(|| protocols.clone());
        if self.send_join(protocols, self.rejoin.clone().unwrap_or_default(), context) {
            if let Some(reason) = &self.rejoin
                && self.is_member()
            {
                context.log(Note::Rejoins(Arc::clone(reason)));
            }
            self.rejoin = None;
            self.restart.rejoins();
            self.unfinished_join = claims;
        }
    }

    /// Makes a member that has lost its partitions in a migrated group join as a new one. Such a
    /// group accepts offsets from a member's earlier epochs (KIP-1251). Under the same id, an open
    /// transaction could commit records that the member then reads again.
    fn rejoin_with_new_id(&mut self, context: &mut Context<'_>) {
        let reason = "the member lost its partitions";
        if let Some(leave) = self.leave_request(reason, context.config) {
            context.send(leave);
        }
        self.member_id = "".into();
        self.lost_as = None;
        // A static member replaces its old id as after a restart, and gets the stored assignment.
        self.restart = Restart::NEW;
        self.state = State::Unjoined;
        self.want_rejoin(reason);
    }

    /// Sends JoinGroup. Returns false if the coordinator is unknown.
    pub(super) fn send_join(
        &mut self,
        protocols: Protocols,
        reason: Arc<str>,
        context: &mut Context<'_>,
    ) -> bool {
        let request = Request::JoinGroup(JoinGroup {
            member_id: Arc::clone(&self.member_id),
            session_timeout: self.session_timeout,
            rebalance_timeout: context.config.max_poll_interval,
            protocols,
            reason,
        });
        let max_wait = context.config.max_poll_interval.saturating_add(JOIN_MARGIN);
        let limit = context.config.request_timeout.max(max_wait);
        let Some(id) = context.send_within(request, limit) else {
            return false;
        };
        if self.ownership.owned().is_empty() {
            self.heartbeat.end();
        } else {
            self.heartbeat.abandon();
        }
        self.resign();
        self.state = State::Joining(id);
        true
    }

    /// The owned partitions of topics that are no longer subscribed.
    fn unsubscribed(&self) -> Vec<TopicPartition> {
        let topics = self.topics.as_ref();
        let is_read = |name: &&TopicPartition| {
            topics.is_some_and(|topics| topics.names().contains(name.topic()))
        };
        let owned = self.ownership.owned().iter();
        owned.filter(|name| !is_read(name)).cloned().collect()
    }

    fn protocols(&self, context: &Context<'_>) -> Result<Protocols, AssignError> {
        let topics = self.topics.iter().flat_map(Topics::names);
        let topics: Vec<Arc<str>> = topics.cloned().collect();
        let assigned = &self.assigned;
        let metadata = |used: &Arc<dyn Assignor>| {
            let mut subscription = Subscription::new(topics.iter().cloned());
            // Of the configured assignors, only the one that the group used in the last rebalance
            // gets this member's previous assignment for its user data. The others get an empty
            // assignment.
            let (owned, generation) = if used.name() == &*assigned.assignor {
                (&assigned.partitions[..], assigned.generation)
            } else {
                (&[][..], None)
            };
            let generation = generation.unwrap_or(-1);
            subscription.user_data = verified::user_data(&**used, owned, generation, &topics)?;
            subscription.owned_partitions = self.ownership.owned().iter().cloned().collect();
            subscription.generation_id = assigned.generation;
            subscription.rack_id = context.config.rack.as_deref().map(str::to_owned);
            subscription.encode(Subscription::VERSION)
        };
        let assignors = self.assignors.iter();
        assignors
            .map(|used| Ok((used.name().into(), metadata(used)?)))
            .collect()
    }

    pub(super) fn handle_join_error(
        &mut self,
        error: ErrorCode,
        member_id: Arc<str>,
        context: &mut Context<'_>,
    ) {
        self.want_rejoin("JoinGroup was rejected");
        if error == ErrorCode::MEMBER_ID_REQUIRED {
            if !self.member_id.is_empty() || member_id.is_empty() {
                // The broker returned MEMBER_ID_REQUIRED although the request had a member id, or
                // the response has no id to use. Neither should happen, and the backoff prevents a
                // tight JoinGroup loop with such a broker.
                self.retry.failed(context);
            }
            // The member joins again with the id from the response, normally without a backoff
            // (KIP-394).
            self.member_id = member_id;
            return;
        }
        self.handle_group_error(error, String::new(), context);
    }

    pub(super) fn joined(&mut self, joined: Joined, context: &mut Context<'_>) {
        let known = self
            .assignors
            .iter()
            .any(|used| *used.name() == *joined.protocol);
        if joined.generation < 0 {
            self.state = State::Unjoined;
            self.want_rejoin("the coordinator returned no generation");
            self.retry.failed(context);
            return;
        }
        if !known {
            self.member_id = joined.member_id;
            self.start_over(
                rejection_error(context, ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
                context,
            );
            return;
        }
        self.member_id = Arc::clone(&joined.member_id);
        if self.may_have_missed(&joined, context) {
            context.log(Note::RejoinedTooLate);
            self.want_rejoin("the member rejoined too late");
            self.forget_generation(context);
            return;
        }
        // The member has first joined under its old id, so that a successor would have fenced it.
        if joined.is_migrated && self.lost_as.as_ref() == Some(&self.member_id) {
            self.rejoin_with_new_id(context);
            return;
        }
        self.generation = joined.generation;
        self.heartbeat.begin(context.now);
        self.resign();
        if joined.is_leader {
            self.leader
                .set_members(&joined, self.topics.as_ref().map(|topics| topics.names()));
            self.is_watch_stale = true;
        }
        let max_wait = self.session_timeout.min(context.config.max_poll_interval) / 2;
        self.state = State::Assigning(joined, context.now + max_wait);
        self.assign(context);
    }

    /// Whether the group may have completed a rebalance before this one without the member, which
    /// kept its partitions meanwhile.
    fn may_have_missed(&self, joined: &Joined, context: &Context<'_>) -> bool {
        let has_claims = self.unfinished_join.is_some();
        if !has_claims {
            return false;
        }
        let Some(synced) = &self.synced else {
            return false;
        };
        // The group waits for a member until its rebalance timeout or its session ends.
        let since = |time: Instant| context.now.saturating_duration_since(time);
        let has_timed_out = since(synced.stable_at) >= context.config.max_poll_interval;
        let renewed = context.session_renewed.unwrap_or(synced.stable_at);
        let has_expired = since(renewed) >= self.session_timeout.min(RELOADED_SESSION);
        // Every kind of group rejects the id of a static member whose session has expired.
        let is_dynamic = context.config.instance_id.is_none();
        let is_late = has_timed_out || (has_expired && is_dynamic);
        if joined.is_migrated {
            // Its epochs do not show whether such a group has removed and readmitted the member.
            // Automatic commits protect no transaction, so a needless loss would only add repeats.
            return is_late && context.config.auto_commit.is_none();
        }
        // A new coordinator can reuse a generation that had no assignment yet, and complete it
        // without a static member.
        let last = match is_dynamic {
            true => self.generation,
            false => synced.generation,
        };
        let has_skipped = joined.generation > last.saturating_add(1);
        is_late && has_skipped
    }

    /// Reports an invalid JoinGroup or SyncGroup result, such as an unknown assignor or an
    /// undecodable assignment, and rejoins after a backoff. Rejoining can help, because the next
    /// generation may have another leader.
    fn start_over(&mut self, error: GroupError, context: &mut Context<'_>) {
        self.forget_generation(context);
        self.want_rejoin("the result of the rebalance was invalid");
        self.retry.rejected(context);
        context.reject(error);
    }

    /// Starts to compute the assignment once the leader has the metadata of the group's topics. For
    /// any other member, the computation ends at once with no assignments.
    fn compute(&mut self, context: &mut Context<'_>) {
        let (State::Assigning(joined, until), Computation::NotStarted) =
            (&self.state, &self.leader.computation)
        else {
            return;
        };
        // A static group leader that restarts skips computing the assignment (KIP-814), but still
        // waits for the metadata of the group's topics. If that metadata arrived after SyncGroup,
        // the leader would mistake it for a change of partitions and start a needless rebalance.
        if joined.is_leader {
            if !self.leader.knows_enough(context.cluster) && context.now < *until {
                return;
            }
            // Partitions that are added while the job runs thus cause another rebalance.
            self.leader.remember(context.cluster);
        }
        let job = self
            .assignors
            .iter()
            .find(|used| joined.computes() && *used.name() == *joined.protocol)
            .map(|assignor| self.leader.job(assignor, self.rebalances, context.cluster));
        self.leader.computation = match job {
            None => Computation::Ended(Ok(Vec::new())),
            Some(job) if job.is_brief() => Computation::Ended(job.run()),
            Some(job) => {
                self.last_job.0 += 1;
                context.push(Effect::Compute(self.last_job, job));
                Computation::Running(self.last_job)
            }
        };
    }

    /// Sends SyncGroup. The leader first computes the assignment.
    pub(super) fn assign(&mut self, context: &mut Context<'_>) {
        if context.coordinator.is_none() {
            return;
        }
        self.compute(context);
        let State::Assigning(joined, _) = &self.state else {
            return;
        };
        let assignments = match self.leader.take_result() {
            None => return,
            Some(Ok(assignments)) => assignments,
            Some(Err(error)) => {
                self.state = State::Unjoined;
                context.fail(unwritable(context, &error));
                return;
            }
        };
        if joined.computes() {
            // The assignment is new, because this member has computed it.
            self.restart = Restart::Settled;
        }
        let request = Request::SyncGroup(SyncGroup {
            identity: self.current_identity(),
            protocol: Arc::clone(&joined.protocol),
            assignments,
        });
        let protocol = Arc::clone(&joined.protocol);
        if let Some(id) = context.send(request) {
            self.assigned.assignor = protocol;
            self.state = State::Syncing(id, context.now);
        }
    }

    pub(super) fn synced(&mut self, assignment: Bytes, context: &mut Context<'_>) {
        let State::Syncing(_, sent_at) = self.state else {
            return;
        };
        let assigned: BTreeSet<_> = match Assignment::decode(&assignment) {
            Ok(assignment) => {
                let partitions = assignment.partitions.into_iter();
                partitions.filter(|name| name.partition() >= 0).collect()
            }
            Err(error) => {
                self.start_over(unwritable(context, &error), context);
                return;
            }
        };
        self.retry.succeeded();
        self.lost_as = None;
        self.state = State::Stable;
        self.synced = Some(Synced {
            member_id: Arc::clone(&self.member_id),
            generation: self.generation,
            revoked_at: self.ownership.revoked_at(),
            stable_at: sent_at,
        });
        self.unfinished_join = None;
        context.log(Note::Joined {
            generation: self.generation,
            member_id: Arc::clone(&self.member_id),
        });
        let Some(topics) = &self.topics else {
            // The application has unsubscribed and the member is about to leave, so it ignores the
            // assignment in the SyncGroup response.
            return;
        };
        if self.restart.rejects(&assigned, topics.names()) {
            // The generation makes the next JoinGroup request differ from the last. The coordinator
            // would otherwise return the same assignment to a follower again, without a rebalance.
            self.assigned.generation = Some(self.generation);
            self.assigned.partitions = assigned.into_iter().collect();
            self.want_rejoin("the static member's assignment may be for other topics");
            return;
        }
        let foreign: Vec<_> = assigned
            .iter()
            .filter(|name| !topics.names().contains(name.topic()))
            .cloned()
            .collect();
        if !foreign.is_empty() {
            // The assignment has topics that are not subscribed, because the subscription changed
            // during the rebalance. The member rejoins.
            context.log(Note::AssignmentOfOthers(foreign));
            self.want_rejoin("the assignment has topics that are not subscribed to");
            return;
        }
        self.assigned.generation = Some(self.generation);
        self.assigned.partitions = assigned.iter().cloned().collect();
        let owned = self.ownership.owned();
        let gone: Vec<_> = owned.difference(&assigned).cloned().collect();
        let new: Vec<_> = assigned.difference(owned).cloned().collect();
        if !gone.is_empty() {
            // The member rejoins after revoking, because the revoked partitions can be assigned to
            // other members only in the next generation (KIP-429).
            self.ownership.revoke(gone, false, context);
            self.want_rejoin("partitions were revoked");
        }
        self.ownership.assign(new, context);
        if self.rebalances == RebalanceProtocol::Cooperative {
            self.heartbeat.expect_follow_up(context.now);
        }
    }

    /// The end of the wait for a pattern's topics, while that wait lasts. A static member that
    /// joined before it knew them would change its subscription, and so cause a rebalance at each
    /// restart. A member with named topics beside the pattern would begin on those, only to drain
    /// them for a second rebalance.
    pub(super) fn listing_due(&self, context: &Context<'_>) -> Option<Instant> {
        let is_first = self.assigned.generation.is_none();
        if !is_first {
            return None;
        }
        let began = self.lists_since?;
        let topics = self.topics.as_ref()?;
        let mut known = context.cluster.topics.keys();
        // The metadata of the topics that are named beside the pattern arrives before the list.
        let has_only_named = known.all(|name| topics.named().contains(name));
        let is_static = context.config.instance_id.is_some();
        let lacks_old_topics = context.cluster.topics.is_empty()
            || has_only_named && self.restart.had_other_topics(topics.names());
        let limit = if is_static && lacks_old_topics {
            self.session_timeout / 4
        } else if has_only_named && !topics.named().is_empty() {
            LISTING_WAIT
        } else {
            return None;
        };
        Some(began + limit).filter(|until| *until > context.now)
    }
}

fn unwritable(context: &Context<'_>, error: &AssignError) -> GroupError {
    GroupError::ConsumerProtocol {
        group: context.group(),
        source: error.clone(),
    }
}
