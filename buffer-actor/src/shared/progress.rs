//! The application's progress in a partition, which determines the offset that a commit may carry.

use std::ops::Range;

use super::topic_id::TopicIds;
use super::{JumpCause, Offsets, PartitionState};
use crate::ids::FetchEpoch;
use crate::model::CommittedOffset;

/// A partition's progress. It is kept under one lock, so that a record is either delivered and accounted for, or not
/// delivered.
#[derive(Debug)]
pub(super) struct Progress {
    pub(super) offsets: Offsets,
    /// The epoch of the last seek or reset. Unlike `offsets.data_epoch`, it outlasts the assignment.
    epoch: FetchEpoch,
    is_revoked: bool,
    /// Delivered records that no acknowledged commit covers.
    uncommitted: Range<i64>,
    store: Store,
    /// The first offsets of batches that were delivered undecoded and may still prove corrupt.
    undecoded: Vec<i64>,
    /// A delivered batch proved corrupt: nothing after it is delivered before a seek.
    is_blocked: bool,
    /// The topic id has changed since the last seek, so a leader epoch may be one of the old topic.
    pub(super) has_foreign_epochs: bool,
    /// The offset that the coordinator stored last.
    pub(super) committed: Option<i64>,
    pub(super) topic_ids: TopicIds,
    /// See [`PartitionState::take_jump`].
    pub(super) unreported_jump: Option<JumpCause>,
}

/// `enable.auto.offset.store`.
#[derive(Debug, Clone, Copy)]
enum Store {
    Automatic,
    /// The application stores offsets itself. The stored offset is kept until it is committed.
    Manual(Option<CommittedOffset>),
}

impl Progress {
    pub(super) const fn new() -> Self {
        Self {
            offsets: Offsets {
                data_epoch: FetchEpoch(0),
                given: None,
                processed: None,
                leader_epoch: None,
            },
            epoch: FetchEpoch(0),
            is_revoked: false,
            uncommitted: 0..0,
            store: Store::Automatic,
            undecoded: Vec::new(),
            is_blocked: false,
            has_foreign_epochs: false,
            committed: None,
            topic_ids: TopicIds::UNKNOWN,
            unreported_jump: None,
        }
    }

    pub(super) const fn store_manually(&mut self) {
        self.store = Store::Manual(None);
    }

    /// Stops deliveries. Returns false if they had been stopped before.
    pub(super) const fn revoke(&mut self) -> bool {
        !std::mem::replace(&mut self.is_revoked, true)
    }

    /// Applies a seek or a reset, which makes records of earlier epochs stale.
    pub(super) fn jump(
        &mut self,
        epoch: FetchEpoch,
        offset: Option<i64>,
        leader_epoch: Option<i32>,
    ) {
        self.epoch = epoch;
        self.offsets = Offsets {
            data_epoch: epoch,
            given: offset,
            processed: offset,
            leader_epoch,
        };
        self.undecoded.clear();
        self.is_blocked = false;
        self.has_foreign_epochs = false;
        self.report_jump(JumpCause::Lookup);
        self.rewind();
    }

    pub(super) fn report_jump(&mut self, cause: JumpCause) {
        self.unreported_jump = self.unreported_jump.max(Some(cause));
    }

    /// Records from the position on will be delivered again, so no commit may pass it.
    fn rewind(&mut self) {
        let position = self.position();
        let limit = position.map_or(0, |position| position.offset);
        self.uncommitted.end = self.uncommitted.end.min(limit);
        if let Store::Manual(Some(stored)) = self.store
            && stored.offset > limit
        {
            self.store = Store::Manual(position);
        }
    }

    pub(super) fn position(&self) -> Option<CommittedOffset> {
        Some(CommittedOffset {
            offset: self.offsets.given?,
            leader_epoch: self.offsets.leader_epoch,
        })
    }
}

impl PartitionState {
    /// Records the delivery of the offsets up to `next`, fetched under `epoch`. The records end at `records_end`, which
    /// is `None` if there were only transaction markers or gaps. Returns false, and has no effect, after a seek or a
    /// revocation.
    pub fn deliver(
        &self,
        epoch: FetchEpoch,
        next: i64,
        leader_epoch: Option<i32>,
        records_end: Option<i64>,
    ) -> bool {
        let mut progress = self.lock();
        if epoch < progress.offsets.data_epoch || progress.is_revoked || progress.is_blocked {
            return false;
        }
        if let Some(end) = records_end {
            if progress.uncommitted.is_empty() {
                progress.uncommitted.start = progress.offsets.given.unwrap_or(0);
            }
            progress.uncommitted.end = end;
        }
        progress.offsets.given = Some(next);
        progress.offsets.leader_epoch = leader_epoch;
        true
    }

