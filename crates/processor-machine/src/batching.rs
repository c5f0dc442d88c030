//! Decides which records share a call of `run_sink` or `run_batches`. A pure state machine.
//!
//! A *sink* is the handler of `run_sink`. Its calls are *writes*, which have records of any
//! partitions and wait until their batch is due. A call of `run_batches` has records of one
//! partition and starts at once, so it uses only the rules for failures.
//!
//! A *search* repeats the records of a failed call in smaller calls, to find the one that caused
//! the failure. Those records are *suspects*, until they are *acquitted* and may join full batches
//! again. A *slot* is the right to run one of the concurrent calls.
//!
//! One [`Batching`] serves the partitions that share a handler, and knows them by their ids. It
//! owns the [`collector`] of the next write, the [`batch_size`] and the state of each [`search`].
//! The records stay in their partition's [`Queue`], which keeps the order of the keys. The caller
//! lends that queue to the methods that need it.
//!
//! # Inputs and results
//!
//! | event | method | result |
//! |---|---|---|
//! | a sink's partition has changed | [`offer`](Batching::offer) | |
//! | a partition of `run_batches` has changed | [`hold_parts`](Batching::hold_parts) | |
//! | time has passed | [`advance_to`](Batching::advance_to) | [`has_write`](Batching::has_write), [`next_due`](Batching::next_due) |
//! | a sink has a free slot | [`draft`](Batching::draft) | the next write, one [`Part`] at a time |
//! | a handler has returned an error or has timed out | [`call_failed`](Batching::call_failed) | |
//! | a write has returned its slot | [`write_ended`](Batching::write_ended) | [`AfterWrite`]: whether all writes wait |
//! | a call has finished a partition's records | [`finished`](Batching::finished) | whether an outage has ended |
//! | a call has not finished them | [`unfinished`](Batching::unfinished) | [`Repeat`]: how they are called again |
//! | the records of a call have different results | [`sort_results`] | which are finished, given up or called again |
//! | a part of a batch that timed out has started or ended | [`part_started`](Batching::part_started), [`part_ended`](Batching::part_ended) | the partitions that have changed |
//! | a partition is new, or was revoked | [`add`](Batching::add), [`revoke`](Batching::revoke) | |
//!
//! # What the caller must do
//!
//! - After each change of a partition, call `offer` or `hold_parts` before the next call starts.
//!   That includes the changes that these methods make to a queue, and the ids that they return.
//! - Start a write only while it has a slot, and no backoff from [`AfterWrite`] is running.
//! - Report the end of a write before the ends of its partitions' records.
//! - Count attempts, time the backoffs, and give records up. Nothing here does that.
//!
//! # What holds
//!
//! - A write has at most the configured records and bytes, or else one record.
//! - No call has a record while an earlier one of its key waits or is in another call.
//! - Each failure halves a call's partitions or its records, so a bad record is soon alone.
//! - While an offered record may start, a write is due or [`next_due`](Batching::next_due) is set.

mod batch_size;
mod collector;
mod failed_writes;
mod partial_writes;
mod search;
mod timed_out_parts;
mod writes;

use std::time::Instant;

use self::batch_size::BatchSize;
use self::collector::Collector;
pub(crate) use self::collector::Offer;
pub use self::collector::WriteLimits;
use self::failed_writes::FailedWrites;
pub use self::partial_writes::RecordResult;
pub(crate) use self::partial_writes::sort_results;
use self::search::Searches;
pub(crate) use self::search::{Delay, Repeat};
use self::timed_out_parts::TimedOutParts;
pub(crate) use self::writes::Part;
use crate::queue::Queue;
use crate::segments::Receipt;
use crate::{Outcome, Source};

/// Why a call has its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// A batch, or a part of a failed one.
    Batch,
    /// A call that is repeated after its backoff.
    Retry,
    /// The first write of its own for a record that a sink has named as faulty.
    Confirmation,
}

/// What a call's failure shows about its cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The handler has not marked its error.
    Unknown,
    Timeout,
    /// The handler has blamed a record.
    Permanent,
    /// The handler has blamed its store.
    Outage,
}

/// A call that has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ended {
    pub(crate) kind: CallKind,
    pub(crate) outcome: Outcome,
    /// The cause, if the call has failed as a whole.
    pub(crate) cause: Option<Cause>,
    pub(crate) records: usize,
    pub(crate) partitions: u32,
    /// This value stands for one record of a call whose records have had different results.
    pub(crate) is_divided: bool,
}

