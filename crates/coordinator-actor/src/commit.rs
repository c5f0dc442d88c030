//! Offsets that carry the id of the topic they were read from, and the outcome of committing them.

use std::collections::BTreeMap;
use std::sync::Arc;

use buffer_actor::{CommittedOffset, PartitionState, SharedState};
use kafka_types::TopicPartition;
use uuid::Uuid;

use crate::error::GroupError;
use crate::model::{OffsetAndMetadata, Offsets};

/// An offset that may be committed only to the topic that it was read from, and not to a later one
/// of the same name (KIP-516).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BoundOffset {
    /// The offset to commit, which is the next one to read, with its leader epoch and metadata.
    pub next: OffsetAndMetadata,
    /// The id of the topic that the offset was read from. `None` if the partition is not assigned
    /// or has no topic id, in which case the commit identifies the topic by name only.
    pub topic_id: Option<Uuid>,
}

/// Offsets to commit, each with its topic id, by partition.
pub type BoundOffsets = BTreeMap<TopicPartition, BoundOffset>;

/// The partitions whose offsets a renewal must look up, each with its topic id before the lookup.
pub(crate) type Lookups = BTreeMap<TopicPartition, Option<Uuid>>;

/// The offset that the group has for a partition, if any, and the id of the topic that it belongs
/// to.
#[derive(Debug)]
pub(crate) struct GroupOffset {
    pub(crate) topic_id: Option<Uuid>,
    pub(crate) next: Option<OffsetAndMetadata>,
}

impl BoundOffset {
    /// Pairs an offset with a [topic id](PartitionState::topic_id). The caller must read the topic
    /// id before the offset, so that an offset of a deleted topic never gets the id of the
    /// recreated topic.
    pub const fn new(topic_id: Option<Uuid>, next: OffsetAndMetadata) -> Self {
        Self { next, topic_id }
    }

    /// Adds to each offset that the application passed explicitly the id of the topic that the
    /// offset belongs to, if it is known. The next commit of all partitions does not omit these.
    pub fn chosen(shared: &SharedState, offsets: Offsets) -> BoundOffsets {
        let offsets = offsets.into_iter().map(|(name, next)| {
            let topic_id = shared.owned(&name).and_then(|state| {
                state.announce_explicit_commit();
                state.topic_id_of(next.offset)
            });
            (name, Self { next, topic_id })
        });
        offsets.collect()
    }

    /// Returns, for each of these partitions, the offset after the last delivered record, for a
    /// manual commit. It also makes those records eligible for automatic commits, so that the next
    /// automatic commit does not commit a lower offset.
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
                leader_epoch: next.leader_epoch,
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
    /// The partitions whose offsets were not committed, each with its error.
    pub failed: BTreeMap<TopicPartition, GroupError>,
    /// The error that failed the whole commit rather than single partitions, such as a timeout.
    aborted: Option<GroupError>,
}

impl CommitOutcome {
    /// Ends the whole commit with `error`, and marks the partitions in `pending` as failed with
    /// that error.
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

    /// Picks one error to represent a failed commit, or returns `None` if the commit succeeded. It
    /// prefers an error of the whole group or commit, then the broker's rejection of one
    /// partition's offset, and last `TopicRecreated`.
    pub fn error(&self) -> Option<&GroupError> {
        let errors = self.aborted.iter().chain(self.failed.values());
        errors.min_by_key(|error| match error {
            GroupError::TopicRecreated { .. } => 2,
            GroupError::OffsetRefused { .. } => 1,
            _ => 0,
        })
    }

    /// Returns `Ok` if the commit succeeded, and otherwise the [`error`](Self::error).
    ///
    /// # Errors
    /// An offset was not stored.
    pub fn result(&self) -> Result<(), GroupError> {
        self.error().cloned().map_or(Ok(()), Err)
    }
}
