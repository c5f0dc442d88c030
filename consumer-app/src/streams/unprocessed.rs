//! Finds the offset at which the replacement of a dropped stream must begin.

use buffer_actor::{FetchEpoch, JumpCause, Offsets, PartitionState};

/// The records that a stream has received and that may not be processed yet. Records that the application has stored or
/// committed are processed.
pub(super) struct Unprocessed {
    /// Without a group, offsets cannot be stored, and the partition counts all delivered records as processed.
    has_group: bool,
    start: Option<i64>,
    /// A committed offset that proves nothing about these records, because it predates a seek back or a truncation.
    stale_commit: Option<i64>,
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
            stale_commit: None,
            seen: None,
            cause: None,
        }
    }

    /// Adds the records of a delivery. `before` are the partition's offsets before it.
    pub(super) fn add(&mut self, partition: &PartitionState, before: Offsets) {
        self.follow(partition, before);
        if self.start.is_none() {
            (self.start, self.stale_commit) = (before.given, partition.last_committed());
        }
        self.follow(partition, partition.offsets());
    }

    /// Marks all records as processed.
    pub(super) const fn clear(&mut self) {
        self.start = None;
    }

    /// The offset of the first record. `now` are the partition's offsets.
    pub(super) fn first(&mut self, partition: &PartitionState, now: Offsets) -> Option<i64> {
        self.follow(partition, now);
        now.given.and(self.first_uncovered(partition))
    }

    /// Applies the partition's current offsets.
    pub(super) fn follow(&mut self, partition: &PartitionState, now: Offsets) {
        let Some(position) = now.given else {
            return;
        };
        self.cause = self.cause.max(partition.take_jump().map(|jump| jump.cause));
        let committed = partition.last_committed();
        match self.seen.replace((now.data_epoch, position)) {
            Some((epoch, _)) if epoch == now.data_epoch => {
                // A commit that was in flight during a seek back is acknowledged after it.
                if committed > Some(position) {
                    self.stale_commit = committed;
                }
            }
            // The records before a truncation remain. A seek is the application's choice, and a reset that moves forward has
            // passed only deleted records.
            seen => {
                let is_truncated = self.cause.take() < Some(JumpCause::Seek)
                    && seen.is_some_and(|(_, end)| position <= end);
                let first = self.first_uncovered(partition).filter(|_| is_truncated);
                (self.start, self.stale_commit) =
                    (first.map(|first| first.min(position)), committed);
            }
        }
    }

    fn first_uncovered(&self, partition: &PartitionState) -> Option<i64> {
        let stored = partition
            .auto_commit_offset()
            .filter(|_| self.has_group)
            .map(|stored| stored.offset);
        let committed = partition
            .last_committed()
            .filter(|last| Some(*last) != self.stale_commit);
        Some(self.start?).max(stored).max(committed)
    }
}
