//! The delivered records that a truncation has removed from the log, and whose offsets the application may still store.
//!
//! The position cannot identify those records, because the new leader's soon move it past them again. Their leader epochs can: every
//! record after the divergence offset has a later one.
//!
//! An offset that is stored without its record has no epoch. The application stores in the order of delivery, so such an offset may be
//! that of a removed record for as long as the stores keep rising towards the position before the truncation.

use super::unstored::Unstored;
use crate::model::CommittedOffset;

/// Bounds the memory. Records that wait through more truncations than this are compared with only the latest ones.
const REMEMBERED: usize = 16;

/// The removed records that the application had not stored at the truncation.
#[derive(Debug, Clone, Copy)]
struct Outstanding {
    divergence: i64,
    /// The offset after the last of them.
    end: i64,
}

#[derive(Debug)]
pub(super) struct Lost {
    /// The divergence offset of a truncation that the position has yet to follow.
    pending: Option<i64>,
    /// Each divergence offset, with the latest epoch that was delivered before it was followed.
    truncations: Vec<(i64, i32)>,
    outstanding: Option<Outstanding>,
    /// The offset of the application's latest store, even if that was rejected.
    latest_store: i64,
}

impl Lost {
    pub(super) const fn new() -> Self {
        Self {
            pending: None,
            truncations: Vec::new(),
            outstanding: None,
            latest_store: 0,
        }
    }

    pub(super) const fn diverge(&mut self, offset: i64) {
        self.pending = Some(offset);
    }

    /// Notes a jump from this position.
    pub(super) fn jump(&mut self, from: Option<CommittedOffset>, unstored: &Unstored) {
        let Some((divergence, from)) = self.pending.take().zip(from) else {
            return;
        };
        if let Some(epoch) = from.leader_epoch {
            if self.truncations.len() == REMEMBERED {
                self.truncations.remove(0);
            }
            self.truncations.push((divergence, epoch));
        }
        let end = from.offset;
        if let Some(earlier) = &mut self.outstanding {
            earlier.divergence = earlier.divergence.min(divergence);
            earlier.end = earlier.end.max(end);
        } else if !unstored.is_after_records(divergence.max(self.latest_store)) {
            self.outstanding = Some(Outstanding { divergence, end });
        }
    }

    /// Notes that the application stores `next`. Returns the divergence offset if `next` may follow a removed record, and has no epoch
    /// that would show it.
    #[inline]
    pub(super) fn store(&mut self, next: CommittedOffset) -> Option<i64> {
        let previous = std::mem::replace(&mut self.latest_store, next.offset);
        let Outstanding { divergence, end } = self.outstanding?;
        if next.offset <= divergence {
            return None;
        }
        let may_be_removed = (previous..=end).contains(&next.offset);
        if !may_be_removed || next.offset == end {
            self.outstanding = None;
        }
        (may_be_removed && next.leader_epoch.is_none()).then_some(divergence)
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
