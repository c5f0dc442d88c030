//! The partitions that the next request on a node's lane 2 may contain.
//!
//! Whether lane 2 fetches a partition depends on that partition and on what lane 1 does. While lane
//! 1 does the same, lane 2 therefore examines only the partitions that it wanted the last time and
//! those that have changed since. Otherwise each of thousands of pauses or seeks during one long
//! poll would examine all earlier ones again.

use crate::ids::{PartitionId, TicketId};
use crate::model::Ask;

/// What lane 1 does, as far as lane 2's choice depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SessionActivity {
    pub(super) request: Option<TicketId>,
    pub(super) needs_substitute: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct QuickView {
    /// Lane 1's activity at the last examination, or `None` if `partitions` is incomplete.
    examined_during: Option<SessionActivity>,
    /// The list may contain duplicates.
    partitions: Vec<PartitionId>,
    /// The length from which a full scan is cheaper than the list, which would grow without bound
    /// while lane 2 is busy.
    most: usize,
}

impl QuickView {
    pub(super) fn changed(&mut self, id: PartitionId) {
        if self.partitions.len() >= self.most {
            self.invalidate();
        } else if self.examined_during.is_some() {
            self.partitions.push(id);
        }
    }

    pub(super) const fn invalidate(&mut self) {
        self.examined_during = None;
    }

    /// The partitions to examine, unless lane 1's activity has changed.
    pub(super) fn partitions(&self, activity: SessionActivity) -> Option<&[PartitionId]> {
        (self.examined_during == Some(activity)).then_some(&self.partitions)
    }

    /// Records that lane 2 wants only `asks` among its node's `candidates`.
    pub(super) fn examined(&mut self, activity: SessionActivity, asks: &[Ask], candidates: usize) {
        self.examined_during = Some(activity);
        self.partitions.clear();
        self.partitions.extend(asks.iter().map(|ask| ask.partition));
        self.most = 2 * candidates;
    }
}
