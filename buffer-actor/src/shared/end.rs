//! Detects that the position of a partition has reached the end of its log.
//!
//! The end of a log is its high watermark. Under `read_committed`, committed records can lie behind
//! an open transaction, so the last stable offset alone is no end.
//!
//! A partition reaches its end when the reader advances the position, or when the buffer records
//! the watermarks of a Fetch response. The two run on different threads. Each calls
//! [`EndWatch::check`] after its own update, so at least one of them sees both updates.
//!
//! The *position*, `offsets.given`, is the next offset to deliver.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use kafka_types::TopicPartition;

use super::{MovedEnds, PartitionState};

/// The offset up to which a consumer may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadLimit {
    /// The consumer reads up to the high watermark (`isolation.level=read_uncommitted`).
    HighWatermark,
    /// The consumer reads up to the last stable offset (`isolation.level=read_committed`).
    LastStableOffset,
}

/// The position of a partition has reached the end of its log (`enable.partition.eof`).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionEof {
    /// The partition.
    pub partition: TopicPartition,
    /// The position: the offset at which consumption continues when more records arrive.
    pub offset: i64,
}

/// Tracks whether a partition's end-of-partition signal is due, queued or already reported. To
/// avoid a deadlock, code that also needs the lock on the partition's offsets must take that lock
/// first.
#[derive(Debug, Default)]
pub(super) struct EndState {
    /// The high watermark in the first Fetch response after the assignment, or the last seek or
    /// reset. Without one, the watermarks are not current.
    first_end: Option<i64>,
    /// The last stable offset while it is below the high watermark, and since when it has been.
    open_transaction: Option<(i64, Instant)>,
    /// The partition's end-of-partition signal is queued in the [`EndWatch`], and the reader has
    /// not collected it yet.
    is_queued: bool,
    /// The position at which the last end-of-partition signal was reported, so that it is not
    /// reported twice.
    reported: Option<i64>,
    /// A Fetch response has reported the watermarks since the last call of
    /// [`PartitionState::take_fetched`].
    was_fetched: bool,
    /// The high watermark when the watch began, and the list to which its next change is reported.
    pub(super) watch: Option<(i64, MovedEnds)>,
}

impl EndState {
    /// Notes a seek or a reset. The end may be signalled again, but only after another Fetch
    /// response.
    pub(super) const fn position_reset(&mut self) {
        self.first_end = None;
        self.reported = None;
    }
}

impl PartitionState {
    /// Notes that the watermarks of a Fetch response have just been stored.
    pub(super) fn watermarks_received(&self, now: Instant, high: i64, stable: i64) {
        let mut state = self.end_state();
        // A truncation can put the end below the first one.
        state.first_end = Some(state.first_end.map_or(high, |first| first.min(high)));
        state.open_transaction = match state.open_transaction {
            _ if !(0..high).contains(&stable) => None,
            Some((offset, since)) if offset == stable => Some((offset, since)),
            _ => Some((stable, now)),
        };
        state.was_fetched = true;
        self.report_end(&mut state);
    }

    /// Whether the position has reached `limit`; `None` until a Fetch response follows the last
    /// assignment, seek or reset.
    pub fn is_at_limit(&self, limit: ReadLimit) -> Option<bool> {
        let progress = self.lock();
        let position = progress.offsets.given?;
        let end = self.current_end(&self.end_state(), limit)?;
        Some(position >= end)
    }

    /// Whether the position is at `limit`, and has passed all records that the log had at the last
    /// assignment, seek or reset. `None` until a Fetch response has followed that.
    pub fn is_at_end(&self, limit: ReadLimit) -> Option<bool> {
        let progress = self.lock();
        let position = progress.offsets.given?;
        let end = self.end_to_reach(&self.end_state(), limit)?;
        Some(position >= end)
    }

    /// Since when Fetch responses have shown the same last stable offset below the high watermark.
    pub fn transaction_open_since(&self) -> Option<Instant> {
        let (_, since) = self.end_state().open_transaction?;
        Some(since)
    }

    /// The end of the log for `limit`, from the latest Fetch response or
    /// [lookup](Self::refresh_end).
    #[doc(hidden)]
    pub fn known_end(&self, limit: ReadLimit) -> Option<i64> {
        let end = match limit {
            ReadLimit::HighWatermark => self.high_watermark(),
            // A broker without transactions may report no last stable offset.
            ReadLimit::LastStableOffset => match self.last_stable_offset() {
                ..0 => self.high_watermark(),
                stable => stable,
            },
        };
        (end >= 0).then_some(end)
    }

    /// The offsets from `offset` to the high watermark that retention has not deleted; never
    /// negative. Read `offset` first, so that a concurrent update can only move the end further
    /// ahead of it.
    #[doc(hidden)]
    pub fn lag_from(&self, offset: i64) -> Option<i64> {
        self.readable_from(offset, ReadLimit::HighWatermark)
    }

