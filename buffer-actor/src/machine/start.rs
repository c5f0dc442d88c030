//! Keeps a partition from being fetched until the position that a reset has chosen is committed.
//!
//! After a crash, the next owner would otherwise reset again, and skip the records that were
//! delivered or written meanwhile.

use super::partition::Position;
use super::{BufferMachine, Effects};
use crate::ids::{FetchEpoch, PartitionId};
use crate::model::{CommittedOffset, Effect};

/// When a partition is fetched after a reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum StartMode {
    /// As in the Java client.
    AtOnce,
    AfterCommit,
}

impl<D> BufferMachine<D> {
    pub(crate) const fn hold_starts(&mut self) {
        self.start_mode = StartMode::AfterCommit;
    }

    /// Holds a partition that was reset because the group has no offset for it.
    pub(super) fn hold_start(&mut self, id: PartitionId) {
        if self.start_mode == StartMode::AfterCommit
            && let Some(partition) = self.partitions.get_mut(id)
        {
            partition.awaits_commit.0 = true;
        }
    }

    /// Starts a partition that has no committed offset at one that was chosen earlier.
    pub(crate) fn start_at(
        &mut self,
        id: PartitionId,
        epoch: FetchEpoch,
        start: CommittedOffset,
        effects: &mut Effects<D>,
    ) {
        if let Some(partition) = self.partitions.get_mut(id)
            && partition.position == Position::Committed
            && partition.data_epoch == epoch
        {
            partition.position = Position::At(start.offset);
            partition.offset_epoch = start.leader_epoch;
            effects.push(Effect::Position {
                partition: id,
                data_epoch: epoch,
                offset: Some(start.offset),
                leader_epoch: start.leader_epoch,
            });
            self.hold_start(id);
            self.validate(id, effects);
        }
    }

    pub(crate) fn awaits_commit(&self, id: PartitionId) -> bool {
        self.partitions
            .get(id)
            .is_some_and(|partition| partition.awaits_commit.0)
    }

    /// Lets these partitions be fetched, except those whose position has jumped since the data
    /// epoch.
    pub(crate) fn release_starts(
        &mut self,
        starts: impl Iterator<Item = (PartitionId, FetchEpoch)>,
        effects: &mut Effects<D>,
    ) {
        for (id, epoch) in starts {
            if let Some(partition) = self.partitions.get_mut(id)
                && partition.data_epoch == epoch
            {
                partition.awaits_commit.0 = false;
                partition.eager = true;
                self.check_partition(id);
            }
        }
        self.settle(effects);
    }
}
