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

use super::search::{Search, WriteState};
use crate::Source;
use crate::index::Index;
use crate::queue::{PendingRecord, Queue};
use crate::segments::Receipt;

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

/// What the caller knows about one of a sink's partitions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Offer {
    /// The partition has fresh records, and they may start.
    pub(crate) has_fresh: bool,
    /// The partition has a retry that may start.
    pub(crate) has_retry: bool,
    /// The partition has no room for more records.
    pub(crate) is_full: bool,
    /// The partition is being handed back, so it gets no further records to wait for.
    pub(crate) is_draining: bool,
    /// The partition's records have met an outage since its latest success.
    pub(crate) is_down: bool,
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
pub(super) type Queued = ((WriteDue, u64), usize);

/// One partition's part in the batches.
#[derive(Debug, Clone, Copy, Default)]
struct Contribution {
    /// The partition's state at its latest offer.
    write_state: WriteState,
    /// The start and the number of the partition's latest batch. The partition queues behind the
    /// others after each, however old its backlog is.
    served: Option<(Instant, u64)>,
    /// The index of the [`Batches`] that count the partition's records, with their number and their
    /// bytes.
    counted: Option<(usize, usize, u64)>,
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

/// What a sink could write next. `collect` updates it whenever a partition changes.
#[derive(Debug)]
pub(super) struct Collector {
    limits: WriteLimits,
    /// Whether the records come from a consumer group or a share group.
    source: Source,
    /// Each partition's contribution, by its id.
    contributions: Vec<Contribution>,
    /// The records collected for [`Track::Shared`] and for [`Track::Trial`].
    batches: [Batches; 2],
    /// The partitions with suspects to write, by their places in the queue of searches.
    searches: Index<u64>,
    /// The partitions with a retry that may start, by the failures of its record. The one that has
    /// failed least often goes first, so that the probes of an outage rotate.
    retries: Index<u32>,
    /// The latest time that the caller has reported.
    clock: Option<Instant>,
    /// All tracks but [`Track::Shared`], the one that has waited longest first.
    rotation: [Track; 3],
    /// The shared batches since the latest write of another track.
    shared_streak: u8,
}

impl Collector {
    /// A handler without `limits` is no sink, so its collector stays empty.
    pub(super) fn new(limits: Option<WriteLimits>, source: Source) -> Self {
        Self {
            limits: limits.unwrap_or(WriteLimits::new(Duration::ZERO, 0, 0)),
            source,
            contributions: Vec::new(),
            batches: Default::default(),
            searches: Index::default(),
            retries: Index::default(),
            clock: None,
            rotation: [Track::Trial, Track::Search, Track::Retry],
            shared_streak: 0,
        }
    }

    pub(super) const fn limits(&self) -> WriteLimits {
        self.limits
    }

    /// Forgets when an earlier partition with this id was served.
    pub(super) fn forget(&mut self, id: usize) {
        if let Some(contribution) = self.contributions.get_mut(id) {
            contribution.served = None;
        }
    }

    pub(super) fn advance_to(&mut self, now: Instant) {
        self.clock = self.clock.max(Some(now));
    }

