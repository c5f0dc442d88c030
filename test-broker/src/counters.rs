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
    /// The partitions in those sessions, as of each session's last use (Kafka's NumIncrementalFetchPartitionsCached).
    pub cached_partitions: usize,
    /// Sessions evicted to make room (the count of Kafka's IncrementalFetchSessionEvictionsPerSec).
    pub sessions_evicted: u64,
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
    }
}