    /// [`deliver`](Self::deliver) for records that end at `next`.
    pub fn give(&self, epoch: FetchEpoch, next: i64, leader_epoch: Option<i32>) -> bool {
        self.deliver(epoch, next, leader_epoch, Some(next))
    }

    /// Rewinds to `position`, because the batches delivered from there under `epoch` proved corrupt. They count neither
    /// as delivered nor as processed. Has no effect after a seek.
    pub fn take_back_from(&self, epoch: FetchEpoch, position: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            // Another thread may have rewound further already.
            let back = |offset: i64| offset.min(position);
            let offsets = &mut progress.offsets;
            offsets.given = offsets.given.map(back);
            offsets.processed = offsets.processed.map(back);
            offsets.leader_epoch = None;
            progress.is_blocked = true;
            progress.rewind();
        }
    }

    /// Batches that start at `from` were delivered undecoded. Automatic commits stop there until [`end_decode`](Self::end_decode).
    pub fn begin_decode(&self, epoch: FetchEpoch, from: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            progress.undecoded.push(from);
        }
    }

    /// The batches of [`begin_decode`](Self::begin_decode) have been decoded or dropped.
    pub fn end_decode(&self, epoch: FetchEpoch, from: i64) {
        let mut progress = self.lock();
        if epoch >= progress.epoch {
            progress.undecoded.retain(|first| *first != from);
        }
    }

    /// Marks all delivered records as processed, at the start of a poll. Returns the updated offsets.
    pub fn process(&self) -> Offsets {
        let offsets = &mut self.lock().offsets;
        offsets.processed = offsets.given;
        *offsets
    }

    /// The application has processed the records before `next`. Returns false, and has no effect, if that is beyond the position.
    pub fn store(&self, next: CommittedOffset) -> bool {
        let progress = &mut *self.lock();
        if progress.offsets.given < Some(next.offset) {
            return false;
        }
        match &mut progress.store {
            Store::Automatic => {
                progress.offsets.processed = progress.offsets.processed.max(Some(next.offset))
            }
            Store::Manual(stored) => *stored = Some(next),
        }
        true
    }

    /// The offset for a manual commit. It counts as processed, so that the next automatic commit does not undo the manual one.
    pub fn begin_commit(&self) -> Option<CommittedOffset> {
        let mut progress = self.lock();
        progress.offsets.processed = progress.offsets.given;
        match progress.store {
            Store::Automatic => progress.position(),
            Store::Manual(stored) => stored,
        }
    }

    /// The offset for an automatic commit.
    pub fn auto_commit_offset(&self) -> Option<CommittedOffset> {
        let progress = self.lock();
        if let Store::Manual(stored) = progress.store {
            return stored;
        }
        let Offsets {
            given,
            processed,
            leader_epoch,
            ..
        } = progress.offsets;
        let offset = progress
            .undecoded
            .iter()
            .copied()
            .fold(processed?, i64::min);
        Some(CommittedOffset {
            offset,
            // The leader epoch belongs to the last delivered record, so it is valid only for the consumed position.
            leader_epoch: leader_epoch.filter(|_| given == Some(offset)),
        })
    }

    /// The coordinator has stored `offset`.
    pub fn acknowledge(&self, offset: i64) {
        let mut progress = self.lock();
        progress.committed = Some(offset);
        progress.uncommitted.start = progress.uncommitted.start.max(offset);
        progress.undecoded.retain(|first| *first >= offset);
        if let Store::Manual(stored) = &mut progress.store {
            stored.take_if(|stored| stored.offset <= offset);
        }
    }

    /// The offset of the last acknowledged commit under this assignment.
    pub fn last_committed(&self) -> Option<i64> {
        self.lock().committed
    }

    /// Whether a record before the position was delivered under this assignment.
    pub fn has_delivered(&self) -> bool {
        self.lock().uncommitted.end > 0
    }

    /// Whether records were delivered that no acknowledged commit covers.
    pub fn has_uncommitted(&self) -> bool {
        !self.lock().uncommitted.is_empty()
    }

    /// Forgets the uncommitted records. Returns whether a commit should have covered any of them.
    pub fn abandon_uncommitted(&self) -> bool {
        let mut progress = self.lock();
        let uncommitted = std::mem::take(&mut progress.uncommitted);
        !uncommitted.is_empty() && !matches!(progress.store, Store::Manual(None))
    }

    /// Whether a commit must omit the leader epoch, which the next owner could not validate after a change of the topic id.
    pub fn has_foreign_epochs(&self) -> bool {
        self.lock().has_foreign_epochs
    }

    /// Whether the group has revoked the partition.
    pub fn is_revoked(&self) -> bool {
        self.lock().is_revoked
    }
}
