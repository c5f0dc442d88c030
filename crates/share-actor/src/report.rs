//! The member's state, for metrics and health checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Samples;
use kafka_types::{NodeId, TopicPartition};

use crate::ShareError;

/// The acknowledgements and locks of a share consumer. Totals cover its lifetime.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareMetrics {
    /// Offsets that are locked and have no acknowledgement yet.
    pub locks_held: u64,
    /// Total locks that expired or were lost with their session.
    pub locks_lost: u64,
    /// Total offsets acquired with a delivery count above 1.
    pub redelivered: u64,
    /// Total confirmed accepts.
    pub accepted: u64,
    /// Total confirmed releases.
    pub released: u64,
    /// Total confirmed rejects.
    pub rejected: u64,
    /// Total confirmed renewals.
    pub renewed: u64,
    /// Total records whose acknowledgement failed.
    pub acknowledgement_errors: u64,
    /// Total ShareFetch responses with a throttle time. The broker discards their records, each of
    /// which spends a delivery attempt.
    pub throttled_fetches: u64,
}

/// Totals and samples of the member's requests.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Traffic {
    /// ShareFetch requests.
    pub fetch_requests: u64,
    /// ShareFetch responses.
    pub fetch_responses: u64,
    /// ShareFetch responses with records.
    pub responses_with_records: u64,
    /// The bytes of the batches in all responses.
    pub bytes_received: u64,
    /// Milliseconds per ShareFetch.
    pub latency: Samples,
    /// Bytes per response with records.
    pub size: Samples,
    /// Throttle time in milliseconds.
    pub throttle: Samples,
    /// Connections to leaders.
    pub connections: u64,
    /// Sessions that ended with an error.
    pub sessions_lost: u64,
    /// Messages and timers that the actor has handled.
    pub messages: u64,
}

impl Traffic {
    /// Counts a ShareFetch response with `bytes` of acquired batches.
    pub(crate) fn fetched(&mut self, bytes: u64, sent_at: Instant, now: Instant) {
        self.fetch_responses += 1;
        self.latency.record_time(now, now - sent_at);
        if bytes > 0 {
            self.responses_with_records += 1;
            self.bytes_received += bytes;
            self.size.record(now, bytes as f64);
        }
    }
}

/// The response to [`Inspect`](actor_kit::Inspect). Each failure comes with the time for which it
/// has recurred.
#[derive(Debug)]
#[non_exhaustive]
pub struct ShareReport {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// The member's id and epoch, while it is in the group.
    pub member: Option<(Arc<str>, i32)>,
    /// The coordinator's node id.
    pub coordinator: Option<i32>,
    /// Why heartbeats fail.
    pub failure: Option<(ShareError, Duration)>,
    /// The assignment.
    pub partitions: Vec<PartitionReport>,
    /// The sessions.
    pub sessions: BTreeMap<NodeId, SessionReport>,
    /// Acknowledgements and locks.
    pub metrics: ShareMetrics,
    /// Requests.
    pub traffic: Traffic,
}

/// An assigned partition.
#[derive(Debug)]
#[non_exhaustive]
pub struct PartitionReport {
    /// The partition.
    pub name: TopicPartition,
    /// The partition's leader.
    pub leader: Option<NodeId>,
    /// Whether the member holds locks in the partition.
    pub has_locks: bool,
    /// Why the partition cannot be fetched.
    pub failure: Option<(ShareError, Duration)>,
}

/// The share session with one broker.
#[derive(Debug)]
#[non_exhaustive]
pub struct SessionReport {
    /// Whether the session's connection is open.
    pub is_connected: bool,
    /// The epoch of the next request; 0 if the session is not open.
    pub epoch: i32,
    /// The number of partitions in the session.
    pub partitions: usize,
    /// Whether the last ShareFetch acquired records.
    pub has_records: bool,
    /// Whether the latest ShareFetch has returned without records, and no partition is newer.
    #[doc(hidden)]
    pub is_empty: bool,
    /// Whether a ShareFetch is in flight.
    pub is_fetching: bool,
    /// The rest of the throttle time, or of the delay that keeps the session below its quota.
    pub throttle: Duration,
    /// The bytes per second to which the session limits itself after a throttled ShareFetch.
    pub rate_limit: Option<u64>,
    /// Why the session's requests fail.
    pub failure: Option<(ShareError, Duration)>,
    /// The latest of many recent failures, even if requests have succeeded between them.
    pub recurring_failure: Option<(ShareError, Duration)>,
}
