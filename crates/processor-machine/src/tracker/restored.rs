//! What an earlier owner has finished at or after the position.
//!
//! Its commit lists *ranges* of finished offsets, and *entries*, each of which declares one key's
//! records unfinished from an offset on. The two are only true together: without its entry, a stuck
//! key's records would count as finished. They are therefore discarded together (K4 in
//! `docs/commit-metadata.md`).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::commit_metadata::KeyEntry;
use crate::fingerprint::Fingerprint;

#[derive(Debug, Default)]
pub(super) struct Restored {
    ranges: VecDeque<Range<i64>>,
    /// The offset from which each key's records are unfinished, although the ranges include them.
    entries: BTreeMap<Fingerprint, i64>,
}

impl Restored {
    pub(super) fn new(ranges: Vec<Range<i64>>, entries: &[KeyEntry]) -> Self {
        Self {
            ranges: ranges.into(),
            entries: entries
                .iter()
                .map(|entry| (entry.key, entry.from))
                .collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(super) fn end(&self) -> Option<i64> {
        Some(self.ranges.back()?.end)
    }

    /// Forgets the ranges that end at or before `position`, and the entries with the last of them.
    pub(super) fn pass(&mut self, position: i64) {
        while self
            .ranges
            .pop_front_if(|range| range.end <= position)
            .is_some()
        {}
        if self.ranges.is_empty() {
            *self = Self::default();
        }
    }

    pub(super) fn includes(&self, offset: i64) -> bool {
        let mut ahead = self.ranges.iter().skip_while(|range| range.end <= offset);
        ahead.next().is_some_and(|range| range.contains(&offset))
    }

    pub(super) fn has_entries(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Whether an entry declares this record unfinished.
    pub(super) fn excepts(&self, offset: i64, key: Option<&[u8]>) -> bool {
        self.entry_of(key).is_some_and(|from| from <= offset)
    }

    /// The offset at which the key's entry begins, if it has one.
    pub(super) fn entry_of(&self, key: Option<&[u8]>) -> Option<i64> {
        // Without entries, no record needs the hash of its key.
        if !self.has_entries() {
            return None;
        }
        self.entries.get(&Fingerprint::of(key)).copied()
    }

    /// The parts of the ranges from `position` on.
    pub(super) fn ranges_from(&self, position: i64) -> impl Iterator<Item = Range<i64>> {
        self.ranges
            .iter()
            .map(move |range| range.start.max(position)..range.end)
    }

    /// The entries that apply to the ranges from `position` on.
    pub(super) fn entries_from(&self, position: i64) -> impl Iterator<Item = KeyEntry> {
        self.entries.iter().map(move |(key, from)| KeyEntry {
            from: position.max(*from),
            key: *key,
        })
    }
}
