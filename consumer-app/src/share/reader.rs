//! Decodes acquired records on the polling task.
//!
//! A response has whole batches, of which only the acquired ranges are delivered. Each acquired
//! offset is either delivered or acknowledged here: as a gap if it has no record, or with a release
//! or a rejection if its record cannot be read.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use buffer_actor::{BatchBuffers, Memory, PartitionState, Portion};
use bytes::{Buf, Bytes};
use kafka_wire::share::AcquiredRange;
use record_batch::{
    BatchError, DecodeOptions, DecodedBatch, Decoder, RecordCursor, RunLimits, TransactionFilter,
    entries,
};
use share_actor::{Acknowledgements, Acquisition, Fetched};

use super::unreadable::{UnreadableBatches, has_wrong_crc};
use super::{AcknowledgeType, ShareError, ShareRecords};
use crate::RecordsIter;
use crate::records::{Chunk, Span};

/// Acknowledgements that the actor has not received yet.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) ready: Acknowledgements,
    /// In implicit mode, the accepts that the next poll or commit makes ready.
    pub(super) implicit: Option<Acknowledgements>,
}

pub(super) struct ShareReader {
    /// It outlasts a poll only after a cancellation, a late response, a full budget, or a broker's
    /// excess over a record limit.
    backlog: VecDeque<Part>,
    decoder: Decoder,
    memory: Memory,
    unreadable: UnreadableBatches,
}

impl ShareReader {
    pub(super) fn new(options: DecodeOptions, memory: Memory) -> Self {
        Self {
            backlog: VecDeque::new(),
            decoder: Decoder::new(options),
            memory,
            unreadable: UnreadableBatches::default(),
        }
    }

    pub(super) fn push(&mut self, fetched: Fetched, state: Arc<PartitionState>) {
        self.backlog.push_back(Part {
            acquisition: fetched.acquisition,
            deliver_by: fetched.deliver_by,
            state,
            response: fetched.records.clone(),
            bytes: fetched.records,
            ranges: fetched.ranges.into(),
            bytes_in_range: 0,
            opened: None,
            hole: None,
        });
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Finds a partition whose next records have a chosen delivery count, and reads it first from
    /// now on. Returns their number.
    pub(super) fn promote(&mut self, is_chosen: impl Fn(u16) -> bool) -> Option<usize> {
        let (index, count) = self.backlog.iter().enumerate().find_map(|(index, part)| {
            let range = part
                .ranges
                .front()
                .filter(|range| is_chosen(range.delivery_count))?;
            Some((index, range.offsets.end.abs_diff(range.offsets.start)))
        })?;
        let part = self.backlog.remove(index)?;
        self.backlog.push_front(part);
        Some(usize::try_from(count).unwrap_or(usize::MAX).max(1))
    }

    pub(super) fn release_all(&mut self, outbox: &mut Outbox) {
        for mut part in self.backlog.drain(..) {
            part.release(outbox);
        }
    }

    /// Returns up to `limit` records, and the first batch of each partition that is unreadable and
    /// was released.
    pub(super) fn read(
        &mut self,
        limit: usize,
        now: Instant,
        outbox: &mut Outbox,
    ) -> (ShareRecords, Vec<ShareError>) {
        let mut output = ShareRecords::default();
        let mut failures = Vec::new();
        while let Some(part) = self.backlog.front_mut() {
            // Another member may have accepted these records by now.
            if part.acquisition.is_lost() {
                self.backlog.pop_front();
                continue;
            }
            if part.deliver_by.is_some_and(|at| at <= now) {
                part.release(outbox);
            }
            let mut failure = None;
            let mark = output.records.mark();
            let unread = part.bytes.len();
            while let Some(range) = part.ranges.front().cloned()
                && output.len() < limit
                && (output.is_empty() || !self.memory.is_over_limit() || !part.needs_buffer())
            {
                match part.step(
                    &range,
                    limit - output.len(),
                    &mut self.decoder,
                    &self.memory,
                    outbox,
                ) {
                    Ok(Some(chunk)) => output.push(chunk, &part.acquisition, range.delivery_count),
                    Ok(None) => {}
                    Err(cause) => {
                        let error = part.pass_unreadable(cause, &mut self.unreadable);
                        failure = failure.or(error);
                    }
                }
            }
            failures.extend(failure);
            let (records, bytes) = output.records.pushed_since(mark);
            let fetched_bytes = (unread - part.bytes.len()) as u64;
            part.state.consumed(
                now,
                Portion {
                    records: records as u64,
                    bytes: bytes as u64,
                    fetched_bytes,
                },
            );
            if !part.ranges.is_empty() {
                break;
            }
            self.backlog.pop_front();
        }
        (output, failures)
    }
}

/// The unread rest of one partition's response.
struct Part {
    acquisition: Arc<Acquisition>,
    deliver_by: Option<Instant>,
    state: Arc<PartitionState>,
    /// All batches, including those that were read.
    response: Bytes,
    bytes: Bytes,
    ranges: VecDeque<AcquiredRange>,
    /// The prefix of `bytes` that is known to end within the first range.
    bytes_in_range: usize,
    opened: Option<(DecodedBatch, RecordCursor)>,
    /// How to acknowledge the offsets before the next record: as a gap, unless they may belong to
    /// an unreadable batch.
    hole: Option<AcknowledgeType>,
}

impl Part {
    fn needs_buffer(&self) -> bool {
        self.opened.is_none()
            && entries(&self.bytes)
                .flatten()
                .next()
                .is_some_and(|entry| entry.header().codec_id() != 0)
    }

