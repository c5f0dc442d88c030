//! Finds the offset at which the replacement of a dropped stream must begin.

use buffer_actor::{FetchEpoch, JumpCause, Offsets, PartitionState};

/// The records that a stream has received and that may not be processed yet. Records that the application has stored or
/// committed are processed.
pub(super) struct Unprocessed {
    /// Without a group, offsets cannot be stored, and the partition counts all delivered records as processed.
    has_group: bool,
    start: Option<i64>,
    /// Commits up to this offset prove nothing about these records, because they may predate a seek back or a truncation.
    /// Such a commit can be acknowledged at any later time.
    stale_up_to: Option<i64>,
    /// The data epoch and the position, as of the last [`follow`](Self::follow).
    seen: Option<(FetchEpoch, i64)>,
    /// A seek is reported shortly before it changes the data epoch, so the cause is kept until then.
    cause: Option<JumpCause>,
}

impl Unprocessed {
    pub(super) const fn new(has_group: bool) -> Self {
        Self {
            has_group,
            start: None,
            stale_up_to: None,
            seen: None,
            cause: None,
        }
    }

    /// Adds the records of a delivery. `before` are the partition's offsets before it.
    pub(super) fn add(&mut self, partition: &PartitionState, before: Offsets) {
        self.follow(partition, before);
        if self.start.is_none() {
            self.start = before.given;
            self.stale_up_to = self.stale_up_to.max(partition.last_committed());
        }
        self.follow(partition, partition.offsets());
    }

    /// Marks all records as processed.
    pub(super) const fn clear(&mut self) {
        self.start = None;
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.start.is_none()
    }

    /// The offset of the first record. `now` are the partition's offsets, with a known position.
    pub(super) fn first(&mut self, partition: &PartitionState, now: Offsets) -> Option<i64> {
        self.follow(partition, now);
        self.first_uncovered(partition)
    }

    /// Applies the partition's current offsets.
    pub(super) fn follow(&mut self, partition: &PartitionState, now: Offsets) {
        let Some(position) = now.given else {
            return;
        };
        self.cause = self.cause.max(partition.take_jump().map(|jump| jump.cause));
        let seen = self.seen.replace((now.data_epoch, position));
        if seen.is_some_and(|(epoch, _)| epoch == now.data_epoch) {
            return;
        }
        // The records before a truncation remain. A seek is the application's choice, and a reset that moves forward has
        // passed only deleted records.
        let end = seen.map(|(_, end)| end);
        let is_truncated = self.cause.take() < Some(JumpCause::Seek) && Some(position) <= end;
        let first = self.first_uncovered(partition).filter(|_| is_truncated);
        self.start = first.map(|first| first.min(position));
        self.stale_up_to = self.stale_up_to.max(end);
    }

    fn first_uncovered(&self, partition: &PartitionState) -> Option<i64> {
        let stored = partition
            .auto_commit_offset()
            .filter(|_| self.has_group)
            .map(|stored| stored.offset);
        let committed = partition
            .last_committed()
            .filter(|last| Some(*last) > self.stale_up_to);
        Some(self.start?).max(stored).max(committed)
    }
}
