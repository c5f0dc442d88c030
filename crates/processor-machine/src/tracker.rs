//! Decides what may be committed for one partition. A pure state machine.
//!
//! Only unfinished records are stored. Every other offset below the position counts as finished,
//! which covers transaction markers and compacted records.
//!
//! The consumer owns the position. The tracker follows it through the records that were delivered
//! and the jumps that the consumer reports between them, and never infers a jump from an offset.
//!
//! A *rewind* is a jump after which offsets are delivered again. A *checkpoint* is the content of a
//! commit: an offset, and the finished *ranges* after it, between which the unfinished offsets are
//! *holes*. An *entry* declares one key's records unfinished from an offset on, even within the
//! ranges, and a *fold* is a checkpoint in which entries replace holes. Ranges and entries are
//! *restored* if they come from an earlier owner's commit. K1 to K4 are the invariants of the
//! commit metadata in `docs/commit-metadata.md`.

mod checkpoint;
mod folding;
mod overtakers;
mod restored;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Instant;

use buffer_actor::{CommittedOffset, JumpCause};

pub use self::checkpoint::{Checkpoint, Commit};
use self::folding::Fold;
use self::overtakers::Overtakers;
use self::restored::Restored;
use crate::queue::OrderKey;
use crate::segments::{Contents, Receipt, Reception, Segments, Stored};
use crate::state::State;
use crate::wall_time::WallTime;

/// An offset to read next, with the leader epoch of the record before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The offset.
    pub offset: i64,
    /// The epoch, if it is known.
    pub leader_epoch: Option<i32>,
}

impl Position {
    /// The position before the record at `offset`.
    pub const fn new(offset: i64, leader_epoch: Option<i32>) -> Self {
        Self {
            offset,
            leader_epoch,
        }
    }
}

impl From<CommittedOffset> for Position {
    fn from(next: CommittedOffset) -> Self {
        Self::new(next.offset, next.leader_epoch)
    }
}

/// When the record at each offset first failed.
pub(crate) type FirstFailures = BTreeMap<i64, WallTime>;

/// The unfinished offsets of one partition.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Tracker {
    /// The offset after the received records; `None` until it is known.
    position: Option<Position>,
    /// The records that hold the commit back, in the order of their reception.
    pub(crate) unfinished: Segments,
    /// The records that each rewind has left behind. They are still handled, but no commit depends
    /// on them.
    stale: Vec<Segments>,
    /// The number of the latest receipt.
    pub(crate) receptions: u64,
    /// The records that have finished before an earlier one, which limit where entries may begin.
    pub(crate) overtakers: Overtakers,
    /// The latest folded checkpoint, for as long as later commits can extend it.
    fold: OnceLock<Box<Fold>>,
    /// What an earlier owner has finished at or after the position.
    restored: Restored,
    /// The highest leader epoch of the restored ranges, and of the records before a forward jump.
    restored_epoch: Option<i32>,
    /// When each record with a retry deadline first failed.
    failing_since: BTreeMap<Receipt, WallTime>,
    /// The first failures from an earlier assignment, until each record is received again.
    restored_failures: FirstFailures,
    /// Under transactions, the end of the offsets whose outputs are committed. Every commit must
    /// keep the ranges below it.
    written_end: i64,
    /// Offsets arrive in any order, so a lower one may be new.
    is_unordered: bool,
}

impl Tracker {
    /// A tracker for a share group, where it only reports the [`oldest`](Self::oldest) record.
    pub fn unordered() -> Self {
        Self {
            is_unordered: true,
            ..Self::default()
        }
    }

    /// Continues from an earlier owner's commit.
    pub fn restore(Checkpoint { position, finished }: Checkpoint) -> Self {
        Self {
            position: Some(position),
            written_end: finished.end().unwrap_or(0),
            restored: Restored::new(finished.ranges, &finished.entries),
            restored_epoch: finished.leader_epoch,
            restored_failures: FirstFailures::from_iter(
                finished.failing_since.map(|since| (position.offset, since)),
            ),
            ..Self::default()
        }
    }

