//! Reports the changes of a position that no delivered record explains, to a reader that tracks offsets itself.

use super::PartitionState;
use crate::model::CommittedOffset;

/// Why a position changed. Of several causes, the greatest is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum JumpCause {
    /// The consumer found it: a committed offset, a reset, or the divergence offset of a truncated log.
    Lookup,
    /// The topic's id changed, and the position was kept, as for a standby cluster with the same offsets.
    TopicIdChange,
    /// The application called a seek method.
    Seek,
    /// The topic's id changed, and the position was reset. Earlier offsets name records of another topic.
    NewTopic,
}

/// A change of a partition's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Jump {
    /// Why it changed.
    pub cause: JumpCause,
    /// The new position; `None` during its lookup.
    pub to: Option<CommittedOffset>,
}

impl PartitionState {
    /// Returns the jump since the previous call. It is returned again for as long as its position is being looked up.
    ///
    /// Call it before each [`deliver`](Self::deliver). Jumps and records then arrive in order, because a later jump makes that
    /// delivery fail.
    #[doc(hidden)]
    pub fn take_jump(&self) -> Option<Jump> {
        let mut progress = self.lock();
        let (cause, to) = (progress.unreported_jump?, progress.position());
        if to.is_some() {
            progress.unreported_jump = None;
        }
        Some(Jump { cause, to })
    }

    /// Announces a seek, before the position moves.
    pub(crate) fn begin_seek(&self) {
        self.lock().report_jump(JumpCause::Seek);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_types::TopicPartition;

    use super::*;
    use crate::{FetchEpoch, SharedState};

    #[test]
    fn a_seek_of_a_revoked_partition_is_reported_once_its_position_is_known() {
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
        shared.seek_revoked(&name, None, None);
        assert_eq!([taken(), taken()], [Some((JumpCause::Seek, None)); 2]);
        shared.seek_revoked(&name, Some(3), None);
        assert_eq!([taken(), taken()], [Some((JumpCause::Seek, Some(3))), None]);
    }
}
