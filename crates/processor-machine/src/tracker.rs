//! Decides what may be committed for one partition. A pure state machine.
//!
//! Only unfinished records are stored. Every other offset below the position counts as finished, which covers transaction markers
//! and compacted records.
//!
//! The consumer owns the position. The tracker follows it through the records that were delivered and the jumps that the consumer
//! reports between them, and never infers a jump from an offset.
//!
//! K1 to K5 are the invariants of the commit metadata in `docs/decisions/processor.md`.

mod checkpoint;
mod folding;
mod overtakers;
mod restored;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use buffer_actor::{CommittedOffset, JumpCause};

pub use self::checkpoint::{Checkpoint, Commit};
use self::folding::Fold;
use self::overtakers::Overtakers;
use self::restored::Restored;
use crate::fingerprint::Keyed;
use crate::sorted::SortedMap;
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

/// Identifies one reception of a record. The same offset gets another receipt after a rewind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Receipt {
    /// The record's offset.
    pub offset: i64,
    rewinds: u64,
}

#[derive(Debug)]
struct Unfinished {
    previous_epoch: Option<i32>,
    since: Instant,
    rewinds: u64,
    /// Without it, the record can only be listed as a hole.
    record: Option<Arc<dyn Keyed>>,
}

/// The unfinished offsets of one partition.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Tracker {
    position: Option<Position>,
    unfinished: SortedMap<i64, Unfinished>,
    overtakers: Overtakers,
    fold: OnceLock<Box<Fold>>,
    restored: Restored,
    restored_epoch: Option<i32>,
    /// When each record with a retry deadline first failed, possibly under an earlier owner. A record that a rewind has made stale is
    /// still retried, and its offset may name another record by then.
    failing_since: BTreeMap<Receipt, WallTime>,
    /// Under transactions, the end of the offsets whose outputs are committed. Every commit must keep the ranges below it.
    written_end: i64,
    rewinds: u64,
    /// The position at a change of the topic id that kept it. What finished below it may belong to the previous topic.
    foreign_end: i64,
    /// Offsets arrive in any order, so a lower one may be new.
    is_unordered: bool,
}

impl Tracker {
    /// For a share group, where it only reports the [`oldest`](Self::oldest) record.
    pub fn unordered() -> Self {
        Self {
            is_unordered: true,
            ..Self::default()
        }
    }

    /// Continues from an earlier owner's commit.
    pub fn restore(Checkpoint { position, finished }: Checkpoint) -> Self {
        let receipt = Receipt {
            offset: position.offset,
            rewinds: 0,
        };
        Self {
            position: Some(position),
            written_end: finished.end().unwrap_or(0),
            restored: Restored::new(finished.ranges, &finished.entries),
            restored_epoch: finished.leader_epoch,
            failing_since: (finished.failing_since.iter())
                .map(|since| (receipt, *since))
                .collect(),
            ..Self::default()
        }
    }

    /// Moves to where a reset, seek, truncation or change of the topic id has put the consumer.
    ///
    /// Offsets that will be delivered again, or that belong to a deleted topic, are forgotten. Other unfinished records stay so.
    pub fn follow(&mut self, to: Position, cause: JumpCause) {
        let known = self.position.map(|known| known.offset);
        if cause == JumpCause::Lookup && known == Some(to.offset) {
            return;
        }
        self.fold.take();
        // The restored time concerns a record that has yet to be received.
        if let Some(offset) = known {
            let rewinds = self.rewinds;
            self.failing_since.remove(&Receipt { offset, rewinds });
        }
        let is_new_topic = cause == JumpCause::NewTopic;
        let is_rewind = is_new_topic || known > Some(to.offset);
        if is_rewind {
            let from = if is_new_topic { i64::MIN } else { to.offset };
            self.unfinished.truncate(from);
            self.overtakers.rewind(from);
            self.rewinds += 1;
            self.written_end = self.written_end.min(from);
            self.foreign_end = self.foreign_end.min(from.max(0));
            self.restored_epoch = None;
        } else {
            let epoch = self.position.and_then(|known| known.leader_epoch);
            self.restored_epoch = self.restored_epoch.max(epoch);
        }
        if cause == JumpCause::TopicIdChange {
            self.foreign_end = to.offset;
        }
        // An entry would bring back the records of its key that the jump has passed.
        if known < Some(to.offset) || cause == JumpCause::TopicIdChange {
            self.overtakers.add_unknown(to.offset);
        }
        // An application that seeks expects every record from there on, and another topic's commit proves nothing.
        if is_rewind || cause != JumpCause::Lookup {
            self.restored = Restored::default();
        }
        self.position = None;
        self.advance(to);
    }

    /// Discards the restored ranges if a log that ends at `end` is another than their owner has read, such as a lagging mirror.
    /// Returns whether it has. Call it before the first record is received.
    ///
    /// A later leader of the same log may report a lower end for a moment. Its new records have a higher epoch, which reveals them.
    pub(crate) fn check_log_end(&mut self, end: Position) -> bool {
        let is_later_leader =
            self.restored_epoch.is_some() && end.leader_epoch > self.restored_epoch;
        let is_foreign = self.restored.end() > Some(end.offset) && !is_later_leader;
        if is_foreign {
            (self.restored, self.restored_epoch, self.written_end) = (Restored::default(), None, 0);
        }
        is_foreign
    }

    /// From a restored commit to the end of what its owner had finished, if that is beyond it.
    pub fn read_ahead(&self) -> Option<Range<i64>> {
        Some(self.position?.offset..self.restored.end()?)
    }

    /// Whether the record needs no handler call, because it was received before or an earlier owner has finished it.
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

