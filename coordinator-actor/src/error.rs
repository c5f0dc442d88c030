//! What can go wrong with a group, and what to do about it.

use std::sync::Arc;

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use crate::assign::AssignError;
use crate::model::Subscription;

/// Why a member cannot be one, or an offset not be committed or read.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// A setting of the group that brokers do not take.
    #[error("group {group} refuses this member: {error}; {advice}")]
    Refused {
        /// `group.id`.
        group: Arc<str>,
        /// What the broker says.
        error: ErrorCode,
        /// What to do about it.
        advice: &'static str,
    },
    /// Another member with the same `group.instance.id` took this one's place.
    #[error("{}", fenced(group, instance_id.as_deref()))]
    Fenced {
        /// `group.id`.
        group: Arc<str>,
        /// `group.instance.id`.
        instance_id: Option<Arc<str>>,
    },
    /// The brokers do not have the group protocol.
    #[error("group {group}: {source}; use group.protocol=classic, or newer brokers")]
    Unsupported {
        /// `group.id`.
        group: Arc<str>,
        /// Which API is lacking where.
        source: WireError,
    },
    /// `group.instance.id` is set, but the coordinator does not support static membership (KIP-345).
    #[error(
        "group {group}: group.instance.id requires Kafka 2.3 or later, remove the setting for older brokers: {source}"
    )]
    #[non_exhaustive]
    StaticMembershipUnsupported {
        /// `group.id`.
        group: Arc<str>,
        /// The JoinGroup versions that the coordinator supports.
        source: WireError,
    },
    /// The connection to the coordinator fails for a reason that needs an operator, such as rejected credentials or an untrusted
    /// certificate. The consumer keeps retrying, and reports the error again every `default.api.timeout.ms`.
    #[error("group {group}: the coordinator is unavailable: {source}")]
    #[non_exhaustive]
    CoordinatorUnusable {
        /// `group.id`.
        group: Arc<str>,
        /// The last failure.
        source: WireError,
    },
    /// A commit could not cover delivered records, because their partitions had been revoked. The next owner receives those records
    /// again. Only one commit returns this error: a later one succeeds, without covering them either.
    #[error(
        "group {group}: delivered records of {} were not committed and will be redelivered, because the partitions were revoked; \
         commit before each poll or in RebalanceListener::revoked, and poll within max.poll.interval.ms",
        list(partitions)
    )]
    #[non_exhaustive]
    PartitionsRevoked {
        /// `group.id`.
        group: Arc<str>,
        /// The partitions that the commit did not cover, sorted.
        partitions: Vec<TopicPartition>,
    },
    /// Not allowed to read these topics.
    #[error(
        "group {group} subscribes to {subscription}, and may not read all of it{}; grant Read and Describe on each topic",
        in_words(reason)
    )]
    TopicAuthorizationFailed {
        /// `group.id`.
        group: Arc<str>,
        /// What was subscribed to: the broker need not say which topic it means.
        subscription: Subscription,
        /// What the broker says; may be empty.
        reason: String,
    },
    /// Nothing of a topic is assigned, since it may not be read or cannot exist.
    #[error(
        "group {group} subscribes to topic {topic}, which cannot be read: {error}; grant Read and Describe on it, or correct its name"
    )]
    TopicRefused {
        /// `group.id`.
        group: Arc<str>,
        /// Which topic.
        topic: Arc<str>,
        /// What the brokers say of it.
        error: ErrorCode,
    },
    /// An offset was not committed, since the group is being rebalanced: the poll that follows brings it up to date, after which
    /// it may be committed again if the partition is still assigned.
    #[error(
        "offsets of group {group} were not committed: it is being rebalanced; poll, then commit what is still assigned"
    )]
    RebalanceInProgress {
        /// `group.id`.
        group: Arc<str>,
    },
    /// An offset was not committed, since this member is not in the group any more and its partitions may belong to another.
    #[error(
        "offsets of group {group} were not committed: this member is not in the group any more{}, its partitions may be another's; \
         poll at least every max.poll.interval.ms, with a smaller max.poll.records or a longer interval",
        says(*error)
    )]
    CommitFailed {
        /// `group.id`.
        group: Arc<str>,
        /// What the broker says; [`ErrorCode::NONE`] if it was not asked.
        error: ErrorCode,
    },
    /// An offset was not committed, since the group did not assign the partition to this member, or took it away: the offset is
    /// another member's to commit, and would set it back.
    #[error(
        "the offset of {partition} was not committed for group {group}: the partition is not assigned to this member, its offset may be \
         another's to commit; commit what is assigned, and in RebalanceListener::revoked what is taken away"
    )]
    NotAssigned {
        /// `group.id`.
        group: Arc<str>,
        /// Which partition.
        partition: TopicPartition,
    },
    /// The broker refuses to commit an offset.
    #[error("the offset of {partition} was not committed for group {group}: {error}")]
    OffsetRefused {
        /// `group.id`.
        group: Arc<str>,
        /// Which partition.
        partition: TopicPartition,
        /// What the broker says.
        error: ErrorCode,
    },
    /// Committed offsets cannot be read.
    #[error("committed offsets of group {group} cannot be read: {error}")]
    OffsetsUnreadable {
        /// `group.id`.
        group: Arc<str>,
        /// What the broker says.
        error: ErrorCode,
    },
    /// A call reached its deadline or, when `poll` returns it, requests to the coordinator have failed for `default.api.timeout.ms`
    /// and are still being retried.
    #[error("group {group}: coordinator request timed out{}", because(last.as_ref()))]
    TimedOut {
        /// `group.id`.
        group: Arc<str>,
        /// What went wrong last.
        last: Option<WireError>,
    },
    /// What members tell each other cannot be written or read, or an assignor is broken.
    #[error("group {group}: {source}")]
    ConsumerProtocol {
        /// `group.id`.
        group: Arc<str>,
        /// What and why.
        source: AssignError,
    },
    /// There is no `group.id`.
    #[error("there is no group: set group.id")]
    NoGroup,
    /// The pattern of a subscription is none.
    #[error(
        "the pattern {pattern} of the subscription is not valid{}",
        in_words(reason)
    )]
    InvalidPattern {
        /// The pattern.
        pattern: Arc<str>,
        /// Where and why; may be empty where the broker is the judge.
        reason: String,
    },
}

