//! Changes of the assignment.

use std::collections::BTreeMap;
use std::time::Instant;

use kafka_types::TopicPartition;

use super::partition::{Partition, Position};
use super::{BufferMachine, Effects};
use crate::ids::{FetchEpoch, PartitionId};
use crate::model::{Effect, Start};

impl<D> BufferMachine<D> {
    /// Replaces the assignment. Partitions that stay keep their position, pause flag, buffered
    /// records and request in flight. Removed partitions lose all of these, and added ones begin at
    /// their [`Start`].
    pub fn assign(
        &mut self,
        now: Instant,
        wanted: impl IntoIterator<Item = (TopicPartition, Start)>,
        effects: &mut Effects<D>,
    ) {
        let mut new: BTreeMap<TopicPartition, Start> = wanted.into_iter().collect();
        let gone: Vec<PartitionId> = self
            .partitions
            .iter()
            .filter(|(_, partition)| new.remove(&partition.name).is_none())
            .map(|(id, _)| id)
            .collect();
        for &id in &gone {
            self.unassign(id);
        }
        self.forget_unassigned();
        let first = self.config.reset.first_position();
        let added = self
            .partitions
            .insert_all(new.into_iter().map(|(name, start)| {
                self.last_epoch += 1;
                let size = self.sizes.new_partition(name.topic());
                let epoch = FetchEpoch(self.last_epoch);
                let mut partition = Partition::new(name, epoch, Position::Committed, size);
                match start {
                    Start::Offset(offset) => partition.position = Position::At(offset),
                    Start::Committed => {}
                    Start::Reset => partition.start_without_offset(first),
                }
                partition
            }));
        let begun = Vec::from_iter(added.iter().map(|(id, _)| *id));
        if gone.is_empty() && added.is_empty() {
            return;
        }
        self.resize_fetches();
        effects.push(Effect::Assignment {
            added,
            removed: gone,
        });
        for id in begun {
            self.begin(now, id, effects);
        }
        self.notice_change(effects);
        self.settle(effects);
    }

    /// The seeks that must follow the assignment of `wanted`: a partition that stays moves only to
    /// an explicit offset.
    pub(crate) fn seeks_of(
        &self,
        wanted: &[(TopicPartition, Start)],
    ) -> Vec<(TopicPartition, i64)> {
        let seeks = wanted.iter().filter_map(|(name, start)| match *start {
            Start::Offset(offset) => self.partitions.find(name).map(|_| (name.clone(), offset)),
            Start::Committed | Start::Reset => None,
        });
        seeks.collect()
    }

    fn unassign(&mut self, id: PartitionId) {
        self.diverged.remove(&id);
        let Some(partition) = self.partitions.remove(id) else {
            return;
        };
        self.queued_bytes -= partition.queued_bytes;
        self.leased_bytes -= partition.leased_bytes;
        if let Some(until) = partition.backoff_until {
            self.backoffs.remove(&(until, id));
        }
        if let Some(replica) = partition.replica {
            self.replicas.remove(&(replica.until, id));
        }
        self.leave(partition.home, id);
        if let Some(home) = partition.home {
            self.check_node(home);
        }
    }
}
