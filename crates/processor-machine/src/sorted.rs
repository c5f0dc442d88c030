//! A sorted map for entries that mostly arrive and leave in key order, which then costs no more
//! than a queue.

use std::collections::{BTreeMap, VecDeque};

#[derive(Debug)]
pub(crate) struct SortedMap<V> {
    /// The entries that arrived late, and those before them. All precede those of `tail`.
    head: BTreeMap<u64, V>,
    /// The other entries, in key order.
    tail: VecDeque<(u64, V)>,
}

impl<V> SortedMap<V> {
    pub(crate) const fn new() -> Self {
        Self {
            head: BTreeMap::new(),
            tail: VecDeque::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.tail.len()
    }

    /// Adds an entry, whose key must not be in the map.
    #[inline]
    pub(crate) fn insert(&mut self, key: u64, value: V) {
        let newest = self.tail.back().map(|(key, _)| key);
        let last = newest.or_else(|| self.head.keys().next_back());
        if last.is_none_or(|last| *last < key) {
            return self.tail.push_back((key, value));
        }
        // Inserting into the middle of `tail` would take linear time for each late entry. It goes
        // to `head` instead, with the entries before it, each of which moves only once.
        let earlier = self.tail.partition_point(|(other, _)| *other < key);
        self.head
            .extend(self.tail.drain(..earlier).chain([(key, value)]));
    }

    /// Removes the entry with `index` lower keys. This takes linear time, except for the first.
    #[inline]
    pub(crate) fn remove_nth(&mut self, index: usize) -> Option<V> {
        shrink(&mut self.tail);
        match index.checked_sub(self.head.len()) {
            Some(0) => Some(self.tail.pop_front()?.1),
            Some(index) => Some(self.tail.remove(index)?.1),
            None => self.head.remove(&self.head.keys().nth(index).copied()?),
        }
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.head
            .values()
            .chain(self.tail.iter().map(|(_, value)| value))
    }
}

/// Returns unused capacity, which the budget does not count.
#[inline]
pub(crate) fn shrink<V>(queue: &mut VecDeque<V>) {
    if queue.capacity() > 16 + 4 * queue.len() {
        queue.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_behaves_like_a_b_tree() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut ours = SortedMap::new();
        let mut model = BTreeMap::new();
        for step in 100..5_000 {
            let key = step - random.u64(..100) * random.u64(..2);
            if random.bool() {
                let index = random.usize(..=model.len()) * random.usize(..2);
                let key = model.keys().nth(index).copied();
                assert_eq!(
                    ours.remove_nth(index),
                    key.and_then(|key| model.remove(&key))
                );
            } else if *model.entry(key).or_insert(step) == step {
                ours.insert(key, step);
            }
            assert!(ours.values().eq(model.values()) && ours.len() == model.len());
        }
    }
}
