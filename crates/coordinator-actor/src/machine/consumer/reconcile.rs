//! Applies the coordinator's target assignment to the member's partitions.
//!
//! It also applies `exclude.internal.topics`, which the coordinator does not know.

use super::super::context::Context;
use super::{Consumer, Reconciliation};

impl Consumer {
    /// Moves the member's partitions towards the coordinator's target assignment as far as is
    /// possible now. It revokes the partitions that are not in the target, then assigns the new
    /// ones, and finally schedules a heartbeat that acknowledges the result.
    pub(super) fn reconcile(&mut self, context: &mut Context<'_>) {
        let Some(target) = &self.target else {
            return;
        };
        // The client removes internal topics from the assignment itself, because the coordinator
        // evaluates subscription patterns without regard to `exclude.internal.topics`.
        let config = context.config;
        let cluster = context.cluster;
        let is_excluded = |name: &str| {
            config.exclude_internal_topics
                && cluster.topics.get(name).is_some_and(|topic| topic.internal)
                && !self.named.contains(name)
        };
        if self.reconciliation == Reconciliation::None {
            // The member does not start to apply the target assignment while a heartbeat is in
            // flight. That heartbeat does not list the target's new partitions as owned, so the
            // coordinator may take them out of the target in its response and assign them to
            // another member.
            if self.heartbeat.is_some() || !std::mem::take(&mut self.is_unsettled) {
                return;
            }
            let wanted = self.names.resolve(target, context.cluster, is_excluded);
            if wanted == *self.ownership.owned() && self.was_assigned {
                if std::mem::take(&mut self.is_unacknowledged) {
                    self.sent_fields.repeat_owned();
                    self.needs_heartbeat = true;
                }
                return;
            }
            let gone = self
                .ownership
                .owned()
                .difference(&wanted)
                .cloned()
                .collect();
            self.ownership.revoke(gone, false, context);
            self.reconciliation = Reconciliation::Revoking;
            context.stats.rebalance_begins(context.now);
        }
        if self.reconciliation == Reconciliation::Revoking
            && !self.ownership.is_handing_over()
            && self.heartbeat.is_none()
        {
            // The target assignment may have changed during the revocation, so the partitions to
            // assign are computed again.
            let wanted = self.names.resolve(target, context.cluster, is_excluded);
            let new = wanted.difference(self.ownership.owned()).cloned().collect();
            self.ownership.assign(new, context);
            self.was_assigned = true;
            self.names.retain(target, self.ownership.owned());
            self.reconciliation = Reconciliation::Announcing;
        }
        if self.reconciliation == Reconciliation::Announcing
            && !self.ownership.is_handing_over()
            && !self.ownership.is_announcing()
        {
            self.reconciliation = Reconciliation::None;
            self.is_unacknowledged = false;
            self.sent_fields.repeat_owned();
            context.stats.rebalance_ends(context.now);
            self.needs_heartbeat = true;
            self.is_unsettled = true;
        }
    }
}
