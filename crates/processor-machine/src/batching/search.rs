//! Narrows a sink's failed write, or a failed call of `run_batches`, down to its cause.
//!
//! A failed write of several partitions is repeated with half as many. A failed write of one
//! partition returns its records to the queue as suspects, which are written in halves, oldest
//! first. A record's attempts begin when it is alone in a write. Only an outage of the whole write
//! delays the whole sink.
//!
//! A sink spaces its writes while they keep failing. The calls of `run_batches` run beside those of
//! healthy partitions, so there only the failed records wait.
//!
//! A partition's suspects join full batches again after three of their calls have succeeded in a
//! row, or after a record that had failed alone has succeeded.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. This
//! narrowing is a *search*. A *suspect* shares a call only with records of the same `batch_limit`,
//! until it is *acquitted* and has no limit again. A record is *named* if the handler has reported
//! it as faulty. A *probe* is a call that tests whether an outage has ended.

use super::{Batching, CallKind, Cause, Ended};
use crate::Outcome;
use crate::queue::{Batch, Queue, UNLIMITED};

/// The successes in a row that acquit a partition's suspects. While a search approaches a bad
/// record, every second of its calls fails. Among dense bad records, two often succeed in a row,
/// and each acquittal would restart the search from a full batch.
const ACQUITTING_SUCCESSES: u8 = 3;

/// What a partition's latest writes have shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum WriteState {
    /// The partition is under no suspicion, so it joins the shared batches.
    #[default]
    Clear,
    /// The partition was in a write that has failed, so its next write has at most this many
    /// partitions.
    Doubted(usize),
    /// The partition's records meet an outage, so its next write is a probe.
    Down,
}

/// Why a partition's writes have failed since its latest success.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum WriteFailures {
    #[default]
    None,
    /// All writes have met the outage of the whole store that has this id.
    OneOutage(u32),
    /// The partition's own records may be the cause, also if its writes meet an outage again after
    /// the others have succeeded.
    Unexplained,
}

/// What one partition's failed calls have shown.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Search {
    write_state: WriteState,
    failures: WriteFailures,
    /// An outage that explains the partition's latest failure has ended. Only a sink sets this.
    is_acquitted: bool,
    /// The partition was in a failed write with others, so its records do not wait for a batch
    /// again.
    is_split: bool,
    /// The partition's place in the queue of searches, where the lowest goes first. It is the
    /// number of the latest call when the partition moved to the end.
    place: u64,
    /// The calls of the partition's suspects that have succeeded since its latest failure.
    successes: u8,
}

impl Search {
    /// The state that decides the partition's track. A partition with suspects is written alone,
    /// because its next records may be as bad.
    pub(super) const fn write_state<T>(&self, queue: &Queue<T>) -> WriteState {
        if queue.suspects() > 0 {
            WriteState::Doubted(1)
        } else {
            self.write_state
        }
    }

    /// The most partitions of the next write, if the partition waits for its part of a failed write
    /// with others.
    pub(super) const fn split(&self) -> Option<usize> {
        match self.write_state {
            WriteState::Doubted(partitions) if self.is_split => Some(partitions),
            _ => None,
        }
    }

    pub(super) const fn place(&self) -> u64 {
        self.place
    }

    /// Halves the partitions of a failed write, or its records if it had only one partition.
    /// Returns the `batch_limit` for this partition's records.
    fn narrow_down(&mut self, call: Ended) -> u32 {
        self.write_state = WriteState::Doubted(call.partitions.div_ceil(2) as usize);
        self.is_split = call.partitions > 1;
        if self.is_split {
            UNLIMITED
        } else {
            u32::try_from(call.records.div_ceil(2)).unwrap_or(UNLIMITED - 1)
        }
    }
}

/// The searches of all partitions.
#[derive(Debug, Default)]
pub(super) struct Searches {
    /// Each partition's search, by its id. A partition beyond the end has had no failure.
    by_id: Vec<Search>,
    /// The latest failed write had one partition, which explains the failures of the larger writes
    /// before it.
    has_found_partition: bool,
}

