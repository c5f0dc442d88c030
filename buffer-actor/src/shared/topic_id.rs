//! The topic that a partition's offsets belong to (KIP-516).
//!
//! A topic that is deleted and recreated keeps its name, but gets a new id. The application may
//! still hold offsets of the deleted topic, so a partition remembers how far it has read that
//! topic, as its *predecessor*. The *position*, `offsets.given`, is the next offset to deliver. It
//! is `None` from a reset until the lookup of the new position ends.
//!
//! If the id changes while the position is still the group's offset, that offset may belong to
//! either topic. The buffer then requests it again, in a *second lookup*.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Instant;

use actor_kit::Cursor;
use kafka_types::{TopicMetadata, TopicPartition};
use uuid::Uuid;

use super::unstored::Unstored;
use super::{JumpCause, PartitionState, SharedState};
use crate::ids::FetchEpoch;
use crate::model::CommittedOffset;
use crate::recreation::{OFFSET_RETENTION, Trust};

/// What the coordinator checks before it stores an offset of this consumer's group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitBinding {
    /// The topic's name, so a late commit can give a recreated topic an offset of the deleted one.
    #[default]
    ByName,
    /// The topic's id.
    ById,
}

/// What shows whether an offset belongs to a recreated topic or to the deleted one.
#[derive(Debug, Default)]
pub(super) struct CommitEvidence {
    binding: CommitBinding,
    /// The group's offset of each recently unassigned partition, with the time of the unassignment.
    released: HashMap<TopicPartition, (i64, Instant)>,
    /// How far each recently unassigned partition was read, with the time of the unassignment.
    positions: HashMap<TopicPartition, (ReadExtent, Instant)>,
}

/// How far a partition was read under one topic id. The application may hold offsets up to `end`.
#[derive(Debug, Clone, Copy)]
struct ReadExtent {
    topic_id: Uuid,
    end: i64,
    /// The highest offset that an earlier assignment knew the log to have.
    log_end: Option<i64>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct TopicIds {
    current: Option<Uuid>,
    /// The epoch of the partition's latest known leader.
    leader_epoch: Option<i32>,
    /// How far the partition was read in a deleted topic, or under an earlier assignment of a topic
    /// that may be deleted.
    predecessor: Option<ReadExtent>,
    /// The data epoch under which the committed offset is looked up again, after a change of the
    /// id, and the rule for which results belong to the new topic. A seek or a reset changes that
    /// epoch.
    second_lookup: Option<(FetchEpoch, Trust)>,
    /// The high watermark in the assignment's first Fetch response, and the leader epoch at that
    /// time.
    first_log_end: Option<CommittedOffset>,
}

impl TopicIds {
    pub(super) const UNKNOWN: Self = Self {
        current: None,
        leader_epoch: None,
        predecessor: None,
        second_lookup: None,
        first_log_end: None,
    };

    /// Remembers the high watermark `offset` if it is the assignment's first. A negative one is
    /// unknown, and does not count.
    pub(super) fn see_log_end(&mut self, offset: i64) {
        if offset >= 0 {
            let leader_epoch = self.leader_epoch;
            self.first_log_end.get_or_insert(CommittedOffset {
                offset,
                leader_epoch,
            });
        }
    }
}

impl PartitionState {
    /// The id of the topic that the position belongs to; `None` before the first metadata, or if
    /// the brokers have no topic ids.
    ///
    /// After a topic is recreated, the id is updated only once the position has been reset. A
    /// caller that needs both must read the id first: an offset read afterwards may belong to a
    /// newer topic than the id, but never to an older one.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.lock().topic_ids.current
    }

    /// Returns the id of the topic that `offset`, supplied by the application, belongs to. That is
    /// normally the current topic. After a topic was recreated, the application may still pass an
    /// offset that it read from the deleted topic. An offset is treated as such if it is beyond the
    /// current position, but not beyond the last position in the deleted topic, under this
    /// assignment or a recent one.
    pub fn topic_id_of(&self, offset: i64) -> Option<Uuid> {
        let progress = self.lock();
        match progress.topic_ids.predecessor {
            Some(ReadExtent { topic_id, end, .. })
                if progress.offsets.given < Some(offset) && offset <= end =>
            {
                Some(topic_id)
            }
            _ => progress.topic_ids.current,
        }
    }

