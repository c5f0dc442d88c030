//! One leased completed fetch. It is read batch by batch, and decoded only as far as the poll
//! needs.

mod allowance;
mod room;
mod single;

use std::sync::Arc;
use std::time::Instant;

use actor_kit::Backoff;
use buffer_actor::messages::Block;
use buffer_actor::{
    BatchBuffers, Claim, FetchEpoch, FetchedRecords, Memory, PartitionId, PartitionState, Portion,
    SharedLease, lend,
};
use bytes::Bytes;
use kafka_wire::fetch::IsolationLevel;
use record_batch::{
    BatchError, BatchRun, Compression, ControlType, DecodedBatch, Decoder, RecordCursor, RunLimits,
    TransactionFilter, Verdict, entries, scan,
};

pub(super) use self::allowance::Allowance;
pub(super) use self::room::Room;
use crate::error::Error;
use crate::records::{Chunk, Mark, Records, Span};

/// The most decompressed bytes that small batches share while the application holds many records.
const HELD_RUN_BYTES: usize = 16 << 10;

/// A completed fetch as the buffer leases it.
pub(super) type Completed = buffer_actor::Completed<FetchedRecords>;

/// The undelivered rest of one partition's completed fetch.
pub(super) struct Part {
    state: Arc<PartitionState>,
    completed: Completed,
    /// The buffer's reference to this fetch, which lets a forward seek reuse it.
    shared: Option<SharedLease>,
    /// The fetched record batches. Slices of them count as memory that the application holds.
    bytes: Bytes,
    filter: TransactionFilter,
    /// The byte position of the next batch in `bytes`.
    at: usize,
    /// The prefix of `bytes` that was already counted as consumed, before a seek or pause ended an
    /// earlier lease.
    counted: usize,
    /// The next offset to deliver.
    position: i64,
    /// The leader epoch of the last batch that moved `position`, delivered or skipped. The next
    /// owner validates the pair (KIP-320).
    leader_epoch: Option<i32>,
    /// The offset after the last record that was read, until that is delivered.
    records_end: Option<i64>,
    /// The batch that is being delivered.
    batch: Option<Opened>,
    /// The batch at `at` is compressed, and the budget was full at the last attempt.
    needs_memory: bool,
    delivered: bool,
    unreadable: Option<Unreadable>,
}

/// A decoded batch with undelivered records.
struct Opened {
    batch: DecodedBatch,
    cursor: RecordCursor,
    /// The batch's fetched size in bytes.
    length: usize,
    /// The memory claim on the batch's own buffer, if it was decompressed or copied.
    claim: Option<Claim>,
}

/// A corrupt batch. No later record of its partition is delivered until the application seeks.
struct Unreadable {
    error: BatchError,
    /// The earliest time at which a poll repeats the error.
    next_report: Option<Instant>,
    reports: u32,
}

/// Keeps automatic commits from passing batches that may still prove corrupt.
pub(super) struct Undecoded {
    state: Arc<PartitionState>,
    epoch: FetchEpoch,
    from: i64,
}

impl Drop for Undecoded {
    fn drop(&mut self) {
        self.state.end_decode(self.epoch, self.from);
    }
}

/// The state of a part after a turn.
pub(super) enum Step {
    /// The part has no records left.
    Finished,
    /// The allowance is spent, or the error of the part's corrupt batch is not due again yet.
    More,
    /// The next batch is corrupt. `fresh` is true in the turn that discovered it.
    Unreadable { fresh: bool },
}

impl Part {
    pub(super) fn new(
        state: Arc<PartitionState>,
        completed: Completed,
        isolation: IsolationLevel,
    ) -> Self {
        let filter = match isolation {
            IsolationLevel::ReadCommitted => {
                TransactionFilter::read_committed(completed.data.aborted.iter().copied())
            }
            IsolationLevel::ReadUncommitted => TransactionFilter::read_uncommitted(),
        };
        Self {
            shared: None,
            bytes: lend(completed.data.bytes.clone(), &state),
            counted: state.already_read(completed.origin.ticket),
            state,
            filter,
            at: 0,
            position: completed.from,
            leader_epoch: completed.from_epoch,
            records_end: None,
            completed,
            batch: None,
            needs_memory: false,
            delivered: false,
            unreadable: None,
        }
    }

    /// Lets the buffer serve a forward seek from this fetch.
    pub(super) fn share(&mut self) {
        if self.shared.is_none() && self.is_valid() && !self.is_unreadable() {
            self.shared = Some(self.state.share_lease(&self.completed));
        }
    }

    pub(super) const fn partition(&self) -> PartitionId {
        self.completed.partition
    }

    pub(super) const fn state(&self) -> &Arc<PartitionState> {
        &self.state
    }

