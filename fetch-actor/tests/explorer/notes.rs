//! Counts how often a search reaches situations of interest, such as a parked partition, so that
//! the test can assert that each was covered.

use std::cell::Cell;

use buffer_actor::machine::BufferCounters;

/// The situations of interest, each of which must occur in at least one of the model checker's
/// searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Seen {
    Overdrawn,
    Discarded,
    StaleReply,
    DroppedPaused,
    /// A Fetch request on lane 1 keeps a partition in the fetch session with a byte limit of 0,
    /// because lane 2 is fetching that partition.
    Parked,
    /// Lane 2 sends a Fetch request with no wait, for a partition that has just become fetchable,
    /// for example after a seek or a resume.
    QuickEvent,
    /// Lane 2 sends a long poll in place of lane 1. This happens while lane 1 is not fetching, or
    /// while lane 1 is in a long poll that exceeds `fetch.max.wait.ms` because the broker declined
    /// a fetch session.
    QuickRest,
    /// Lane 2 sends a Fetch request with a short wait for partitions that are not in lane 1's long
    /// poll.
    QuickPoll,
    /// Lane 1 sends a Fetch request with a short `max_wait_ms` in place of a long poll. It then
    /// ends soon, and lane 1's next request can take over the partitions that lane 2 is fetching.
    Settles,
    /// Lane 1 sends a long poll that exceeds `fetch.max.wait.ms`. It does so when the broker has
    /// declined a fetch session, to send fewer full Fetch requests.
    ExtendedWait,
    Touched,
    Abandoned,
    LargerThanReserved,
    /// The reader hands undelivered records of a lease back to the buffer.
    LeaseReturned,
    /// A Fetch request removes a partition from the fetch session by listing it as forgotten.
    Forgotten,
    /// The broker rejects the session id or the session epoch.
    SessionRefused,
    Failed,
    PartitionError,
    /// A Fetch request prefetches: its offset is ahead of the next record that the application will
    /// receive.
    Ahead,
    /// A Fetch response has records of a parked partition, although its byte limit was 0. The lane
    /// discards those records.
    Stray,
    /// A forward seek targets an offset that has already been fetched, so the buffer skips to it
    /// within the fetched records and does not fetch them again.
    Skipped,
    /// A lease has several small fetches of one partition, which are copied into one buffer.
    Joined,
    /// A Fetch request allows a partition more bytes than its first window.
    Grown,
    /// A partition whose window has grown waits for memory.
    GrownAndShortOfMemory,
}

impl Seen {
    pub(crate) const ALL: [Self; 24] = [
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
        Self::Joined,
        Self::Grown,
        Self::GrownAndShortOfMemory,
    ];
}

/// For each variant of `Seen`, how many times the search has reached that situation.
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
