use std::cell::Cell;

/// A node's totals since startup, and its current gauges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeCounters {
    /// Requests received, of all APIs.
    pub requests: u64,
    /// Fetch requests received.
    pub fetch_requests: u64,
    /// Fetch responses with record data.
    pub fetches_with_records: u64,
    /// Record bytes in Fetch responses.
    pub record_bytes_sent: u64,
    /// Bytes of all responses, including length prefixes.
    pub bytes_sent: u64,
    /// Connections accepted.
    pub connections_accepted: u64,
    /// Connections that are open now.
    pub connections_open: u64,
    /// The current number of incremental fetch sessions (Kafka's NumIncrementalFetchSessions).
    pub fetch_sessions: usize,
    /// The partitions in those sessions, as of each session's last use (Kafka's
    /// NumIncrementalFetchPartitionsCached).
    pub cached_partitions: usize,
    /// Sessions evicted to make room (the count of Kafka's IncrementalFetchSessionEvictionsPerSec).
    pub sessions_evicted: u64,
    /// Batches that were acknowledged as duplicates, although the log has other records under their
    /// sequence numbers. Kafka does not notice that, so each is a fault of its producer that loses
    /// records silently.
    pub reused_sequences: u64,
}

impl NodeCounters {
    pub(crate) fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.fetch_requests += other.fetch_requests;
        self.fetches_with_records += other.fetches_with_records;
        self.record_bytes_sent += other.record_bytes_sent;
        self.bytes_sent += other.bytes_sent;
        self.connections_accepted += other.connections_accepted;
        self.connections_open += other.connections_open;
        self.fetch_sessions += other.fetch_sessions;
        self.cached_partitions += other.cached_partitions;
        self.sessions_evicted += other.sessions_evicted;
        self.reused_sequences += other.reused_sequences;
    }

    pub(crate) fn count_reused_sequence(&mut self) {
        self.reused_sequences += 1;
        REUSED_SEQUENCES.set(REUSED_SEQUENCES.get() + 1);
    }
}

thread_local! {
    static REUSED_SEQUENCES: Cell<u64> = const { Cell::new(0) };
}

/// Fails if any broker has counted a [reused sequence](NodeCounters::reused_sequences) on this
/// thread since the last call. A suite on the paused clock calls it after each test, and so needs
/// no access to that test's brokers.
#[track_caller]
pub fn assert_no_reused_sequences() {
    let count = REUSED_SEQUENCES.take();
    assert_eq!(
        count, 0,
        "batches had the sequence numbers of other records"
    );
}
