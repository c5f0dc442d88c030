//! Describes a tracker's state for a commit.
//!
//! A checkpoint lists each unfinished record as a *hole* between finished ranges. If that does not
//! fit into the metadata, it is [folded](super::folding).
//!
//! A fold replaces the holes of a stuck key with one *entry*, which declares that key's records
//! unfinished from an offset on. The tracker keeps its latest fold, so that later commits only add
//! the newer holes. Ranges and entries are *restored* if they come from an earlier owner's commit.
//! K1 and K3 are invariants in `docs/commit-metadata.md`.

use std::ops::Range;

use kafka_types::TopicPartition;

use super::folding::Fold;
use super::{Position, Tracker};
use crate::commit_metadata::{Finished, MAX_METADATA_LENGTH, room_for_holes};

/// The content of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checkpoint {
    /// The offset to commit.
    pub position: Position,
    /// What has finished after that offset.
    pub finished: Finished,
}

impl Checkpoint {
    /// A commit of `position`.
    pub const fn new(position: Position, finished: Finished) -> Self {
        Self { position, finished }
    }
}

/// A checkpoint in the form that the broker stores.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Commit {
    /// The offset to commit.
    pub position: Position,
    /// The metadata to commit with the offset.
    pub metadata: String,
    /// The metadata lists all finished records, so the next owner repeats none.
    pub is_complete: bool,
    /// The number of finished offsets that the metadata does not list. Offsets without a record
    /// count too.
    #[doc(hidden)]
    pub omitted: u64,
}