    /// The [topic id](Self::topic_id), and the epoch of the partition's latest known leader.
    #[doc(hidden)]
    pub fn log_id(&self) -> (Option<Uuid>, Option<i32>) {
        let ids = self.lock().topic_ids;
        (ids.current, ids.leader_epoch)
    }

    /// The high watermark in the assignment's first Fetch response, and the leader epoch at that
    /// time.
    #[doc(hidden)]
    pub fn first_log_end(&self) -> Option<CommittedOffset> {
        self.lock().topic_ids.first_log_end
    }

    /// Updates the partition's topic id and leader epoch from the cluster metadata. If the metadata
    /// lacks one, the previous value is kept.
    pub(crate) fn identify(&self, topics: &mut Cursor<'_, TopicMetadata>) {
        let Some(known) = topics.get(self.name.topic()) else {
            return;
        };
        let id = known.topic.id;
        let mut progress = self.lock();
        if let Some((_, epoch)) = known.leader(self.name.partition()) {
            progress.topic_ids.leader_epoch = Some(epoch);
        }
        // Brokers without topic ids report the nil id.
        if !id.is_nil() && progress.topic_ids.current != Some(id) {
            progress.topic_ids.current = Some(id);
            // The next commit must read the partition, even if its offset is the same.
            progress.entry.change();
        }
    }

    /// Forgets what was delivered from the former topic, after the buffer has reacted to the new
    /// one. Returns the last commit if the position was reset.
    pub(crate) fn begin_new_topic(&self) -> Option<i64> {
        let mut progress = self.lock();
        progress.report_jump(JumpCause::NewTopic);
        // The leader epochs of the old topic cannot validate a seek in the new one.
        progress.delivered_end = None;
        progress.group_offset.forget_inherited();
        progress.unstored = Unstored::NONE;
        // A seek to the end may have kept an offset of the old topic.
        progress.rewind();
        match progress.offsets.given {
            Some(_) => None,
            None => progress.group_offset.last_commit(),
        }
    }

    /// Notes that the committed offset is being looked up again. `trust` decides which results
    /// belong to the new topic.
    pub(crate) fn begin_second_lookup(&self, trust: Trust) {
        let progress = &mut *self.lock();
        progress.topic_ids.second_lookup = Some((progress.offsets.data_epoch, trust));
    }

    /// Returns the committed offset to use, given that a lookup under `epoch` has `found` one or
    /// none. Only the result of a second lookup is changed: if it is missing, or may belong to the
    /// deleted topic, the reset policy applies.
    pub(crate) fn end_second_lookup(
        &self,
        epoch: FetchEpoch,
        found: Option<CommittedOffset>,
    ) -> Option<CommittedOffset> {
        let progress = &mut *self.lock();
        let ids = &mut progress.topic_ids;
        let Some((lookup_epoch, trust)) = ids.second_lookup else {
            return found;
        };
        // The result belongs to another lookup, or a seek or a reset has made it stale.
        if epoch != lookup_epoch || epoch != progress.offsets.data_epoch {
            return found;
        }
        ids.second_lookup = None;
        let seen = ids.predecessor.and_then(|extent| extent.log_end);
        let found = found.filter(|found| trust.accepts(found.offset, seen));
        // A negative offset means that the group has none.
        if found.is_some_and(|found| found.offset >= 0) {
            // The assignment began with this commit, so what its metadata lists as finished is true
            // of the new topic.
            progress.unreported_jump = Some(JumpCause::Lookup);
        }
        found.or(Some(CommittedOffset::MISSING))
    }

    /// Remembers the deleted topic's id and the last `position` in it. Call it after the buffer has
    /// reacted to a change of the topic id, and before [`identify`](Self::identify) stores the new
    /// id.
    pub(crate) fn remember_predecessor(&self, position: Option<i64>) {
        let progress = &mut *self.lock();
        let ids = &mut progress.topic_ids;
        // A position that the buffer has not reset belongs to the new topic already.
        if progress.offsets.given.is_none()
            && let Some(topic_id) = ids.current
            && let Some(position) = position
        {
            // The application may also hold offsets from an earlier predecessor, so the higher end
            // counts.
            let end = ids
                .predecessor
                .map_or(position, |earlier| earlier.end.max(position));
            // `end_second_lookup` compares the committed offset with the log end that an earlier
            // assignment knew, so that value is kept.
            let log_end = ids.predecessor.and_then(|earlier| earlier.log_end);
            ids.predecessor = Some(ReadExtent {
                topic_id,
                end,
                log_end,
            });
        }
    }

