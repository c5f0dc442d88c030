//! Recognizes a seek to a removed record after the position has moved to the divergence offset.
//!
//! The buffer follows a truncation at the first poll after the buffered records. A loop may keep
//! polling while it waits to retry one of those records. Its seek then looks like a forward seek,
//! and would skip the new leader's records before the target.
//!
//! The *position* is the next offset to deliver. The *divergence offset* is the first offset that
//! the truncation has removed.

use crate::model::{CommittedOffset, EpochEnd};

/// The delivered offsets that a truncation has removed, until a record of the new log is delivered.
#[derive(Debug)]
pub(super) struct RemovedOffsets(Option<Removed>);

#[derive(Debug, Clone, Copy)]
struct Removed {
    /// The divergence offset, and the leader epoch that ends there.
    divergence: EpochEnd,
    /// The position before the truncation.
    end: i64,
}

impl RemovedOffsets {
    pub(super) const NONE: Self = Self(None);

    /// Notes that the records from `divergence` up to `position` were delivered, and are removed.
    pub(super) fn add(&mut self, divergence: EpochEnd, position: i64) {
        // The application may still seek to a record that an earlier truncation has removed.
        let end = match self.0 {
            Some(earlier) => earlier.end.max(position),
            None => position,
        };
        self.0 = Some(Removed { divergence, end });
    }

    /// Notes a jump of the position. `None` is a position that is being looked up.
    pub(super) const fn jump(&mut self, to: Option<i64>) {
        match to {
            Some(position) => self.deliver(position),
            None => self.0 = None,
        }
    }

    /// Notes a delivery that ends at `position`. Once that is after the divergence offset, the
    /// application's offsets name records of the new log.
    #[inline]
    pub(super) const fn deliver(&mut self, position: i64) {
        if let Some(removed) = &self.0
            && position > removed.divergence.offset
        {
            self.0 = None;
        }
    }

    /// Returns the divergence offset if the record before `offset` is among the removed ones.
    pub(super) fn divergence_before(&self, offset: i64) -> Option<CommittedOffset> {
        let Removed { divergence, end } = self.0?;
        if offset <= divergence.offset || offset > end {
            return None;
        }
        Some(CommittedOffset {
            offset: divergence.offset,
            leader_epoch: Some(divergence.leader_epoch),
        })
    }
}