    /// Moves to where a reset, seek, truncation or change of the topic id has put the consumer.
    ///
    /// Offsets that will be delivered again, or that belong to a deleted topic, are forgotten.
    /// Other unfinished records stay so.
    pub fn follow(&mut self, to: Position, cause: JumpCause) {
        let known = self.position.map(|known| known.offset);
        // After a takeover, the consumer looks up the committed offset that the tracker was
        // restored from. Treating that as a jump would restart the retry deadlines.
        if cause == JumpCause::Lookup && known == Some(to.offset) {
            return;
        }
        // The fold and the inherited failures describe the offsets as they were before the jump.
        self.fold = OnceLock::new();
        self.restored_failures.clear();
        let is_new_topic = cause == JumpCause::NewTopic;
        let is_rewind = is_new_topic || known > Some(to.offset);
        if is_rewind {
            // The broker delivers these offsets again, and after a truncation or in a new topic
            // they name other records. The old receptions become stale, so that the end of an old
            // call neither holds a commit back nor finishes a record that no handler has seen.
            let from = if is_new_topic { i64::MIN } else { to.offset };
            self.stale.retain(|records| records.len() > 0);
            self.stale.push(self.unfinished.split_off(Some(from)));
            // What was known about the offsets from there on must not apply to the new records.
            self.overtakers.rewind(from);
            self.written_end = self.written_end.min(from);
            self.restored_epoch = None;
        } else {
            // The new position may have no epoch, but a commit must still name the highest epoch of
            // its ranges. The next owner would otherwise take the log for rewritten, and repeat
            // them.
            let epoch = self.position.and_then(|known| known.leader_epoch);
            self.restored_epoch = self.restored_epoch.max(epoch);
        }
        // The keys of the offsets that the jump has passed are unknown. An entry that began before
        // them would make the next owner deliver the passed records of its key (K3).
        if known < Some(to.offset) {
            self.overtakers.add_unknown(to.offset);
        }
        // An application that seeks expects every record from there on, and a commit for another
        // topic or a truncated log proves nothing. The restored ranges would skip those records.
        // Only a forward lookup keeps them: it is a reset within the same log.
        if is_rewind || cause != JumpCause::Lookup {
            self.restored = Restored::default();
        }
        // `advance` never moves back, so the old position is forgotten first.
        self.position = None;
        self.advance(to);
    }

    /// Discards the restored ranges if the log, which ends at `end`, is not the one that their
    /// owner has read. A lagging mirror is such a log. Returns whether they were discarded. Call it
    /// before the first record is received.
    ///
    /// A later leader of the same log may report a lower end for a moment. Its new records have a
    /// higher epoch, which reveals them.
    pub(crate) fn check_log_end(&mut self, end: Position) -> bool {
        let is_later_leader =
            self.restored_epoch.is_some() && end.leader_epoch > self.restored_epoch;
        let is_foreign = self.restored.end() > Some(end.offset) && !is_later_leader;
        if is_foreign {
            self.restored = Restored::default();
            self.restored_epoch = None;
            self.written_end = 0;
        }
        is_foreign
    }

    /// The offsets from a restored commit to the end of what its owner had finished; `None` if it
    /// had finished nothing after the commit.
    pub fn read_ahead(&self) -> Option<Range<i64>> {
        Some(self.position?.offset..self.restored.end()?)
    }

    /// Whether the record needs no handler call, because it was received before or an earlier owner
    /// has finished it.
    pub(crate) fn is_known(
        &self,
        offset: i64,
        leader_epoch: Option<i32>,
        key: Option<&[u8]>,
    ) -> bool {
        self.is_received(offset)
            || (self.is_restored(offset, leader_epoch) && !self.restored.excepts(offset, key))
    }

    fn is_received(&self, offset: i64) -> bool {
        self.position.is_some_and(|known| offset < known.offset) && !self.is_unordered
    }

    /// Whether a restored range includes the offset, and is about the same log. A record with a
    /// higher leader epoch than the ranges was written after their owner had read that offset.
    fn is_restored(&self, offset: i64, leader_epoch: Option<i32>) -> bool {
        !self.restored.is_empty()
            && leader_epoch <= self.restored_epoch
            && self.restored.includes(offset)
    }

