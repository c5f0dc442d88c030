//! One leased completed fetch: walked batch by batch, decoded no further than the poll needs.

mod room;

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

pub(super) use self::room::Room;
use crate::error::Error;
use crate::records::{Chunk, Mark, Records, Span};

/// The most decompressed bytes that small batches share while the application holds many records.
const HELD_RUN_BYTES: usize = 16 << 10;

/// A completed fetch as the buffer leases it.
pub(super) type Completed = buffer_actor::Completed<FetchedRecords>;

/// What is left of a completed fetch.
pub(super) struct Part {
    state: Arc<PartitionState>,
    completed: Completed,
    /// Lets a forward seek reuse it.
    shared: Option<SharedLease>,
    /// Its records field, as it is lent to the application.
    bytes: Bytes,
    isolation: IsolationLevel,
    filter: TransactionFilter,
    /// Where in the records field the next entry begins, bytes.
    at: usize,
    /// Bytes of the records field that were counted as consumed before a seek or pause ended an earlier lease.
    counted: usize,
    /// The next offset to give.
    position: i64,
    /// The leader epoch of the last batch that moved `position`, delivered or skipped. The next owner validates the pair (KIP-320).
    leader_epoch: Option<i32>,
    /// The offset after the last record that was read, until that is delivered.
    records_end: Option<i64>,
    /// The batch that is being given out.
    batch: Option<Opened>,
    /// The batch at `at` is compressed, and the budget was full at the last attempt.
    needs_memory: bool,
    given: bool,
    unreadable: Option<Unreadable>,
}

/// A batch of which not all records were given.
struct Opened {
    batch: DecodedBatch,
    cursor: RecordCursor,
    /// Its bytes in the records field.
    length: usize,
    /// On its buffer, if it has one of its own.
    claim: Option<Claim>,
}

/// A batch that cannot be read: nothing behind it is given until the application seeks.
struct Unreadable {
    error: BatchError,
    /// The application is told again from then on.
    next_telling: Option<Instant>,
    tellings: u32,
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

/// What may still be read.
#[derive(Clone, Copy)]
pub(super) struct Allowance {
    /// Records.
    pub(super) records: usize,
    /// Batches to decompress although the budget is used up.
    pub(super) overdraws: usize,
    /// The application kept much before this poll. What a poll gives is not kept yet, however much it is.
    pub(super) copies: bool,
    /// A batch was left as it is, for want of memory.
    pub(super) fell_short: bool,
    /// The caller's memory for copies of the records, if it has a limit.
    pub(super) room: Option<Room>,
}

impl Allowance {
    #[inline]
    fn spend(&mut self, chunk: &Chunk) {
        self.records = self.records.saturating_sub(chunk.len());
        if let Some(room) = &mut self.room {
            room.spend(chunk);
        }
    }

