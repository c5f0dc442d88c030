//! Replaces the holes of stuck keys with one entry per key, so that the metadata grows with the
//! keys and not with their records.
//!
//! A *hole* is a range of unfinished offsets between two finished ranges. An *entry* declares a
//! key's records unfinished from an offset on, even within the finished ranges. K2 and K3 are
//! invariants in `docs/commit-metadata.md`.
//!
//! With `a` stuck, and upper case for finished records:
//!
//! ```text
//! offset   0 1 2 3 4 5 6 7 8
//! key      a B a C a B d C a
//! holes    1..2  3..4  5..6  7..8
//! folded   1..6  7..8, except `a` from 2
//! ```
//!
//! A hole is closed only as a whole, since closing a part of it would add ranges. The hole at the
//! committed offset always stays.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use super::Tracker;
use super::overtakers::Overtakers;
use crate::commit_metadata::{Finished, KeyEntry, varint_length};
use crate::fingerprint::Fingerprint;

/// The usual size of an entry.
const ENTRY_BYTES: f64 = Fingerprint::BYTES as f64 + 2.0;

/// A fold is made again after this many further offsets, whose holes take up to 700 characters.
const MAX_GROWTH: i64 = 512;

/// A folded checkpoint, which later commits extend without visiting its records again.
#[derive(Debug)]
pub(super) struct Fold {
    /// The holes that the entries have not closed.
    pub(super) holes: Vec<Range<i64>>,
    pub(super) entries: Vec<KeyEntry>,
    /// The end of the last finished range. Later commits add the holes from there on.
    pub(super) end: i64,
}

/// A key with unfinished records.
struct Candidate<'a> {
    key: Option<&'a [u8]>,
    /// The lowest offset at which its entry may begin.
    floor: i64,
    /// The key's part of the bytes that the holes with its records take, less the size of a new
    /// entry.
    gain: f64,
    /// The offset of the key's first record in a closed hole.
    from: Option<i64>,
}

impl Tracker {
    /// Keeps the fold of the present state, unless an earlier owner's ranges are part of it.
    pub(super) fn keep_fold(&self) {
        if self.fold.get().is_some() || !self.restored.is_empty() {
            return;
        }
        if let Some(fold) = self.current_fold() {
            self.fold.get_or_init(|| Box::new(fold));
        }
    }

    /// Folds the present state. Returns `None` if no hole can be closed.
    fn current_fold(&self) -> Option<Fold> {
        let folded = self.fold(&self.checkpoint()?.finished, &self.overtakers)?;
        let mut end = self.first()?.offset;
        let mut holes = Vec::with_capacity(folded.ranges.len());
        for range in &folded.ranges {
            holes.push(end..range.start);
            end = range.end;
        }
        Some(Fold {
            holes,
            entries: folded.entries,
            end,
        })
    }

    /// Whether the fold can still be extended once the record at `offset` has finished. That record
    /// must be among the `MAX_GROWTH` offsets after the fold. Its key must be known and have no
    /// entry, which would declare it unfinished (K3).
    #[cold]
    pub(super) fn outlasts(&self, fold: &Fold, offset: i64) -> bool {
        let key = self
            .unfinished
            .at_offset(offset)
            .and_then(|record| record.key().map(Fingerprint::of));
        (0..MAX_GROWTH).contains(&offset.saturating_sub(fold.end))
            && key.is_some_and(|key| fold.entries.iter().all(|entry| entry.key != key))
    }

    /// Folds a checkpoint of this tracker. Returns `None` if no hole can be closed.
    pub(super) fn fold(&self, finished: &Finished, overtakers: &Overtakers) -> Option<Finished> {
        let (mut candidates, holes) = self.candidates(&finished.ranges, overtakers);
        let mut ranges = vec![finished.ranges.first()?.clone()];
        for (next, keys) in finished.ranges[1..].iter().zip(holes) {
            let last = ranges.last_mut()?;
            // A hole is closed only if an entry saves bytes for each of its keys.
            match keys.filter(|keys| keys.iter().all(|key| candidates[*key].gain >= 0.0)) {
                Some(keys) => {
                    for (offset, key) in (last.end..).zip(keys) {
                        candidates[key].from.get_or_insert(offset);
                    }
                    last.end = next.end;
                }
                None => ranges.push(next.clone()),
            }
        }
        if ranges.len() == finished.ranges.len() {
            return None;
        }
        // The entries of an earlier owner stay, beside the new ones.
        let carried = finished.entries.iter().map(|entry| (entry.key, entry.from));
        let added = candidates.iter().filter_map(|candidate| {
            candidate
                .from
                .map(|from| (Fingerprint::of(candidate.key), from))
        });
        // The lower offset wins, so that two keys with one fingerprint would repeat records instead
        // of skipping them (K2).
        let mut lowest = BTreeMap::new();
        for (key, from) in carried.chain(added) {
            let known = lowest.entry(key).or_insert(from);
            *known = from.min(*known);
        }
        let mut entries =
            Vec::from_iter(lowest.into_iter().map(|(key, from)| KeyEntry { from, key }));
        entries.sort_unstable();
        Some(Finished {
            ranges,
            entries,
            ..*finished
        })
    }

    /// Returns the keys in the holes between `ranges`, and one item for each hole. That item lists
    /// the index of each record's key, or is `None` if entries cannot close the hole.
    fn candidates(
        &self,
        ranges: &[Range<i64>],
        overtakers: &Overtakers,
    ) -> (Vec<Candidate<'_>>, Vec<Option<Vec<usize>>>) {
        let floor_of = overtakers.floors();
        let mut unfinished = self.unfinished.from(0).peekable();
        let mut candidates = Vec::new();
        let mut indices = HashMap::new();
        let candidate = |key| {
            // The restored ranges do not say which keys have finished in them, so no key can get a
            // new entry. A key that has an entry already can use it at no further cost.
            let (floor, gain) = if self.restored.is_empty() {
                (i64::MIN, -ENTRY_BYTES)
            } else {
                (self.restored.entry_of(key).unwrap_or(i64::MAX), 0.0)
            };
            Candidate {
                key,
                floor: floor.max(floor_of(key)),
                gain,
                from: None,
            }
        };
        let holes = ranges.windows(2).map(|pair| {
            let previous = &pair[0];
            let next = &pair[1];
            while unfinished
                .next_if(|record| record.receipt().offset < previous.end)
                .is_some()
            {}
            // Each offset of the hole must have a record with a known key, whose entry may begin
            // there.
            let keys = (previous.end..next.start).map(|offset| {
                let key = unfinished
                    .next_if(|record| record.receipt().offset == offset)?
                    .key()?;
                let index = *indices.entry(key).or_insert_with(|| {
                    candidates.push(candidate(key));
                    candidates.len() - 1
                });
                (candidates[index].floor <= offset).then_some(index)
            });
            let keys: Vec<usize> = keys.collect::<Option<_>>()?;
            // Closing the hole saves its length and that of the next range. Its records share that
            // gain.
            let bytes =
                varint_length(keys.len() as u64) + varint_length(next.end.abs_diff(next.start));
            for key in &keys {
                candidates[*key].gain += bytes as f64 / keys.len() as f64;
            }
            Some(keys)
        });
        let holes = holes.collect();
        (candidates, holes)
    }
}
