//! One event through all parts of the machine: what each finds out concerns the others.

use kafka_protocol::messages::ApiKey;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

use super::auto_commit::AutoCommit;
use super::commits::{self, Commits, Ended, Who};
use super::context::Context;
use super::finder::Finder;
use super::health::{Activity, Health};
use super::membership::{FAILED, Membership};
use super::offsets::CommittedOffsets;
use crate::error::GroupError;
use crate::model::{Answer, AskId, Connection, Effect, Identity};

/// The parts of the machine while it handles an event.
pub(super) struct Parts<'a> {
    pub(super) finder: &'a mut Finder,
    pub(super) member: &'a mut dyn Membership,
    pub(super) commits: &'a mut Commits,
    pub(super) committed: &'a mut CommittedOffsets,
    pub(super) health: &'a mut Health,
    pub(super) has_failed: &'a mut bool,
    pub(super) auto_commit: &'a mut Option<AutoCommit>,
    pub(super) ended: &'a mut Vec<Ended>,
}

impl Parts<'_> {
    pub(super) fn answered(
        &mut self,
        id: AskId,
        answer: Result<Answer, WireError>,
        context: &mut Context<'_>,
    ) {
        self.observe(id, &answer, context);
        if self.finder.awaits(id) {
            if let Err(error) = self.finder.answered(answer, context) {
                self.commits.fail_all(&error, self.ended);
                self.committed.fail_all(&error, context);
                if self.member.is_subscribed() {
                    context.reject(error);
                }
            }
            context.coordinator = self.finder.known().cloned();
            return;
        }
        let is_answer = answer.is_ok();
        if self.member.awaits(id) {
            self.member.answered(id, answer, context);
        } else if self.commits.awaits(id) {
            let failed = answer.as_ref().err().cloned();
            let identity = self.identity(context);
            let learned = self
                .commits
                .answered(answer, identity.as_ref(), self.ended, context);
            self.learn(learned, failed, context);
            self.member.seat().inspect(context);
        } else if self.committed.awaits(id) {
            let failed = answer.as_ref().err().cloned();
            let identity = self.identity(context).filter(|identity| identity.by_epoch);
            let learned = self.committed.answered(answer, identity.as_ref(), context);
            self.learn(learned, failed, context);
        }
        // one that says that it is not the coordinator is none, as often as it says so
        if is_answer && context.verdict.lost.is_none() {
            self.finder.works();
        }
    }

    /// Counts the outcome of a request for or against the activities that waited for it.
    fn observe(
        &mut self,
        id: AskId,
        answer: &Result<Answer, WireError>,
        context: &mut Context<'_>,
    ) {
        let Some(sent) = context.requests.end(id) else {
            return;
        };
        if self.member.awaits(id) {
            self.health.observe_session(&sent, answer);
        }
        // Only JoinGroup and SyncGroup show whether a rebalance makes progress.
        let is_heartbeat_response = sent.api == ApiKey::Heartbeat && answer.is_ok();
        if sent.connection == Connection::Spare
            || (is_heartbeat_response && self.member.is_rejoining())
        {
            return;
        }
        let finds = sent.api == ApiKey::FindCoordinator;
        // Another broker may find the coordinator. If none has ever responded, the metadata actor reports why.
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
                self.health.observe(activity, &sent, answer, context);
                if is_decisive {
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
        let seat = self.member.seat();
        let is_outside = self.member.identity(context).is_err();
        let waits_for_listener = is_outside && (seat.is_handing_over() || seat.is_announcing());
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
            // else they are another's only when the member has left, for which commits are waited for
            let let_go = self.member.seat_mut().take_let_go();
            let cause = self.health.cause(Activity::Commit);
            self.commits.let_go(&let_go, cause, self.ended, context);
        }
        let identity = !self.member.will_know_who();
        let identity = identity.then(|| self.member.identity(context));
        self.commits.act(identity, self.ended, context);
    }

    /// Ends the handovers that only waited for commits. Returns whether there was one.
    fn release(&mut self, context: &mut Context<'_>) -> bool {
        let is_committing = |partitions: &_| self.commits.concerns(partitions);
        self.member.seat_mut().release(is_committing, context)
    }

    fn identity(&self, context: &Context<'_>) -> Option<Identity> {
        self.member.identity(context).ok().flatten()
    }

    /// What the answer to a commit or a lookup says about coordinator and membership.
    fn learn(&mut self, error: ErrorCode, failed: Option<WireError>, context: &mut Context<'_>) {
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
                self.member.in_trouble(error, String::new(), context);
            }
            _ => {}
        }
    }

    /// Does all that can be done now.
    pub(super) fn settle(&mut self, context: &mut Context<'_>) {
        let cause = |activity| self.health.cause(activity).or(self.finder.last_error());
        self.commits
            .expire(cause(Activity::Commit), self.ended, context);
        self.committed.expire(cause(Activity::Lookup), context);
        loop {
            self.judge(context);
            self.report_failures(context);
            self.release(context);
            // Commits go first: a JoinGroup request would hold them up for a whole rebalance.
            self.send_commits(context);
            if *self.has_failed {
                self.member.seat_mut().act(context);
            } else {
                self.member.act(context);
            }
            self.judge(context);
            self.send_commits(context);
            let by_epoch = self.identity(context).filter(|identity| identity.by_epoch);
            self.committed.act(by_epoch, context);
            if !self.release(context) && self.ended.is_empty() {
                break;
            }
            for ended in std::mem::take(self.ended) {
                if ended.who == Who::Handover {
                    self.member.seat_mut().committed(context);
                }
                if ended.who == Who::Interval
                    && let Some(auto_commit) = self.auto_commit
                {
                    if ended.outcome.error().is_none() && self.commits.is_idle() {
                        // also when there was nothing left to commit
                        self.health.clear(Activity::Commit, context);
                    }
                    let passes = ended.outcome.error().is_some_and(GroupError::is_retriable);
                    let retry = passes.then(|| self.commits.retry_at(context.now)).flatten();
                    if auto_commit.ended(retry) && context.closes_at.is_none() {
                        context.push(Effect::Collect(None));
                    }
                }
                commits::tell(ended, context);
            }
            context.may_leave = self.commits.is_idle();
        }
        if self.wants_coordinator() {
            self.finder.act(context);
        }
        self.report_failures(context);
    }

    /// The application begins anew, or wants nothing of the group any more.
    pub(super) fn recover(&mut self, context: &mut Context<'_>) {
        self.health.clear(Activity::Membership, context);
        self.health.clear(Activity::Lookup, context);
        if std::mem::take(self.has_failed) {
            context.push(Effect::Recovered);
        }
    }

    /// What has been found out about coordinator and membership.
    fn judge(&mut self, context: &mut Context<'_>) {
        if let Some((why, error)) = context.verdict.lost.take() {
            self.finder.lost(why, error, context);
        }
        if let Some(error) = context.verdict.rejected.take() {
            self.health.report(Activity::Membership, error, context);
        }
        if let Some(error) = context.verdict.fatal.take() {
            // Otherwise the group waits for this member until its session expires. A fenced one has been replaced.
            if !matches!(error, GroupError::Fenced { .. })
                && let Some(leave) = self.member.leave_request(FAILED, context.config)
            {
                context.ask(leave);
            }
            // whoever wants nothing more of the group does not mind
            if self.member.is_subscribed() {
                *self.has_failed = true;
                context.push(Effect::Fail(error));
            }
            self.member.give_up(context);
        }
    }

    fn wants_coordinator(&self) -> bool {
        (self.member.wants_coordinator() && !*self.has_failed)
            || self.commits.wants_coordinator()
            || self.committed.wants_coordinator()
    }
}
