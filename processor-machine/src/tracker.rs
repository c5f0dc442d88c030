//! Decides what may be committed for one partition. A pure state machine.
//!
//! Only unfinished records are stored. Every other offset below the position counts as finished, which covers transaction markers
//! and compacted records.
//!
//! The consumer owns the position. The tracker follows it through the records that were delivered and the jumps that the consumer
//! reports between them, and never infers a jump from an offset.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Instant;

use buffer_actor::{CommittedOffset, JumpCause};

use crate::commit_metadata::Finished;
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
        Self {
            offset: next.offset,
            leader_epoch: next.leader_epoch,
        }
    }
}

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
}

/// The unfinished offsets of one partition.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Tracker {
    position: Option<Position>,
    unfinished: SortedMap<i64, Unfinished>,
    /// The offset ranges that an earlier owner finished at or after the position.
    restored: VecDeque<Range<i64>>,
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
            written_end: finished.ranges.last().map_or(0, |range| range.end),
            restored: finished.ranges.into(),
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
        // An application that seeks expects every record from there on, and another topic's commit proves nothing.
        if is_rewind || cause != JumpCause::Lookup {
            self.restored.clear();
        }
        self.position = None;
        self.advance(to);
    }

    /// From a restored commit to the end of what its owner had finished, if that is beyond it.
    pub fn read_ahead(&self) -> Option<Range<i64>> {
        Some(self.position?.offset..self.restored.back()?.end)
    }

    /// Whether the record needs no handler call, because it was received before or an earlier owner has finished it.
    pub(crate) fn is_known(&self, offset: i64, leader_epoch: Option<i32>) -> bool {
        let is_received = self.position.is_some_and(|known| offset < known.offset);
        let is_restored = || {
            let mut ahead = self.restored.iter().skip_while(|range| range.end <= offset);
            ahead.next().is_some_and(|range| range.contains(&offset))
        };
        (is_received && !self.is_unordered)
            || (leader_epoch <= self.restored_epoch && is_restored())
    }

    /// Registers a record. Returns `None` if it [is known](Self::is_known).
    pub fn receive(
        &mut self,
        offset: i64,
        leader_epoch: Option<i32>,
        now: Instant,
    ) -> Option<Receipt> {
        let (previous, is_known) = (self.position, self.is_known(offset, leader_epoch));
        self.advance(Position {
            offset: offset.saturating_add(1),
            leader_epoch,
        });
        if is_known {
            return None;
        }
        // After a gap, the previous record's epoch may have ended before this offset, which would look like a truncation.
        let previous_epoch = match previous {
            Some(previous) if previous.offset == offset => previous.leader_epoch,
            _ => leader_epoch,
        };
        self.unfinished.insert(
            offset,
            Unfinished {
                previous_epoch,
                since: now,
                rewinds: self.rewinds,
            },
        );
        Some(Receipt {
            offset,
            rewinds: self.rewinds,
        })
    }

    /// All records before `to` have been received.
    pub fn advance(&mut self, to: Position) {
        if self.position.is_some_and(|known| to.offset < known.offset) {
            return;
        }
        self.position = Some(to);
        if to.leader_epoch > self.restored_epoch {
            // The log was truncated and rewritten since the commit.
            self.restored.clear();
        }
        while self
            .restored
            .pop_front_if(|range| range.end <= to.offset)
            .is_some()
        {}
    }

    /// Forgets a record, so that commits can pass it. A stale receipt leaves the offset's new record unfinished.
    pub fn finish(&mut self, receipt: Receipt) {
        if let Some(record) = self.unfinished.remove(receipt.offset)
            && record.rewinds != receipt.rewinds
        {
            self.unfinished.insert(receipt.offset, record);
        }
        self.failing_since.remove(&receipt);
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

    /// Registers a failure of an unfinished record, and returns the time of its first. Another host's clock may be ahead.
    pub(crate) fn failed(&mut self, receipt: Receipt, now: WallTime) -> WallTime {
        let since = self.failing_since.entry(receipt).or_insert(now);
        *since = now.min(*since);
        *since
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

    /// What may be committed now; `None` before the position is known.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        self.checkpoint_with(self.unfinished.iter())
    }

    /// The checkpoint once these unfinished offsets, which ascend, have finished. It has only the ranges that a transaction must store:
    /// those after the highest finished record are mere gaps in the log.
    pub(crate) fn checkpoint_after(
        &self,
        finishing: impl Iterator<Item = i64>,
    ) -> Option<Checkpoint> {
        let (mut finishing, mut end) = (finishing.peekable(), self.written_end);
        let rest = self.unfinished.iter().filter(|(offset, _)| {
            let finished = finishing.next_if_eq(*offset);
            end = finished.map_or(end, |offset| end.max(offset.saturating_add(1)));
            finished.is_none()
        });
        let rest: Vec<_> = rest.collect();
        let mut checkpoint = self.checkpoint_with(rest.iter().copied())?;
        checkpoint.finished.ranges.retain(|range| range.start < end);
        Some(checkpoint)
    }

    fn checkpoint_with<'a>(
        &self,
        unfinished: impl Iterator<Item = (&'a i64, &'a Unfinished)> + Clone,
    ) -> Option<Checkpoint> {
        let next = self.position?;
        let mut position = unfinished
            .clone()
            .next()
            .map_or(next, |(offset, record)| Position {
                offset: *offset,
                leader_epoch: record.previous_epoch,
            });
        let leader_epoch = next.leader_epoch.max(self.restored_epoch);
        let offsets = unfinished.map(|(offset, _)| *offset);
        let ends = offsets.clone().skip(1).chain([next.offset]);
        let between = offsets
            .zip(ends)
            .map(|(open, end)| open.saturating_add(1).max(self.foreign_end)..end);
        let ahead = self
            .restored
            .iter()
            .map(|range| range.start.max(next.offset)..range.end);
        let mut ranges: Vec<Range<i64>> = Vec::new();
        for range in between.chain(ahead).filter(|range| !range.is_empty()) {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                None if position.offset == range.start => {
                    position = Position {
                        offset: range.end,
                        leader_epoch,
                    }
                }
                _ => ranges.push(range),
            }
        }
        let (offset, record) = (position.offset, self.unfinished.get(position.offset));
        let rewinds = record.map_or(self.rewinds, |record| record.rewinds);
        Some(Checkpoint {
            position,
            finished: Finished {
                ranges,
                leader_epoch,
                failing_since: self.failing_since(Receipt { offset, rewinds }),
            },
        })
    }
}
