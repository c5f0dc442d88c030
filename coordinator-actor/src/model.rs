//! The plain values that coordinator, handle and brokers exchange.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use buffer_actor::{CommittedOffset, FetchEpoch, PartitionId};
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, Peer, TopicPartition};
use metadata_actor::messages::WatchTopics;
use regex::Regex;
use uuid::Uuid;

use crate::commit::{BoundOffsets, CommitOutcome};
use crate::error::GroupError;

/// A partition's committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct OffsetAndMetadata {
    /// The next offset to read.
    pub offset: i64,
    /// Leader epoch of the last record before it, if known (KIP-320).
    pub leader_epoch: Option<i32>,
    /// Application-defined text, limited by the broker's `offset.metadata.max.bytes` (4096).
    pub metadata: String,
}

impl From<i64> for OffsetAndMetadata {
    fn from(offset: i64) -> Self {
        Self {
            offset,
            leader_epoch: None,
            metadata: String::new(),
        }
    }
}

/// Offsets by partition.
pub type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;

/// The topics to consume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subscription {
    /// These topics.
    Topics(BTreeSet<Arc<str>>),
    /// Topics whose names match. The broker evaluates it with `group.protocol=consumer` (RE2 syntax), otherwise the client.
    Pattern(Arc<str>),
}

impl Subscription {
    /// Validates a pattern for client-side evaluation under the classic protocol.
    ///
    /// # Errors
    /// [`GroupError::InvalidPattern`].
    pub fn check(&self) -> Result<(), GroupError> {
        match self {
            Self::Topics(_) => Ok(()),
            Self::Pattern(pattern) => matcher(pattern).map(drop),
        }
    }
}

/// What matches the names of topics: as in Java, a name as a whole.
pub(crate) fn matcher(pattern: &Arc<str>) -> Result<Regex, GroupError> {
    Regex::new(&format!("^(?:{pattern})$")).map_err(|error| GroupError::InvalidPattern {
        pattern: Arc::clone(pattern),
        reason: error.to_string(),
    })
}

/// Shows a few topics and the topic count, or the pattern.
impl fmt::Display for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 5;
        match self {
            Self::Pattern(pattern) => write!(f, "the pattern {pattern}"),
            Self::Topics(topics) => {
                let shown: Vec<_> = topics.iter().take(SHOWN).map(AsRef::as_ref).collect();
                f.write_str(&shown.join(", "))?;
                match topics.len().saturating_sub(SHOWN) {
                    0 => Ok(()),
                    more => write!(f, " and {more} more"),
                }
            }
        }
    }
}

/// Whether closing leaves the group (KIP-1092).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LeaveOption {
    /// A dynamic member leaves, a static one keeps its place until its session times out.
    #[default]
    Default,
    /// Leaves, static or not.
    LeaveGroup,
    /// Does not leave: the partitions move when the session has timed out.
    RemainInGroup,
}

/// A member's identity, as transactional producers need it (KIP-447).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GroupMetadata {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// Generation (classic) or member epoch (KIP-848); -1 outside of the group.
    pub generation_id: i32,
    /// Empty outside of the group.
    pub member_id: Arc<str>,
    /// `group.instance.id`.
    pub group_instance_id: Option<Arc<str>>,
}

/// What happens to the assignment, in the order in which it happens. The reader confirms each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebalanceEvent {
    /// Nothing to call: the poll that sees it makes what was given before count as processed.
    Checkpoint,
    /// These were given up: they may be committed still.
    Revoked(Vec<TopicPartition>),
    /// These belong to somebody else by now.
    Lost(Vec<TopicPartition>),
    /// These are new; may be empty.
    Assigned(Vec<TopicPartition>),
}

/// Names a [`RebalanceEvent`]. Rises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EventId(pub u64);

/// Names a request to a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct AskId(pub(crate) u64);

/// Names a call of the application that waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// How a member names itself in its requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: Arc<str>,
    /// Generation or member epoch.
    pub(crate) epoch: i32,
    /// Whether it is the epoch of KIP-848.
    pub(crate) by_epoch: bool,
}

/// A request to a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    FindCoordinator,
    JoinGroup(JoinGroup),
    SyncGroup(SyncGroup),
    Heartbeat(Identity),
    LeaveGroup {
        member_id: Arc<str>,
        reason: &'static str,
    },
    ConsumerHeartbeat(ConsumerHeartbeat),
    OffsetCommit {
        identity: Option<Identity>,
        offsets: BoundOffsets,
    },
    OffsetFetch {
        identity: Option<Identity>,
        /// `None`: all of which something was committed.
        partitions: Option<Vec<TopicPartition>>,
    },
}

/// A connection to the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Connection {
    /// Carries all requests in order.
    Main,
    /// Carries heartbeats while JoinGroup or SyncGroup blocks the main one.
    Spare,
}

