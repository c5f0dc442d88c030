//! Keeps track of what a sink could write next, and of whose turn it is.
//!
//! Healthy partitions share their writes. A partition with trouble moves to another [`Track`], so
//! that its records cannot make the others' writes fail. The tracks take turns at the sink's slots.
//!
//! A *sink* is a handler that stores batches of records, a *write* is one of its calls, and a
//! *slot* is the right to run one of them. A *search* repeats the records of a failed write in
//! smaller writes, to find the one that caused the failure. Those records are *suspects*, until
//! they are *acquitted* and may join full writes again. A *probe* is a call that tests whether an
//! outage has ended. A record is *fresh* if it waits for a write, and is neither in a backoff nor
//! blocked by its key.

use std::ops::Bound;
use std::time::{Duration, Instant};

use actor_kit::earlier;

use super::batch_size::BatchSize;
use crate::index::Index;
use crate::scheduler::Source;
use crate::scheduler::dependency::FailedWrites;
use crate::scheduler::partition::Partition;

/// The shared batches that may precede each write of the other tracks, which leaves healthy
/// partitions most of their rate.
const SHARED_STREAK: u8 = 2;

/// When a sink's batch is complete, apart from its number of records.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct WriteLimits {
    /// The longest time for which a record waits for others.
    pub wait: Duration,
    /// The most bytes per write.
    pub bytes: u64,
    /// The part of a record's bytes that is bookkeeping, and does not count against `bytes`.
    pub record_overhead: u64,
}

impl WriteLimits {
    /// Limits a write to `bytes`, and its delay to `wait`.
    pub const fn new(wait: Duration, bytes: u64, record_overhead: u64) -> Self {
        Self {
            wait,
            bytes,
            record_overhead,
        }
    }
}

/// A kind of write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Track {
    /// A batch of the partitions that have no trouble.
    Shared,
    /// A batch of a few partitions that were in a failed write, of one partition's records that
    /// overtake its suspects, or of the partitions whose records the sink names with an outage.
    Trial,
    /// A part of one partition's failed write.
    Search,
    /// One record whose backoff has ended.
    Retry,
}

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
pub(super) enum WriteFailures {
    #[default]
    None,
    /// All writes have met the same outage of the whole store. The number of earlier recoveries
    /// identifies that outage.
    OneOutage(u32),
    /// The partition's own records may be the cause, also if its writes meet an outage again after
    /// the others have succeeded.
    Unexplained,
}

/// The order of the partitions in a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WriteDue {
    /// The partition's records were in a failed write of twice this many partitions. Small groups
    /// go first, which finds one faulty partition without trying all when the whole store is
    /// failing.
    Split(usize),
    /// The partition's records do not wait for a batch to fill.
    Flushed,
    /// The partition's records wait for others until this time.
    At(Instant),
}

/// A partition's place in the order of a batch: when it is due, the number of its latest batch, and
/// its id.
type Queued = ((WriteDue, u64), usize);

/// A sink's state of one partition. `run_batches` uses the fields of the search.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::scheduler) struct Writer {
    pub(super) write_state: WriteState,
    pub(super) failures: WriteFailures,
    /// An outage that explains the partition's latest failure has ended. Only a sink sets this.
    pub(super) is_acquitted: bool,
    /// The partition was in a failed write with others, so its records do not wait for a batch
    /// again.
    pub(super) is_split: bool,
    /// The start and the number of the partition's latest batch. The partition queues behind the
    /// others after each, however old its backlog is.
    pub(super) served: Option<(Instant, u64)>,
    /// The partition's place in the queue of searches, where the lowest goes first. It is the
    /// number of the latest call when the partition moved to the end.
    pub(super) search_place: u64,
    /// The calls of the partition's suspects that have succeeded since its latest failure.
    pub(super) successes: u8,
    /// The index of the [`Batches`] that count the partition's records, with their number and their
    /// bytes.
    counted: Option<(usize, usize, u64)>,
}

impl Writer {
    /// Lets the partition share writes again.
    pub(in crate::scheduler) const fn clear(&mut self) {
        self.write_state = WriteState::Clear;
        self.is_split = false;
    }
}

/// The records that are collected for one track.
#[derive(Debug, Default)]
struct Batches {
    /// The partitions with records for this track, in the order of `Queued`.
    partitions: Index<(WriteDue, u64)>,
    /// The partitions that have no room for more records. They make a write due, but do not get
    /// ahead of the others.
    full: Index<()>,
    /// The fresh records of those partitions, without the suspects.
    records: usize,
    /// The size of those records, as `WriteLimits::bytes` counts it.
    bytes: u64,
}

