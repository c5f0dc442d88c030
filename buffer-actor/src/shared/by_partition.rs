//! A map that all threads read, and that changes only with the assignment.

use dashmap::DashMap;
use kafka_types::TopicPartition;

/// The number of the map's shards. An iteration locks each shard and allocates for it. The default
/// of four shards per core would make a commit cost more on a larger machine, although writes are
/// too rare to contend.
const SHARDS: usize = 2;

/// A value for each partition. The methods return copies, so no caller holds a shard's lock while
/// it takes a partition's.
#[derive(Debug)]
pub(super) struct ByPartition<V>(DashMap<TopicPartition, V>);

impl<V> Default for ByPartition<V> {
    fn default() -> Self {
        Self(DashMap::with_shard_amount(SHARDS))
    }
}

impl<V: Clone> ByPartition<V> {
    pub(super) fn get(&self, name: &TopicPartition) -> Option<V> {
        self.0.get(name).map(|entry| entry.value().clone())
    }

    /// The values, in no order. An entry that another thread adds or removes meanwhile may be
    /// missing.
    pub(super) fn values(&self) -> Vec<V> {
        let count = self.0.len();
        let mut values = Vec::with_capacity(count);
        // Each commit lists the revoked partitions, of which there are usually none.
        if count > 0 {
            values.extend(self.0.iter().map(|entry| entry.value().clone()));
        }
        values
    }

    pub(super) fn insert(&self, name: TopicPartition, value: V) -> Option<V> {
        self.0.insert(name, value)
    }

    pub(super) fn remove(&self, name: &TopicPartition) {
        self.0.remove(name);
    }

    pub(super) fn clear(&self) {
        self.0.clear();
    }

    pub(super) fn remove_if(&self, name: &TopicPartition, is_removed: impl FnOnce(&V) -> bool) {
        self.0.remove_if(name, |_, value| is_removed(value));
    }
}