    /// When a track's next write becomes due through the passing of time.
    pub(super) fn next_due(&self) -> Option<Instant> {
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
    pub(super) fn track_order(&self, is_outage_likely: bool) -> [Track; 4] {
        let mut rotation = self.rotation;
        // Most partitions of a failed write are not at fault, so they do not wait for the search in
        // the faulty one. If the whole store may be down, only that search can show it to the
        // circuit breaker.
        if !is_outage_likely && self.split().next().is_some() {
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

    pub(super) fn has_write(&self, size: usize, is_urgent: bool) -> bool {
        self.is_due(Track::Shared, size, is_urgent)
            || self
                .rotation
                .iter()
                .any(|track| self.is_due(*track, size, is_urgent))
    }

    /// Whether the track has a write. A complete batch has `size` records, but with `is_urgent` it
    /// need not be complete.
    pub(super) fn is_due(&self, track: Track, size: usize, is_urgent: bool) -> bool {
        let batches = || &self.batches[track as usize];
        match track {
            Track::Search => !self.searches.is_empty(),
            Track::Retry => !self.retries.is_empty(),
            _ if batches().partitions.is_empty() => false,
            Track::Shared | Track::Trial => {
                self.waits_until(batches()).is_none()
                    || is_urgent
                    || !batches().full.is_empty()
                    || batches().records >= size
                    || batches().bytes >= self.limits.bytes
            }
        }
    }

    /// The number of partitions with suspects to write.
    pub(super) fn searches(&self) -> usize {
        self.searches.len()
    }

    pub(super) fn first_search(&self) -> Option<usize> {
        self.searches.first().map(|(_, id)| *id)
    }

    pub(super) fn first_retry(&self) -> Option<usize> {
        self.retries.first().map(|(_, id)| *id)
    }

    /// The state of a partition that has been collected.
    pub(super) fn write_state(&self, id: usize) -> WriteState {
        self.contributions[id].write_state
    }

    /// Notes that the batch with this `number` has taken records of the partition.
    pub(super) fn served(&mut self, id: usize, number: u64, now: Instant) {
        self.contributions[id].served = Some((now, number));
    }

    /// Updates the partition's contribution to each track.
    pub(super) fn collect<T>(
        &mut self,
        id: usize,
        queue: &Queue<T>,
        search: Search,
        offer: Offer,
        received_at: impl FnOnce(Receipt) -> Option<Instant>,
    ) {
        let is_searching = offer.has_fresh && queue.suspects() > 0;
        self.searches
            .set(id, is_searching.then_some(search.place()));
        let retry = if offer.has_retry {
            queue.next_retry()
        } else {
            None
        };
        self.retries.set(id, retry.map(PendingRecord::retries));

        if self.contributions.len() <= id {
            self.contributions.resize(id + 1, Contribution::default());
        }
        let write_state = if offer.is_down {
            WriteState::Down
        } else {
            search.write_state(queue)
        };
        let own_track = match write_state {
            WriteState::Clear => Track::Shared,
            WriteState::Doubted(_) | WriteState::Down => Track::Trial,
        };
        let (records, bytes) = queue.unsuspected();
        let bytes = bytes.saturating_sub(records as u64 * self.limits.record_overhead);
        let due = match search.split() {
            _ if !offer.has_fresh || records == 0 => None,
            Some(partitions) => Some(WriteDue::Split(partitions)),
            None if offer.is_draining => Some(WriteDue::Flushed),
            None => Some(self.due(id, queue, received_at)),
        };

        // The partition's earlier contribution is removed, and its present one added to its track.
        let contribution = &mut self.contributions[id];
        contribution.write_state = write_state;
        if let Some((index, records, bytes)) = contribution.counted.take() {
            self.batches[index].records -= records;
            self.batches[index].bytes -= bytes;
        }
        let latest_batch = contribution.served.map_or(0, |(_, number)| number);
        for (index, batches) in self.batches.iter_mut().enumerate() {
            let key = match due {
                Some(due) if own_track as usize == index => Some((due, latest_batch)),
                _ => None,
            };
            batches.partitions.set(id, key);
            let is_full = key.is_some() && offer.is_full;
            batches.full.set(id, is_full.then_some(()));
            if key.is_some() {
                batches.records += records;
                batches.bytes += bytes;
                contribution.counted = Some((index, records, bytes));
            }
        }
    }

    /// A partition's records are due when the oldest has waited for long enough, but not before the
    /// partition's latest batch, so that an old backlog does not always go first.
    fn due<T>(
        &self,
        id: usize,
        queue: &Queue<T>,
        received_at: impl FnOnce(Receipt) -> Option<Instant>,
    ) -> WriteDue {
        let Some(oldest) = queue.first_fresh() else {
            return WriteDue::Flushed;
        };
        let Some(received) = received_at(oldest.receipt) else {
            return WriteDue::Flushed;
        };
        let wait = self.limits.wait;
        // Records that return from a backoff wait for a batch again, or each of many would cause a
        // write of its own. So does the rest of a share group's full batch, to which nothing could
        // be added while that was written.
        let waits_again = oldest.retries() > 0 || self.source == Source::ShareGroup;
        let rest = if waits_again { wait } else { Duration::ZERO };
        let due = received + wait;
        match self.contributions[id].served {
            Some((served_at, _)) => WriteDue::At(due.max(served_at + rest)),
            None => WriteDue::At(due),
        }
    }

    /// The first partition of a batch, from the id `from` on, that has no room for more records.
    pub(super) fn next_full(&self, batch: usize, from: usize) -> Option<usize> {
        let full = &self.batches[batch].full;
        Some(full.range(((), from)..).next()?.1)
    }
}