    /// Advances by one batch, one run of small batches or one range. `range` is the first range.
    fn step(
        &mut self,
        range: &AcquiredRange,
        room: usize,
        decoder: &mut Decoder,
        memory: &Memory,
        outbox: &mut Outbox,
    ) -> Result<Option<Chunk>, BatchError> {
        let start = range.offsets.start;
        let end = range.offsets.end;
        if let Some((batch, cursor)) = self.opened.take() {
            return Ok(self.take(batch, cursor, range, room, outbox));
        }
        let entry = match entries(&self.bytes).next() {
            Some(Ok(entry)) => entry,
            None if self.bytes.is_empty() => {
                self.skip_to(end, outbox);
                return Ok(None);
            }
            truncated_or_invalid => {
                self.skip_whole_batches(outbox);
                self.release(outbox);
                return truncated_or_invalid.transpose().map(|_| None);
            }
        };
        if entry.header().is_before(start) {
            // Unless the next batch begins by `start`, that offset would become a gap because of an
            // unverified header. Only then is the batch worth decoding.
            let next = entries(&self.bytes).flatten().nth(1);
            let failure = if next.is_some_and(|next| next.header().base_offset() <= start) {
                None
            } else {
                let buffers = &mut BatchBuffers::new(memory, &self.state);
                decoder.decode(&self.bytes, &entry, buffers).err()
            };
            self.consume(entry.range().len());
            return match failure {
                Some(cause) if has_wrong_crc(&cause) => Err(cause),
                _ => Ok(None),
            };
        }
        if self.bytes_in_range == 0 {
            let inside = entries(&self.bytes)
                .flatten()
                .take_while(|entry| entry.header().last_offset() < end);
            self.bytes_in_range = inside.last().map_or(0, |entry| entry.range().end);
        }
        let buffers = &mut BatchBuffers::new(memory, &self.state);
        // Under read_committed, the broker leaves aborted records out of the ranges.
        let filter = &mut TransactionFilter::read_uncommitted();
        if let Some(run) = decoder.decode_run(
            &self.bytes.slice(..self.bytes_in_range),
            0,
            RunLimits::new(start, room),
            filter,
            buffers,
        ) {
            self.consume(run.fetched_bytes);
            return Ok(Some(self.deliver(
                start,
                run.records_end,
                Span::Run(run),
                outbox,
            )));
        }
        let decoded = decoder.decode(&self.bytes, &entry, buffers);
        self.consume(entry.range().len());
        let batch = decoded?;
        if !entry.header().is_control() {
            self.opened = Some((batch, RecordCursor::default()));
        }
        Ok(None)
    }

    /// Chooses the acknowledgement for the offsets of an unreadable batch. Returns the error for
    /// the application, unless the batch is rejected: its first delivery has reported that.
    fn pass_unreadable(
        &mut self,
        cause: BatchError,
        batches: &mut UnreadableBatches,
    ) -> Option<ShareError> {
        let partition = self.state.name();
        let mut ranges = self.ranges.iter();
        let own_range = ranges.find(|range| range.offsets.end > cause.base_offset());
        let delivery_count = own_range.map_or(1, |range| range.delivery_count);
        let kind = batches.judge(partition, &cause, delivery_count);
        // Adjacent unreadable batches share one acknowledgement, because their offsets are
        // unverified. A rejection must not include the records of a batch that is to be released.
        if self.hole != Some(AcknowledgeType::Release) {
            self.hole = Some(kind);
        }
        if kind == AcknowledgeType::Reject {
            return None;
        }
        Some(ShareError::corrupt_batch(partition.clone(), cause))
    }