impl GroupError {
    /// Whether the same call may succeed later.
    pub const fn is_retriable(&self) -> bool {
        match self {
            Self::RebalanceInProgress { .. }
            | Self::TimedOut { .. }
            | Self::PartitionsRevoked { .. } => true,
            Self::Refused { error, .. } => matches!(*error, ErrorCode::GROUP_MAX_SIZE_REACHED),
            Self::OffsetRefused { error, .. } | Self::OffsetsUnreadable { error, .. } => {
                error.is_retriable()
            }
            _ => false,
        }
    }
}

/// The names of the first partitions, and how many more there are.
pub(crate) fn list(partitions: &[TopicPartition]) -> String {
    const SHOWN: usize = 20;
    let shown = partitions.iter().take(SHOWN).map(ToString::to_string);
    let shown = shown.collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn fenced(group: &str, instance_id: Option<&str>) -> String {
    let instance_id = instance_id.unwrap_or_default();
    format!(
        "group {group}: another member with group.instance.id {instance_id} took the place of this one; every running member needs an id of its own"
    )
}

fn says(error: ErrorCode) -> String {
    match error {
        ErrorCode::NONE => String::new(),
        error => format!(" ({error})"),
    }
}

fn in_words(reason: &str) -> String {
    match reason {
        "" => String::new(),
        reason => format!(": {reason}"),
    }
}

fn because(last: Option<&WireError>) -> String {
    last.map_or_else(String::new, |error| format!(": {error}"))
}
