//! The errors of group membership and offsets, with their remedies.

use std::sync::Arc;

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use crate::assign::AssignError;
use crate::model::Subscription;

/// An error in group membership, or in committing or fetching offsets.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The broker rejected the member, typically because of a setting or an ACL. The consumer keeps
    /// retrying.
    #[doc(alias = "Rejected")]
    #[error("group {group} rejected this member: {error}; {advice}")]
    Refused {
        /// `group.id`.
        group: Arc<str>,
        /// The broker's error code.
        error: ErrorCode,
        /// Advice on how to fix the cause of the rejection, which is shown in the error message.
        advice: &'static str,
    },
    /// Another member with the same `group.instance.id` fenced this one. This ends the
    /// subscription.
    #[error("{}", fenced(group, instance_id.as_deref()))]
    Fenced {
        /// `group.id`.
        group: Arc<str>,
        /// `group.instance.id`.
        instance_id: Option<Arc<str>>,
    },
    /// The brokers do not support the group protocol. This ends the subscription.
    #[error("group {group}: {source}; use group.protocol=classic, or newer brokers")]
    Unsupported {
        /// `group.id`.
        group: Arc<str>,
        /// The underlying error, which names the broker and the API that it does not support.
        source: WireError,
    },
    /// `group.instance.id` is set, but the coordinator does not support static membership
    /// (KIP-345). This ends the subscription.
    #[error(
        "group {group}: group.instance.id requires Kafka 2.3 or later, remove the setting for older brokers: {source}"
    )]
    #[non_exhaustive]
    StaticMembershipUnsupported {
        /// `group.id`.
        group: Arc<str>,
        /// The underlying error, which lists the JoinGroup versions that the coordinator supports.
        source: WireError,
    },
    /// The connection to the coordinator fails for a reason that needs an operator, such as
    /// rejected credentials or an untrusted certificate. The consumer keeps retrying, and reports
    /// the error again every `default.api.timeout.ms`.
    #[doc(alias = "CoordinatorUnavailable")]
    #[error("group {group}: the coordinator is unavailable: {source}")]
    #[non_exhaustive]
    CoordinatorUnusable {
        /// `group.id`.
        group: Arc<str>,
        /// The most recent connection or authentication error.
        source: WireError,
    },
    /// A commit could not include some delivered records, because their partitions had already been
    /// revoked. The partitions' next owner receives those records again. The error is returned
    /// once: later commits succeed, although they do not include those records either.
    #[error(
        "group {group}: delivered records of {} were not committed and will be redelivered, because the partitions were revoked; \
         commit before each poll or in RebalanceListener::revoked, and poll within max.poll.interval.ms",
        list(partitions)
    )]
    #[non_exhaustive]
    PartitionsRevoked {
        /// `group.id`.
        group: Arc<str>,
        /// The revoked partitions whose delivered records were not committed, sorted.
        partitions: Vec<TopicPartition>,
    },
    /// The client is not authorized to read a subscribed topic. The consumer keeps retrying until
    /// an operator grants the ACL.
    #[error(
        "group {group}: not authorized to read all of {subscription} (TOPIC_AUTHORIZATION_FAILED){}; grant Read and Describe on each topic",
        reason_suffix(reason)
    )]
    TopicAuthorizationFailed {
        /// `group.id`.
        group: Arc<str>,
        /// The whole subscription, because the broker's error does not always say which topic is
        /// unauthorized.
        subscription: Subscription,
        /// The broker's error message; may be empty.
        reason: String,
    },
    /// A subscribed topic is not assigned, because access is denied or its name is invalid. The
    /// consumer keeps retrying.
    #[error(
        "group {group} subscribes to topic {topic}, which cannot be read: {error}; grant Read and Describe on it, or correct its name"
    )]
    TopicRefused {
        /// `group.id`.
        group: Arc<str>,
        /// The topic.
        topic: Arc<str>,
        /// The topic's error code.
        error: ErrorCode,
    },
    /// The commit failed because the group is rebalancing. Poll, then commit the partitions that
    /// are still assigned.
    #[error(
        "group {group}: offsets were not committed because a rebalance is in progress (REBALANCE_IN_PROGRESS); poll, then commit the partitions that are still assigned"
    )]
    RebalanceInProgress {
        /// `group.id`.
        group: Arc<str>,
    },
    /// The commit failed because this member is no longer in the group. Its partitions may have
    /// been reassigned.
    #[error(
        "group {group}: offsets were not committed because this member is no longer in the group{}, and its partitions may \
         have been reassigned; poll more often, lower max.poll.records or raise max.poll.interval.ms{}",
        code_suffix(*error),
        outsider_suffix(*error)
    )]
    CommitFailed {
        /// `group.id`.
        group: Arc<str>,
        /// The broker's error code, or [`ErrorCode::NONE`] if the client failed the commit without
        /// sending a request.
        error: ErrorCode,
    },
    /// The commit failed because the partition is not assigned to this member. Committing it could
    /// have overwritten the offset of the partition's current owner.
    #[error(
        "group {group}: the offset of {partition} was not committed because the partition is not assigned to this \
         member; commit only assigned partitions, and revoked ones in RebalanceListener::revoked"
    )]
    NotAssigned {
        /// `group.id`.
        group: Arc<str>,
        /// The partition.
        partition: TopicPartition,
    },
    /// OffsetCommit returned an error for a partition.
    #[doc(alias = "OffsetCommitFailed")]
    #[error("group {group}: OffsetCommit for {partition} failed: {error}")]
    OffsetRefused {
        /// `group.id`.
        group: Arc<str>,
        /// The partition.
        partition: TopicPartition,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// The offset was not committed, because it was read from a topic that has since been deleted
    /// and recreated. In the new topic of the same name, it would make consumers skip records.
    #[error(
        "group {group}: the offset of {partition} was not committed because it belongs to a topic that has been deleted and \
         recreated (UNKNOWN_TOPIC_ID); poll, and commit the offsets of the new topic"
    )]
    #[non_exhaustive]
    TopicRecreated {
        /// `group.id`.
        group: Arc<str>,
        /// The partition.
        partition: TopicPartition,
    },
    /// A processor's final commit failed, either when it stopped or when its partitions were
    /// revoked.
    #[error(
        "the final commit of {} failed, so records finished since the previous commit will be redelivered: {source}",
        list(partitions)
    )]
    #[non_exhaustive]
    FinalCommitFailed {
        /// The partitions that were not committed, sorted.
        partitions: Vec<TopicPartition>,
        /// The cause.
        source: Box<Self>,
    },
    /// OffsetFetch returned an error.
    #[doc(alias = "OffsetFetchFailed")]
    #[error("group {group}: OffsetFetch failed: {error}")]
    OffsetsUnreadable {
        /// `group.id`.
        group: Arc<str>,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// A call to the coordinator, such as a commit, reached its deadline. When `poll` returns this
    /// error, background requests to the coordinator have been failing for
    /// `default.api.timeout.ms`, and the consumer keeps retrying them. A pending JoinGroup counts
    /// as failing only after `max.poll.interval.ms` plus 5 s.
    #[error("group {group}: coordinator request timed out{}", cause_suffix(last.as_ref()))]
    TimedOut {
        /// `group.id`.
        group: Arc<str>,
        /// The error of the most recent failed request, if any, which is the likely cause of the
        /// timeout.
        last: Option<WireError>,
    },
    /// A subscription or assignment cannot be encoded or decoded, or an assignor failed. This ends
    /// the subscription.
    #[error("group {group}: {source}")]
    ConsumerProtocol {
        /// `group.id`.
        group: Arc<str>,
        /// The cause.
        source: AssignError,
    },
    /// The operation needs a consumer group, but `group.id` is not set.
    #[error("this operation requires a consumer group: set group.id")]
    NoGroup,
    /// The subscription pattern is not a valid regular expression. This ends the subscription.
    #[error(
        "the subscription pattern {pattern} is not valid{}",
        reason_suffix(reason)
    )]
    InvalidPattern {
        /// The pattern.
        pattern: Arc<str>,
        /// The description of the pattern's syntax error. It can be empty if the broker rejected
        /// the pattern without an error message.
        reason: String,
    },
    /// A consumer has closed, and no commit covers some of the records that it has processed.
    #[error(
        "group {group}: the consumer has closed without its last commit of {}, so records will be redelivered; give close a longer timeout, or call commit first to learn the cause",
        list(partitions)
    )]
    #[non_exhaustive]
    ClosedWithoutCommit {
        /// `group.id`.
        group: Arc<str>,
        /// The partitions with such records, sorted.
        partitions: Vec<TopicPartition>,
    },
}

