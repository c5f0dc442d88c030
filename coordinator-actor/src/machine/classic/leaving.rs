//! Leaves a classic group after `unsubscribe` or `close`.

use std::sync::Arc;

use super::super::context::Context;
use super::{Assigned, Classic, Leaving, State};
use crate::model::{LeaveOption, Request};

impl Classic {
    pub(super) fn leave(&mut self, context: &mut Context<'_>) {
        let Some(Leaving::Wanted {
            option,
            until,
            joins_until,
        }) = self.leaving
        else {
            return;
        };
        let is_busy = self.ownership.is_handing_over() || !context.may_leave;
        if self.is_joining() {
            if (is_busy || self.awaits_member_id(context)) && context.now < joins_until {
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
        // If no coordinator has been found for a whole session timeout, the member's session has expired and LeaveGroup
        // is unnecessary.
        let is_forgotten = context.coordinator.is_none() && until <= context.now;
        if stays || self.member_id.is_empty() || is_forgotten {
            self.finish_leaving(context);
            return;
        }
        if let Some(id) = context.send(Request::LeaveGroup {
            member_id: Arc::clone(&self.member_id),
            reason: "the consumer unsubscribed or was closed",
        }) {
            self.leaving = Some(Leaving::InFlight(id));
            self.heartbeat.end();
        } else {
            self.beat(context);
        }
    }

    /// Whether this is a dynamic member that has no member id yet, and gets one from its JoinGroup response (KIP-394).
    /// If such a member is closed during the join, it waits for that id in order to send LeaveGroup. The coordinator
    /// would otherwise delay the group's next rebalance, waiting for the new id to join.
    pub(super) fn awaits_member_id(&self, context: &Context<'_>) -> bool {
        self.member_id.is_empty() && context.config.instance_id.is_none()
    }

    /// Whether the member is between its JoinGroup request and the SyncGroup response.
    pub(super) const fn is_joining(&self) -> bool {
        match self.state {
            State::Joining(_) | State::Assigning(..) | State::Syncing(_) => true,
            State::Unjoined | State::Stable => false,
        }
    }

    /// Abandons the JoinGroup or SyncGroup request in flight by closing the connection to the coordinator. The
    /// connection would otherwise stay blocked until all members have joined or the leader has sent the assignment.
    pub(super) fn abandon_join(&mut self, context: &mut Context<'_>) {
        context.lose_coordinator("JoinGroup was abandoned to leave the group", None);
        self.state = State::Unjoined;
    }

    pub(super) fn finish_leaving(&mut self, context: &mut Context<'_>) {
        self.leaving = None;
        self.rejoin = None;
        self.member_id = "".into();
        self.assigned = Assigned::default();
        self.forget_generation(context);
    }
}
