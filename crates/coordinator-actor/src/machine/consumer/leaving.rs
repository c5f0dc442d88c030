//! Leaves a KIP-848 group after `unsubscribe` or `close`.

use super::super::context::Context;
use super::super::leave::Leave;
use super::{Consumer, JOIN, LEAVE, LEAVE_STATIC, Leaving, SentFields};
use crate::config::GroupConfig;
use crate::model::{LeaveOption, Request};

impl Consumer {
    pub(super) fn leave(&mut self, context: &mut Context<'_>) {
        if let Some(Leaving::Sent(leave)) = &mut self.leaving
            && leave.retry(context).is_ready()
        {
            self.finish_leaving(context);
        }
        let Some(Leaving::Wanted { option, until }) = self.leaving else {
            return;
        };
        if self.ownership.is_handing_over() || !context.may_leave {
            if self.epoch > JOIN {
                self.beat(context);
            }
            return;
        }
        let is_forgotten = context.coordinator.is_none() && until <= context.now;
        if !self.may_be_known || is_forgotten {
            self.finish_leaving(context);
            return;
        }
        let Some(epoch) = leave_epoch(option, context.config) else {
            self.finish_leaving(context);
            return;
        };
        let leave = SentFields::empty_heartbeat(&self.member_id, epoch);
        if let Some(leave) = Leave::send(Request::ConsumerHeartbeat(leave), until, context) {
            self.leaving = Some(Leaving::Sent(leave));
            self.heartbeat = None;
        }
    }

    pub(super) fn finish_leaving(&mut self, context: &mut Context<'_>) {
        self.leaving = None;
        self.fenced(context);
        self.needs_heartbeat = false;
    }
}

/// The member epoch to send in the heartbeat that leaves the group: -1 to leave permanently, or -2
/// for a static member's temporary leave. `None` for a dynamic member that is closed with
/// `RemainInGroup`, which sends no such heartbeat (KIP-1092).
pub(super) fn leave_epoch(option: LeaveOption, config: &GroupConfig) -> Option<i32> {
    let is_static = config.instance_id.is_some();
    match option {
        LeaveOption::LeaveGroup => Some(LEAVE),
        LeaveOption::Default if !is_static => Some(LEAVE),
        LeaveOption::Default => Some(LEAVE_STATIC),
        LeaveOption::RemainInGroup => is_static.then_some(LEAVE_STATIC),
    }
}