    /// Takes note that a batch is to be decompressed, with the budget used up. Returns whether it may be.
    const fn overdraw(&mut self) -> bool {
        let may = self.overdraws > 0;
        if may {
            self.overdraws -= 1;
        } else {
            self.fell_short = true;
        }
        may
    }
}

/// How far a part came.
pub(super) enum Step {
    /// Nothing is left.
    Finished,
    /// What is allowed is used up; or, in a part that cannot be read on, it is not yet time to say so again.
    More,
    /// It cannot be read on. `fresh`: this was found out just now.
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
            shared: Some(state.share_lease(&completed)),
            bytes: lend(completed.data.bytes.clone(), &state),
            counted: state.already_read(completed.origin.ticket),
            state,
            isolation,
            filter,
            at: 0,
            position: completed.from,
            leader_epoch: completed.from_epoch,
            records_end: None,
            completed,
            batch: None,
            needs_memory: false,
            given: false,
            unreadable: None,
        }
    }

    pub(super) const fn partition(&self) -> PartitionId {
        self.completed.partition
    }

    pub(super) const fn state(&self) -> &Arc<PartitionState> {
        &self.state
    }

    /// No seek, reset or unassignment came in between (I6).
    pub(super) fn is_valid(&self) -> bool {
        self.state.is_valid(self.completed.epoch)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.state.is_paused()
    }

    /// Whether the last [`give`](Self::give) or [`give_whole`](Self::give_whole) gave a record or moved the position.
    pub(super) const fn has_given(&self) -> bool {
        self.given
    }

    /// When the application is told again that it cannot be read on; not while it is paused.
    pub(super) fn retold_at(&self) -> Option<Instant> {
        let unreadable = self.unreadable.as_ref().filter(|_| !self.is_paused())?;
        unreadable.next_telling
    }

    /// What is left, for the buffer to keep while the partition is paused.
    pub(super) fn give_back(self) -> Completed {
        Completed {
            from: self.position,
            from_epoch: self
                .leader_epoch
                .filter(|_| !self.state.has_foreign_epochs()),
            ..self.completed
        }
    }

    /// The message that stops fetching behind a batch that cannot be read.
    pub(super) const fn block(&self) -> Block {
        Block {
            partition: self.completed.partition,
            epoch: self.completed.epoch,
        }
    }

    /// Gives the records that are allowed, and the position that follows them. After a seek, reset or unassignment, which may
    /// come from another thread while this decodes, it gives nothing: what does not count as given would be given twice.
    pub(super) fn give(
        &mut self,
        records: &mut Records,
        allowance: &mut Allowance,
        now: Instant,
        decoder: &mut Decoder,
        memory: &Memory,
    ) -> Step {
        self.given = false;
        if let Some(unreadable) = &self.unreadable {
            let due = unreadable.next_telling.is_none_or(|at| at <= now);
            return if due {
                Step::Unreadable { fresh: false }
            } else {
                Step::More
            };
        }
        // With a full budget every poll visits every part, so this avoids reading each one's next header again.
        if self.needs_memory && allowance.overdraws == 0 && memory.is_over_limit() {
            allowance.fell_short = true;
            return Step::More;
        }
        self.needs_memory = false;
        let before = self.position;
        let (mark, at) = (records.mark(), self.at);
        let allowed = *allowance;
        let step = self.read(records, allowance, decoder, memory);
        if self.position > before {
            self.given = self.state.deliver(
                self.completed.epoch,
                self.position,
                self.leader_epoch,
                self.records_end.take(),
            );
            if !self.given {
                records.truncate(mark);
                *allowance = allowed;
                return Step::Finished;
            }
            records.moved(&self.state, self.position, self.leader_epoch);
            self.count(now, records, mark, at);
            self.state
                .mark_read(self.completed.origin.ticket, self.at.max(self.counted));
            self.state.observe_lag(now, self.position, self.known_end());
        }
        step
    }

    /// Counts what was given since `mark`, when the next entry began at `at`.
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

    /// Where the partition ends for this reader, as far as a broker told; -1 before.
    fn known_end(&self) -> i64 {
        match self.isolation {
            IsolationLevel::ReadCommitted => self.state.last_stable_offset(),
            IsolationLevel::ReadUncommitted => self.state.high_watermark(),
        }
    }

    /// Decodes what is allowed into `records`.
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
                        next_telling: None,
                        tellings: 0,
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

    /// Gives all of it without decoding: the position moves to its end. What was begun is given from where it stands. Nothing
    /// is given after a seek, reset or unassignment.
    pub(super) fn give_whole(&mut self) {
        let rest = scan(self.bytes.get(self.at..).unwrap_or_default(), self.position);
        let leader_epoch = if rest.progressed() {
            rest.last_leader_epoch
        } else {
            self.leader_epoch
        };
        self.given = self
            .state
            .give(self.completed.epoch, self.completed.next, leader_epoch);
    }

    /// The application has all of it from now on, undecoded.
    pub(super) fn hand_over(&mut self) -> Undecoded {
        self.shared = None;
        self.completed.data.claim = None;
        if let Some(opened) = &mut self.batch {
            opened.claim = None;
        }
        let (epoch, from) = (self.completed.epoch, self.position);
        self.state.begin_decode(epoch, from);
        Undecoded {
            state: Arc::clone(&self.state),
            epoch,
            from,
        }
    }

    /// What cannot be read on takes no memory: it may be long until the application seeks.
    fn forget_bytes(&mut self) {
        self.shared = None;
        self.completed.data = FetchedRecords {
            bytes: Bytes::new(),
            aborted: Vec::new(),
            claim: None,
        };
        self.bytes = Bytes::new();
    }

    /// The position goes back to the batch that cannot be read, unless a seek moved it since.
    pub(super) fn take_position_back(&self) {
        self.state
            .take_back_from(self.completed.epoch, self.position);
    }

    /// Whether it cannot be read from an offset before that of `other`, in the same partition.
    pub(super) fn stops_before(&self, other: &Self) -> bool {
        self.partition() == other.partition()
            && self.is_valid()
            && self.is_unreadable()
            && self.position <= other.position
    }

    /// Bytes of batches that were stepped over or decoded.
    pub(super) const fn bytes_read(&self) -> usize {
        self.at
    }

    /// Bytes of batches that are still to be decoded.
    pub(super) fn bytes_left(&self) -> usize {
        self.bytes.len().saturating_sub(self.at)
    }

    /// The offset that follows all of it.
    pub(super) const fn next(&self) -> i64 {
        self.completed.next
    }

    /// Whether a batch of it cannot be read.
    pub(super) const fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    /// The error to tell now, unless it is too soon after the last time, or the application has paused the partition.
    pub(super) fn tell(&mut self, now: Instant, pause: &Backoff) -> Option<Error> {
        if self.is_paused() {
            return None;
        }
        let unreadable = self.unreadable.as_mut()?;
        if unreadable.next_telling.is_some_and(|at| at > now) {
            return None;
        }
        // the middle of the jitter: what follows is the application's own timing
        let delay = pause.delay(unreadable.tellings, 200);
        unreadable.tellings = unreadable.tellings.saturating_add(1);
        unreadable.next_telling = Some(now + delay);
        self.error()
    }

    /// Why it cannot be read on.
    pub(super) fn error(&self) -> Option<Error> {
        Some(Error::CorruptBatch {
            partition: self.state.name().clone(),
            position: self.position,
            source: self.unreadable.as_ref()?.error.clone(),
        })
    }

    /// Makes sure that there is a batch to give records of, unless the end is reached. Batches that the application will not
    /// see are stepped over by their headers.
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
            // Of what lies wholly below the position, given before it was given back, the filter is told all the same: else it would take a
            // producer whose abort stands there for one that goes on aborting.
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
                        // A seek has passed it. The broker listed the transaction that it ends as aborted.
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
                        let (bytes, filter) = (fitting.as_ref().unwrap_or(&rest), &mut self.filter);
                        if let Some(run) =
                            decoder.decode_run(bytes, 0, limits, filter, &mut buffers)
                        {
                            return Ok(Found::Run(run));
                        }
                    }
                    let batch = decoder.decode(&rest, &entry, &mut buffers)?;
                    self.at += length;
                    // not by the header: a compressed message of magic 0 or 1 carries the offset of its last record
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

    /// Whether a record of this batch would keep a reply of more than four times its size.
    fn would_pin(&self, batch: usize) -> bool {
        let reply = self.completed.data.claim.as_ref().map_or(0, Claim::bytes);
        (batch as u64).saturating_mul(4) < reply
    }

    /// Up to `room` records of the current batch.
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

/// What [`Part::next_batch`] found.
enum Found {
    Batch,
    /// Small batches, all of which the allowance covers.
    Run(BatchRun),
    /// Decompressing another batch would overdraw the budget.
    NoMemory,
    End,
}