/// What follows a write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum AfterWrite {
    /// The whole store may be failing, so all writes wait for this step of the backoff. Step 0 is
    /// the shortest.
    BackOff(u32),
    /// The next write may start. These partitions have changed, because they may share it again.
    Continue(Vec<usize>),
}

/// The batches of the partitions that share a handler.
#[derive(Debug)]
pub(crate) struct Batching {
    is_sink: bool,
    batch_size: BatchSize,
    collector: Collector,
    searches: Searches,
    failed_writes: FailedWrites,
    timed_out_parts: TimedOutParts,
}

impl Batching {
    /// A sink collects one batch of the healthy partitions, and one of those with failed writes.
    pub(crate) const BATCHES: usize = 2;

    /// A call has at most `batch_size` records. Only a sink has `limits`.
    pub(crate) fn new(limits: Option<WriteLimits>, batch_size: usize, source: Source) -> Self {
        Self {
            is_sink: limits.is_some(),
            batch_size: BatchSize::new(batch_size),
            collector: Collector::new(limits, source),
            searches: Searches::default(),
            failed_writes: FailedWrites::default(),
            timed_out_parts: TimedOutParts::default(),
        }
    }

    /// Gives this id to a new partition, which inherits nothing from an earlier one.
    pub(crate) fn add(&mut self, id: usize) {
        self.searches.forget(id);
        self.collector.forget(id);
    }

    /// Lets a revoked partition share writes again, should it return.
    pub(crate) fn revoke(&mut self, id: usize) {
        self.searches.clear(id);
    }

    /// Updates a partition's contribution to the sink's next write. `received_at` returns when one
    /// of its records was received.
    pub(crate) fn offer<T>(
        &mut self,
        id: usize,
        queue: &Queue<T>,
        offer: Offer,
        received_at: impl FnOnce(Receipt) -> Option<Instant>,
    ) {
        let search = self.searches.get(id);
        self.collector
            .collect(id, queue, search, offer, received_at);
    }

    /// Holds or releases the parts of batches that have timed out in a partition of `run_batches`.
    #[inline]
    pub(crate) fn hold_parts<T>(&mut self, id: usize, queue: &mut Queue<T>) {
        self.timed_out_parts.update(id, queue);
    }

    /// Counts a call that repeats a part of a batch that has timed out. The handler has `slots` at
    /// present. Returns the partitions that have changed.
    pub(crate) fn part_started(&mut self, slots: usize) -> Vec<usize> {
        self.timed_out_parts.started(slots)
    }

    /// The reverse of [`part_started`](Self::part_started).
    pub(crate) fn part_ended(&mut self, slots: usize) -> Vec<usize> {
        self.timed_out_parts.ended(slots)
    }

    pub(crate) fn advance_to(&mut self, now: Instant) {
        self.collector.advance_to(now);
    }

    /// When a write becomes due through the passing of time.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.collector.next_due()
    }

    /// Whether a write is due. With `is_urgent`, its batch need not be complete.
    pub(crate) fn has_write(&self, is_urgent: bool) -> bool {
        self.collector.has_write(self.batch_size.get(), is_urgent)
    }

    /// The first partition from the id `from` on whose lack of room makes a batch due. `batch`
    /// selects one of the [`BATCHES`](Self::BATCHES) that are being collected.
    pub(crate) fn next_full(&self, batch: usize, from: usize) -> Option<usize> {
        self.collector.next_full(batch, from)
    }

    /// Adapts the size of later writes to a failed call of `records`. If the size was the cause, it
    /// does not grow before `retry_at`.
    pub(crate) fn call_failed(&mut self, records: usize, cause: Cause, retry_at: Instant) {
        match cause {
            Cause::Timeout => self.batch_size.timed_out(records, retry_at),
            Cause::Unknown | Cause::Permanent => self.batch_size.failed(records, retry_at),
            Cause::Outage => {}
        }
    }

    /// Notes that a sink's write has returned its slot.
    pub(crate) fn write_ended(&mut self, write: Ended, now: Instant) -> AfterWrite {
        if write.outcome == Outcome::Failed && write.kind == CallKind::Batch {
            self.searches.batch_failed(write.partitions);
        }
        if let Some(step) = self.failed_writes.ended(write) {
            return AfterWrite::BackOff(step);
        }
        if write.outcome != Outcome::Succeeded {
            return AfterWrite::Continue(Vec::new());
        }
        self.batch_size.stored(write.records, now);
        AfterWrite::Continue(self.acquit_partitions())
    }

    /// Whether a write has met an outage, and none has succeeded since.
    pub(crate) const fn is_store_down(&self) -> bool {
        self.failed_writes.is_down()
    }
}
