//! Leaves a classic group after `unsubscribe` or `close`.
//!
//! A cooperative member may have offsets to commit while a rebalance is in progress (KIP-429). The
//! broker accepts the old generation until all members have joined, then nothing until the leader
//! has sent the assignment, and then only the new generation. The member therefore finishes the
//! rebalance if it must. Committing afterwards is safe, because its JoinGroup request lists the
//! partitions as owned, so they are not reassigned before it leaves.
//!
//! This module also decides whether a static member sends LeaveGroup.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::super::context::Context;
use super::super::leave::Leave;
use super::{Classic, LastAssignment, Leaving, Restart, State};
use crate::model::{LeaveOption, Request};

/// The end of a close's timeout that is kept for LeaveGroup, without which the group waits for the
/// session to expire.
const LEAVE_RESERVE: Duration = Duration::from_secs(1);

/// How a leaving member treats the rebalance that it is in.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastJoin {
    step: Step,
    /// At this time the member abandons the rebalance for good.
    until: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// From this time on, a commit does not wait for the JoinGroup response. The group is probably
    /// waiting for a dead or busy member, and so still accepts the old generation.
    Interruptible(Instant),
    /// The broker has rejected a commit because the rebalance has moved on, so the member must send
    /// JoinGroup again.
    Due,
    Resumed,
}

impl LastJoin {
    pub(super) const fn is_due(self) -> bool {
        matches!(self.step, Step::Due)
    }

    /// Returns false if no time is left to join again.
    pub(super) fn resume(&mut self, now: Instant) -> bool {
        let has_time = now < self.until;
        if has_time {
            self.step = Step::Due;
        }
        has_time
    }

    pub(super) fn next_timer(self, now: Instant) -> Instant {
        match self.step {
            Step::Interruptible(at) if at > now => at,
            _ => self.until,
        }
    }
}

impl Classic {
    /// Sets the limits for a member that begins to leave.
    pub(super) fn last_join(&self, context: &Context<'_>) -> LastJoin {
        let timeout = context.closes_at.map(|at| at.duration_since(context.now));
        // Two heartbeat intervals are enough for the other members to learn of the rebalance and
        // join.
        let brief = if self.awaits_member_id(context) {
            context.config.request_timeout
        } else {
            2 * self.heartbeat.interval()
        };
        let brief = timeout.map_or(brief, |timeout| brief.min(timeout / 2));
        let longest = match timeout {
            // The member owned no partitions when it joined, so the new generation would save no
            // commit.
            _ if self.unfinished_join.is_none() => brief,
            Some(timeout) => timeout.saturating_sub(LEAVE_RESERVE),
            None => context.config.api_timeout,
        };
        LastJoin {
            step: Step::Interruptible(context.now + brief),
            until: context.now + longest.max(brief),
        }
    }

    /// Repeats the unfinished JoinGroup request, to which the coordinator responds with the current
    /// generation.
    fn resume_join(&mut self, is_wanted: bool, context: &mut Context<'_>) {
        let is_pending = match self.unfinished_join.clone() {
            Some(protocols) if is_wanted && matches!(self.state, State::Unjoined) => {
                let reason = "the member must commit before it leaves";
                !self.send_join(protocols, reason.into(), context)
            }
            _ => false,
        };
        if let Some(Leaving::Wanted { join, .. }) = &mut self.leaving
            && !is_pending
        {
            join.step = Step::Resumed;
        }
    }

    pub(super) fn leave(&mut self, context: &mut Context<'_>) {
        if let Some(Leaving::Sent(leave)) = &mut self.leaving
            && leave.retry(context).is_ready()
        {
            self.finish_leaving(context);
        }
        let Some(Leaving::Wanted {
            option,
            until,
            join,
        }) = self.leaving
        else {
            return;
        };
        let is_busy = self.ownership.is_handing_over() || !context.may_leave;
        let has_time = context.now < join.until;
        if join.is_due() {
            self.resume_join(is_busy && has_time, context);
        }
        if self.is_joining() {
            let is_interrupted = matches!(self.state, State::Joining(_))
                && !context.may_leave
                && matches!(join.step, Step::Interruptible(at) if at <= context.now);
            if (is_busy || self.awaits_member_id(context)) && has_time && !is_interrupted {
                self.assign(context);
                self.beat(context);
                return;
            }
            self.abandon_join(context);
        }
        if is_busy {
            self.beat(context);
            return;
        }
        let is_static = context.config.instance_id.is_some();
        let stays = match option {
            LeaveOption::Default => is_static,
            LeaveOption::LeaveGroup => false,
            LeaveOption::RemainInGroup => true,
        };
        // If no coordinator has been found for a whole session timeout, the member's session has
        // expired and LeaveGroup is unnecessary.
        let is_forgotten = context.coordinator.is_none() && until <= context.now;
        if stays || self.member_id.is_empty() || is_forgotten {
            self.finish_leaving(context);
            return;
        }
        let request = Request::LeaveGroup {
            member_id: Arc::clone(&self.member_id),
            reason: "the consumer unsubscribed or was closed",
        };
        if let Some(leave) = Leave::send(request, until, context) {
            self.leaving = Some(Leaving::Sent(leave));
            self.heartbeat.end();
        } else {
            self.beat(context);
        }
    }

    /// Whether this is a dynamic member that has no member id yet, and gets one from its JoinGroup
    /// response (KIP-394). If such a member is closed during the join, it waits for that id in
    /// order to send LeaveGroup. The coordinator would otherwise delay the group's next rebalance,
    /// waiting for the new id to join.
    pub(super) fn awaits_member_id(&self, context: &Context<'_>) -> bool {
        self.member_id.is_empty() && context.config.instance_id.is_none()
    }

    /// Whether the member is between its JoinGroup request and the SyncGroup response.
    pub(super) const fn is_joining(&self) -> bool {
        match self.state {
            State::Joining(_) | State::Assigning(..) | State::Syncing(..) => true,
            State::Unjoined | State::Stable => false,
        }
    }

    /// Abandons the JoinGroup or SyncGroup request in flight by closing the connection to the
    /// coordinator. The connection would otherwise stay blocked until all members have joined or
    /// the leader has sent the assignment.
    pub(super) fn abandon_join(&mut self, context: &mut Context<'_>) {
        context.lose_coordinator("JoinGroup was abandoned to leave the group", None);
        self.state = State::Unjoined;
    }

    pub(super) fn finish_leaving(&mut self, context: &mut Context<'_>) {
        self.leaving = None;
        self.rejoin = None;
        self.member_id = "".into();
        self.assigned = LastAssignment::default();
        self.restart = Restart::NEW;
        self.forget_generation(context);
    }
}
