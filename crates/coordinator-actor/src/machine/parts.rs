//! Routes each input to the state machine's components (coordinator discovery, membership, commits,
//! offset lookups and failure reporting), and passes on what concerns several of them, such as a
//! lost coordinator.

use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::auto_commit::AutoCommit;
use super::commits::{self, Commits, EndedCommit, Requester};
use super::context::Context;
use super::finder::Finder;
use super::health::{Activity, Health};
use super::membership::{FAILED, Membership};
use super::offsets::CommittedOffsets;
use super::write_back::WriteBack;
use crate::commit::BoundOffsets;
use crate::error::GroupError;
use crate::model::{Connection, Effect, Identity, RequestId, Response};

/// Mutable borrows of the state machine's components, such as the membership and the commit queue,
/// for handling one input.
pub(super) struct Parts<'a> {
    pub(super) finder: &'a mut Finder,
    pub(super) member: &'a mut dyn Membership,
    pub(super) commits: &'a mut Commits,
    pub(super) committed: &'a mut CommittedOffsets,
    pub(super) write_back: &'a mut WriteBack,
    pub(super) health: &'a mut Health,
    pub(super) has_failed: &'a mut bool,
    pub(super) auto_commit: &'a mut Option<AutoCommit>,
    pub(super) ended: &'a mut Vec<EndedCommit>,
}

