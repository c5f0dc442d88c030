//! Remembers which keys have finished a record after an unfinished offset.
//!
//! An entry in the commit metadata declares all of a key's records from some offset on unfinished,
//! so it must begin after the key's last finished record (K3). Key order alone does not ensure
//! that: an operator can skip a later record, a processor can be unordered, and so can its
//! predecessor. The tracker therefore relies on no order, and observes it instead.
//!
//! An *overtaker* is such a record. K3 is an invariant in `docs/commit-metadata.md`.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};

use crate::segments::Segments;

/// Shorter lists are not worth pruning or shrinking.
const MIN_LENGTH: usize = 64;

/// The records that finished before an earlier one of their partition.
#[derive(Debug, Clone, Default)]
pub(crate) struct Overtakers {
    /// The hash of each record's key, and the offset after the record. A collision only makes an
    /// entry begin later.
    pub(crate) records: Vec<(u64, i64)>,
    /// The offset after the highest of the records.
    end: i64,
    /// Records of any key may count as finished below this offset.
    unknown_end: i64,
    /// The list is pruned when it is longer than this plus `MIN_LENGTH`.
    prune_at: usize,
}

fn hash(key: Option<&[u8]>) -> u64 {
    key.map_or(0, |key| {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        hasher.finish()
    })
}

impl Overtakers {
    pub(super) const fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Notes a record that has finished before an earlier one. `key` is `None` if it is unknown,
    /// and `Some(None)` if it is null.
    pub(super) fn add(&mut self, offset: i64, key: Option<Option<&[u8]>>) {
        let end = offset.saturating_add(1);
        match key {
            Some(key) => {
                self.records.push((hash(key), end));
                self.end = self.end.max(end);
            }
            None => self.add_unknown(end),
        }
    }

    /// Notes that the offsets below `end` count as finished although their keys were never seen.
    pub(super) fn add_unknown(&mut self, end: i64) {
        self.unknown_end = self.unknown_end.max(end);
    }

    /// Notes that the records from `offset` on will be delivered again. A key's highest record may
    /// have replaced lower ones in the list, so each is moved back to `offset` instead of being
    /// dropped.
    pub(super) fn rewind(&mut self, offset: i64) {
        let ends = self.records.iter_mut().map(|(_, end)| end);
        for end in ends.chain([&mut self.end, &mut self.unknown_end]) {
            *end = offset.min(*end);
        }
    }

    /// Frees the list once no record in it is after `oldest`, the lowest unfinished offset.
    pub(super) fn release(&mut self, oldest: Option<i64>) {
        if oldest.is_none_or(|oldest| self.end <= oldest) {
            self.records.clear();
            self.records.shrink_to(MIN_LENGTH);
            self.prune_at = 0;
        }
    }

    /// Keeps the last record of each key that has an earlier unfinished one. The next pruning is
    /// due after as many further records as this one has visited, so each record pays a constant
    /// part of it.
    pub(super) fn prune(&mut self, unfinished: &Segments) {
        if self.records.len() <= MIN_LENGTH + self.prune_at {
            return;
        }
        let unfinished = unfinished
            .from(0)
            .map(|record| (record.receipt().offset, record));
        let mut unfinished = unfinished
            .take_while(|(offset, _)| *offset < self.end)
            .peekable();
        let oldest = unfinished.peek().map_or(i64::MAX, |(offset, _)| *offset);
        self.records.retain(|(_, end)| *end > oldest);
        let mut ends = self.highest_ends();
        let mut kept = Vec::new();
        let mut visited = 0;
        // Offsets ascend, so each key is decided at its lowest unfinished record.
        for (offset, record) in unfinished {
            let found = record.key().and_then(|key| ends.remove_entry(&hash(key)));
            if let Some((hash, end)) = found
                && end > offset
            {
                kept.push((hash, end));
            }
            visited += 1;
        }
        self.prune_at = kept.len() + visited;
        self.records = kept;
    }

    /// Returns the lowest offset at which an entry of each key may begin.
    pub(super) fn floors(&self) -> impl Fn(Option<&[u8]>) -> i64 {
        let ends = self.highest_ends();
        let least = self.unknown_end;
        move |key| ends.get(&hash(key)).map_or(least, |end| least.max(*end))
    }

    /// The offset after each key's highest overtaker, by the key's hash.
    fn highest_ends(&self) -> HashMap<u64, i64> {
        let mut by_hash = HashMap::new();
        for (hash, end) in &self.records {
            let highest = by_hash.entry(*hash).or_insert(*end);
            *highest = *end.max(highest);
        }
        by_hash
    }
}