    /// Whether no seek, reset or unassignment has made this lease stale (invariant I6).
    pub(super) fn is_valid(&self) -> bool {
        self.state.is_valid(self.completed.epoch)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.state.is_paused()
    }

    /// Whether the last [`deliver`](Self::deliver) or [`deliver_whole`](Self::deliver_whole)
    /// delivered a record or moved the position.
    pub(super) const fn has_delivered(&self) -> bool {
        self.delivered
    }

    /// The time at which the error of a corrupt batch is due again; `None` while the partition is
    /// paused.
    pub(super) fn next_report_at(&self) -> Option<Instant> {
        let unreadable = self.unreadable.as_ref()?;
        if self.is_paused() {
            return None;
        }
        unreadable.next_report
    }

    /// The undelivered rest, for the buffer to keep while the partition is paused.
    pub(super) fn into_remainder(self) -> Completed {
        Completed {
            from: self.position,
            from_epoch: self.leader_epoch,
            ..self.completed
        }
    }

    /// The message that stops the buffer from fetching beyond a corrupt batch.
    pub(super) const fn block(&self) -> Block {
        Block {
            partition: self.completed.partition,
            epoch: self.completed.epoch,
        }
    }

    /// Appends the records that the allowance permits, and advances the position. Another thread
    /// may seek, reset or unassign the partition during decoding. The records are then withdrawn,
    /// because the position would not cover them and they would be delivered twice.
    pub(super) fn deliver(
        &mut self,
        records: &mut Records,
        allowance: &mut Allowance,
        now: Instant,
        decoder: &mut Decoder,
        memory: &Memory,
    ) -> Step {
        self.delivered = false;
        if let Some(unreadable) = &self.unreadable {
            let due = unreadable.next_report.is_none_or(|at| at <= now);
            return if due {
                Step::Unreadable { fresh: false }
            } else {
                Step::More
            };
        }
        // With a full budget every poll visits every part, so this avoids reading each one's next
        // header again.
        if self.needs_memory && allowance.overdraws == 0 && memory.is_over_limit() {
            allowance.lacked_memory = true;
            return Step::More;
        }
        self.needs_memory = false;
        let before = self.position;
        let mark = records.mark();
        let at = self.at;
        let allowed = *allowance;
        let step = self.read(records, allowance, decoder, memory);
        if self.position > before {
            let following = self
                .batch
                .as_ref()
                .and_then(|open| open.batch.records_from(open.cursor).next());
            self.delivered = self.state.deliver_dated(
                self.completed.epoch,
                self.position,
                self.leader_epoch,
                self.records_end.take(),
                [
                    records.timestamp_at(mark),
                    following.map(|record| record.timestamp()),
                ],
            );
            if !self.delivered {
                records.truncate(mark);
                *allowance = allowed;
                return Step::Finished;
            }
            records.moved(
                &self.state,
                self.completed.epoch,
                self.position,
                self.leader_epoch,
            );
            self.count(now, records, mark, at);
            self.state
                .mark_read(self.completed.origin.ticket, self.at.max(self.counted));
            self.state
                .observe_lag(now, self.position, self.state.high_watermark());
        }
        step
    }

    /// Adds the records since `mark`, and the fetched bytes since the byte position `at`, to the
    /// metrics.
    pub(super) fn count(&self, now: Instant, records: &Records, mark: Mark, at: usize) {
        let (count, bytes) = records.pushed_since(mark);
        self.state.consumed(
            now,
            Portion {
                records: count as u64,
                bytes: bytes as u64,
                fetched_bytes: self.at.saturating_sub(at.max(self.counted)) as u64,
            },
        );
    }

    /// Decodes as many records into `records` as the allowance permits.
    pub(super) fn read(
        &mut self,
        records: &mut Records,
        allowance: &mut Allowance,
        decoder: &mut Decoder,
        memory: &Memory,
    ) -> Step {
        loop {
            if allowance.records == 0 {
                return Step::More;
            }
            match self.next_batch(allowance, decoder, memory) {
                Ok(Found::Batch) => {
                    let count = match allowance.room {
                        Some(room) => self.fitting(room, allowance.records),
                        None => allowance.records,
                    };
                    if count == 0 {
                        return Step::More;
                    }
                    if let Some(chunk) = self.take(count) {
                        allowance.spend(&chunk);
                        records.push(chunk);
                        self.records_end = Some(self.position);
                    }
                }
                Ok(Found::Run(run)) => {
                    self.at += run.fetched_bytes;
                    self.advance(run.next_offset, run.leader_epoch);
                    self.records_end = Some(run.records_end);
                    let chunk = Chunk {
                        state: Arc::clone(&self.state),
                        span: Span::Run(run),
                    };
                    allowance.spend(&chunk);
                    records.push(chunk);
                }
                Ok(Found::NoMemory) => {
                    self.needs_memory = true;
                    return Step::More;
                }
                Ok(Found::End) => {
                    self.position = self.position.max(self.completed.next);
                    return Step::Finished;
                }
                Err(error) => {
                    self.forget_bytes();
                    self.unreadable = Some(Unreadable {
                        error,
                        next_report: None,
                        reports: 0,
                    });
                    return Step::Unreadable { fresh: true };
                }
            }
        }
    }

