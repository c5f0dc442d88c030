//! The types that a fetch session exchanges with the code that encodes its requests and decodes its
//! responses.

use std::sync::Arc;

use kafka_types::Topic;

/// The contents of a Fetch request that the session determines: the session id and epoch, the
/// partitions to add or update, and the partitions to remove from the session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Plan {
    /// The session id, or 0 for none.
    pub session_id: i32,
    /// The session epoch: 0 creates a session, -1 closes it or uses none, and any other value
    /// numbers the request within it.
    pub session_epoch: i32,
    /// Whether topics are identified by id, which needs Fetch v13. Up to v12 they are identified by
    /// name.
    pub topic_ids: bool,
    /// The partitions that the Fetch request lists, in the order in which they are sent.
    pub named: Vec<Named>,
    /// The partitions that leave the session.
    pub forgotten: Vec<Forgotten>,
}

/// A partition that a request lists.
#[doc(alias = "FetchPartition")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Named {
    /// The partition's topic.
    pub topic: Arc<Topic>,
    /// The partition's index in the topic.
    pub index: i32,
    /// The values that the request carries for the partition.
    pub sent: Sent,
}

/// The values that the broker's session caches for a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sent {
    /// The fetch offset.
    pub offset: i64,
    /// The current leader epoch.
    pub leader_epoch: i32,
    /// The byte limit for the partition.
    pub max_bytes: i32,
}

/// A partition that a request drops from the session.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Forgotten {
    /// The partition's topic, with the id under which it joined the session.
    pub topic: Arc<Topic>,
    /// The partition's index in the topic.
    pub index: i32,
}

/// The top-level fields of a Fetch response.
#[doc(alias = "ResponseHead")]
#[derive(Debug, Clone, Copy)]
pub struct AnswerHead {
    /// The top-level error code, or 0 for none.
    pub error_code: i16,
    /// The session id, or 0 for none.
    pub session_id: i32,
    /// Whether the response has a throttle time (KIP-219).
    pub throttled: bool,
}

/// The state of a lane's fetch session at the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SessionState {
    /// There is no session, and the broker has not refused one.
    None,
    /// There is a session, which the broker may evict if it stays unused.
    Live,
    /// The broker refused to create a session, because its session cache was full. The lane retries
    /// after a backoff, and sends full requests until then.
    Refused,
}

/// The result of validating a response against the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The response may be used.
    Accepted,
    /// The response has a top-level error or does not match the request. None of it may be used.
    Rejected {
        /// Why the response was rejected, as text for the log.
        reason: &'static str,
        /// Whether a metadata refresh is needed, because the error indicates that a topic id has
        /// changed.
        refresh_metadata: bool,
    },
}

/// A partition's high watermark, last stable offset and log start offset, as a Fetch response
/// returned them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Watermarks {
    /// The high watermark, or -1 if unknown.
    pub high: i64,
    /// The last stable offset, or -1 if unknown.
    pub last_stable: i64,
    /// The log start offset, or -1 if unknown.
    pub log_start: i64,
}

impl Watermarks {
    pub(super) const UNKNOWN: Self = Self {
        high: -1,
        last_stable: -1,
        log_start: -1,
    };
}

/// Returns the next session epoch, which wraps from 2^31 - 1 to 1.
pub(super) const fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}