    /// Whether a restored range includes the offset, and is about the same log.
    fn is_restored(&self, offset: i64, leader_epoch: Option<i32>) -> bool {
        !self.restored.is_empty()
            && leader_epoch <= self.restored_epoch
            && self.restored.includes(offset)
    }

    /// Registers a record, and keeps it until it has finished. Returns `None` if it needs no handler call.
    #[inline]
    pub fn receive(
        &mut self,
        offset: i64,
        leader_epoch: Option<i32>,
        record: Option<Arc<dyn Keyed>>,
        now: Instant,
    ) -> Option<Receipt> {
        let (previous, is_received) = (self.position, self.is_received(offset));
        let is_restored = self.is_restored(offset, leader_epoch)
            && match &record {
                Some(record) => !self.restored.excepts(offset, record.key()),
                None => !self.restored.has_entries(),
            };
        self.advance(Position::new(offset.saturating_add(1), leader_epoch));
        if is_received {
            return None;
        }
        if is_restored {
            if self.oldest().is_some() {
                self.overtake(offset, record.as_deref());
            }
            return None;
        }
        // After a gap, the previous record's epoch may have ended before this offset, which would look like a truncation.
        let previous_epoch = match previous {
            Some(previous) if previous.offset == offset => previous.leader_epoch,
            _ => leader_epoch,
        };
        let rewinds = self.rewinds;
        let unfinished = Unfinished {
            previous_epoch,
            since: now,
            rewinds,
            record,
        };
        self.unfinished.insert(offset, unfinished);
        Some(Receipt { offset, rewinds })
    }

    /// All records before `to` have been received.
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

    #[cold]
    fn pass_restored(&mut self, to: Position) {
        if to.leader_epoch > self.restored_epoch {
            // The log was truncated and rewritten since the commit.
            self.restored = Restored::default();
        }
        self.restored.pass(to.offset);
    }

    /// Forgets a record, so that commits can pass it. A stale receipt leaves the offset's new record unfinished.
    pub fn finish(&mut self, receipt: Receipt) {
        if (self.fold.get()).is_some_and(|fold| !self.outlasts(fold, receipt.offset)) {
            self.fold.take();
        }
        if let Some(removed) = self.unfinished.remove(receipt.offset) {
            if removed.rewinds != receipt.rewinds {
                self.unfinished.insert(receipt.offset, removed);
            } else if self.unfinished.has_overtaken(receipt.offset) {
                self.overtake(receipt.offset, removed.record.as_deref());
            } else if !self.overtakers.is_empty() {
                let oldest = self.oldest().map(|(offset, _)| offset);
                self.overtakers.release(oldest);
            }
        }
        self.failing_since.remove(&receipt);
    }

    /// Notes a finished record that has an unfinished one before it.
    fn overtake(&mut self, offset: i64, record: Option<&dyn Keyed>) {
        self.overtakers.add(offset, record);
        if self.overtakers.needs_pruning() {
            let unfinished = self.unfinished.iter();
            (self.overtakers)
                .prune(unfinished.map(|(offset, own)| (*offset, own.record.as_deref())));
        }
    }

    /// Frees an unfinished record whose copy the scheduler has dropped.
    pub(crate) fn drop_record(&mut self, receipt: Receipt) {
        if let Some(unfinished) = self.unfinished.get_mut(receipt.offset)
            && unfinished.rewinds == receipt.rewinds
        {
            unfinished.record = None;
        }
    }

    /// Like [`finish`](Self::finish), for a record whose outputs a transaction has committed.
    pub(crate) fn finish_for_good(&mut self, receipt: Receipt) {
        if self.is_unfinished(receipt) {
            self.written_end = self.written_end.max(receipt.offset.saturating_add(1));
            self.finish(receipt);
        }
    }

    /// Whether this reception of the record has neither finished nor been rewound.
    pub fn is_unfinished(&self, receipt: Receipt) -> bool {
        (self.unfinished.get(receipt.offset))
            .is_some_and(|record| record.rewinds == receipt.rewinds)
    }

    /// Whether a checkpoint would not list records that finish out of order, because they may belong to a previous topic.
    pub(crate) fn omits_ranges(&self) -> bool {
        self.oldest()
            .is_some_and(|(offset, _)| offset < self.foreign_end)
    }

    /// The unfinished offsets, ascending.
    pub fn unfinished(&self) -> impl Iterator<Item = i64> {
        self.unfinished.iter().map(|(offset, _)| *offset)
    }

    /// Registers a failure of an unfinished record, and keeps the time of its first. Another host's clock may be ahead.
    pub(crate) fn failed(&mut self, receipt: Receipt, now: WallTime) {
        let since = self.failing_since.entry(receipt).or_insert(now);
        *since = now.min(*since);
    }

    /// When the record's first failure was registered.
    pub(crate) fn failing_since(&self, receipt: Receipt) -> Option<WallTime> {
        self.failing_since.get(&receipt).copied()
    }

    /// When the record was received, if it is unfinished.
    pub(crate) fn received_at(&self, offset: i64) -> Option<Instant> {
        Some(self.unfinished.get(offset)?.since)
    }

    /// The offset after the received records.
    pub(crate) fn next_offset(&self) -> Option<i64> {
        Some(self.position?.offset)
    }

    /// The lowest unfinished offset, and when its record was received.
    pub fn oldest(&self) -> Option<(i64, Instant)> {
        let (offset, record) = self.unfinished.first()?;
        Some((*offset, record.since))
    }

    pub(crate) fn oldest_timestamp(&self) -> Option<i64> {
        self.unfinished.first()?.1.record.as_ref()?.timestamp()
    }

    /// How many finished records it remembers.
    #[cfg(test)]
    pub(crate) const fn remembered(&self) -> usize {
        self.overtakers.len()
    }
}
