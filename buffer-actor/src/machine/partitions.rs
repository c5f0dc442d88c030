//! The table of assigned partitions.
//!
//! Every relevant change goes through `get_mut`, which marks the partition for the next request. If
//! each caller had to set that mark, one omission would stall a partition.

use std::collections::{BTreeMap, BTreeSet};

use actor_kit::Derived;
use kafka_types::TopicPartition;

use super::partition::Partition;
use crate::ids::PartitionId;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Slot<D> {
    generation: u32,
    partition: Option<Partition<D>>,
}

/// The assigned partitions, in a vector whose entries are reused. Each entry counts its reuses and
/// a `PartitionId` includes that count, so the id of an unassigned partition never finds its
/// successor.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Partitions<D> {
    slots: Vec<Slot<D>>,
    free: Vec<u32>,
    by_name: BTreeMap<TopicPartition, PartitionId>,
    /// The partitions that were modified and that `pop_changed` has not returned yet. Lane 1's next
    /// Fetch request is derived from the previous one by updating only the modified partitions.
    changed: Derived<Vec<PartitionId>>,
    paused: Derived<BTreeSet<PartitionId>>,
}

impl<D> Partitions<D> {
    pub(super) const fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
            by_name: BTreeMap::new(),
            changed: Derived(Vec::new()),
            paused: Derived(BTreeSet::new()),
        }
    }

    /// Adds partitions that are not assigned. If they are sorted, the index by name is built
    /// without a search for each.
    pub(super) fn insert_all(
        &mut self,
        partitions: impl ExactSizeIterator<Item = Partition<D>>,
    ) -> Vec<(PartitionId, TopicPartition)> {
        self.slots
            .reserve(partitions.len().saturating_sub(self.free.len()));
        let added = Vec::from_iter(partitions.map(|partition| {
            let name = partition.name.clone();
            (self.occupy_slot(partition), name)
        }));
        let mut by_name = added.iter().map(|(id, name)| (name.clone(), *id)).collect();
        self.by_name.append(&mut by_name);
        added
    }

    fn occupy_slot(&mut self, partition: Partition<D>) -> PartitionId {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                generation: 0,
                partition: None,
            });
            // The cast is safe, because an assignment of 2^32 partitions would need terabytes.
            (self.slots.len() - 1) as u32
        });
        let entry = &mut self.slots[slot as usize];
        entry.generation = entry.generation.wrapping_add(1);
        let id = PartitionId::new(slot, entry.generation);
        entry.partition = Some(partition);
        id
    }

    pub(super) fn remove(&mut self, id: PartitionId) -> Option<Partition<D>> {
        self.get(id)?;
        let partition = self.slots[id.slot()].partition.take()?;
        self.by_name.remove(&partition.name);
        self.paused.remove(&id);
        self.free.push(id.slot() as u32);
        Some(partition)
    }

    pub(super) fn get(&self, id: PartitionId) -> Option<&Partition<D>> {
        let slot = self.slots.get(id.slot())?;
        (slot.generation == id.generation())
            .then_some(slot.partition.as_ref())
            .flatten()
    }

    /// Returns a partition for modification, and adds it to the list of modified partitions. Lane
    /// 1's next Fetch request is derived from the previous one by updating only the partitions in
    /// that list.
    pub(super) fn get_mut(&mut self, id: PartitionId) -> Option<&mut Partition<D>> {
        let partition = find_in_slots(&mut self.slots, id)?;
        if !*partition.changed {
            *partition.changed = true;
            self.changed.push(id);
        }
        Some(partition)
    }

    /// Returns a partition for modification without recording it as modified, so lane 1's next
    /// Fetch request will not reflect the change. Use it only for fields that do not affect whether
    /// or how the partition is requested.
    pub(super) fn get_mut_untracked(&mut self, id: PartitionId) -> Option<&mut Partition<D>> {
        find_in_slots(&mut self.slots, id)
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Removes and returns one partition from the list of those that were modified through
    /// `get_mut`.
    pub(super) fn pop_changed(&mut self) -> Option<PartitionId> {
        self.changed.pop()
    }

    /// Pauses or resumes a partition, and returns it if that is a change.
    pub(super) fn set_paused(
        &mut self,
        id: PartitionId,
        paused: bool,
    ) -> Option<&mut Partition<D>> {
        self.get(id)
            .filter(|partition| partition.paused != paused)?;
        match paused {
            true => self.paused.insert(id),
            false => self.paused.remove(&id),
        };
        let partition = self.get_mut(id)?;
        partition.paused = paused;
        Some(partition)
    }

    pub(super) fn paused(&self) -> impl Iterator<Item = (PartitionId, &Partition<D>)> {
        self.paused
            .iter()
            .filter_map(|&id| Some((id, self.get(id)?)))
    }

    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// The length of the table, including its vacant entries.
    pub(super) const fn slots(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn find(&self, name: &TopicPartition) -> Option<PartitionId> {
        self.by_name.get(name).copied()
    }

    /// Clears every partition's flag that says it was in a Fetch request since the watchdog's last
    /// check.
    pub(super) fn clear_asked(&mut self) {
        for partition in self.slots.iter_mut().flat_map(|slot| &mut slot.partition) {
            partition.asked = false;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionId, &Partition<D>)> {
        self.slots.iter().enumerate().filter_map(|(index, slot)| {
            let partition = slot.partition.as_ref()?;
            Some((PartitionId::new(index as u32, slot.generation), partition))
        })
    }
}

fn find_in_slots<D>(slots: &mut [Slot<D>], id: PartitionId) -> Option<&mut Partition<D>> {
    let slot = slots.get_mut(id.slot())?;
    (slot.generation == id.generation())
        .then_some(slot.partition.as_mut())
        .flatten()
}
