//! The delivered records that a truncation has removed from the log, and whose offsets the application may still store.
//!
//! The position cannot identify those records, because the new leader's soon move it past them again. Their leader epochs can: every
//! record after the divergence offset has a later one.
//!
//! An offset that is stored without its record has no epoch. The application stores in the order of delivery, so such an offset may be
//! that of a removed record for as long as the stores keep rising towards the position before the truncation.

use std::collections::VecDeque;
use std::ops::Range;

use crate::model::CommittedOffset;

/// Bounds the memory. Records that wait through more truncations than this are compared with only the latest ones.
const REMEMBERED: usize = 16;

/// The removed records that the application had not stored at one truncation.
#[derive(Debug)]
struct Outstanding {
    /// The lowest divergence offset since their delivery.
    divergence: i64,
    unstored: Range<i64>,
    /// The position after them, which may have passed transaction markers.
    position: i64,
}

#[derive(Debug)]
pub(super) struct TruncatedDeliveries {
    /// Each divergence offset, with the latest epoch that was delivered before it was followed.
    truncations: Vec<(i64, i32)>,
    /// In the order of their delivery.
    outstanding: VecDeque<Outstanding>,
}

impl TruncatedDeliveries {
    pub(super) const fn new() -> Self {
        Self {
            truncations: Vec::new(),
            outstanding: VecDeque::new(),
        }
    }

    /// Notes that the position leaves `from`, because the log was truncated to `divergence`. The
    /// application has yet to store the `unstored` records.
    pub(super) fn truncate(
        &mut self,
        divergence: i64,
        from: CommittedOffset,
        mut unstored: Range<i64>,
    ) {
        if let Some(epoch) = from.leader_epoch {
            if self.truncations.len() == REMEMBERED {
                self.truncations.remove(0);
            }
            self.truncations.push((divergence, epoch));
        }
        for earlier in &mut self.outstanding {
            // The records before its divergence offset are among its own.
            unstored.start = unstored.start.max(earlier.divergence);
            earlier.divergence = earlier.divergence.min(divergence);
        }
        if unstored.end > unstored.start.max(divergence) {
            if self.outstanding.len() == REMEMBERED {
                self.outstanding.pop_front();
            }
            self.outstanding.push_back(Outstanding {
                divergence,
                unstored,
                position: from.offset,
            });
        }
    }

    /// Notes that the application stores `offset`. Returns the divergence offset if the record before it may have been removed.
    #[inline]
    pub(super) fn store(&mut self, offset: i64) -> Option<i64> {
        loop {
            let oldest = self.outstanding.front_mut()?;
            let divergence = oldest.divergence;
            if offset <= divergence {
                return None;
            }
            let may_be_removed = (oldest.unstored.start..=oldest.position).contains(&offset);
            oldest.unstored.start = offset;
            if !may_be_removed || oldest.unstored.is_empty() {
                self.outstanding.pop_front();
            }
            if may_be_removed {
                return Some(divergence);
            }
        }
    }

    /// Forgets the truncations that a delivery up to `position` contradicts, as in a recreated topic, whose epochs begin again.
    #[inline]
    pub(super) fn deliver(&mut self, position: CommittedOffset) {
        if !self.truncations.is_empty() {
            self.truncations
                .retain(|truncation| !removes(*truncation, position));
        }
    }

    /// Whether the record before `next` is no longer in the log.
    #[inline]
    pub(super) fn includes(&self, next: CommittedOffset) -> bool {
        self.truncations
            .iter()
            .any(|truncation| removes(*truncation, next))
    }
}

fn removes((divergence, last_epoch): (i64, i32), next: CommittedOffset) -> bool {
    next.offset > divergence && next.leader_epoch.is_some_and(|epoch| epoch <= last_epoch)
}
