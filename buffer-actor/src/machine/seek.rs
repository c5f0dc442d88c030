//! Moves a partition's position, for a seek or a reset.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::{Position, Validity};
use super::{BackoffKind, BufferMachine, Effects, NotAssigned};
use crate::error::PartitionError;
use crate::ids::PartitionId;
use crate::model::{CommittedOffset, Effect, Lookup, LookupCommitted, ResetTo, Sought};

impl<D> BufferMachine<D> {
    /// Sets the position of an assigned partition to `offset`. Its buffered records and its request
    /// in flight become stale.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        offset: i64,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        self.jump(now, name, Position::At(offset), effects)
    }

    /// Like [`seek`](Self::seek), for an offset that follows a record of `leader_epoch`. The
    /// position is validated against the leader's log before any record is delivered (KIP-320).
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek_behind(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        offset: i64,
        leader_epoch: i32,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        let known = Some(leader_epoch).filter(|epoch| *epoch >= 0);
        let id = self
            .partitions
            .find(name)
            .ok_or_else(|| NotAssigned(name.clone()))?;
        self.jump_partition(now, id, Position::At(offset), known, effects);
        self.validate(id, effects);
        self.notice_change(effects);
        self.settle(effects);
        Ok(())
    }

    /// Like [`seek`](Self::seek), for a target that the reader has reached before. The position
    /// keeps the leader epoch of the delivered records, so the seek cannot hide a truncation.
    pub(crate) fn seek_back(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        to: CommittedOffset,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        let not_assigned = || NotAssigned(name.clone());
        let id = self.partitions.find(name).ok_or_else(not_assigned)?;
        let partition = self.partitions.get(id).ok_or_else(not_assigned)?;
        // The leader that wrote the delivered records still has them. A later leader may have other
        // records at their offsets, which a fetch at the target would skip. The jump also ends a
        // validation in flight and discards a known truncation, so that must be found again.
        let is_same_log = partition.validity == Validity::Valid
            && to.leader_epoch >= Some(partition.leader_epoch);
        self.jump_partition(now, id, Position::At(to.offset), to.leader_epoch, effects);
        if !is_same_log {
            self.validate(id, effects);
        }
        self.notice_withdrawal(effects);
        self.settle(effects);
        Ok(())
    }

    /// Like [`seek`](Self::seek), for a position that must be looked up first, such as the start or
    /// end of the log.
    ///
    /// # Errors
    /// The partition is not assigned.
    pub fn seek_to(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        to: ResetTo,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        self.jump(now, name, Position::Wanted(to), effects)
    }

    fn jump(
        &mut self,
        now: Instant,
        name: &TopicPartition,
        position: Position,
        effects: &mut Effects<D>,
    ) -> Result<(), NotAssigned> {
        let id = self
            .partitions
            .find(name)
            .ok_or_else(|| NotAssigned(name.clone()))?;
        self.jump_partition(now, id, position, None, effects);
        self.notice_withdrawal(effects);
        self.settle(effects);
        Ok(())
    }

    pub(super) fn jump_partition(
        &mut self,
        now: Instant,
        id: PartitionId,
        position: Position,
        offset_epoch: Option<i32>,
        effects: &mut Effects<D>,
    ) {
        let mut epoch = self.next_epoch();
        self.end_backoff(id);
        self.diverged.remove(&id);
        let Some(partition) = self.partitions.get_mut(id) else {
            return;
        };
        if mutated!(self, SeekKeepsEpoch) {
            epoch = partition.epoch;
        }
        effects.extend(partition.truncation());
        self.queued_bytes -= partition.queued_bytes;
        self.leased_bytes -= partition.leased_bytes;
        partition.jump(epoch, position);
        partition.offset_epoch = offset_epoch;
        self.reader.forget(id);
        self.begin(now, id, effects);
    }

    /// Publishes a partition's new position to the shared state. If the offset is not known yet, it
    /// starts the lookup, or reports an error if `auto.offset.reset` is `none`.
    pub(super) fn begin(&mut self, now: Instant, id: PartitionId, effects: &mut Effects<D>) {
        let Some(partition) = self.partitions.get(id) else {
            return;
        };
        let epoch = partition.epoch;
        let name = partition.name.clone();
        let offset = match partition.position {
            Position::At(offset) => Some(offset),
            Position::Committed | Position::Wanted(_) | Position::Missing => None,
        };
        effects.push(Effect::Position {
            partition: id,
            data_epoch: partition.data_epoch,
            offset,
            leader_epoch: partition.offset_epoch,
        });
        match partition.position {
            Position::At(_) => {}
            Position::Committed => effects.push(Effect::LookupCommitted(LookupCommitted {
                partition: id,
                name,
                epoch: partition.data_epoch,
            })),
            Position::Wanted(to) => effects.push(Effect::Lookup(Lookup {
                partition: id,
                name,
                epoch,
                sought: Sought::End(to),
            })),
            Position::Missing => {
                self.report(id, PartitionError::NoOffsetForPartition { partition: name });
                self.back_off(now, id, BackoffKind::Maximum);
            }
        }
        if !mutated!(self, SeekLooksNotAgain) {
            self.check_partition(id);
        }
    }
}