    fn consume(&mut self, bytes: usize) {
        self.bytes.advance(bytes);
        self.bytes_in_range = self.bytes_in_range.saturating_sub(bytes);
    }

    /// Takes a batch's records in `range`, and keeps the batch open if it has more.
    fn take(
        &mut self,
        batch: DecodedBatch,
        cursor: RecordCursor,
        range: &AcquiredRange,
        room: usize,
        outbox: &mut Outbox,
    ) -> Option<Chunk> {
        let start = range.offsets.start;
        let end = range.offsets.end;
        let from = seek(&batch, cursor, start);
        let count = (seek(&batch, from, end).index() - from.index()).min(room);
        let mut rest = batch.records_from(batch.cursor_after(from, count.saturating_sub(1)));
        let last = rest.next()?.offset();
        if count == 0 {
            self.opened = Some((batch, from));
            self.skip_to(end, outbox);
            return None;
        }
        let to = rest.cursor();
        self.opened = (to.index() < batch.len()).then(|| (batch.clone(), to));
        Some(self.deliver(
            start,
            last.saturating_add(1),
            Span::Batch { batch, from, to },
            outbox,
        ))
    }

    /// Accounts for the offsets from `start` to `end`, whose records are `span`.
    fn deliver(&mut self, start: i64, end: i64, span: Span, outbox: &mut Outbox) -> Chunk {
        let chunk = Chunk {
            state: Arc::clone(&self.state),
            span,
        };
        if end.abs_diff(start) == chunk.len() as u64 {
            self.accept_to(end, outbox);
        } else {
            for record in RecordsIter::over(std::slice::from_ref(&chunk)) {
                self.skip_to(record.offset(), outbox);
                self.accept_to(record.offset().saturating_add(1), outbox);
            }
        }
        chunk
    }

    fn accept_to(&mut self, offset: i64, outbox: &mut Outbox) {
        self.hole = None;
        self.pass(
            offset,
            Some(AcknowledgeType::Accept),
            outbox.implicit.as_mut(),
        );
    }

    fn skip_to(&mut self, offset: i64, outbox: &mut Outbox) {
        self.pass(offset, self.hole, Some(&mut outbox.ready));
    }

    /// Skips the remaining offsets of the batches that were read. Kafka may append the start of one
    /// that it has not acquired.
    fn skip_whole_batches(&mut self, outbox: &mut Outbox) {
        let Some(last) = entries(&self.response).flatten().last() else {
            return;
        };
        let end = last.header().last_offset().saturating_add(1);
        while self
            .ranges
            .front()
            .is_some_and(|range| range.offsets.start < end)
        {
            self.skip_to(end, outbox);
        }
    }

    fn release(&mut self, outbox: &mut Outbox) {
        for range in self.ranges.drain(..) {
            outbox.ready.push(
                &self.acquisition,
                range.offsets,
                Some(AcknowledgeType::Release),
            );
        }
    }

    /// Removes the offsets before `offset` from the first range.
    fn pass(
        &mut self,
        offset: i64,
        kind: Option<AcknowledgeType>,
        list: Option<&mut Acknowledgements>,
    ) {
        let Some(AcquiredRange { offsets, .. }) = self.ranges.front_mut() else {
            return;
        };
        let offset = offset.clamp(offsets.start, offsets.end);
        if let Some(list) = list {
            list.push(&self.acquisition, offsets.start..offset, kind);
        }
        offsets.start = offset;
        if offset == offsets.end {
            self.ranges.pop_front();
        }
    }
}

/// The cursor of the first record from `cursor` on whose offset is at least `offset`.
fn seek(batch: &DecodedBatch, mut cursor: RecordCursor, offset: i64) -> RecordCursor {
    if batch.last_offset() < offset {
        return batch.end();
    }
    let mut records = batch.records_from(cursor);
    while records
        .next()
        .is_some_and(|record| record.offset() < offset)
    {
        cursor = records.cursor();
    }
    cursor
}
