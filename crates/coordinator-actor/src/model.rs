//! The values that the coordinator actor exchanges with the application and the brokers, and the
//! state machine's effects.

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

use crate::assign::Job;
use crate::commit::{BoundOffsets, CommitOutcome, GroupOffset};
use crate::error::GroupError;

/// A partition's committed offset.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct OffsetAndMetadata {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last record before `offset`, if known (KIP-320).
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
    /// An explicit set of topic names.
    Topics(BTreeSet<Arc<str>>),
    /// All topics whose names match this regular expression. With `group.protocol=consumer` the
    /// broker evaluates the expression (RE2 syntax), and otherwise the client does.
    Pattern(Arc<str>),
}

impl Subscription {
    /// The topics that are subscribed by name.
    pub(crate) fn named(&self) -> BTreeSet<Arc<str>> {
        match self {
            Self::Topics(names) => names.clone(),
            Self::Pattern(_) => BTreeSet::new(),
        }
    }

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

/// Compiles a subscription pattern. As in Java, it must match the whole topic name.
pub(crate) fn matcher(pattern: &Arc<str>) -> Result<Regex, GroupError> {
    Regex::new(&format!("^(?:{pattern})$")).map_err(|error| GroupError::InvalidPattern {
        pattern: Arc::clone(pattern),
        reason: error.to_string(),
    })
}

/// Formats the subscription as its first five topics and the number of the others, or as its
/// pattern.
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
    /// The member leaves the group on close, even if it is static.
    LeaveGroup,
    /// The member does not leave the group on close. Its partitions are reassigned when its session
    /// times out.
    RemainInGroup,
}

/// A member's identity, as transactional producers need it (KIP-447).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct GroupMetadata {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// Generation (classic) or member epoch (KIP-848); -1 outside of the group.
    pub generation_id: i32,
    /// The member id; empty while the consumer is not a member of the group.
    pub member_id: Arc<str>,
    /// `group.instance.id`.
    pub group_instance_id: Option<Arc<str>>,
}

/// A step of a rebalance. Events arrive in order, and the reader confirms each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RebalanceEvent {
    /// An internal event with which the coordinator actor waits for the application's next poll;
    /// the rebalance listener does not see it. That poll marks the records delivered so far as
    /// processed, so that the automatic commit before a revocation includes them.
    Checkpoint,
    /// These partitions were revoked. Their offsets can still be committed.
    Revoked(Vec<TopicPartition>),
    /// These partitions were lost. Other members may already own them.
    Lost(Vec<TopicPartition>),
    /// These partitions were added to the assignment. The list may be empty.
    Assigned(Vec<TopicPartition>),
}

/// Identifies a [`RebalanceEvent`]. Later events have higher ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EventId(pub u64);

/// Identifies a request to a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct RequestId(pub(crate) u64);

/// Identifies the computation of an assignment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct JobId(pub(crate) u64);

/// Identifies a pending call of the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// The member id and generation that a member sends in its requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: Arc<str>,
    /// Generation or member epoch.
    pub(crate) epoch: i32,
    /// Whether `epoch` is a member epoch (KIP-848) rather than a generation.
    pub(crate) by_epoch: bool,
}

/// A request to a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    FindCoordinator,
    DescribeGroups,
    JoinGroup(JoinGroup),
    SyncGroup(SyncGroup),
    Heartbeat(Identity),
    LeaveGroup {
        member_id: Arc<str>,
        reason: &'static str,
    },
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// A Metadata request for the current ids of these topics.
    TopicIds(Vec<Arc<str>>),
    OffsetCommit {
        identity: Option<Identity>,
        offsets: BoundOffsets,
    },
    OffsetFetch {
        identity: Option<Identity>,
        /// The partitions, or `None` for all that have a committed offset.
        partitions: Option<Vec<TopicPartition>>,
        /// The known ids of their topics.
        topic_ids: TopicIds,
    },
}

/// The id of each topic.
pub(crate) type TopicIds = BTreeMap<Arc<str>, Uuid>;

/// A connection to the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Connection {
    /// The connection that carries the requests to the coordinator, in order.
    Main,
    /// A second connection, which carries heartbeats and commits while JoinGroup or SyncGroup
    /// blocks the main connection.
    Spare,
}

