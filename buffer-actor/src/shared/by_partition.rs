//! A map that all threads read, and that changes only with the assignment.

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use kafka_types::TopicPartition;

/// It returns copies, so no caller holds its lock while it takes that of a partition.
#[derive(Debug)]
pub(super) struct ByPartition<V>(RwLock<HashMap<TopicPartition, V>>);

impl<V> Default for ByPartition<V> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<V: Clone> ByPartition<V> {
    pub(super) fn get(&self, name: &TopicPartition) -> Option<V> {
        self.read().get(name).cloned()
    }

    /// The values, in no order.
    pub(super) fn values(&self) -> Vec<V> {
        self.read().values().cloned().collect()
    }

    pub(super) fn insert(&self, name: TopicPartition, value: V) -> Option<V> {
        self.write().insert(name, value)
    }

    pub(super) fn remove(&self, name: &TopicPartition) {
        self.remove_if(name, |_| true);
    }

    pub(super) fn remove_if(&self, name: &TopicPartition, is_removed: impl FnOnce(&V) -> bool) {
        let mut map = self.write();
        if map.get(name).is_some_and(is_removed) {
            map.remove(name);
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, HashMap<TopicPartition, V>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, HashMap<TopicPartition, V>> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