    /// Registers the record at `position`, and keeps it until it has finished. Returns `None` if it
    /// needs no handler call, because it was received before or an earlier owner has finished it.
    #[inline]
    pub(crate) fn add(
        &mut self,
        position: Position,
        key: Option<OrderKey>,
        contents: Contents<'_>,
        at: Instant,
    ) -> Option<Receipt> {
        let offset = position.offset;
        let leader_epoch = position.leader_epoch;
        let raw_key = || match &contents {
            Contents::Packed(record) => Some(record.key()),
            Contents::Own(record) => Some(record.as_ref()?.key()),
        };
        let previous = self.position;
        let is_received = self.is_received(offset);
        // If the key is unknown, any entry may cover the record, so it is handled again.
        let is_restored = self.is_restored(offset, leader_epoch)
            && match raw_key() {
                Some(key) => !self.restored.excepts(offset, key),
                None => !self.restored.has_entries(),
            };
        self.advance(Position::new(offset.saturating_add(1), leader_epoch));
        if is_received {
            return None;
        }
        if is_restored {
            // The record counts as finished after an unfinished one, so no entry of its key may
            // begin before it (K3).
            if self.unfinished.len() > 0 {
                self.overtakers.add(offset, raw_key());
                self.overtakers.prune(&self.unfinished);
            }
            return None;
        }
        // After a gap, the previous record's epoch may have ended before this offset, which would
        // look like a truncation.
        let previous_epoch = match previous {
            Some(previous) if previous.offset == offset => previous.leader_epoch,
            _ => leader_epoch,
        };
        self.receptions += 1;
        let number = self.receptions;
        let receipt = Receipt { offset, number };
        if !self.restored_failures.is_empty() {
            self.restore_failure(receipt);
        }
        let reception = Reception {
            receipt,
            at,
            leader_epoch,
            previous_epoch,
        };
        self.unfinished
            .push(reception, contents, key, State::Pending);
        Some(receipt)
    }

    /// Gives a received record its first failure from an earlier assignment, and forgets those of
    /// the offsets before it.
    #[cold]
    fn restore_failure(&mut self, receipt: Receipt) {
        let passed = self
            .restored_failures
            .extract_if(..=receipt.offset, |_, _| true);
        if let Some((offset, since)) = passed.last()
            && offset == receipt.offset
        {
            self.failing_since.insert(receipt, since);
        }
    }

    /// The first failures of the unfinished records, including the records that have yet to be
    /// received again.
    pub(crate) fn first_failures(&self) -> FirstFailures {
        let own = self
            .failing_since
            .iter()
            .filter(|(receipt, _)| self.is_unfinished(**receipt));
        let mut all = self.restored_failures.clone();
        all.extend(own.map(|(receipt, since)| (receipt.offset, *since)));
        all
    }

    /// Adds the first failures of this member's previous assignment. Without a commit, the offsets
    /// may be those of another topic.
    pub(crate) fn inherit(&mut self, failures: FirstFailures) {
        if self.position.is_some() {
            self.restored_failures.extend(failures);
        }
    }

    /// Notes that all records before `to` have been received. The position never moves back here.
    #[inline]
    pub fn advance(&mut self, to: Position) {
        if self.position.is_some_and(|known| to.offset < known.offset) {
            return;
        }
        self.position = Some(to);
        if !self.restored.is_empty() {
            self.pass_restored(to);
        }
    }

    /// Forgets the restored ranges that the position has passed.
    #[cold]
    fn pass_restored(&mut self, to: Position) {
        if to.leader_epoch > self.restored_epoch {
            // The log was truncated and rewritten since the commit.
            self.restored = Restored::default();
        }
        self.restored.pass(to.offset);
    }

    /// Forgets a record, so that commits can pass it. A stale receipt leaves the offset's new
    /// record unfinished.
    #[inline]
    pub fn finish(&mut self, receipt: Receipt) {
        if self
            .fold
            .get()
            .is_some_and(|fold| !self.outlasts(fold, receipt.offset))
        {
            // The kept fold would not describe this record as finished, or has grown too old.
            self.fold.take();
        }
        // The record overtakes an unfinished one, so no entry of its key may begin before it (K3).
        if !self.is_unordered
            && self
                .first()
                .is_some_and(|first| first.number < receipt.number)
            && let Some(record) = self.unfinished.get(receipt.number)
        {
            self.overtakers.add(receipt.offset, record.key());
            self.overtakers.prune(&self.unfinished);
        }
        self.unfinished.finish(receipt.number);
        for stale in &mut self.stale {
            stale.finish(receipt.number);
        }
        if !self.overtakers.is_empty() {
            self.overtakers
                .release(self.first().map(|first| first.offset));
        }
        self.failing_since.remove(&receipt);
    }

