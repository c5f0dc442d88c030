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

/// The topic and partition index of every assigned partition, looked up by `PartitionId`. The
/// planner shares the table with the session actors, and replaces it when its contents change.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct PartitionTable {
    slots: Vec<Option<Located>>,
}

impl PartitionTable {
    /// Returns the topic and index of a partition, or `None` if the table has no entry for this
    /// exact `PartitionId`.
    pub fn get(&self, partition: PartitionId) -> Option<&Located> {
        self.slots
            .get(partition.slot())?
            .as_ref()
            .filter(|located| located.partition == partition)
    }

    /// Inserts a partition. It replaces any earlier entry whose `PartitionId` has the same table
    /// index (`PartitionId::slot`).
    pub fn insert(&mut self, located: Located) {
        let slot = located.partition.slot();
        if self.slots.len() <= slot {
            self.slots.resize(slot + 1, None);
        }
        self.slots[slot] = Some(located);
    }
}