    /// Moves the position forward to `next`, within or after a batch of `leader_epoch`.
    const fn advance(&mut self, next: i64, leader_epoch: Option<i32>) {
        if next > self.position {
            self.position = next;
            self.leader_epoch = leader_epoch;
        }
    }

    /// Delivers the rest without decoding it, by moving the position to its end. A partly delivered
    /// batch continues at the old position. After a seek, reset or unassignment, nothing is
    /// delivered.
    pub(super) fn deliver_whole(&mut self) {
        let rest = scan(self.bytes.get(self.at..).unwrap_or_default(), self.position);
        let leader_epoch = if rest.progressed() {
            rest.last_leader_epoch
        } else {
            self.leader_epoch
        };
        let Completed { epoch, next, .. } = self.completed;
        let timestamps = [self.completed.timestamp_at(self.position), None];
        self.delivered =
            self.state
                .deliver_dated(epoch, next, leader_epoch, Some(next), timestamps);
    }

    /// Transfers the undecoded rest to the application, so that its memory counts as held.
    pub(super) fn hand_over(&mut self) -> Undecoded {
        self.shared = None;
        self.completed.data.claim = None;
        if let Some(opened) = &mut self.batch {
            opened.claim = None;
        }
        let epoch = self.completed.epoch;
        let from = self.position;
        self.state.begin_decode(epoch, from);
        Undecoded {
            state: Arc::clone(&self.state),
            epoch,
            from,
        }
    }

    /// Frees the bytes of a part that delivers nothing more but may be kept for a long time: it is
    /// finished, or has stopped at a corrupt batch.
    pub(super) fn forget_bytes(&mut self) {
        self.batch = None;
        self.shared = None;
        self.completed.data = FetchedRecords {
            bytes: Bytes::new(),
            aborted: Vec::new(),
            claim: None,
        };
        self.bytes = Bytes::new();
    }

    /// Moves the partition's position back to the corrupt batch, unless a seek has moved it since.
    pub(super) fn take_position_back(&self) {
        self.state
            .take_back_from(self.completed.epoch, self.position);
    }

    /// Whether this part has a corrupt batch at or before the position of `other`, in the same
    /// partition.
    pub(super) fn stops_before(&self, other: &Self) -> bool {
        self.partition() == other.partition()
            && self.is_valid()
            && self.is_unreadable()
            && self.position <= other.position
    }

    /// The bytes of the batches that were skipped or decoded.
    pub(super) const fn bytes_read(&self) -> usize {
        self.at
    }

    /// Bytes of batches that are still to be decoded.
    pub(super) fn bytes_left(&self) -> usize {
        self.bytes.len().saturating_sub(self.at)
    }

    /// The offset after the last batch.
    pub(super) const fn next(&self) -> i64 {
        self.completed.next
    }

    /// Whether decoding has stopped at a corrupt batch.
    pub(super) const fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    /// Returns the error of a corrupt batch, unless its backoff is running or the partition is
    /// paused.
    pub(super) fn due_error(&mut self, now: Instant, backoff: &Backoff) -> Option<Error> {
        if self.is_paused() {
            return None;
        }
        let unreadable = self.unreadable.as_mut()?;
        if unreadable.next_report.is_some_and(|at| at > now) {
            return None;
        }
        // The random number 200 adds no jitter; the application's own timing varies the polls.
        let delay = backoff.delay(unreadable.reports, 200);
        unreadable.reports = unreadable.reports.saturating_add(1);
        unreadable.next_report = Some(now + delay);
        self.error()
    }

    /// The error of the corrupt batch, if there is one.
    pub(super) fn error(&self) -> Option<Error> {
        Some(Error::CorruptBatch {
            partition: self.state.name().clone(),
            position: self.position,
            source: self.unreadable.as_ref()?.error.clone(),
        })
    }

