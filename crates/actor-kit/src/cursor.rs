//! Looks up many names in a map, at one or two comparisons each if they come in the map's order.

use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::ops::Bound;
use std::sync::Arc;

/// A position in a map by topic name. Among 20,000 topics, a search from the root compares about 30
/// names.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cursor<'a, V> {
    map: &'a BTreeMap<Arc<str>, V>,
    current: Option<(&'a Arc<str>, &'a V)>,
    rest: Range<'a, Arc<str>, V>,
}

impl<'a, V> Cursor<'a, V> {
    /// A cursor that has no position yet.
    pub fn new(map: &'a BTreeMap<Arc<str>, V>) -> Self {
        Self {
            map,
            current: None,
            rest: Range::default(),
        }
    }

    /// Returns the same as the map's `get`, in any order of calls.
    pub fn get(&mut self, name: &str) -> Option<&'a V> {
        let value = |(key, value): (&Arc<str>, &'a V)| (**key == *name).then_some(value);
        if let Some(found) = self.current.and_then(value) {
            return Some(found);
        }
        self.current = self.rest.next();
        if let Some(found) = self.current.and_then(value) {
            return Some(found);
        }
        let from_name = (Bound::Included(name), Bound::Unbounded);
        self.rest = self.map.range::<str, _>(from_name);
        self.current = self.rest.next();
        self.current.and_then(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_agrees_with_its_map_in_every_order() {
        let map = BTreeMap::from(["b", "c", "e"].map(|name| (Arc::from(name), name)));
        let names = ["a", "b", "c", "d", "e", "f"];
        for order in 0..6_usize.pow(4) {
            let mut cursor = Cursor::new(&map);
            for name in (0..4).map(|digit| names[order / 6_usize.pow(digit) % 6]) {
                assert_eq!(cursor.get(name), map.get(name), "order {order}");
            }
        }
    }
}
