//! The delivered records that a truncation has removed from the log, and whose offsets the application may still store.
//!
//! The position cannot identify those records, because the new leader's soon move it past them again. Their leader epochs can: every
//! record after the divergence offset has a later one.
//!
//! An offset that is stored without its record has no epoch. The application stores in the order of delivery, so such an offset may be
//! that of a removed record for as long as the stores keep rising towards the position before the truncation.

use std::collections::VecDeque;

use super::unstored::Unstored;
use crate::model::CommittedOffset;

/// Bounds the memory. Records that wait through more truncations than this are compared with only the latest ones.
const REMEMBERED: usize = 16;

/// The removed records that the application had not stored at one truncation.
#[derive(Debug, Clone, Copy)]
struct Outstanding {
    divergence: i64,
    /// The offset up to which it has stored them.
    stored: i64,
    /// The offset after the last of them.
    end: i64,
}

#[derive(Debug)]
pub(super) struct Lost {
    /// The divergence offset of a truncation that the position has yet to follow.
    pending: Option<i64>,
    /// Each divergence offset, with the latest epoch that was delivered before it was followed.
    truncations: Vec<(i64, i32)>,
    /// In the order of their delivery.
    outstanding: VecDeque<Outstanding>,
    /// The offset up to which the application has stored the records of the current log, since their latest delivery.
    latest_store: i64,
}

impl Lost {
    pub(super) const fn new() -> Self {
        Self {
            pending: None,
            truncations: Vec::new(),
            outstanding: VecDeque::new(),
            latest_store: 0,
        }
    }

    pub(super) const fn diverge(&mut self, offset: i64) {
        self.pending = Some(offset);
    }

    /// Notes a jump of the position. `None` is a position that is being looked up.
    pub(super) fn jump(
        &mut self,
        from: Option<CommittedOffset>,
        to: Option<i64>,
        unstored: &Unstored,
    ) {
        if let Some((divergence, from)) = self.pending.take().zip(from) {
            self.truncate(divergence, from, unstored);
        }
        if let Some(to) = to {
            self.latest_store = self.latest_store.min(to);
        }
    }

    fn truncate(&mut self, divergence: i64, from: CommittedOffset, unstored: &Unstored) {
        if let Some(epoch) = from.leader_epoch {
            if self.truncations.len() == REMEMBERED {
                self.truncations.remove(0);
            }
            self.truncations.push((divergence, epoch));
        }
        let (stored, end) = (self.latest_store, from.offset);
        if !unstored.is_after_records(divergence.max(stored)) {
            if self.outstanding.len() == REMEMBERED {
                self.outstanding.pop_front();
            }
            (self.outstanding).push_back(Outstanding {
                divergence,
                stored,
                end,
            });
        }
    }

    /// Notes that the application stores `next`. Returns the divergence offset if `next` may follow a removed record, and has no epoch
    /// that would show it.
    #[inline]
    pub(super) fn store(&mut self, next: CommittedOffset) -> Option<i64> {
        let divergence = match self.outstanding.is_empty() {
            true => None,
            false => self.store_outstanding(next.offset),
        };
        self.latest_store = divergence.unwrap_or(next.offset);
        match next.leader_epoch {
            Some(_) => None,
            None => divergence,
        }
    }

    /// Returns the lowest divergence offset of the truncations that may have removed the record before `offset`.
    #[cold]
    fn store_outstanding(&mut self, offset: i64) -> Option<i64> {
        loop {
            let divergence = self.outstanding.iter().map(|it| it.divergence).min()?;
            if offset <= divergence {
                return None;
            }
            let mut oldest = self.outstanding.pop_front()?;
            if (oldest.stored..=oldest.end).contains(&offset) {
                oldest.stored = offset;
                if offset < oldest.end {
                    self.outstanding.push_front(oldest);
                }
                return Some(divergence);
            }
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
