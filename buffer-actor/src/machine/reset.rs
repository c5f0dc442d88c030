//! Chooses where a partition without a valid position starts.
//!
//! `auto.offset.reset` chooses only a first start. A partition that loses its position resumes at
//! the log start, because any later offset would skip records that still exist.

use std::time::Instant;

use super::partition::{Partition, Position};
use super::{BackoffKind, BufferMachine, Effects};
use crate::ids::PartitionId;
use crate::model::{Effect, ResetPolicy, ResetTo};

/// Why a partition goes to its log start. It is kept until the numbers for the log are known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResetCause {
    /// The partition had no offset to start at.
    NoOffset,
    /// The leader has rejected this offset.
    OutOfRange(i64),
}

impl ResetPolicy {
    /// Where a partition starts that has never had a position.
    pub(super) const fn first_position(self) -> Position {
        match self {
            Self::Earliest => Position::Wanted(ResetTo::Earliest),
            Self::Latest => Position::Wanted(ResetTo::Latest),
            Self::Since(age) => Position::Wanted(ResetTo::Since(age)),
            Self::None => Position::Missing,
        }
    }

    /// Where a partition resumes that has lost its position.
    pub(super) const fn reset_position(self) -> Position {
        match self {
            Self::Earliest | Self::Latest | Self::Since(_) => Position::Wanted(ResetTo::Earliest),
            Self::None => Position::Missing,
        }
    }
}

impl<D> Partition<D> {
    /// Gives a partition without an offset the position that the reset policy has chosen.
    pub(super) fn start_without_offset(&mut self, position: Position) {
        self.position = position;
        if position == Position::Wanted(ResetTo::Earliest) {
            self.reset_cause.0 = Some(ResetCause::NoOffset);
        }
    }

    /// Reports a start at the log start, once a response has shown the size of the backlog.
    #[cold]
    pub(super) fn report_start(&mut self, offset: i64, effects: &mut Effects<D>) {
        self.reset_cause.0 = None;
        if self.high_watermark > offset {
            effects.push(Effect::StartedAtOldest {
                name: self.name.clone(),
                offset,
                high_watermark: self.high_watermark,
            });
        }
    }
}

impl<D> BufferMachine<D> {
    /// Resets the position after OFFSET_OUT_OF_RANGE for `offset`. If the partition's previous
    /// fetch also failed, the next fetch backs off, so that repeated resets do not form a busy
    /// loop.
    pub(super) fn reset(
        &mut self,
        now: Instant,
        id: PartitionId,
        offset: i64,
        effects: &mut Effects<D>,
    ) {
        let failures = self.partitions.get(id).map_or(0, |found| found.failures);
        self.jump_partition(now, id, self.config.reset.reset_position(), None, effects);
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.failures = failures.max(1);
            partition.reset_cause.0 = Some(ResetCause::OutOfRange(offset));
        }
        if failures > 0 {
            self.back_off(now, id, BackoffKind::Exponential);
        }
        self.notice_change(effects);
    }

    /// Reports where a partition resumes, if its position was out of range.
    pub(super) fn report_reset(&mut self, id: PartitionId, found: i64, effects: &mut Effects<D>) {
        let Some(partition) = self.partitions.get_mut_untracked(id) else {
            return;
        };
        let Some(ResetCause::OutOfRange(rejected)) = partition.reset_cause.0 else {
            return;
        };
        partition.reset_cause.0 = None;
        if found > rejected {
            let total = &mut self.counters.deleted_offsets;
            *total = total.saturating_add(found.abs_diff(rejected));
        }
        effects.push(Effect::Reset {
            name: partition.name.clone(),
            rejected,
            log_start: found,
        });
    }
}