    /// The predecessor of the partition's next assignment: the topic from which the application may
    /// hold the highest offset.
    fn read_extent(&self) -> Option<ReadExtent> {
        let progress = self.lock();
        let own = match (progress.topic_ids.current, progress.offsets.given) {
            (Some(topic_id), Some(end)) => Some(ReadExtent {
                topic_id,
                end,
                log_end: Some(self.high_watermark().max(end)),
            }),
            _ => None,
        };
        let candidates = progress.topic_ids.predecessor.into_iter().chain(own);
        candidates.max_by_key(|extent| extent.end)
    }
}

impl SharedState {
    /// Records how the group's offsets are committed.
    #[doc(hidden)]
    pub fn set_commit_binding(&self, binding: CommitBinding) {
        self.evidence().binding = binding;
    }

    pub(crate) fn commit_binding(&self) -> CommitBinding {
        self.evidence().binding
    }

    /// Remembers the group's offsets and the positions of partitions that are being unassigned.
    pub(crate) fn remember_offsets<'a>(
        &self,
        now: Instant,
        states: impl Iterator<Item = &'a Arc<PartitionState>>,
    ) {
        let mut commits = Vec::new();
        let mut positions = Vec::new();
        for state in states {
            if let Some(offset) = state.group_offset() {
                commits.push((state.name.clone(), offset));
            }
            if let Some(extent) = state.read_extent() {
                positions.push((state.name.clone(), extent));
            }
        }
        let evidence = &mut *self.evidence();
        remember(&mut evidence.released, commits, now);
        remember(&mut evidence.positions, positions, now);
    }

    /// Lets a new assignment recognize the offsets that the application has kept from the previous
    /// one.
    pub(crate) fn inherit_position(&self, state: &PartitionState) {
        let earlier = self.last_read_extent(&state.name);
        state.lock().topic_ids.predecessor = earlier;
    }

    /// Like [`PartitionState::topic_id_of`], for a partition whose assignment has not reached the
    /// buffer yet.
    #[doc(hidden)]
    pub fn earlier_topic_id_of(&self, name: &TopicPartition, offset: i64) -> Option<Uuid> {
        let extent = self.last_read_extent(name)?;
        (offset <= extent.end).then_some(extent.topic_id)
    }

    fn last_read_extent(&self, name: &TopicPartition) -> Option<ReadExtent> {
        self.evidence()
            .positions
            .get(name)
            .map(|(extent, _)| *extent)
    }

    /// Marks the offset that the partition had at its last unassignment as stale, because a
    /// coordinator deletes it only some time after the topic.
    pub(crate) fn distrust_released_commit(&self, name: &TopicPartition) {
        let released = self.evidence().released.remove(name);
        if let Some((offset, _)) = released {
            self.mark_stale_commit(name, offset);
        }
    }

    /// Records that the group may have `offset` for the partition, although it belongs to a deleted
    /// topic.
    #[doc(hidden)]
    pub fn mark_stale_commit(&self, name: &TopicPartition, offset: i64) {
        self.0.has_had_stale_commits.store(true, Ordering::Release);
        self.0.stale_commits.insert(name.clone(), offset);
    }

    fn evidence(&self) -> MutexGuard<'_, CommitEvidence> {
        self.0
            .commit_evidence
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds `new` entries, and drops those whose [`OFFSET_RETENTION`] has passed.
fn remember<V>(
    entries: &mut HashMap<TopicPartition, (V, Instant)>,
    new: Vec<(TopicPartition, V)>,
    now: Instant,
) {
    if !new.is_empty() {
        entries.retain(|_, (_, at)| now < *at + OFFSET_RETENTION);
        entries.extend(new.into_iter().map(|(name, value)| (name, (value, now))));
    }
}
