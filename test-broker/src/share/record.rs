use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// The state of an offset in a share group. Kafka calls `Accepted` acknowledged and the other final
/// states archived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareRecordState {
    /// Waiting to be redelivered.
    Available,
    /// Locked by a member.
    Acquired,
    /// Accepted by a member.
    Accepted,
    /// Rejected by a member.
    Rejected,
    /// Acknowledged as a gap.
    Gap,
    /// Released, or its lock expired, at the delivery limit.
    Exhausted,
    /// Part of an aborted transaction, skipped under `read_committed`.
    Aborted,
    /// Removed from the log before it was finished.
    Deleted,
}

impl ShareRecordState {
    /// Whether the offset will not be delivered again.
    pub fn is_finished(self) -> bool {
        !matches!(self, Self::Available | Self::Acquired)
    }
}

/// An offset that a share group has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareRecord {
    /// The state.
    pub state: ShareRecordState,
    /// How often it was acquired. As in Kafka, an acquisition lost in a leader change does not
    /// count.
    pub delivery_count: u16,
    /// Set while the record is acquired.
    pub(super) lock: Option<Lock>,
    /// The offsets that were first acquired with it. Redelivery keeps them together.
    pub(super) cohort: Range<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) member: Arc<str>,
    pub(super) expires: Duration,
}

impl ShareRecord {
    pub(super) fn new(cohort: Range<i64>) -> Self {
        Self {
            state: ShareRecordState::Available,
            delivery_count: 0,
            lock: None,
            cohort,
        }
    }

    /// The id of the member that holds the lock.
    pub fn holder(&self) -> Option<&str> {
        self.lock.as_ref().map(|lock| &*lock.member)
    }

    pub(super) fn is_available(&self) -> bool {
        self.state == ShareRecordState::Available
    }

    pub(super) fn acquire(&mut self, lock: Lock) {
        self.state = ShareRecordState::Acquired;
        self.delivery_count += 1;
        self.lock = Some(lock);
    }

    pub(super) fn unlock(&mut self, state: ShareRecordState) {
        self.state = state;
        self.lock = None;
    }

    pub(super) fn release(&mut self, delivery_limit: u16) {
        self.unlock(match self.delivery_count < delivery_limit {
            true => ShareRecordState::Available,
            false => ShareRecordState::Exhausted,
        });
    }
}
