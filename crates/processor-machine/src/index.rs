//! Keeps partitions sorted by a value that changes, so that finding the first few needs no scan of
//! all.

use std::collections::BTreeSet;
use std::ops::Deref;

/// The keys and ids of the partitions that have a key. With the key `()`, it is a set of
/// partitions.
#[derive(Debug)]
pub(crate) struct Index<K> {
    /// The key of each partition, by its id.
    keys: Vec<Option<K>>,
    sorted: BTreeSet<(K, usize)>,
}

impl<K> Default for Index<K> {
    fn default() -> Self {
        Self {
            keys: Vec::new(),
            sorted: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Copy> Index<K> {
    pub(crate) fn key(&self, id: usize) -> Option<K> {
        *self.keys.get(id)?
    }

    /// Replaces the partition's key. `None` removes the partition.
    pub(crate) fn set(&mut self, id: usize, key: Option<K>) {
        let old = self.key(id);
        if old == key {
            return;
        }
        if self.keys.len() <= id {
            self.keys.resize(id + 1, None);
        }
        self.keys[id] = key;
        if let Some(old) = old {
            self.sorted.remove(&(old, id));
        }
        if let Some(key) = key {
            self.sorted.insert((key, id));
        }
    }
}

impl<K> Deref for Index<K> {
    type Target = BTreeSet<(K, usize)>;

    fn deref(&self) -> &Self::Target {
        &self.sorted
    }
}
