//! The leader epochs of the records that a partition has delivered, so that every commit has one
//! (KIP-320).
//!
//! An offset gets the epoch in which its delivery ended. If that delivery spans a leader change,
//! the epoch is later than the record's own. The later epoch validates just as well: a leader that
//! still has the record reports an end of that epoch beyond the record, and one that has lost it
//! reports the divergence offset. An earlier epoch would make an intact log seem truncated.
//!
//! The *position* is the next offset to deliver.

use std::collections::VecDeque;

use crate::model::CommittedOffset;

/// The most changes of the epoch that are remembered, which bounds the memory. An offset before the
/// oldest one gets a later epoch than its own.
const REMEMBERED_CHANGES: usize = 16;

/// The last position before each change of the epoch and each seek, in order.
#[derive(Debug)]
pub(super) struct Epochs(VecDeque<CommittedOffset>);

impl Epochs {
    pub(super) const fn new() -> Self {
        Self(VecDeque::new())
    }

    /// Notes that the delivery after `position` has another epoch.
    #[cold]
    pub(super) fn end_at(&mut self, position: CommittedOffset) {
        if position.leader_epoch.is_some() {
            if self.0.len() == REMEMBERED_CHANGES {
                self.0.pop_front();
            }
            self.0.push_back(position);
        }
    }

    /// Applies a seek, keeping the epochs of the delivered offsets up to `to`. The later offsets
    /// may have other epochs when they are delivered again, if the log is truncated meanwhile.
    pub(super) fn seek(&mut self, from: CommittedOffset, to: i64) {
        let last = self.pair(to.min(from.offset), from.leader_epoch);
        self.0.retain(|end| end.offset < last.offset);
        self.end_at(last);
    }

    /// Pairs an offset with its leader epoch. `current` is the position's epoch, and the offset
    /// must not exceed the position.
    pub(super) fn pair(&self, offset: i64, current: Option<i32>) -> CommittedOffset {
        let ended = self.0.iter().find(|end| offset <= end.offset);
        CommittedOffset {
            offset,
            leader_epoch: ended.map_or(current, |end| end.leader_epoch),
        }
    }
}
