//! A sorted map for entries that mostly arrive and leave in key order, which then costs no more than a queue.

use std::collections::{BTreeMap, VecDeque};

/// Smaller queues are not worth shrinking.
const MIN_CAPACITY: usize = 16;

/// Within this distance from an end of the queue, moving its neighbours is cheaper than a tree.
const NEAR: usize = 32;

#[derive(Debug)]
pub(crate) struct SortedMap<K, V> {
    /// The entries that were overtaken by many, or arrived very late. All precede those of `tail`.
    head: BTreeMap<K, V>,
    tail: VecDeque<(K, V)>,
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self {
            head: BTreeMap::new(),
            tail: VecDeque::new(),
        }
    }
}

impl<K: Ord + Copy + Into<i128>, V> SortedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.head.len() + self.tail.len()
    }

    #[inline]
    pub(crate) fn insert(&mut self, key: K, value: V) {
        let newest = self.tail.back().map(|(key, _)| key);
        let last = newest.or_else(|| self.head.keys().next_back());
        if last.is_none_or(|last| *last < key) {
            self.tail.push_back((key, value));
        } else if let Err(index @ 1..) = self.search(key)
            && self.tail.len() - index <= NEAR
        {
            self.tail.insert(index, (key, value));
        } else {
            self.overtake(|other| other <= key);
            self.head.insert(key, value);
        }
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        self.overtake(|other| other < key);
        self.pop_tail_if(|other| other == key)
            .map(|(_, value)| value)
            .or_else(|| self.head.remove(&key))
    }

    /// Whether a lower key is left after [`remove`](Self::remove) was called with this one.
    pub(crate) fn has_overtaken(&self, removed: K) -> bool {
        !self.head.is_empty() && self.head.keys().next().is_some_and(|key| *key < removed)
    }

    /// Removes `key` and all later ones.
    pub(crate) fn truncate(&mut self, key: K) {
        self.head.split_off(&key);
        self.tail.retain(|(other, _)| *other < key);
    }

    #[inline]
    pub(crate) fn pop_first(&mut self) -> Option<V> {
        self.head
            .pop_first()
            .or_else(|| self.pop_tail_if(|_| true))
            .map(|(_, value)| value)
    }

    /// Removes the first `count` entries.
    pub(crate) fn take_first(&mut self, count: usize) -> Vec<V> {
        let mut values = Vec::with_capacity(count);
        values.extend(std::iter::from_fn(|| Some(self.head.pop_first()?.1)).take(count));
        let from_tail = (count - values.len()).min(self.tail.len());
        values.extend(self.tail.drain(..from_tail).map(|(_, value)| value));
        self.shrink();
        values
    }

    /// Removes the entry with `index` lower keys. This takes linear time.
    pub(crate) fn remove_nth(&mut self, index: usize) -> Option<V> {
        match index.checked_sub(self.head.len()) {
            Some(index) => self.tail.remove(index).map(|(_, value)| value),
            None => {
                let key = *self.head.keys().nth(index)?;
                self.head.remove(&key)
            }
        }
    }

    pub(crate) fn get(&self, key: K) -> Option<&V> {
        (self.search(key)).map_or_else(|_| self.head.get(&key), |index| Some(&self.tail[index].1))
    }

    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        match self.search(key) {
            Ok(index) => Some(&mut self.tail[index].1),
            Err(_) => self.head.get_mut(&key),
        }
    }

    /// The key's index in `tail`, or where it belongs. Keys are mostly the first or consecutive, which saves the binary search.
    fn search(&self, key: K) -> Result<usize, usize> {
        if self.tail.front().is_some_and(|(first, _)| *first == key) {
            return Ok(0);
        }
        let guess = || {
            let distance = usize::try_from(self.tail.back()?.0.into() - key.into()).ok()?;
            let index = (self.tail.len() - 1).checked_sub(distance)?;
            (self.tail[index].0 == key).then_some(index)
        };
        guess().map_or_else(|| self.tail.binary_search_by_key(&key, |(key, _)| *key), Ok)
    }

    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        self.head
            .first_key_value()
            .or_else(|| self.tail.front().map(|(key, value)| (key, value)))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        let tail = self.tail.iter().map(|(key, value)| (key, value));
        self.head.iter().chain(tail)
    }

    /// The first and the last key of ascending runs of consecutive keys. Two runs may touch. A run that no removal has overtaken
    /// is found without visiting each of its entries.
    pub(crate) fn runs(&self, from: K) -> impl Iterator<Item = (K, K)> {
        let mut start = self.tail.partition_point(|(key, _)| *key < from);
        let tail = std::iter::from_fn(move || {
            let (first, mut length) = (self.tail.get(start)?.0, 1);
            while let Some(&(key, _)) = self.tail.get(start + 2 * length - 1)
                && key.into() - first.into() < 2 * length as i128
            {
                length *= 2;
            }
            start += length;
            Some((first, self.tail[start - 1].0))
        });
        let head = self.head.range(from..);
        head.map(|(key, _)| (*key, *key)).chain(tail)
    }

    fn overtake(&mut self, is_overtaken: impl Fn(K) -> bool) {
        while let Some((key, value)) = self.pop_tail_if(&is_overtaken) {
            self.head.insert(key, value);
        }
    }

    fn pop_tail_if(&mut self, condition: impl Fn(K) -> bool) -> Option<(K, V)> {
        self.shrink();
        self.tail.pop_front_if(|(key, _)| condition(*key))
    }

    /// Returns unused capacity, which the budget does not count.
    #[inline]
    fn shrink(&mut self) {
        if self.tail.capacity() > MIN_CAPACITY.max(4 * self.tail.len()) {
            self.shrink_now();
        }
    }

    #[cold]
    fn shrink_now(&mut self) {
        self.tail.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local!(static READS: Cell<usize> = const { Cell::new(0) });

    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    struct Counted(i64);

    impl From<Counted> for i128 {
        fn from(key: Counted) -> Self {
            READS.set(READS.get() + 1);
            key.0.into()
        }
    }

    #[test]
    fn the_work_for_the_runs_of_a_backlog_does_not_follow_its_length() {
        let [few, many] = [300, 30_000].map(|length| {
            let mut map = SortedMap::default();
            for key in (0..length).filter(|key| *key != length / 3) {
                map.insert(Counted(key), ());
            }
            map.remove(Counted(5));
            READS.set(0);
            map.runs(Counted(0)).count() + READS.get()
        });
        assert!(many < 5 * few, "{few} steps, then {many}");
    }

    #[test]
    fn it_behaves_like_a_b_tree() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut ours, mut model) = (SortedMap::default(), BTreeMap::new());
        for step in 0..20_000 {
            let key = step / 4 - random.i32(0..8) * random.i32(0..2);
            match random.u8(0..20) {
                0 => {
                    ours.truncate(key);
                    model.split_off(&key);
                }
                1..4 => assert_eq!(ours.pop_first(), model.pop_first().map(|(_, value)| value)),
                10 => {
                    let count = random.usize(..3);
                    let first = std::iter::from_fn(|| Some(model.pop_first()?.1)).take(count);
                    assert_eq!(ours.take_first(count), Vec::from_iter(first));
                }
                4..9 => assert_eq!(ours.remove(key), model.remove(&key)),
                9 => {
                    let index = random.usize(..=model.len());
                    let key = model.keys().nth(index).copied();
                    assert_eq!(
                        ours.remove_nth(index),
                        key.and_then(|key| model.remove(&key))
                    );
                }
                _ => {
                    ours.insert(key, step);
                    model.insert(key, step);
                }
            }
            assert!(ours.iter().eq(&model));
            let keys = ours.runs(i32::MIN).flat_map(|(first, last)| first..=last);
            assert!(keys.eq(model.keys().copied()));
            assert_eq!(ours.get(key - 1), model.get(&(key - 1)));
            assert_eq!(
                (ours.len(), ours.first()),
                (model.len(), model.first_key_value())
            );
        }
    }
}
