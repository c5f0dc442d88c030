//! Resumes at the log start if the broker has deleted a record that a previous owner had read past.
//!
//! A processor commits the offset of its oldest unfinished record. When retention deletes that
//! record, the offset is out of range, and `latest` or `by_duration` would skip records that still
//! exist. A consumer that commits its position would not have been reset.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::Position;
use super::{BufferMachine, Effects};
use crate::ids::PartitionId;
use crate::model::{Effect, Lookup, ResetPolicy, ResetTo, Sought};

/// How far a partition's previous owner had read beyond its committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum ReadAhead {
    /// The processor has not read the commit's metadata yet.
    Unknown,
    /// The commit shows no finished record after its offset, or the reset skips no record anyway.
    None,
    /// The previous owner had read the records before this offset.
    Until(i64),
}

impl ReadAhead {
    /// Makes the partition resume at the log start also if `offset` proves to be out of range.
    pub(super) fn include(&mut self, offset: i64) {
        if let Self::Until(end) = self {
            *end = offset.saturating_add(1).max(*end);
        }
    }
}

/// The lookup of the log start for a partition whose position was out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct LogStartLookup {
    /// The offset that was out of range.
    pub(super) rejected_offset: i64,
    was_denied: bool,
}

impl<D> BufferMachine<D> {
    /// Makes the reset of each partition that is assigned from now on wait for
    /// [`set_read_ahead`](Self::set_read_ahead), if the reset policy can skip records.
    pub(crate) const fn expect_read_ahead(&mut self) {
        if matches!(
            self.config.reset,
            ResetPolicy::Latest | ResetPolicy::Since(_)
        ) {
            self.first_read_ahead = ReadAhead::Unknown;
        }
    }

    /// Records the offset up to which a partition's previous owner had read, if it is after the
    /// committed offset.
    pub(crate) fn set_read_ahead(&mut self, name: &TopicPartition, end: Option<i64>) {
        if self.first_read_ahead == ReadAhead::Unknown
            && let Some(id) = self.partitions.find(name)
            && let Some(partition) = self.partitions.get_mut_untracked(id)
        {
            partition.read_ahead = end.map_or(ReadAhead::None, ReadAhead::Until);
        }
    }

    /// Begins the lookup of a new position, after the leader has rejected `offset` as out of range.
    pub(super) fn leave_rejected_offset(
        &mut self,
        now: Instant,
        id: PartitionId,
        offset: i64,
        effects: &mut Effects<D>,
    ) {
        let Some(partition) = self.partitions.get(id) else {
            return;
        };
        if let ReadAhead::Until(end) = partition.read_ahead
            && offset < end
        {
            let log_start = Position::Wanted(ResetTo::Earliest);
            self.jump_partition(now, id, log_start, None, effects);
            // The error does not say whether the offset is before the log or after it.
            if let Some(partition) = self.partitions.get_mut(id) {
                partition.log_start_lookup = Some(LogStartLookup {
                    rejected_offset: offset,
                    was_denied: false,
                });
            }
        } else {
            self.jump_partition(now, id, self.reset_position(), None, effects);
            self.hold_reset(id);
        }
    }

    /// Notes a denial of the partition's topic, and returns whether it is the first during the
    /// lookup of the log start. The leader has just authorized a Fetch, so only a denial that
    /// the retry confirms is worth stopping a processor.
    pub(super) fn is_first_denial_of_log_start(&mut self, id: PartitionId) -> bool {
        let partition = self.partitions.get_mut_untracked(id);
        let Some(lookup) = partition.and_then(|found| found.log_start_lookup.as_mut()) else {
            return false;
        };
        let is_first = !lookup.was_denied;
        lookup.was_denied = true;
        is_first
    }

    /// Applies the reset policy after all, because the log start shows that the rejected offset is
    /// after the log, as in a mirror that lags. The log start would repeat the whole log.
    pub(super) fn reset_instead_of_log_start(&mut self, id: PartitionId, effects: &mut Effects<D>) {
        let Position::Wanted(to) = self.reset_position() else {
            return;
        };
        let epoch = self.next_epoch();
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        partition.position = Position::Wanted(to);
        partition.epoch = epoch;
        effects.push(Effect::Lookup(Lookup {
            partition: id,
            name: partition.name.clone(),
            epoch,
            sought: Sought::End(to),
        }));
        self.hold_reset(id);
    }
}