/// What one route's sink could write next. `collect` updates it whenever a partition changes.
#[derive(Debug)]
pub(in crate::scheduler) struct Collector {
    pub(super) limits: WriteLimits,
    pub(in crate::scheduler) batch_size: BatchSize,
    /// Whether the records come from a consumer group or a share group.
    source: Source,
    /// The records collected for [`Track::Shared`] and for [`Track::Trial`].
    batches: [Batches; 2],
    /// The partitions with suspects to write, by their places in the queue of searches.
    pub(super) searches: Index<u64>,
    /// The partitions with a retry that may start.
    pub(super) retries: Index<()>,
    /// The latest time that the scheduler has reported.
    clock: Option<Instant>,
    /// All tracks but [`Track::Shared`], the one that has waited longest first.
    rotation: [Track; 3],
    /// The shared batches since the latest write of another track.
    shared_streak: u8,
    /// The latest failed write had one partition, which explains the failures of the larger writes
    /// before it.
    pub(super) has_found_partition: bool,
}

impl Collector {
    /// A route without `limits` is no sink, so its collector stays empty.
    pub(in crate::scheduler) fn new(
        limits: Option<WriteLimits>,
        batch_size: usize,
        source: Source,
    ) -> Self {
        Self {
            limits: limits.unwrap_or(WriteLimits::new(Duration::ZERO, 0, 0)),
            batch_size: BatchSize::new(batch_size),
            source,
            batches: Default::default(),
            searches: Index::default(),
            retries: Index::default(),
            clock: None,
            rotation: [Track::Trial, Track::Search, Track::Retry],
            shared_streak: 0,
            has_found_partition: false,
        }
    }

    pub(in crate::scheduler) fn advance_to(&mut self, now: Instant) {
        self.clock = self.clock.max(Some(now));
    }

    /// When a track's next write becomes due through the passing of time.
    pub(in crate::scheduler) fn next_due(&self) -> Option<Instant> {
        let [shared, trial] = &self.batches;
        earlier(self.waits_until(shared), self.waits_until(trial))
    }

    /// When the track's first partition is due; `None` if it is due already, or there is none.
    fn waits_until(&self, batches: &Batches) -> Option<Instant> {
        let ((first, _), _) = batches.partitions.first()?;
        match *first {
            WriteDue::At(due) if Some(due) > self.clock => Some(due),
            _ => None,
        }
    }

    /// The tracks in the order in which they may have the next write.
    pub(super) fn track_order(&self, writes: &FailedWrites) -> [Track; 4] {
        let mut rotation = self.rotation;
        // Most partitions of a failed write are not at fault, so they do not wait for the search in
        // the faulty one. If the whole store may be down, only that search can show it to the
        // circuit breaker.
        if !writes.do_errors_suggest_outage() && self.split().next().is_some() {
            rotation.sort_by_key(|track| *track != Track::Trial);
        }
        let [first, second, third] = rotation;
        if self.shared_streak < SHARED_STREAK {
            [Track::Shared, first, second, third]
        } else {
            [first, second, third, Track::Shared]
        }
    }

    /// Notes a write of the track, which moves it to the end of the rotation. `Track::Shared` is
    /// not in the rotation, so its write extends the streak instead.
    pub(super) fn took_turn(&mut self, track: Track) {
        if let Some(index) = self.rotation.iter().position(|other| *other == track) {
            self.rotation[index..].rotate_left(1);
            self.shared_streak = 0;
        } else {
            self.shared_streak = self.shared_streak.saturating_add(1);
        }
    }

    /// The partition after `previous` in a track that collects batches. The longest waiting is
    /// first.
    pub(super) fn next_queued(&self, track: Track, previous: Option<Queued>) -> Option<Queued> {
        let after = previous.map_or(Bound::Unbounded, Bound::Excluded);
        let partitions = &self.batches.get(track as usize)?.partitions;
        partitions.range((after, Bound::Unbounded)).next().copied()
    }

    /// The partitions that wait for their part of a failed write.
    pub(super) fn split(&self) -> impl Iterator<Item = usize> {
        let trial = self.batches[Track::Trial as usize].partitions.iter();
        trial.map_while(|((due, _), id)| matches!(due, WriteDue::Split(_)).then_some(*id))
    }

    pub(in crate::scheduler) fn has_write(&self, is_urgent: bool) -> bool {
        self.is_due(Track::Shared, is_urgent)
            || self
                .rotation
                .iter()
                .any(|track| self.is_due(*track, is_urgent))
    }

