//! Assembles a sink's next write.
//!
//! A *sink* is a handler that stores batches of records, and a *write* is one of its calls. Each
//! write belongs to one [`Track`]. A *search* repeats the records of a failed write, the
//! *suspects*, in smaller writes, to find the one that caused the failure. A *probe* is a call that
//! tests whether an outage has ended.

use std::time::Instant;

use super::collector::{Queued, Track};
use super::search::WriteState;
use super::{Batching, CallKind};
use crate::queue::{Batch, Pick, Queue, WriteRoom};

/// A partition that contributes to a write. The caller must [offer](Batching::offer) it again
/// before it requests the next part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// The caller takes this partition's next retry, which is the whole write.
    Retry(usize),
    /// The caller lends this partition's queue to [`Batching::take`].
    Records(usize),
}

/// A write that is taking its records.
#[derive(Debug)]
pub(crate) struct Draft {
    /// The number that the write's call will get.
    number: u64,
    now: Instant,
    is_urgent: bool,
    /// The tracks that have yet to be tried, in their order.
    tracks: std::array::IntoIter<Track, 4>,
    /// The track that is being tried.
    track: Option<Track>,
    /// The partition of that track that was tried last.
    queued: Option<Queued>,
    room: WriteRoom,
    /// The partitions that the write has so far.
    partitions: usize,
    /// The state of those partitions. Only partitions in the same state share a write.
    group: Option<WriteState>,
    kind: CallKind,
}

impl Draft {
    /// Whether the write takes no further partition.
    fn is_complete(&self) -> bool {
        // `Doubted` has the most partitions that may share this write.
        self.partitions > 0
            && (self.room.is_full() || self.group == Some(WriteState::Doubted(self.partitions)))
    }
}

impl Batching {
    /// Begins the write whose call will get this `number`, which must be higher than the earlier
    /// ones. With `is_urgent`, its batch need not be complete.
    ///
    /// Call [`next_part`](Self::next_part) until it returns `None`. If that has yielded records,
    /// pass the draft to [`write_started`](Self::write_started).
    pub(crate) fn draft(&self, number: u64, is_urgent: bool, now: Instant) -> Draft {
        let is_outage_likely = self.failed_writes.do_errors_suggest_outage();
        Draft {
            number,
            now,
            is_urgent,
            tracks: self.collector.track_order(is_outage_likely).into_iter(),
            track: None,
            queued: None,
            room: self.room(),
            partitions: 0,
            group: None,
            kind: CallKind::Batch,
        }
    }

    const fn room(&self) -> WriteRoom {
        WriteRoom::new(self.batch_size.get(), self.collector.limits().bytes)
    }

    /// The next partition of the write, which belongs to the first due track that has records.
    pub(crate) fn next_part(&self, draft: &mut Draft) -> Option<Part> {
        loop {
            if let Some(id) = self.next_of_batch(draft) {
                return Some(Part::Records(id));
            }
            if draft.partitions > 0 {
                return None;
            }
            // A track that is due has no write if all its records wait for their keys.
            let size = self.batch_size.get();
            let is_urgent = draft.is_urgent;
            let is_due = |track: &Track| self.collector.is_due(*track, size, is_urgent);
            let track = draft.tracks.find(is_due)?;
            draft.track = Some(track);
            draft.queued = None;
            draft.room = self.room();
            match track {
                Track::Shared | Track::Trial => {}
                Track::Search => return self.collector.first_search().map(Part::Records),
                Track::Retry => {
                    draft.partitions = 1;
                    draft.kind = CallKind::Retry;
                    return self.collector.first_retry().map(Part::Retry);
                }
            }
        }
    }

    /// The next partition that may join the write, if its track collects a batch.
    fn next_of_batch(&self, draft: &mut Draft) -> Option<usize> {
        let track = draft.track?;
        if draft.is_complete() {
            return None;
        }
        loop {
            let next @ ((_, latest_batch), id) = self.collector.next_queued(track, draft.queued)?;
            draft.queued = Some(next);
            let write_state = self.collector.write_state(id);
            // A partition of this write has queued again behind the others.
            let is_included = latest_batch == draft.number;
            if !is_included && draft.group.is_none_or(|group| group == write_state) {
                return Some(id);
            }
        }
    }

    /// Takes the records of a [`Part::Records`] that fit into the write; `None` if they all wait
    /// for their keys. Each record counts as having at least `least_bytes`.
    pub(crate) fn take<T>(
        &mut self,
        draft: &mut Draft,
        id: usize,
        queue: &mut Queue<T>,
        least_bytes: u64,
    ) -> Option<Batch<T>> {
        let overhead = self.collector.limits().record_overhead;
        let size = |bytes: u64| bytes.max(least_bytes).saturating_sub(overhead);
        let mut pop = |pick| queue.pop_for_write(pick, &mut draft.room, size);
        if draft.track == Some(Track::Search) {
            let batch = pop(Pick::Oldest)?;
            draft.partitions = 1;
            // The sink has named this record as faulty, and a write without others tests that.
            if batch.first.is_isolated() && batch.len() == 1 {
                draft.kind = CallKind::Confirmation;
            }
            return Some(batch);
        }
        let write_state = self.collector.write_state(id);
        let batch = match write_state {
            // The oldest records may be those of the keys that are down, so a probe takes new ones.
            WriteState::Down => pop(Pick::Untried).or_else(|| pop(Pick::Unsuspected))?,
            WriteState::Clear | WriteState::Doubted(_) => pop(Pick::Unsuspected)?,
        };
        draft.partitions += 1;
        draft.group = Some(write_state);
        self.collector.served(id, draft.number, draft.now);
        self.searches.served(id);
        Some(batch)
    }

    /// Notes that the write has started, and returns its kind.
    pub(crate) fn write_started(&mut self, draft: &Draft) -> CallKind {
        if let Some(track) = draft.track {
            self.collector.took_turn(track);
        }
        draft.kind
    }
}