impl Searches {
    pub(super) fn get(&self, id: usize) -> Search {
        self.by_id.get(id).copied().unwrap_or_default()
    }

    fn entry(&mut self, id: usize) -> &mut Search {
        if self.by_id.len() <= id {
            self.by_id.resize(id + 1, Search::default());
        }
        &mut self.by_id[id]
    }

    pub(super) fn forget(&mut self, id: usize) {
        if let Some(search) = self.by_id.get_mut(id) {
            *search = Search::default();
        }
    }

    /// Lets the partition share writes again.
    pub(super) fn clear(&mut self, id: usize) {
        if let Some(search) = self.by_id.get_mut(id) {
            search.write_state = WriteState::Clear;
            search.is_split = false;
        }
    }

    /// Notes that a batch has taken the partition's records, which thus no longer wait for their
    /// part of a failed write.
    pub(super) fn served(&mut self, id: usize) {
        if let Some(search) = self.by_id.get_mut(id) {
            search.is_split = false;
        }
    }

    /// Notes a write of this many partitions that has failed, and was no retry.
    pub(super) const fn batch_failed(&mut self, partitions: u32) {
        self.has_found_partition = partitions == 1;
    }
}

/// How the records that a call has not finished are called again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// The records are retried as one call, after its backoff.
    Whole,
    /// Each record returns to its queue, and joins a later call. Those before the index `half` wait
    /// for the first of `delays`, and the others for the second.
    Singly { half: usize, delays: [Delay; 2] },
}

/// What a record waits for before it returns to its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delay {
    None,
    /// Only the limit on failing retries applies.
    RetryBudget,
    ShortestBackoff,
    /// The backoff grows with the record's failures.
    OwnBackoff,
}

impl Batching {
    /// Clears the partitions that may share a write again after a success, and returns them. If the
    /// latest failed write had one partition, those are the others of the larger write that failed
    /// before it. There are none while several partitions have a search, because each acquittal
    /// would then restart the halving.
    pub(super) fn acquit_partitions(&mut self) -> Vec<usize> {
        let has_found_partition = std::mem::take(&mut self.searches.has_found_partition);
        if !has_found_partition || self.collector.searches() > 1 {
            return Vec::new();
        }
        let acquitted = Vec::from_iter(self.collector.split());
        for id in &acquitted {
            self.searches.clear(*id);
        }
        acquitted
    }

    /// Counts a successful call of the partition's suspects, before [`finished`](Self::finished).
    /// Each further success acquits again, because some suspects may return from a backoff only
    /// later.
    #[cold]
    pub(crate) fn suspects_succeeded<T>(&mut self, id: usize, queue: &mut Queue<T>, call: Ended) {
        // The handler has rejected other records of this call.
        if call.is_divided {
            return;
        }
        let search = self.searches.entry(id);
        search.successes = search.successes.saturating_add(1);
        if search.successes >= ACQUITTING_SUCCESSES {
            queue.acquit_unnamed();
        }
    }

    /// Notes that a call has stored the partition's records, or that its record was given up.
    /// Returns whether this shows the end of an outage. The caller must then
    /// [end the search](Self::end_search) of every partition.
    pub(crate) fn finished<T>(&mut self, id: usize, queue: &mut Queue<T>, call: Ended) -> bool {
        let search = self.searches.entry(id);
        // The record was given up, which counts as a failure.
        if call.outcome != Outcome::Succeeded {
            search.successes = 0;
            return false;
        }
        search.write_state = WriteState::Clear;
        search.failures = WriteFailures::None;
        if call.kind == CallKind::Batch {
            return false;
        }
        // A record that has failed before is now stored. The store was at fault then, and probably
        // for the other suspects too.
        queue.acquit();
        self.failed_writes.repeated_successfully()
    }