    /// Opens the next batch with records to deliver, unless one is open. Batches that the
    /// application does not see are skipped by their headers.
    fn next_batch(
        &mut self,
        allowance: &mut Allowance,
        decoder: &mut Decoder,
        memory: &Memory,
    ) -> Result<Found, BatchError> {
        if self.batch.is_some() {
            return Ok(Found::Batch);
        }
        loop {
            if self.bytes_left() == 0 {
                return Ok(Found::End);
            }
            let mut rest = self.bytes.slice(self.at..);
            let Some(mut entry) = entries(&rest).next().transpose()? else {
                return Ok(Found::End);
            };
            let header = *entry.header();
            // The filter must also see the batches below the position, which an earlier lease
            // delivered. If it missed an abort marker among them, it would treat that producer's
            // later transactions as aborted.
            match self.filter.judge(&header) {
                Verdict::Deliver if header.is_before(self.position) => {}
                // A damaged attribute must not make a batch of records pass for a marker.
                Verdict::Skip if header.is_control() && !header.is_before(self.position) => {
                    decoder.decode(&rest, &entry, &mut BatchBuffers::new(memory, &self.state))?;
                }
                Verdict::Skip => {}
                Verdict::ReadMarker => {
                    let mut buffers = BatchBuffers::new(memory, &self.state);
                    let marker = decoder.decode(&rest, &entry, &mut buffers);
                    let control_type = match marker.and_then(|marker| marker.control_type()) {
                        // A seek has passed this corrupt marker. The broker listed the transaction
                        // that it ends as aborted.
                        Err(_) if header.is_before(self.position) => Some(ControlType::Abort),
                        decoded => decoded?,
                    };
                    self.filter.marker(&header, control_type);
                }
                Verdict::Deliver => {
                    let length = entry.range().len();
                    let is_compressed = header.compression() != Some(Compression::None);
                    if is_compressed && memory.is_over_limit() && !allowance.overdraw() {
                        return Ok(Found::NoMemory);
                    }
                    let mut buffers = BatchBuffers::new(memory, &self.state);
                    if !is_compressed && allowance.copies && self.would_pin(length) {
                        let own = buffers.copy(&rest[entry.range()]);
                        if let Some(Ok(copied)) = entries(&own).next() {
                            entry = copied;
                            rest = own;
                        }
                    } else {
                        let mut limits = RunLimits::new(self.position, allowance.records);
                        if allowance.copies {
                            limits.buffer_bytes = HELD_RUN_BYTES;
                        }
                        let fitting = allowance
                            .room
                            .map(|room| room.limit_run(&mut limits, &rest));
                        let bytes = fitting.as_ref().unwrap_or(&rest);
                        let filter = &mut self.filter;
                        if let Some(run) =
                            decoder.decode_run(bytes, 0, limits, filter, &mut buffers)
                        {
                            return Ok(Found::Run(run));
                        }
                    }
                    let batch = decoder.decode(&rest, &entry, &mut buffers)?;
                    self.at += length;
                    // The header cannot show the first offset: a compressed message of magic 0 or 1
                    // carries that of its last record.
                    let cursor = batch.cursor_at(self.position);
                    if cursor.index() < batch.len() {
                        self.batch = Some(Opened {
                            batch,
                            cursor,
                            length,
                            claim: buffers.claim(),
                        });
                        return Ok(Found::Batch);
                    }
                    self.advance(batch.next_offset(), header.partition_leader_epoch());
                    continue;
                }
            }
            self.at += entry.range().len();
            self.advance(header.next_offset(), header.partition_leader_epoch());
        }
    }

    /// Whether a record of this batch would retain a response of more than four times the batch's
    /// size.
    fn would_pin(&self, batch: usize) -> bool {
        let response = self.completed.data.claim.as_ref().map_or(0, Claim::bytes);
        (batch as u64).saturating_mul(4) < response
    }

    /// Takes up to `room` records from the open batch.
    fn take(&mut self, room: usize) -> Option<Chunk> {
        let Opened {
            batch,
            cursor,
            length,
            claim,
        } = self.batch.take()?;
        let mut to = batch.end();
        let leader_epoch = batch.header().partition_leader_epoch();
        if batch.len() - cursor.index() <= room {
            self.advance(batch.next_offset(), leader_epoch);
        } else {
            let before_last = batch.cursor_after(cursor, room.saturating_sub(1));
            let mut records = batch.records_from(before_last);
            if let Some(last) = records.next() {
                self.advance(last.offset().saturating_add(1), leader_epoch);
            }
            to = records.cursor();
            self.batch = Some(Opened {
                batch: batch.clone(),
                cursor: to,
                length,
                claim,
            });
        }
        Some(Chunk {
            state: Arc::clone(&self.state),
            span: Span::Batch {
                batch,
                from: cursor,
                to,
            },
        })
    }
}

/// The result of [`Part::next_batch`].
enum Found {
    Batch,
    /// Small batches, all of which the allowance covers.
    Run(BatchRun),
    /// Decompressing another batch would overdraw the budget.
    NoMemory,
    End,
}
