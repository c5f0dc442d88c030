//! Offsets that are bound to a topic id, and the outcome of committing them.

use std::collections::BTreeMap;
use std::sync::Arc;

use buffer_actor::{CommittedOffset, PartitionState, SharedState};
use kafka_types::TopicPartition;
use uuid::Uuid;

use crate::error::GroupError;
use crate::model::{OffsetAndMetadata, Offsets};

/// An offset that may be committed only to the topic that it was read from, and not to a later one of the same name (KIP-516).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BoundOffset {
    /// The offset.
    pub next: OffsetAndMetadata,
    /// `None` if the partition is not assigned or has no topic id. The commit then goes by name.
    pub topic_id: Option<Uuid>,
}

/// Bound offsets by partition.
pub type BoundOffsets = BTreeMap<TopicPartition, BoundOffset>;

impl BoundOffset {
    /// Binds an offset to a [topic id](PartitionState::topic_id) that was read before it.
    pub const fn new(topic_id: Option<Uuid>, next: OffsetAndMetadata) -> Self {
        Self { next, topic_id }
    }

    /// Binds offsets that the application chose.
    pub fn chosen(shared: &SharedState, offsets: Offsets) -> BoundOffsets {
        let offsets = offsets.into_iter().map(|(name, next)| {
            let topic_id = shared
                .owned(&name)
                .and_then(|state| state.topic_id_of(next.offset));
            (name, Self { next, topic_id })
        });
        offsets.collect()
    }

    /// The offsets for a manual commit. They count as processed, so that the next automatic commit does not undo it.
    pub fn delivered<'a>(
        states: impl IntoIterator<Item = &'a Arc<PartitionState>>,
    ) -> BoundOffsets {
        Self::read(states, PartitionState::begin_commit)
    }

    pub(crate) fn read<'a>(
        states: impl IntoIterator<Item = &'a Arc<PartitionState>>,
        offset: impl Fn(&PartitionState) -> Option<CommittedOffset>,
    ) -> BoundOffsets {
        let offsets = states.into_iter().filter_map(|state| {
            let topic_id = state.topic_id();
            let next = offset(state)?;
            let next = OffsetAndMetadata {
                leader_epoch: next.leader_epoch.filter(|_| !state.has_foreign_epochs()),
                ..next.offset.into()
            };
            Some((state.name().clone(), Self { next, topic_id }))
        });
        offsets.collect()
    }
}

/// How a commit ended. Partitions succeed and fail independently.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CommitOutcome {
    /// The partitions whose offsets were not stored.
    pub failed: BTreeMap<TopicPartition, GroupError>,
    /// The error that ended the commit as a whole.
    aborted: Option<GroupError>,
}

impl CommitOutcome {
    /// Ends the commit while these partitions are still pending.
    #[must_use]
    pub fn abort(
        mut self,
        pending: impl IntoIterator<Item = TopicPartition>,
        error: GroupError,
    ) -> Self {
        self.failed
            .extend(pending.into_iter().map(|name| (name, error.clone())));
        self.aborted = Some(error);
        self
    }

    /// The error with the widest scope.
    pub fn error(&self) -> Option<&GroupError> {
        let errors = self.aborted.iter().chain(self.failed.values());
        errors.min_by_key(|error| match error {
            GroupError::TopicRecreated { .. } => 2,
            GroupError::OffsetRefused { .. } => 1,
            _ => 0,
        })
    }

    /// [`error`](Self::error) as a result.
    ///
    /// # Errors
    /// An offset was not stored.
    pub fn result(&self) -> Result<(), GroupError> {
        self.error().cloned().map_or(Ok(()), Err)
    }
}
