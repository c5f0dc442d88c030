//! Reports jumps, such as seeks and resets, to code that tracks delivered offsets itself, such as
//! the processor.
//!
//! The *position* is the next offset to deliver. A *jump* moves it other than by a delivery.

use std::sync::atomic::Ordering;

use super::{PartitionState, SharedState};
use crate::ids::FetchEpoch;
use crate::messages::SeekTo;
use crate::model::{CommittedOffset, EpochEnd};

/// Where a seek, a reset or a truncation moves a partition's position.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewPosition {
    /// Records that were fetched under an earlier epoch are stale.
    pub(crate) data_epoch: FetchEpoch,
    /// The next offset to deliver; `None` while it is being looked up.
    pub(crate) offset: Option<i64>,
    /// The leader epoch of the record before `offset`, if known.
    pub(crate) leader_epoch: Option<i32>,
    /// The divergence offset, if the log was truncated below the previous fetch position.
    pub(crate) divergence: Option<EpochEnd>,
}

/// Why a partition's position jumped. If several jumps occur before the caller checks, only one
/// cause is reported: the one that is declared last in this enum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum JumpCause {
    /// The consumer looked the position up: it is a committed offset, the result of a reset, or the
    /// divergence offset of a truncated log.
    Lookup,
    /// The application called a seek method.
    Seek,
    /// The topic's id or the cluster changed. Earlier offsets name records of another log.
    NewTopic,
}

/// A change of a partition's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Jump {
    /// Why the position changed.
    pub cause: JumpCause,
    /// The new position; `None` while it is being looked up.
    pub to: Option<CommittedOffset>,
}

impl PartitionState {
    /// Returns the partition's jump since the previous call, if any. While the new position is
    /// still being looked up, every call returns the same jump.
    ///
    /// Call this before each [`deliver`](Self::deliver). The caller then cannot receive records
    /// from after a jump without having seen the jump: if one happens between the two calls,
    /// `deliver` rejects the records.
    #[doc(hidden)]
    pub fn take_jump(&self) -> Option<Jump> {
        let mut progress = self.lock();
        let cause = progress.unreported_jump?;
        let to = progress.position();
        if to.is_some() {
            progress.unreported_jump = None;
        }
        Some(Jump { cause, to })
    }

    /// Records that the coming change of the position is caused by a seek, so that it is reported
    /// as a seek and not as an offset lookup. It must be called before the position moves.
    pub(crate) fn begin_seek(&self, to: SeekTo) {
        self.lock().begin_seek(to);
    }
}

impl SharedState {
    /// A counter that rises after a partition has jumped or its topic id has changed. While it
    /// stays the same, a caller that has read it before [`take_jump`](PartitionState::take_jump)
    /// need not check the partitions again.
    #[doc(hidden)]
    pub fn jumps(&self) -> u64 {
        self.0.jumps.load(Ordering::Acquire)
    }

    pub(crate) fn count_jump(&self) {
        self.0.jumps.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_types::TopicPartition;

    use super::*;
    use crate::ResetTo;

    #[test]
    fn seek_on_a_revoked_partition_stays_pending_until_its_target_offset_is_known() {
        let (shared, name) = (SharedState::default(), TopicPartition::new("t", 0));
        let state = Arc::new(shared.partition(name.clone()));
        shared.insert(Arc::clone(&state));
        let taken = || {
            let jump = state.take_jump()?;
            Some((jump.cause, jump.to.map(|to| to.offset)))
        };
        state.jump(FetchEpoch(1), Some(3), None);
        assert_eq!(taken(), Some((JumpCause::Lookup, Some(3))));
        shared.revoke(&name).unwrap();
        shared.seek_revoked(&name, SeekTo::End(ResetTo::Earliest));
        assert_eq!([taken(), taken()], [Some((JumpCause::Seek, None)); 2]);
        shared.seek_revoked(&name, SeekTo::Offset(3));
        assert_eq!([taken(), taken()], [Some((JumpCause::Seek, Some(3))), None]);
    }
}
