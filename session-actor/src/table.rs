//! Maps each assigned partition's id to its topic and index.

use std::sync::Arc;

use buffer_actor::PartitionId;
use kafka_types::Topic;

/// An assigned partition with the topic and index that identify it on the wire.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Located {
    /// The partition's id within this consumer.
    pub partition: PartitionId,
    /// The partition's topic.
    pub topic: Arc<Topic>,
    /// The partition's index in the topic.
    pub index: i32,
}

/// The topic and index of every assigned partition, by slot. The planner shares it with the sessions, and replaces it when it
/// changes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct PartitionTable {
    slots: Vec<Option<Located>>,
}

impl PartitionTable {
    /// Returns a partition's entry, unless another partition has taken its slot.
    pub fn get(&self, partition: PartitionId) -> Option<&Located> {
        self.slots
            .get(partition.slot())?
            .as_ref()
            .filter(|located| located.partition == partition)
    }

    /// Inserts a partition, replacing the previous occupant of its slot.
    pub fn insert(&mut self, located: Located) {
        let slot = located.partition.slot();
        if self.slots.len() <= slot {
            self.slots.resize(slot + 1, None);
        }
        self.slots[slot] = Some(located);
    }
}
