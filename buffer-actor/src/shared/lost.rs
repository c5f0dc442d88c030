//! The delivered records that a truncation has removed from the log, and whose offsets the application may still store.
//!
//! The position cannot identify those records, because the new leader's soon move it past them again. Their leader epochs can: every
//! record after the divergence offset has a later one.

use crate::model::CommittedOffset;

/// Bounds the memory. Records that wait through more truncations than this are compared with only the latest ones.
const REMEMBERED: usize = 16;

#[derive(Debug)]
pub(super) struct Lost {
    /// The divergence offset of a truncation that the position has yet to follow.
    pending: Option<i64>,
    /// Each divergence offset, with the latest epoch that was delivered before it was followed.
    truncations: Vec<(i64, i32)>,
}

impl Lost {
    pub(super) const fn new() -> Self {
        Self {
            pending: None,
            truncations: Vec::new(),
        }
    }

    pub(super) const fn diverge(&mut self, offset: i64) {
        self.pending = Some(offset);
    }

    /// Notes a jump from a position with this epoch.
    pub(super) fn jump(&mut self, leader_epoch: Option<i32>) {
        if let Some(truncation) = self.pending.take().zip(leader_epoch) {
            if self.truncations.len() == REMEMBERED {
                self.truncations.remove(0);
            }
            self.truncations.push(truncation);
        }
    }

    /// Forgets the truncations that a delivery up to `position` contradicts, as in a recreated topic, whose epochs begin again.
    #[inline]
    pub(super) fn deliver(&mut self, position: CommittedOffset) {
        if !self.truncations.is_empty() {
            (self.truncations).retain(|truncation| !removes(*truncation, position));
        }
    }

    /// Whether the record before `next` is no longer in the log.
    #[inline]
    pub(super) fn includes(&self, next: CommittedOffset) -> bool {
        (self.truncations.iter()).any(|truncation| removes(*truncation, next))
    }
}

fn removes((offset, epoch): (i64, i32), next: CommittedOffset) -> bool {
    next.offset > offset && next.leader_epoch.is_some_and(|own| own <= epoch)
}