impl Request {
    pub(crate) const fn api(&self) -> ApiKey {
        match self {
            Self::FindCoordinator => ApiKey::FindCoordinator,
            Self::DescribeGroups => ApiKey::DescribeGroups,
            Self::JoinGroup(_) => ApiKey::JoinGroup,
            Self::SyncGroup(_) => ApiKey::SyncGroup,
            Self::Heartbeat(_) => ApiKey::Heartbeat,
            Self::LeaveGroup { .. } => ApiKey::LeaveGroup,
            Self::ConsumerHeartbeat(_) => ApiKey::ConsumerGroupHeartbeat,
            Self::TopicIds(_) => ApiKey::Metadata,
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
    /// Each assignor's name and encoded subscription.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    pub(crate) reason: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SyncGroup {
    pub(crate) identity: Identity,
    pub(crate) protocol: Arc<str>,
    /// Each member's id and encoded assignment. Only the leader sends any.
    pub(crate) assignments: Vec<(Arc<str>, Bytes)>,
}

/// A ConsumerGroupHeartbeat request. A field that is `None` is unchanged since the last one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ConsumerHeartbeat {
    pub(crate) member_id: Arc<str>,
    pub(crate) epoch: i32,
    pub(crate) rebalance_timeout: Option<Duration>,
    pub(crate) topics: Option<Vec<Arc<str>>>,
    pub(crate) regex: Option<Arc<str>>,
    pub(crate) assignor: Option<Arc<str>>,
    pub(crate) owned: Option<Vec<(Uuid, Vec<i32>)>>,
    /// Whether this heartbeat carries all fields, including the rack, rather than only the fields
    /// that changed.
    pub(crate) is_full: bool,
}

/// A broker's decoded response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Response {
    Coordinator(Result<Peer, ErrorCode>),
    /// The description is `None` if the broker does not support or allow the request.
    DescribeGroups(Result<Option<Description>, ErrorCode>),
    JoinGroup(Result<Joined, (ErrorCode, Arc<str>)>),
    SyncGroup(Result<Bytes, ErrorCode>),
    /// The response to Heartbeat or LeaveGroup.
    Done(ErrorCode),
    ConsumerHeartbeat(Result<ConsumerHeartbeatResponse, (ErrorCode, String)>),
    /// The id of each requested topic that the broker knows.
    TopicIds(TopicIds),
    /// The error code of each partition.
    OffsetCommit(BTreeMap<TopicPartition, ErrorCode>),
    OffsetFetch(Result<Fetched, ErrorCode>),
}

impl Response {
    /// The first error in the response.
    pub(crate) fn error(&self) -> Option<ErrorCode> {
        match self {
            Self::Coordinator(Err(code))
            | Self::DescribeGroups(Err(code))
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
            | Self::DescribeGroups(Ok(_))
            | Self::JoinGroup(Ok(_))
            | Self::SyncGroup(Ok(_))
            | Self::TopicIds(_)
            | Self::ConsumerHeartbeat(Ok(_)) => None,
        }
    }
}

/// A classic group, as its coordinator describes it. A group that does not exist has no members.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Description {
    pub(crate) phase: Phase,
    pub(crate) members: Vec<DescribedMember>,
}

/// How far a classic group's latest rebalance has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Phase {
    /// The group has no members, or waits for their JoinGroup requests.
    #[default]
    Joining,
    /// The group waits for the leader's assignment.
    Syncing,
    Stable,
}

/// A member of a [`Description`]. Its encoded subscription and assignment are valid only in a
/// stable group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    /// Whether the member has this consumer's `group.instance.id`.
    pub(crate) is_this_instance: bool,
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// Each partition's committed offset, if it has one, or its error code.
pub(crate) type Fetched = BTreeMap<TopicPartition, Result<Option<OffsetAndMetadata>, ErrorCode>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) member_id: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) protocol: Arc<str>,
    pub(crate) is_leader: bool,
    /// The group has migrated to KIP-848, so it has no leader, and `generation` is the member's
    /// epoch.
    pub(crate) is_migrated: bool,
    /// The leader must not compute an assignment (KIP-814).
    pub(crate) skip_assignment: bool,
    /// Each member's id, instance id and encoded subscription. Only the leader receives them.
    pub(crate) members: Vec<(Arc<str>, Option<Arc<str>>, Bytes)>,
}

