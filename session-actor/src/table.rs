//! The names of the assigned partitions.

use std::sync::Arc;

use buffer_actor::PartitionId;
use kafka_types::Topic;

/// An assigned partition as requests and responses name it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Located {
    /// Which partition.
    pub partition: PartitionId,
    /// Its topic.
    pub topic: Arc<Topic>,
    /// Its index in the topic.
    pub index: i32,
}

/// The names of all assigned partitions, by slot. Shared by planner and sessions; replaced when it changes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct PartitionTable {
    slots: Vec<Option<Located>>,
}

impl PartitionTable {
    /// The name of a partition, if it is (still) this one that has the slot.
    pub fn get(&self, partition: PartitionId) -> Option<&Located> {
        self.slots
            .get(partition.slot())?
            .as_ref()
            .filter(|located| located.partition == partition)
    }

    /// Enters a partition; a former occupant of its slot is gone.
    pub fn insert(&mut self, located: Located) {
        let slot = located.partition.slot();
        if self.slots.len() <= slot {
            self.slots.resize(slot + 1, None);
        }
        self.slots[slot] = Some(located);
    }
}
