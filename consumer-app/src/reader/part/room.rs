//! Reading for a caller that copies records into limited memory, and may take only those that are
//! due.

use bytes::Bytes;
use processor_machine::Due;
use record_batch::{Record, RunLimits};

use super::Part;
use crate::records::Chunk;

/// The memory that the copies may still take.
#[derive(Debug, Clone, Copy)]
pub(in crate::reader) struct Room {
    pub(in crate::reader) bytes: u64,
    /// Unlike the record limit of a poll, this also applies to a decompressed batch.
    pub(in crate::reader) records: usize,
    /// The memory that each record takes besides its encoded size.
    pub(in crate::reader) overhead: u64,
    /// Reading stops at the first record that this does not include.
    pub(in crate::reader) due: Option<Due>,
}

impl Room {
    const fn cost(self, records: usize, bytes: usize) -> u64 {
        records as u64 * self.overhead + bytes as u64
    }

    fn is_due(self, record: Record<'_>) -> bool {
        self.due.is_none_or(|due| {
            due.for_epoch(record.leader_epoch())
                .includes(record.offset(), record.timestamp())
        })
    }

    pub(super) fn spend(&mut self, chunk: &Chunk) {
        let cost = self.cost(chunk.len(), chunk.bytes());
        self.bytes = self.bytes.saturating_sub(cost);
        self.records = self.records.saturating_sub(chunk.len());
    }

    /// A run cannot be split, so it must be certain to fit: its data and its overhead each get half
    /// of the room. Returns the part of `batches` that it may cover, which is none if a record may
    /// not be due.
    pub(super) fn limit_run(self, limits: &mut RunLimits, batches: &Bytes) -> Bytes {
        if self.due.is_some() {
            return Bytes::new();
        }
        let half = usize::try_from(self.bytes / 2).unwrap_or(usize::MAX);
        limits.records = limits.records.min(half / self.overhead.max(1) as usize);
        limits.buffer_bytes = limits.buffer_bytes.min(half);
        batches.slice(..half.min(batches.len()))
    }
}

impl Part {
    /// How many records of the open batch to take.
    pub(super) fn fitting(&self, room: Room, most: usize) -> usize {
        let affordable = self.affordable(room, most);
        let (Some(opened), Some(_)) = (&self.batch, room.due) else {
            return affordable;
        };
        let records = opened.batch.records_from(opened.cursor).take(affordable);
        records.take_while(|record| room.is_due(*record)).count()
    }

    /// The next record of the open batch, if it is not due.
    pub(in crate::reader) fn undue(&self, room: Room) -> Option<Record<'_>> {
        let opened = room.due.and(self.batch.as_ref())?;
        let record = opened.batch.records_from(opened.cursor).next()?;
        (!room.is_due(record)).then_some(record)
    }

    /// A decompressed batch that fits is taken whole, which frees its buffer.
    fn affordable(&self, room: Room, most: usize) -> usize {
        let Some(opened) = &self.batch else { return 0 };
        let from = opened.cursor;
        let end = opened.batch.end();
        let left = end.index() - from.index();
        if room.cost(left, end.bytes() - from.bytes()) <= room.bytes {
            return if opened.claim.is_some() {
                left.min(room.records)
            } else {
                most
            };
        }
        let mut records = opened.batch.records_from(from);
        (1..=most)
            .take_while(|count| {
                records.next().is_some()
                    && room.cost(*count, records.cursor().bytes() - from.bytes()) <= room.bytes
            })
            .count()
    }

    /// The next record of the open batch and its cost, if that exceeds `room`. The position stays
    /// before it.
    pub(in crate::reader) fn oversized(&self, room: Room) -> Option<(Record<'_>, u64)> {
        let opened = self.batch.as_ref()?;
        let mut records = opened.batch.records_from(opened.cursor);
        let record = records.next()?;
        let cost = room.cost(1, records.cursor().bytes() - opened.cursor.bytes());
        (cost > room.bytes).then_some((record, cost))
    }

    /// The fetched size of the open batch.
    pub(in crate::reader) fn batch_bytes(&self) -> u64 {
        self.batch.as_ref().map_or(0, |opened| opened.length as u64)
    }

    /// Whether [`close_batch`](Self::close_batch) would free a buffer.
    pub(in crate::reader) fn has_decompressed_batch(&self) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|opened| opened.claim.is_some())
    }

    /// Frees the buffer of a partly delivered batch, which is decompressed again for its next
    /// record.
    pub(in crate::reader) fn close_batch(&mut self) {
        if let Some(opened) = self.batch.take_if(|opened| opened.claim.is_some()) {
            self.counted = self.counted.max(self.at);
            self.at -= opened.length;
        }
    }
}
