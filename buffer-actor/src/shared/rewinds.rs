//! The seeks of aborted transactions, or *rewinds*, which deliver again the records that the
//! application may still hold from earlier polls.
//!
//! The position, which is the next offset to deliver, cannot identify the records that are
//! delivered again, because a task that polls ahead soon moves it past them once more. The *data
//! epoch* can: each rewind begins a new one, and a delivery has the epoch under which its records
//! were fetched.

use crate::ids::FetchEpoch;

/// The most seeks that are remembered, which bounds the memory. Records that wait through more
/// aborts are compared with only the latest ones.
const REMEMBERED: usize = 16;

#[derive(Debug)]
pub(super) struct Rewinds {
    /// The target of a seek that the buffer has yet to handle.
    pending: Option<i64>,
    /// The data epoch that each seek has begun, and its target. Both ascend.
    done: Vec<(FetchEpoch, i64)>,
}

impl Rewinds {
    pub(super) const fn new() -> Self {
        Self {
            pending: None,
            done: Vec::new(),
        }
    }

    /// Notes that a seek to `target` is about to be sent to the buffer.
    pub(super) const fn request(&mut self, target: i64) {
        self.pending = Some(target);
    }

    pub(super) const fn pending(&self) -> Option<i64> {
        self.pending
    }

    /// Notes a jump of the position. It completes the pending seek only if it leads to that seek's
    /// target, because a jump can have other causes.
    pub(super) fn jump(&mut self, epoch: FetchEpoch, offset: Option<i64>) {
        let Some(target) = self.pending.take_if(|target| offset == Some(*target)) else {
            return;
        };
        // This seek delivers again everything that an earlier one with the same or a higher target
        // did.
        self.done.retain(|(_, earlier)| *earlier < target);
        if self.done.len() == REMEMBERED {
            self.done.remove(0);
        }
        self.done.push((epoch, target));
    }

    /// Whether a rewind has followed the delivery of `offset` under `epoch`, and delivers it again.
    pub(super) fn redelivers(&self, epoch: FetchEpoch, offset: i64) -> bool {
        let later = self.done.iter().filter(|(began, _)| *began > epoch);
        let mut targets = later.map(|(_, target)| *target).chain(self.pending);
        targets.any(|target| target <= offset)
    }
}
