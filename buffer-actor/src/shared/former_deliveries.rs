//! The latest delivery of each partition that the group has revoked since the last poll.
//!
//! A member without a rebalance listener rejoins in the background after its removal from the
//! group, and can receive the same partition again. Until its next poll, the application may still
//! retry a record of the former assignment with a seek. That seek must keep the record's leader
//! epoch, or it would hide a truncation.

use uuid::Uuid;

use super::{PartitionState, SharedState};
use crate::model::CommittedOffset;

#[derive(Debug, Clone, Copy)]
pub(super) struct FormerDelivery {
    topic_id: Option<Uuid>,
    /// The position after the delivered records.
    end: CommittedOffset,
}

impl SharedState {
    /// Remembers the latest delivery of a partition that the group has revoked. Call it before the
    /// buffer changes its assignment, which makes the next poll check for changes.
    #[doc(hidden)]
    pub fn remember_delivery(&self, state: &PartitionState) {
        let Some(end) = state.lock().latest_delivery_end() else {
            return;
        };
        let topic_id = state.topic_id();
        let delivery = FormerDelivery { topic_id, end };
        self.0
            .former_deliveries
            .insert(state.name.clone(), delivery);
    }

    /// Notes that the application polls or assigns partitions itself. Its later seeks concern the
    /// current assignment.
    #[doc(hidden)]
    pub fn forget_former_deliveries(&self) {
        self.0.former_deliveries.clear();
    }

    /// Whether the group has revoked the partition since the last poll, after it had delivered
    /// records.
    #[doc(hidden)]
    pub fn has_former_delivery(&self, state: &PartitionState) -> bool {
        self.0.former_deliveries.get(&state.name).is_some()
    }

    /// Pairs the target of a seek with the leader epoch of the records that the partition has
    /// delivered up to there, under this assignment or the former one.
    pub(crate) fn seek_back_target(
        &self,
        state: &PartitionState,
        offset: i64,
    ) -> Option<CommittedOffset> {
        if let Some(target) = state.lock().seek_back_target(offset) {
            return Some(target);
        }
        let former = self.0.former_deliveries.get(&state.name)?;
        // The leader epochs of a deleted topic cannot validate an offset in its successor.
        if former.topic_id != state.topic_id() || offset > former.end.offset {
            return None;
        }
        Some(CommittedOffset {
            offset,
            leader_epoch: Some(former.end.leader_epoch?),
        })
    }
}