    /// The unfinished records, and the stale ones.
    #[inline]
    pub(crate) fn all(&self) -> impl Iterator<Item = &Segments> {
        std::iter::once(&self.unfinished).chain(&self.stale)
    }

    #[inline]
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Segments> {
        std::iter::once(&mut self.unfinished).chain(&mut self.stale)
    }

    #[inline]
    pub(crate) fn get(&self, number: u64) -> Option<Stored<'_>> {
        self.unfinished
            .get(number)
            .or_else(|| self.stale.iter().find_map(|records| records.get(number)))
    }

    #[inline]
    pub(crate) fn state_mut(&mut self, number: u64) -> Option<(&mut State, Option<OrderKey>)> {
        let mut stale = self.stale.iter_mut();
        self.unfinished
            .state_mut(number)
            .or_else(|| stale.find_map(|records| records.state_mut(number)))
    }

    /// Changes the record's state, and returns its part of its segment's memory.
    #[inline]
    pub(crate) fn set_state(&mut self, number: u64, state: State) -> Option<u64> {
        let (current, _) = self.state_mut(number)?;
        *current = state;
        Some(self.get(number)?.bytes())
    }

    /// The unfinished record that was received first.
    #[inline]
    pub(crate) fn first(&self) -> Option<Receipt> {
        Some(self.unfinished.first()?.receipt())
    }

    /// Like [`finish`](Self::finish), for a record whose outputs a transaction has committed.
    pub(crate) fn finish_for_good(&mut self, receipt: Receipt) {
        if self.is_unfinished(receipt) {
            self.written_end = self.written_end.max(receipt.offset.saturating_add(1));
        }
        self.finish(receipt);
    }

    /// Whether this reception of the record has neither finished nor been rewound.
    pub fn is_unfinished(&self, receipt: Receipt) -> bool {
        self.unfinished.get(receipt.number).is_some()
    }

    /// Registers a failure of an unfinished record, and keeps the time of its first. Another host's
    /// clock may be ahead.
    pub(crate) fn failed(&mut self, receipt: Receipt, now: WallTime) {
        let since = self.failing_since.entry(receipt).or_insert(now);
        *since = now.min(*since);
    }

    /// Forgets the first failure of a record that needs no further attempt. That time would take
    /// room in the metadata, which its commit may lack.
    #[inline]
    pub(crate) fn end_deadline(&mut self, receipt: Receipt) {
        if !self.failing_since.is_empty() {
            self.failing_since.remove(&receipt);
        }
    }

    /// When the record's first failure was registered.
    pub(crate) fn failing_since(&self, receipt: Receipt) -> Option<WallTime> {
        self.failing_since.get(&receipt).copied()
    }

    /// When the record was received, if it is unfinished.
    pub(crate) fn received_at(&self, receipt: Receipt) -> Option<Instant> {
        Some(self.unfinished.get(receipt.number)?.reception().at)
    }

    /// The offset after the received records.
    pub(crate) fn next_offset(&self) -> Option<i64> {
        Some(self.position?.offset)
    }

    /// The lowest unfinished offset, and when its record was received.
    pub fn oldest(&self) -> Option<(i64, Instant)> {
        let reception = self.lowest()?.reception();
        Some((reception.receipt.offset, reception.at))
    }

    /// Like [`oldest`](Self::oldest), for the record that was received first. In a share group, a
    /// lower one can arrive later.
    #[doc(hidden)]
    pub fn longest_held(&self) -> Option<(i64, Instant)> {
        let reception = self.unfinished.first()?.reception();
        Some((reception.receipt.offset, reception.at))
    }

    /// The unfinished record with the lowest offset.
    pub(crate) fn lowest(&self) -> Option<Stored<'_>> {
        if self.is_unordered {
            self.unfinished
                .from(0)
                .min_by_key(|record| record.receipt())
        } else {
            self.unfinished.first()
        }
    }
}
