//! Decides what may be committed for one partition. A pure state machine.
//!
//! Only unfinished records are stored. Every other offset below the position counts as finished, which covers transaction markers
//! and compacted records.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use super::metadata::Finished;
use super::sorted::SortedMap;

/// An offset to read next, with the leader epoch of the record before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) offset: i64,
    pub(super) leader_epoch: Option<i32>,
}

/// The content of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) position: Position,
    pub(super) finished: Finished,
}

/// Identifies one reception of a record. The same offset gets another receipt after a rewind.
#[derive(Debug, Clone, Copy)]
pub(super) struct Receipt {
    offset: i64,
    rewinds: u64,
}

#[derive(Debug)]
struct Unfinished {
    previous_epoch: Option<i32>,
    since: Instant,
    rewinds: u64,
}

#[derive(Debug, Default)]
pub(super) struct Tracker {
    position: Option<Position>,
    unfinished: SortedMap<i64, Unfinished>,
    /// What an earlier owner finished at or after the position.
    restored: VecDeque<Range<i64>>,
    restored_epoch: Option<i32>,
    rewinds: u64,
    /// Offsets arrive in any order, so a lower one is no rewind.
    is_unordered: bool,
}

impl Tracker {
    /// For a share group, where it only reports the [`oldest`](Self::oldest) record.
    pub(super) fn unordered() -> Self {
        Self {
            is_unordered: true,
            ..Self::default()
        }
    }

    pub(super) fn restore(Checkpoint { position, finished }: Checkpoint) -> Self {
        Self {
            position: Some(position),
            restored: finished.ranges.into(),
            restored_epoch: finished.leader_epoch,
            ..Self::default()
        }
    }

    pub(super) const fn position(&self) -> Option<Position> {
        self.position
    }

    /// Takes the consumer's position if there is none yet, or if a seek, reset or truncation has moved it back. Offsets from there
    /// on may name other records now, and are forgotten. Earlier records are not delivered again, so they stay unfinished.
    pub(super) fn observe(&mut self, offset: i64) {
        if !self.is_unordered && self.position.is_none_or(|known| offset < known.offset) {
            self.unfinished.truncate(offset);
            *self = Self {
                unfinished: std::mem::take(&mut self.unfinished),
                position: Some(Position {
                    offset,
                    leader_epoch: None,
                }),
                rewinds: self.rewinds + 1,
                ..Self::default()
            };
        }
    }

    /// Registers a record. Returns `None` if an earlier owner has finished it.
    pub(super) fn receive(
        &mut self,
        offset: i64,
        leader_epoch: Option<i32>,
        now: Instant,
    ) -> Option<Receipt> {
        let previous = self.position.filter(|known| known.offset <= offset);
        self.advance(Position {
            offset,
            leader_epoch,
        });
        let is_finished = self
            .restored
            .front()
            .is_some_and(|range| range.contains(&offset));
        self.advance(Position {
            offset: offset.saturating_add(1),
            leader_epoch,
        });
        if is_finished {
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
    pub(super) fn advance(&mut self, to: Position) {
        self.observe(to.offset);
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

    pub(super) fn finish(&mut self, receipt: Receipt) {
        if let Some(record) = self.unfinished.remove(receipt.offset)
            && record.rewinds != receipt.rewinds
        {
            self.unfinished.insert(receipt.offset, record);
        }
    }

    /// The lowest unfinished offset, and when its record was received.
    pub(super) fn oldest(&self) -> Option<(i64, Instant)> {
        let (offset, record) = self.unfinished.first()?;
        Some((*offset, record.since))
    }

    pub(super) fn checkpoint(&self) -> Option<Checkpoint> {
        let next = self.position?;
        let mut position = self
            .unfinished
            .first()
            .map_or(next, |(offset, record)| Position {
                offset: *offset,
                leader_epoch: record.previous_epoch,
            });
        let leader_epoch = next.leader_epoch.max(self.restored_epoch);
        let ends = self.unfinished.keys().skip(1).chain([&next.offset]);
        let between = self
            .unfinished
            .keys()
            .zip(ends)
            .map(|(open, end)| open.saturating_add(1)..*end);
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
        Some(Checkpoint {
            position,
            finished: Finished {
                ranges,
                leader_epoch,
            },
        })
    }
}