    /// Ends a partition's search after an outage, or the parts of its failed calls would be called
    /// one by one. The outage explains the failures so far, so a partition that awaits its turn is
    /// not reported as stuck.
    pub(crate) fn end_search<T>(&mut self, id: usize, queue: &mut Queue<T>) {
        self.searches.clear(id);
        self.searches.entry(id).is_acquitted = self.is_sink;
        queue.acquit_all();
    }

    /// Notes that a call has not finished the partition's records in `batch`, and limits the size
    /// of their next call. `latest_call` is the number of the latest call that has started.
    pub(crate) fn unfinished<T>(
        &mut self,
        id: usize,
        batch: &mut Batch<T>,
        call: Ended,
        latest_call: u64,
        is_breaker_open: bool,
    ) -> Repeat {
        let outcome = call.outcome;
        let outage = WriteFailures::OneOutage(self.failed_writes.outage_id());
        let search = self.searches.entry(id);
        search.is_acquitted = false;
        search.successes = 0;
        // An outage explains the partition's failures only if all of them have met that same
        // outage.
        search.failures = match outcome {
            Outcome::Outage if [WriteFailures::None, outage].contains(&search.failures) => outage,
            _ => WriteFailures::Unexplained,
        };
        let is_halved = outcome == Outcome::Failed && call.partitions == 1 && call.records > 1;
        // A search keeps its turn until a record has failed alone. If the searches took turns at
        // each halving, the circuit breaker would wait long for such a record as evidence.
        let keeps_turn = is_halved && batch.first.is_suspect();
        if call.kind != CallKind::Retry && !keeps_turn {
            search.place = latest_call;
        }
        // The most records of the next call that has one of these records.
        let limit = match outcome {
            // A sink's named record gets a write of its own, which confirms that it is faulty.
            Outcome::Named if self.is_sink => 1,
            Outcome::Named => {
                batch.first.batch_limit = 1;
                return Repeat::Whole;
            }
            // These records are not at fault, so the call makes no suspects of them.
            Outcome::Abandoned | Outcome::Unavailable => UNLIMITED,
            // A single record leaves nothing to halve.
            _ if call.records == 1 => return Repeat::Whole,
            // No record is at fault in an outage. But an open circuit breaker, which takes ordinary
            // errors for an outage, may be wrong. The search then continues at the pace of the
            // probes.
            Outcome::Outage if !is_breaker_open => UNLIMITED,
            _ => search.narrow_down(call),
        };
        let is_halved_batch = is_halved && !self.is_sink;
        for record in batch.records_mut() {
            record.batch_limit = record.batch_limit.min(limit);
            record.has_timed_out = is_halved_batch && call.cause == Some(Cause::Timeout);
            if outcome == Outcome::Named {
                record.isolate();
            }
        }
        let delays = if outcome == Outcome::Unavailable {
            [Delay::OwnBackoff; 2]
        } else if !is_halved_batch {
            [Delay::None; 2]
        } else if batch.first.retries() == 0 {
            // A failure of a few milliseconds would otherwise reach the single records, and use
            // their attempts.
            [Delay::ShortestBackoff; 2]
        } else {
            // The second half waits for the retry budget, or a partition full of bad records would
            // take the others' slots. The first half does not, so that the circuit breaker soon
            // gets single records as evidence.
            [Delay::None, Delay::RetryBudget]
        };
        let half = limit as usize;
        Repeat::Singly { half, delays }
    }

    /// Whether failed calls keep the partition out of the shared writes.
    pub(crate) fn has_failed<T>(&self, id: usize, queue: &Queue<T>) -> bool {
        self.searches.get(id).write_state(queue) != WriteState::Clear
    }

    /// Whether an outage of the whole store explains the partition's failures and is over, so that
    /// the partition only awaits its turn. `has_error` says that it has a failed record.
    pub(crate) fn has_only_past_errors(&self, id: usize, has_error: bool) -> bool {
        let search = self.searches.get(id);
        let is_explained = (search.is_acquitted && has_error)
            || matches!(search.failures, WriteFailures::OneOutage(_));
        is_explained && !self.is_store_down()
    }
}
