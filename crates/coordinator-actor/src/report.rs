//! Diagnostic reports on the group membership and its recent assignment changes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use crate::error::GroupError;
use crate::model::{GroupMetadata, RebalanceEvent};

const MAX_CHANGES: usize = 32;
const MAX_NAMED_PARTITIONS: usize = 16;

/// The state of the coordinator actor.
#[derive(Debug)]
#[non_exhaustive]
pub struct GroupReport {
    /// The current member id and generation, which can be newer than those that the application saw
    /// at its last poll.
    pub member: GroupMetadata,
    /// The coordinator's node id.
    pub coordinator: Option<i32>,
    /// Whether a rebalance is in progress.
    pub is_rebalancing: bool,
    /// What the latest rebalance is still waiting for, and how long it has lasted. `None` while it
    /// only waits for the application's next poll.
    pub rebalance_wait: Option<(RebalanceWait, Duration)>,
    /// The error that ended the membership.
    pub fatal: Option<GroupError>,
    /// If joins, heartbeats or offset lookups are failing: the latest error, and how long they have
    /// been failing.
    pub failure: Option<(WireError, Duration)>,
    /// If commits are failing: the latest error, and how long they have been failing.
    pub commit_failure: Option<(WireError, Duration)>,
    /// Subscribed topics for which Metadata returns an error.
    pub missing_topics: Vec<(Arc<str>, ErrorCode)>,
    /// The most recent assignment changes, newest first.
    pub changes: VecDeque<AssignmentChange>,
}

/// What a member is waiting for in a rebalance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RebalanceWait {
    /// The drain, the listener or the commit of its own revoked partitions.
    Handover,
    /// The coordinator's assignment, which needs all other members of a classic group.
    Assignment,
    /// The listener's handling of newly assigned partitions.
    Takeover,
}

/// A snapshot of the member's group session: whether the member was removed, and how long ago the
/// session was last renewed. A caller uses it to judge whether other members may own the partitions
/// by now. Unlike a [`RebalanceEvent`], it is not delayed by listener calls that are still running.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
#[doc(alias = "SessionStatus")]
pub struct Standing {
    /// The member was removed from the group, and has received no assignment since.
    pub is_removed: bool,
    /// The listener is being called for partitions that were lost only because their topic was
    /// deleted.
    pub is_losing_deleted_topic: bool,
    /// The time since the coordinator last renewed the session; zero before the first join.
    pub unconfirmed_for: Duration,
    /// How long a session lasts without a renewal. Under KIP-848 it is estimated from the heartbeat
    /// interval.
    pub session_timeout: Duration,
}

/// A past change of the assignment, whether or not a listener saw it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AssignmentChange {
    /// When the assignment changed.
    pub at: Instant,
    /// The rebalance event, with its partition list truncated to the first 16 entries.
    pub event: RebalanceEvent,
    /// The total number of partitions in the change, including those that `event` omits.
    pub count: usize,
}

/// The most recent assignment changes, newest first and limited to `MAX_CHANGES` entries.
#[derive(Debug, Default)]
pub(crate) struct History(pub(crate) VecDeque<AssignmentChange>);

impl History {
    pub(crate) fn record(
        &mut self,
        at: Instant,
        kind: fn(Vec<TopicPartition>) -> RebalanceEvent,
        partitions: &[TopicPartition],
    ) {
        self.0.truncate(MAX_CHANGES - 1);
        self.0.push_front(AssignmentChange {
            at,
            event: kind(
                partitions
                    .iter()
                    .take(MAX_NAMED_PARTITIONS)
                    .cloned()
                    .collect(),
            ),
            count: partitions.len(),
        });
    }
}
