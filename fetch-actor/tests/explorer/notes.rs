//! Counts how often a search reaches situations of interest, such as a parked partition, so that the test can assert
//! that each was covered.

use std::cell::Cell;

use buffer_actor::machine::BufferCounters;

/// The situations of interest, each of which must occur in at least one of the model checker's searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Seen {
    Overdrawn,
    Discarded,
    StaleReply,
    DroppedPaused,
    /// Lane 1's request parks a partition.
    Parked,
    /// Lane 2 immediately fetches a partition that became fetchable.
    QuickEvent,
    /// Lane 2 long-polls while lane 1 is not fetching, or while lane 1's long poll is extended beyond
    /// `fetch.max.wait.ms`.
    QuickRest,
    /// Lane 2 sends a Fetch request with a short wait for partitions that are not in lane 1's long poll.
    QuickPoll,
    /// Lane 1 sends a Fetch request with a short `max_wait_ms`, so that its next request can soon include the
    /// partitions that lane 2 is fetching.
    Settles,
    /// Lane 1 waits longer than `fetch.max.wait.ms`, because the broker has refused a session.
    ExtendedWait,
    Touched,
    Abandoned,
    LargerThanReserved,
    /// The reader hands undelivered records of a lease back to the buffer.
    LeaseReturned,
    /// A partition leaves its session.
    Forgotten,
    /// The broker rejects the session id or the session epoch.
    SessionRefused,
    Failed,
    PartitionError,
    /// A Fetch request prefetches: its offset is ahead of the next record that the application will receive.
    Ahead,
    /// A response has records of a parked partition, which are discarded.
    Stray,
    /// A forward seek lands within the records already fetched, so the buffer keeps them.
    Skipped,
}

impl Seen {
    pub(crate) const ALL: [Self; 21] = [
        Self::Overdrawn,
        Self::Discarded,
        Self::StaleReply,
        Self::DroppedPaused,
        Self::Parked,
        Self::QuickEvent,
        Self::QuickRest,
        Self::QuickPoll,
        Self::Settles,
        Self::ExtendedWait,
        Self::Touched,
        Self::Abandoned,
        Self::LargerThanReserved,
        Self::LeaseReturned,
        Self::Forgotten,
        Self::SessionRefused,
        Self::Failed,
        Self::PartitionError,
        Self::Ahead,
        Self::Stray,
        Self::Skipped,
    ];
}

/// How often each situation was reached.
#[derive(Debug, Default)]
pub(crate) struct Notes([Cell<u64>; Seen::ALL.len()]);

impl Notes {
    pub(crate) fn see(&self, seen: Seen) {
        self.add(seen, 1);
    }

    fn add(&self, seen: Seen, times: u64) {
        let cell = &self.0[seen as usize];
        cell.set(cell.get() + times);
    }

    pub(crate) fn counters(&self, before: BufferCounters, after: BufferCounters) {
        self.add(
            Seen::Overdrawn,
            after.overdrawn_replies - before.overdrawn_replies,
        );
        self.add(
            Seen::Discarded,
            after.discarded_replies - before.discarded_replies,
        );
        self.add(Seen::StaleReply, after.stale_replies - before.stale_replies);
        self.add(
            Seen::DroppedPaused,
            after.dropped_paused - before.dropped_paused,
        );
    }

    pub(crate) fn times(&self, seen: Seen) -> u64 {
        self.0[seen as usize].get()
    }
}
