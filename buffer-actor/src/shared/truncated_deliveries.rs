//! The delivered records that a truncation has removed from the log, and whose offsets the
//! application may still store.
//!
//! The position cannot identify the removed records, because the new leader's records soon move it
//! past their offsets again. Their leader epochs can: every new record after the divergence offset
//! has a later epoch.
//!
//! An offset that is stored without its record has no epoch. The application stores in the order of
//! delivery, so such an offset may belong to a removed record for as long as the stores keep rising
//! towards the position before the truncation.
//!
//! The *position* is the next offset to deliver. The *divergence offset* is the first offset that a
//! truncation has removed.

use std::collections::VecDeque;
use std::ops::Range;

use crate::model::CommittedOffset;

/// The most truncations that are remembered, which bounds the memory. Records that wait through
/// more are compared with only the latest ones.
const REMEMBERED: usize = 16;

/// The removed records that the application had not stored at one truncation.
#[derive(Debug)]
struct Outstanding {
    /// The lowest divergence offset since the records were delivered.
    divergence: i64,
    /// The records that are not stored yet. Each store raises the start.
    unstored: Range<i64>,
    /// The position after the records, which may have passed transaction markers.
    position: i64,
}

#[derive(Debug)]
pub(super) struct TruncatedDeliveries {
    /// Each divergence offset, with the leader epoch of the last record delivered before the
    /// position moved there.
    truncations: Vec<(i64, i32)>,
    /// The removed records that are not stored yet, in the order of their delivery.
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
            // The entry of an earlier truncation already covers the records before its divergence
            // offset.
            unstored.start = unstored.start.max(earlier.divergence);
            earlier.divergence = earlier.divergence.min(divergence);
        }
        // An entry is needed only if an unstored record lies at or after the divergence offset.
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

    /// Notes that the application stores `offset`. Returns the divergence offset if the record
    /// before it may have been removed.
    #[inline]
    pub(super) fn store(&mut self, offset: i64) -> Option<i64> {
        loop {
            let oldest = self.outstanding.front_mut()?;
            let divergence = oldest.divergence;
            // The records before the divergence offset are still in the log.
            if offset <= divergence {
                return None;
            }
            // A store that goes back, or passes the old position, belongs to a later delivery. The
            // entry is then dropped, and the next one is tried.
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

    /// Forgets the truncations that a delivery up to `position` contradicts, as in a recreated
    /// topic, whose epochs begin again.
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

/// Whether the truncation has removed the record before `next`.
fn removes((divergence, last_epoch): (i64, i32), next: CommittedOffset) -> bool {
    next.offset > divergence && next.leader_epoch.is_some_and(|epoch| epoch <= last_epoch)
}