impl Tracker {
    /// What may be committed now, with a hole for each unfinished record; `None` before the
    /// position is known.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.checkpoint_with(self.unfinished.holes(i64::MIN))
    }

    /// The commit that lists the most finished records in `limit` characters.
    pub fn commit(&self, partition: &TopicPartition, limit: usize) -> Option<Commit> {
        self.commit_long(partition, limit.min(MAX_METADATA_LENGTH))
    }

    /// Like [`commit`](Self::commit), for a limit that may exceed the brokers' default.
    #[doc(hidden)]
    pub fn commit_long(&self, partition: &TopicPartition, limit: usize) -> Option<Commit> {
        let is_whole = |Checkpoint { position, finished }: &Checkpoint| {
            finished.fit(partition, position.offset, limit).end == finished.end()
        };
        // Extending the kept fold is cheapest. If that does not fit, the plain checkpoint is tried,
        // and then a new fold.
        let extend = |fold: &Fold| self.extend(fold, self.unfinished.holes(fold.end));
        let extended = self
            .fold
            .get()
            .and_then(|fold| extend(fold))
            .filter(is_whole);
        let Checkpoint { position, finished } = extended.or_else(|| self.checkpoint())?;
        let fit = |finished: &Finished| finished.fit(partition, position.offset, limit);
        let mut best = fit(&finished);
        let end = finished.end();
        if best.end < end
            && let Some(folded) = self.fold(&finished, &self.overtakers)
        {
            let folded = fit(&folded);
            if folded.end > best.end {
                best = folded;
                self.keep_fold();
            }
        }
        let listed = best.end.unwrap_or(position.offset);
        let omitted = finished.ranges.iter().filter(|range| range.end > listed);
        Some(Commit {
            omitted: omitted
                .map(|range| range.end.abs_diff(range.start.max(listed)))
                .sum(),
            position,
            metadata: best.text,
            is_complete: best.end == end,
        })
    }

    /// How many more records the tracker may receive, if each commit must be complete in `limit`
    /// characters.
    pub(crate) fn room(&self, limit: usize) -> usize {
        room_for_holes(limit, self.unfinished.len(), self.span())
    }

    /// The number of offsets from the oldest unfinished record to the position.
    pub(crate) fn span(&self) -> u64 {
        match (self.first(), self.next_offset()) {
            (Some(oldest), Some(next)) => next.abs_diff(oldest.offset),
            _ => 0,
        }
    }

    /// The commit as it will be once the `finishing` offsets, which are unfinished and ascend, have
    /// finished. Tries the kept fold, the plain checkpoint and a new fold, and returns the first
    /// that `encode` accepts.
    ///
    /// The checkpoint has only the ranges that a transaction must store. Any ranges after the
    /// highest finished record are mere gaps in the log.
    pub(crate) fn commit_after<C>(
        &self,
        finishing: impl Iterator<Item = i64> + Clone,
        encode: impl Fn(Checkpoint) -> Option<C>,
    ) -> Option<C> {
        let outlasts = |fold: &&Fold| finishing.clone().all(|offset| self.outlasts(fold, offset));
        let fold = self.fold.get().map(Box::as_ref).filter(outlasts);
        if let Some(fold) = fold
            && let Some((extended, _)) = self.after(Some(fold), finishing.clone())
            && let Some(commit) = encode(extended)
        {
            return Some(commit);
        }
        let (checkpoint, overtaking) = self.after(None, finishing)?;
        if let Some(commit) = encode(checkpoint.clone()) {
            return Some(commit);
        }
        // The holes do not fit. The finishing records count as overtakers, so that no entry of the
        // fold declares them unfinished (K3).
        let mut overtakers = self.overtakers.clone();
        for offset in overtaking {
            overtakers.add(offset, self.unfinished.at_offset(offset)?.key());
        }
        let folded = self.fold(&checkpoint.finished, &overtakers)?;
        let commit = encode(Checkpoint::new(checkpoint.position, folded))?;
        self.keep_fold();
        Some(commit)
    }

    /// The checkpoint of `commit_after`, which extends `fold` if there is one, and the finishing
    /// offsets that overtake a hole.
    fn after(
        &self,
        fold: Option<&Fold>,
        finishing: impl Iterator<Item = i64>,
    ) -> Option<(Checkpoint, Vec<i64>)> {
        let mut finishing = finishing.peekable();
        // The end of the offsets whose outputs are committed, including those of this transaction.
        let mut end = self.written_end;
        // The holes that remain without the finishing offsets.
        let mut rest = Vec::new();
        let mut overtaking = Vec::new();
        let from = fold.map_or(i64::MIN, |fold| fold.end);
        for mut hole in self.unfinished.holes(from) {
            while let Some(offset) = finishing.next_if(|offset| hole.contains(offset)) {
                if hole.start < offset {
                    rest.push(hole.start..offset);
                }
                if !rest.is_empty() {
                    overtaking.push(offset);
                }
                hole.start = offset + 1;
                end = end.max(hole.start);
            }
            if !hole.is_empty() {
                rest.push(hole);
            }
        }
        let mut checkpoint = match fold {
            // Each entry must begin inside the ranges.
            Some(fold) if end < fold.end => return None,
            Some(fold) => self.extend(fold, rest.into_iter())?,
            None => self.checkpoint_with(rest.into_iter())?,
        };
        checkpoint.finished.ranges.retain(|range| range.start < end);
        Some((checkpoint, overtaking))
    }

    /// The checkpoint that has these holes after those of the fold.
    fn extend(&self, fold: &Fold, holes: impl Iterator<Item = Range<i64>>) -> Option<Checkpoint> {
        let mut checkpoint = self.checkpoint_with(fold.holes.iter().cloned().chain(holes))?;
        checkpoint.finished.entries.clone_from(&fold.entries);
        Some(checkpoint)
    }

    /// The checkpoint in which only these ascending `holes` are unfinished. It commits the start of
    /// the first hole, or else the position.
    fn checkpoint_with(&self, holes: impl Iterator<Item = Range<i64>>) -> Option<Checkpoint> {
        let next = self.position?;
        let mut holes = holes.peekable();
        let mut position = next;
        if let Some(at) = holes.peek().map(|hole| hole.start) {
            position = Position::new(
                at,
                self.unfinished.at_offset(at)?.reception().previous_epoch,
            );
        }
        let leader_epoch = next.leader_epoch.max(self.restored_epoch);
        // The offsets between the holes have finished.
        let between = std::iter::from_fn(|| {
            let start = holes.next()?.end;
            Some(start..holes.peek().map_or(next.offset, |hole| hole.start))
        });
        let all = between.chain(self.restored.ranges_from(next.offset));
        let mut ranges: Vec<Range<i64>> = Vec::new();
        for range in all.filter(|range| !range.is_empty()) {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                _ => ranges.push(range),
            }
        }
        let mut entries = Vec::from_iter(self.restored.entries_from(next.offset));
        entries.sort_unstable();
        // A restored range at the position is passed only up to the first entry, where a stuck
        // key's record may be (K1).
        if let Some(first) = ranges.first_mut()
            && first.start == position.offset
        {
            first.start = entries
                .first()
                .map_or(first.end, |entry| entry.from.min(first.end));
            if first.start > position.offset {
                position = Position::new(first.start, leader_epoch);
            }
            ranges.retain(|range| !range.is_empty());
        }
        // The format allows no entry at or after the end of the ranges.
        entries.retain(|entry| ranges.last().is_some_and(|last| entry.from < last.end));
        // If the record at the committed offset has not been received again yet, the commit keeps
        // the time from the earlier assignment.
        let failing_since = match self.unfinished.at_offset(position.offset) {
            Some(record) => self.failing_since(record.receipt()),
            None => self.restored_failures.get(&position.offset).copied(),
        };
        let finished = Finished {
            ranges,
            entries,
            leader_epoch,
            failing_since,
        };
        Some(Checkpoint { position, finished })
    }
}