    /// Whether the track has a write. With `is_urgent`, a batch need not be complete.
    pub(super) fn is_due(&self, track: Track, is_urgent: bool) -> bool {
        let batches = || &self.batches[track as usize];
        match track {
            Track::Search => !self.searches.is_empty(),
            Track::Retry => !self.retries.is_empty(),
            _ if batches().partitions.is_empty() => false,
            Track::Shared | Track::Trial => {
                self.waits_until(batches()).is_none()
                    || is_urgent
                    || !batches().full.is_empty()
                    || batches().records >= self.batch_size.get()
                    || batches().bytes >= self.limits.bytes
            }
        }
    }

    /// Updates the partition's contribution to each track. `is_full` says that it has no room for
    /// more records.
    pub(super) fn collect<T>(&mut self, id: usize, partition: &mut Partition<T>, is_full: bool) {
        let queue = &partition.queue;
        let is_ready = partition.wait.is_none();
        let (records, bytes) = queue.unsuspected();
        let bytes = bytes.saturating_sub(records as u64 * self.limits.record_overhead);
        let has_fresh = is_ready && partition.startable_fresh() > 0;
        let is_searching = has_fresh && queue.suspects() > 0;
        let has_retry = is_ready && partition.has_startable_retry();
        self.searches
            .set(id, is_searching.then_some(partition.writer.search_place));
        self.retries.set(id, has_retry.then_some(()));
        // The partition's earlier contribution is removed, and its present one added to its track.
        if let Some((index, records, bytes)) = partition.writer.counted.take() {
            self.batches[index].records -= records;
            self.batches[index].bytes -= bytes;
        }
        let place =
            (has_fresh && records > 0).then(|| partition.place(self.limits.wait, self.source));
        for (index, batches) in self.batches.iter_mut().enumerate() {
            let key = place.and_then(|(track, key)| (track as usize == index).then_some(key));
            batches.partitions.set(id, key);
            batches
                .full
                .set(id, (key.is_some() && is_full).then_some(()));
            if key.is_some() {
                batches.records += records;
                batches.bytes += bytes;
                partition.writer.counted = Some((index, records, bytes));
            }
        }
    }

    /// The track's first partition from the id `from` on that has no room for more records.
    pub(super) fn next_full(&self, track: Track, from: usize) -> Option<usize> {
        let full = &self.batches[track as usize].full;
        Some(full.range(((), from)..).next()?.1)
    }
}

impl<T> Partition<T> {
    /// The track that takes the partition's next records, and their place in its order. `wait` is
    /// the longest time for which a record waits for others.
    fn place(&self, wait: Duration, source: Source) -> (Track, (WriteDue, u64)) {
        let (served_at, served) = self.writer.served.unzip();
        let track = match self.write_state() {
            WriteState::Clear => Track::Shared,
            WriteState::Doubted(_) | WriteState::Down => Track::Trial,
        };
        // The records are due `wait` after the oldest was received, but not before the partition's
        // latest batch, so that an old backlog does not always go first.
        let due = || {
            let oldest = self.queue.first_fresh()?;
            let received = self.tracker()?.received_at(oldest.receipt)?;
            // Records that return from a backoff wait for a batch again, or each of many would
            // cause a write of its own. So does the rest of a share group's full batch, to which
            // nothing could be added while that was written.
            let waits_again = oldest.retries() > 0 || source == Source::ShareGroup;
            let rest = if waits_again { wait } else { Duration::ZERO };
            Some(received + wait).max(served_at.map(|at| at + rest))
        };
        let due = match self.writer.write_state {
            WriteState::Doubted(partitions) if self.writer.is_split => WriteDue::Split(partitions),
            // A partition that is being handed back gets no further records to wait for.
            _ if self.assigned.is_draining => WriteDue::Flushed,
            _ => due().map_or(WriteDue::Flushed, WriteDue::At),
        };
        (track, (due, served.unwrap_or(0)))
    }

    /// The state that decides the partition's track. A partition with suspects is written alone,
    /// because its next records may be as bad.
    pub(super) fn write_state(&self) -> WriteState {
        // The partition's records have met an outage since its latest success.
        if self.retries.is_failing() {
            return WriteState::Down;
        }
        match self.writer.write_state {
            WriteState::Clear | WriteState::Doubted(_) if self.queue.suspects() > 0 => {
                WriteState::Doubted(1)
            }
            write_state => write_state,
        }
    }

    /// Whether failed writes keep the partition out of the shared ones.
    pub(in crate::scheduler) fn has_failed_writes(&self) -> bool {
        self.write_state() != WriteState::Clear
    }

    /// Whether an outage of the whole store explains the partition's latest error, so that it only
    /// awaits its turn once that is over.
    pub(in crate::scheduler) const fn has_only_past_errors(&self) -> bool {
        (self.writer.is_acquitted && self.assigned.last_error.is_some())
            || matches!(self.writer.failures, WriteFailures::OneOutage(_))
    }
}