    /// Like [`lag_from`](Self::lag_from), but only up to `limit`.
    pub fn readable_from(&self, offset: i64, limit: ReadLimit) -> Option<i64> {
        let start = offset.max(self.log_start_offset()).max(0);
        Some((self.known_end(limit)? - start).max(0))
    }

    /// Returns whether a Fetch response has reported the watermarks since the previous call.
    #[doc(hidden)]
    pub fn take_fetched(&self) -> bool {
        std::mem::take(&mut self.end_state().was_fetched)
    }

    /// Applies the end that a ListOffsets request found, unless a Fetch response, which may be
    /// newer, has arrived since [`take_fetched`](Self::take_fetched). Call it on the buffer's
    /// thread.
    #[doc(hidden)]
    pub fn refresh_end(&self, limit: ReadLimit, end: i64) {
        let mut state = self.end_state();
        // A lower end may mean a truncation, and only a fetch can validate the position against it.
        // Applying it here would make the partition seem to be at its end.
        let is_truncated = self.current_end(&state, limit) > Some(end);
        if state.was_fetched || is_truncated {
            return;
        }
        match limit {
            ReadLimit::HighWatermark => self.high_watermark.store(end, Ordering::Relaxed),
            ReadLimit::LastStableOffset => {
                // The lookup has not shown the high watermark, but it is never below this offset.
                self.high_watermark.fetch_max(end, Ordering::Relaxed);
                self.last_stable_offset.store(end, Ordering::Relaxed);
            }
        }
        self.report_end(&mut state);
    }

    pub(super) fn end_state(&self) -> MutexGuard<'_, EndState> {
        self.end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The end of the log, if a Fetch response has followed the last seek or reset.
    fn current_end(&self, state: &EndState, limit: ReadLimit) -> Option<i64> {
        state.first_end?;
        self.known_end(limit)
    }

    /// The position from which the partition is at its end. The current high watermark would not
    /// do, because overlapping transactions keep the last stable offset below it indefinitely.
    fn end_to_reach(&self, state: &EndState, limit: ReadLimit) -> Option<i64> {
        Some(self.known_end(limit)?.max(state.first_end?))
    }

    /// Returns the partition's position if it is at the end of the log and no poll has signalled
    /// that end yet, unless the partition is paused or unassigned. It also returns the lock on the
    /// last signalled offset, so that the caller can record the new one without a race.
    fn unreported_end(&self, limit: ReadLimit) -> (Option<i64>, MutexGuard<'_, EndState>) {
        let offsets = &self.lock().offsets;
        let state = self.end_state();
        let end = self.end_to_reach(&state, limit);
        let position = offsets.given.filter(|&position| {
            end.is_some_and(|end| position >= end)
                && state.reported != Some(position)
                && offsets.data_epoch != super::RETIRED
                && !self.is_paused()
        });
        (position, state)
    }
}

/// Queues an end-of-partition signal for each partition whose position has reached the end of its
/// log, until the reader collects it. A partition is queued at most once at a time. Cheap to clone.
#[derive(Debug, Clone)]
pub struct EndWatch {
    limit: ReadLimit,
    queue: Arc<Mutex<VecDeque<Arc<PartitionState>>>>,
}

impl EndWatch {
    /// Creates an end-of-partition detector that compares positions with `limit`. Its queue starts
    /// empty.
    pub fn new(limit: ReadLimit) -> Self {
        Self {
            limit,
            queue: Arc::default(),
        }
    }

    /// Queues an end-of-partition signal if the partition's position is at the end of its log, and
    /// no signal was reported for that position. Returns whether this call queued one.
    pub fn check(&self, partition: &Arc<PartitionState>) -> bool {
        let (end, mut state) = partition.unreported_end(self.limit);
        let is_new = end.is_some() && !state.is_queued;
        if is_new {
            state.is_queued = true;
            self.queue().push_back(Arc::clone(partition));
        }
        is_new
    }

    /// Removes and returns the queued end-of-partition signals, and marks them as reported. A
    /// signal is omitted if a seek, a pause, a revocation or new records have made it stale.
    pub fn take(&self) -> Vec<PartitionEof> {
        let queued = std::mem::take(&mut *self.queue());
        queued
            .iter()
            .filter_map(|partition| self.report(partition))
            .collect()
    }

    /// Like [`take`](Self::take), for the oldest signal. The others stay queued.
    #[doc(hidden)]
    pub fn take_first(&self) -> Option<PartitionEof> {
        // The queue is unlocked during each report, because `check` takes the two locks in the
        // other order.
        std::iter::from_fn(|| self.queue().pop_front())
            .find_map(|partition| self.report(&partition))
    }

    /// Returns the signal of a partition that has left the queue, unless the signal is stale.
    fn report(&self, partition: &PartitionState) -> Option<PartitionEof> {
        let (end, mut state) = partition.unreported_end(self.limit);
        state.is_queued = false;
        let offset = end?;
        state.reported = Some(offset);
        Some(PartitionEof {
            partition: partition.name().clone(),
            offset,
        })
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<Arc<PartitionState>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