impl Request {
    pub(crate) const fn api(&self) -> ApiKey {
        match self {
            Self::FindCoordinator => ApiKey::FindCoordinator,
            Self::JoinGroup(_) => ApiKey::JoinGroup,
            Self::SyncGroup(_) => ApiKey::SyncGroup,
            Self::Heartbeat(_) => ApiKey::Heartbeat,
            Self::LeaveGroup { .. } => ApiKey::LeaveGroup,
            Self::ConsumerHeartbeat(_) => ApiKey::ConsumerGroupHeartbeat,
            Self::OffsetCommit { .. } => ApiKey::OffsetCommit,
            Self::OffsetFetch { .. } => ApiKey::OffsetFetch,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinGroup {
    pub(crate) member_id: Arc<str>,
    pub(crate) session_timeout: Duration,
    pub(crate) rebalance_timeout: Duration,
    /// Assignor and encoded subscription.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    pub(crate) reason: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SyncGroup {
    pub(crate) identity: Identity,
    pub(crate) protocol: Arc<str>,
    /// Empty unless from the leader.
    pub(crate) assignments: Vec<(Arc<str>, Bytes)>,
}

/// `None` is "as before".
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ConsumerHeartbeat {
    pub(crate) member_id: Arc<str>,
    pub(crate) epoch: i32,
    pub(crate) rebalance_timeout: Option<Duration>,
    pub(crate) topics: Option<Vec<Arc<str>>>,
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) assignor: Option<Arc<str>>,
    pub(crate) owned: Option<Vec<(Uuid, Vec<i32>)>>,
    /// Whether instance id and rack are named, too.
    pub(crate) is_full: bool,
}

/// What a broker answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    Coordinator(Result<Peer, ErrorCode>),
    JoinGroup(Result<Joined, (ErrorCode, Arc<str>)>),
    SyncGroup(Result<Bytes, ErrorCode>),
    /// Of Heartbeat and LeaveGroup.
    Done(ErrorCode),
    ConsumerHeartbeat(Result<ConsumerHeartbeatAnswer, (ErrorCode, String)>),
    /// By partition.
    OffsetCommit(BTreeMap<TopicPartition, ErrorCode>),
    OffsetFetch(Result<Fetched, ErrorCode>),
}

impl Answer {
    /// The first error in the response.
    pub(crate) fn error(&self) -> Option<ErrorCode> {
        match self {
            Self::Coordinator(Err(code))
            | Self::JoinGroup(Err((code, _)))
            | Self::SyncGroup(Err(code))
            | Self::ConsumerHeartbeat(Err((code, _)))
            | Self::OffsetFetch(Err(code))
            | Self::Done(code) => Some(*code).filter(|code| !code.is_ok()),
            Self::OffsetCommit(codes) => codes.values().copied().find(|code| !code.is_ok()),
            Self::OffsetFetch(Ok(fetched)) => fetched
                .values()
                .find_map(|offset| offset.as_ref().err().copied()),
            Self::Coordinator(Ok(_))
            | Self::JoinGroup(Ok(_))
            | Self::SyncGroup(Ok(_))
            | Self::ConsumerHeartbeat(Ok(_)) => None,
        }
    }
}

/// Offsets by partition, or why there is none to be told.
pub(crate) type Fetched = BTreeMap<TopicPartition, Result<Option<OffsetAndMetadata>, ErrorCode>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member_id: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) protocol: Arc<str>,
    pub(crate) is_leader: bool,
    /// KIP-814: the leader is not to compute an assignment.
    pub(crate) skip_assignment: bool,
    /// Of the leader's answer: id, instance id, encoded subscription.
    pub(crate) members: Vec<(Arc<str>, Option<Arc<str>>, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConsumerHeartbeatAnswer {
    pub(crate) member_id: Option<Arc<str>>,
    pub(crate) epoch: i32,
    pub(crate) interval: Duration,
    /// `None`: as before.
    pub(crate) assignment: Option<Vec<(Uuid, Vec<i32>)>>,
}

/// What the machine wants done.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Ask a broker. The answer, or why there is none, goes back under this name.
    Ask {
        id: AskId,
        peer: Peer,
        connection: Connection,
        request: Request,
        limit: Duration,
    },
    /// The coordinator is somebody else, or unknown: connections and what is on its way there are of no use.
    Disconnect,
    /// To the buffer: this is assigned now; what is new starts where the group committed.
    Assign(Vec<TopicPartition>),
    /// To the reader.
    Event(EventId, RebalanceEvent),
    /// To metadata: the group needs to know of these.
    Watch(WatchTopics),
    /// Tell what was processed of these (`None`: of all that is assigned), to be committed: the machine's `collected`.
    Collect(Option<Vec<TopicPartition>>),
    /// Find out whether these revoked partitions have delivered, uncommitted records, and call the machine's `inspected`.
    Inspect(Vec<TopicPartition>),
    /// The coordinator has stored these offsets.
    Acknowledged(BoundOffsets),
    /// To metadata: the coordinator does not know this partition, so its topic may have been deleted or recreated.
    RefreshMetadata(TopicPartition),
    /// The application may start no more commits for these partitions.
    Release(Vec<TopicPartition>),
    /// To who called.
    Committed(CallId, CommitOutcome),
    /// To who called.
    Fetched(
        CallId,
        Result<BTreeMap<TopicPartition, Option<OffsetAndMetadata>>, GroupError>,
    ),
    /// To the buffer: positions of partitions whose start is what was committed.
    Positions(Vec<(PartitionId, FetchEpoch, Option<CommittedOffset>)>),
    /// To the buffer: the position of this one cannot be found out.
    NoPosition(TopicPartition, ErrorCode),
    /// `poll` fails with this once.
    Complain(GroupError),
    /// A failure that is being retried: `poll` fails with it once, unless it is withdrawn first.
    Report(GroupError),
    /// The reported failure has healed, or no longer matters.
    Withdraw,
    /// `poll` fails with this until the application subscribes anew.
    Fail(GroupError),
    /// It has, or wants no group any more.
    Recovered,
    /// Everything that a close asked for is done.
    Closed,
    /// For the log.
    Log(Note),
}

/// What the log says.
#[derive(Debug)]
pub(crate) enum Note {
    Joined {
        generation: i32,
        member_id: Arc<str>,
    },
    Rejoins(Arc<str>),
    PollTooLate,
    Fenced(ErrorCode),
    AutoCommitFailed(GroupError),
    CoordinatorFound(Peer),
    CoordinatorLost(&'static str),
    AssignmentOfOthers(Vec<TopicPartition>),
}

/// When the application last polled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastPoll {
    /// It is in a poll, which is to take until then at the latest.
    Until(Instant),
    At(Instant),
}