impl Joined {
    /// Whether this member computes the group's assignment.
    pub(crate) const fn computes(&self) -> bool {
        self.is_leader && !self.skip_assignment
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConsumerHeartbeatResponse {
    pub(crate) member_id: Option<Arc<str>>,
    pub(crate) epoch: i32,
    pub(crate) interval: Duration,
    /// The new target assignment, or `None` if it is unchanged.
    pub(crate) assignment: Option<Vec<(Uuid, Vec<i32>)>>,
}

/// An action that the state machine requires of its caller.
#[derive(Debug)]
pub(crate) enum Effect {
    /// The shell must send this request with the timeout `limit`, and pass the response or failure
    /// to the machine's `handle_response` with this `id`.
    SendRequest {
        id: RequestId,
        peer: Peer,
        connection: Connection,
        request: Request,
        limit: Duration,
    },
    /// The shell must close the connections to the former coordinator, and fail the requests in
    /// flight on them.
    Disconnect,
    /// The shell must run this job off the actors' thread, and pass its result to the machine's
    /// `computed`.
    Compute(JobId, Job),
    /// The shell sends the buffer this complete new assignment. New partitions start at their
    /// committed offsets.
    Assign(Vec<TopicPartition>),
    /// The shell sends the reader this rebalance event, which the reader must confirm after
    /// handling it.
    Event(EventId, RebalanceEvent),
    /// The shell sends the metadata actor the topics whose metadata the group needs.
    Watch(WatchTopics),
    /// The shell must read the offsets that are ready for an automatic commit, for these partitions
    /// or for all assigned partitions if `None`, and pass them to the machine's `collected`.
    Collect(Option<Vec<TopicPartition>>),
    /// The shell must check whether these revoked partitions have records that were delivered but
    /// not committed, and pass the result to the machine's `inspected`.
    Inspect(Vec<TopicPartition>),
    /// The shell must choose which of these offsets, which a renewal has looked up, are committed
    /// again, and pass them to the machine's `write_back`.
    LookedUp(Vec<(TopicPartition, GroupOffset)>),
    /// The group coordinator has accepted the commit of these offsets, so the shell records them as
    /// committed.
    Acknowledged(BoundOffsets),
    /// The shell requests a metadata refresh, because the coordinator does not know this partition,
    /// whose topic may have been deleted or recreated.
    RefreshMetadata(TopicPartition),
    /// The topic of these revoked partitions was deleted, so no commit must report their records as
    /// uncommitted.
    Abandon(Vec<TopicPartition>),
    /// The revocation of these partitions is ending, so the shell must reject new commits for them.
    Release(Vec<TopicPartition>),
    /// The shell returns this outcome to the application call that started the commit.
    Committed(CallId, CommitOutcome),
    /// The periodic automatic commit has ended, so the shell lets later commits omit the offsets
    /// that it has stored.
    AutoCommitted(CommitOutcome),
    /// The shell returns these committed offsets, or the error, to the application call that
    /// requested them.
    Fetched(
        CallId,
        Result<BTreeMap<TopicPartition, Option<OffsetAndMetadata>>, GroupError>,
    ),
    /// The shell sends the buffer the committed offsets that the buffer requested as starting
    /// positions.
    Positions(Vec<(PartitionId, FetchEpoch, Option<CommittedOffset>)>),
    /// The shell reports to the buffer that this partition's committed offset could not be fetched.
    NoPosition(TopicPartition, ErrorCode),
    /// An error that a single `poll` returns.
    ReportOnce(GroupError),
    /// A failure that is still being retried. The next `poll` returns this error once, unless a
    /// `Withdraw` effect cancels it first.
    Report(GroupError),
    /// Cancels the error of the last `Report` effect if no poll has returned it yet, because the
    /// failure has ended or no longer matters.
    Withdraw,
    /// A fatal error, which every `poll` returns until a `Recovered` effect clears it.
    Fail(GroupError),
    /// The fatal error is cleared, because the application has subscribed again or unsubscribed.
    Recovered,
    /// The close has finished or timed out.
    Closed,
    /// The shell logs this event.
    Log(Note),
}

/// An event to log.
#[derive(Debug)]
pub(crate) enum Note {
    Joined {
        generation: i32,
        member_id: Arc<str>,
    },
    Rejoins(Arc<str>),
    PollTooLate,
    RejoinedTooLate,
    Fenced(ErrorCode),
    AutoCommitFailed(GroupError),
    RenewalFailed(ErrorCode),
    CoordinatorFound(Peer),
    CoordinatorLost(&'static str),
    AssignmentOfOthers(Vec<TopicPartition>),
}

/// When the application last polled, or the deadline of the poll that is in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastPoll {
    /// A poll is in progress, with this deadline.
    Until(Instant),
    At(Instant),
}