impl Parts<'_> {
    pub(super) fn handle_response(
        &mut self,
        id: RequestId,
        response: Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        self.observe(id, &response, context);
        if self.finder.awaits(id) {
            if let Err(error) = self.finder.handle_response(response, context) {
                self.commits.fail_all(&error, self.ended);
                self.committed.fail_all(&error, context);
                if self.member.is_subscribed() {
                    context.reject(error);
                }
            }
            context.coordinator = self.finder.known().cloned();
            return;
        }
        let has_response = response.is_ok();
        if self.member.awaits(id) {
            self.member.handle_response(id, response, context);
        } else if self.commits.awaits(id) {
            let failed = response.as_ref().err().cloned();
            let identity = self.identity(context);
            if self.commits.is_interim_failure(&response) {
                self.member.interim_commit_failed();
            }
            let rejoins = commits::is_between_generations(&response)
                && self.member.rejoin_to_commit(context.now);
            let code = self.commits.handle_response(
                response,
                identity.as_ref(),
                rejoins,
                self.ended,
                context,
            );
            self.apply_error(code, failed, context);
            self.member.ownership().inspect(context);
        } else if self.committed.awaits(id) {
            let failed = response.as_ref().err().cloned();
            let identity = self.identity(context).filter(|identity| identity.by_epoch);
            let code = self
                .committed
                .handle_response(response, identity.as_ref(), context);
            self.apply_error(code, failed, context);
        } else if self.write_back.awaits(id) {
            let failed = response.as_ref().err().cloned();
            let code = self.write_back.handle_response(id, response, context);
            // A renewal must not disturb the membership, whose own requests find the errors that
            // concern it.
            if code.is_retriable() {
                self.apply_error(code, failed, context);
            }
        }
        // A response from the coordinator resets the FindCoordinator backoff, unless it is an error
        // such as NOT_COORDINATOR. Otherwise a broker that keeps returning that error would be
        // rediscovered in a tight loop.
        if has_response && context.failures.lost.is_none() {
            self.finder.confirm_working();
        }
    }

    /// Records a request's success or failure for each kind of work (membership, offset lookup or
    /// commit) that waited for the request. These records decide when a failure that keeps
    /// recurring is reported to the application.
    fn observe(
        &mut self,
        id: RequestId,
        response: &Result<Response, WireError>,
        context: &mut Context<'_>,
    ) {
        let Some(sent) = context.requests.end(id) else {
            return;
        };
        if self.member.awaits(id) {
            self.health.observe_session(&sent, response);
        }
        // Heartbeat responses during a rebalance count as neither success nor failure of the
        // membership. A successful heartbeat would otherwise hide JoinGroup or SyncGroup requests
        // that keep failing.
        let is_heartbeat_response = sent.api == ApiKey::Heartbeat && response.is_ok();
        if sent.connection == Connection::Spare
            || (is_heartbeat_response && self.member.is_rejoining())
        {
            return;
        }
        let finds = sent.api == ApiKey::FindCoordinator;
        // Errors that an operator must fix, such as rejected credentials, are normally reported to
        // the application at once. For FindCoordinator this happens only after all brokers have
        // been tried, because another broker may still respond. If no broker has ever returned
        // metadata, the metadata actor reports the error instead.
        let is_decisive =
            !finds || (self.finder.has_tried_all() && !context.cluster.brokers.is_empty());
        for activity in Activity::ALL {
            let waited = match activity {
                _ if finds => self.is_pending(activity),
                Activity::Membership => self.member.awaits(id),
                Activity::Lookup => self.committed.awaits(id),
                Activity::Commit => self.commits.awaits(id),
            };
            if waited {
                self.health.observe(activity, &sent, response, context);
                // After a response, the recorded failure may be another broker's: a successful
                // JoinGroup keeps it, because the join is not complete yet.
                if is_decisive && response.is_err() {
                    self.health.escalate(activity, context.now);
                }
            }
        }
    }

    fn is_pending(&self, activity: Activity) -> bool {
        match activity {
            Activity::Membership => {
                self.member.is_subscribed() && self.member.wants_coordinator() && !*self.has_failed
            }
            Activity::Lookup => self.committed.wants_coordinator(),
            Activity::Commit => self.commits.wants_coordinator(),
        }
    }

    fn report_failures(&mut self, context: &mut Context<'_>) {
        if !self.is_pending(Activity::Membership) {
            self.health.clear(Activity::Membership, context);
        }
        let ownership = self.member.ownership();
        let is_outside = self.member.identity(context).is_err();
        let waits_for_listener =
            is_outside && (ownership.is_handing_over() || ownership.is_announcing());
        let is_background = |activity| match activity {
            Activity::Membership => !waits_for_listener,
            Activity::Lookup => {
                self.committed.has_positions() || (is_outside && !waits_for_listener)
            }
            Activity::Commit => self.auto_commit.is_some(),
        };
        self.health.act(is_background, context);
    }

    fn send_commits(&mut self, context: &mut Context<'_>) {
        if self.member.is_subscribed() {
            // Pending commits of revoked partitions are cancelled only while the member is
            // subscribed. After an unsubscribe they can safely continue: the partitions are
            // reassigned only when the member leaves, and it leaves only after its commits have
            // ended.
            let relinquished = self.member.ownership_mut().take_relinquished();
            self.write_back.cancel(&relinquished);
            let cause = self.health.cause(Activity::Commit);
            self.commits
                .cancel_partitions(&relinquished, cause, self.ended, context);
        }
        let deleted = self.member.ownership().deleted().collect();
        self.commits
            .drop_lost_with_topic(&deleted, self.ended, context);
        self.write_back.cancel(deleted);
        let (identity, connection) = match self.member.interim_identity() {
            Some(interim) => (Some(Ok(Some(interim))), Connection::Spare),
            None if self.member.is_identity_pending() => (None, Connection::Main),
            None => (Some(self.member.identity(context)), Connection::Main),
        };
        self.commits.act(identity, connection, self.ended, context);
    }

    pub(super) fn write_back(&mut self, offsets: BoundOffsets, context: &mut Context<'_>) {
        let identity = if self.member.is_identity_pending() {
            None
        } else {
            self.member.identity(context).ok()
        };
        self.write_back.write(offsets, identity, context);
    }

    /// Completes the pending revocations that were waiting only for commits that have now ended.
    /// Returns whether any revocation was completed.
    fn release(&mut self, context: &mut Context<'_>) -> bool {
        let is_committing = |partitions: &[_]| {
            partitions
                .iter()
                .any(|name| self.commits.has_manual_for(name))
        };
        self.member.ownership_mut().release(is_committing, context)
    }

    fn identity(&self, context: &Context<'_>) -> Option<Identity> {
        self.member.identity(context).ok().flatten()
    }

    /// Acts on the error code of an OffsetCommit or OffsetFetch response: rediscovers the
    /// coordinator, or passes a membership error to the group protocol.
    pub(super) fn apply_error(
        &mut self,
        error: ErrorCode,
        failed: Option<WireError>,
        context: &mut Context<'_>,
    ) {
        match error {
            ErrorCode::NETWORK_EXCEPTION => {
                context.lose_coordinator("a request got no response", failed);
            }
            ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                context.lose_coordinator("the broker is not the coordinator", None);
            }
            ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::FENCED_INSTANCE_ID
                if self.member.is_subscribed() =>
            {
                self.member
                    .handle_group_error(error, String::new(), context);
            }
            _ => {}
        }
    }

    /// Runs the state machine's components (membership, commits, offset lookups and coordinator
    /// discovery) until none can make further progress.
    pub(super) fn settle(&mut self, context: &mut Context<'_>) {
        let cause = |activity| self.health.cause(activity).or(self.finder.last_error());
        self.commits
            .expire(cause(Activity::Commit), self.ended, context);
        self.committed.expire(cause(Activity::Lookup), context);
        loop {
            self.apply_failures(context);
            self.report_failures(context);
            self.release(context);
            // Commits are sent before the membership's requests, because a JoinGroup request would
            // block the connection, and so the commits, for a whole rebalance.
            self.send_commits(context);
            if *self.has_failed {
                self.member.ownership_mut().act(context);
            } else {
                self.member.act(context);
            }
            self.apply_failures(context);
            self.send_commits(context);
            let by_epoch = self.identity(context).filter(|identity| identity.by_epoch);
            self.committed.act(by_epoch.clone(), self.commits, context);
            self.write_back
                .act(by_epoch, self.commits, self.ended, context);
            if !self.release(context) && self.ended.is_empty() {
                break;
            }
            for ended in std::mem::take(self.ended) {
                let Some(ended) = self.write_back.hold(ended) else {
                    continue;
                };
                if ended.requester == Requester::Handover {
                    self.member.ownership_mut().committed(context);
                }
                if ended.requester == Requester::Interval
                    && let Some(auto_commit) = self.auto_commit
                {
                    context.push(Effect::AutoCommitted(ended.outcome.clone()));
                    if ended.outcome.error().is_none() && self.commits.is_idle() {
                        // A periodic automatic commit that ends without an error shows that commits
                        // are no longer failing, even if it had no offsets to send. An earlier
                        // commit failure is then no longer reported to the application.
                        self.health.clear(Activity::Commit, context);
                    }
                    let is_retriable = ended.outcome.error().is_some_and(GroupError::is_retriable);
                    let retry = if is_retriable {
                        self.commits.retry_at(context.now)
                    } else {
                        None
                    };
                    if auto_commit.ended(retry) && context.closes_at.is_none() {
                        context.push(Effect::Collect(None));
                    }
                }
                commits::report_outcome(ended, context);
            }
            context.may_leave = self.commits.is_idle();
        }
        if self.wants_coordinator() {
            self.finder.act(context);
        }
        self.report_failures(context);
    }

    /// Clears the recorded membership and offset lookup failures, and any fatal error, when the
    /// application subscribes or unsubscribes.
    pub(super) fn recover(&mut self, context: &mut Context<'_>) {
        self.health.clear(Activity::Membership, context);
        self.health.clear(Activity::Lookup, context);
        if std::mem::take(self.has_failed) {
            context.push(Effect::Recovered);
        }
    }

    /// Acts on the loss of the coordinator, the broker's rejection of the member, or a fatal error,
    /// if a component has recorded any of them while handling the current input.
    fn apply_failures(&mut self, context: &mut Context<'_>) {
        if let Some((why, error)) = context.failures.lost.take() {
            self.finder.lost(why, error, context);
        }
        if let Some(error) = context.failures.rejected.take() {
            self.health.report(Activity::Membership, error, context);
        }
        if let Some(error) = context.failures.fatal.take() {
            // After a fatal error the member leaves the group, which would otherwise wait for the
            // member's session to expire. A fenced member does not leave, because another instance
            // has already replaced it.
            if !matches!(error, GroupError::Fenced { .. })
                && let Some(leave) = self.member.leave_request(FAILED, context.config)
            {
                context.send(leave);
            }
            // The fatal error is reported only while the application is subscribed, since it is
            // irrelevant after an unsubscribe.
            if self.member.is_subscribed() {
                *self.has_failed = true;
                context.push(Effect::Fail(error));
            }
            self.member.abandon_membership(context);
        }
    }

    fn wants_coordinator(&self) -> bool {
        (self.member.wants_coordinator() && !*self.has_failed)
            || self.commits.wants_coordinator()
            || self.committed.wants_coordinator()
            || !self.write_back.is_idle()
    }
}