impl GroupError {
    /// Wraps this error in `FinalCommitFailed`, for a processor's last commit of these partitions.
    /// [`CommitFailed`](Self::CommitFailed) is returned unwrapped, because applications match on it
    /// to detect removal from the group.
    #[doc(hidden)]
    #[must_use]
    pub fn in_final_commit(self, partitions: Vec<TopicPartition>) -> Self {
        match self {
            Self::CommitFailed { .. } => self,
            source => Self::FinalCommitFailed {
                partitions,
                source: Box::new(source),
            },
        }
    }

    /// Whether the call that returned this error may succeed if it is repeated later.
    pub const fn is_retriable(&self) -> bool {
        match self {
            Self::TimedOut {
                last: Some(cause), ..
            } => !cause.is_ambiguous(),
            Self::RebalanceInProgress { .. }
            | Self::TimedOut { .. }
            | Self::PartitionsRevoked { .. } => true,
            Self::Refused { error, .. } => matches!(*error, ErrorCode::GROUP_MAX_SIZE_REACHED),
            Self::OffsetRefused { error, .. } | Self::OffsetsUnreadable { error, .. } => {
                error.is_retried()
            }
            Self::FinalCommitFailed { source, .. } => source.is_retriable(),
            _ => false,
        }
    }
}

/// Formats partitions for an error message: the names of the first 20, followed by the number of
/// the others.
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
        "group {group}: this member was fenced by another with group.instance.id {instance_id} (FENCED_INSTANCE_ID); every running member needs a unique id"
    )
}

fn code_suffix(error: ErrorCode) -> String {
    match error {
        ErrorCode::NONE => String::new(),
        error => format!(" ({error})"),
    }
}

/// The broker has one code for a removed member and for a consumer that never joined.
fn outsider_suffix(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::UNKNOWN_MEMBER_ID => {
            ". Without a subscription, stop the group's members before you commit"
        }
        _ => "",
    }
}

fn reason_suffix(reason: &str) -> String {
    match reason {
        "" => String::new(),
        reason => format!(": {reason}"),
    }
}

fn cause_suffix(last: Option<&WireError>) -> String {
    last.map_or_else(String::new, |error| format!(": {error}"))
}
