//! Why a poll or an acknowledgement fails.

use std::fmt;
use std::sync::Arc;

use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use record_batch::BatchError;

/// An error of a share consumer. The consumer remains usable and keeps retrying.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ShareError {
    /// The brokers are too old, or have share groups disabled.
    #[error(
        "the cluster does not support share groups, which require Kafka 4.2, or 4.1 with the feature share.version=1: {0}"
    )]
    Unsupported(WireError),
    /// A broker rejected the member.
    #[error("share group {group} rejected this member: {error}; {}", remedy(*error))]
    #[non_exhaustive]
    Rejected {
        /// `group.id`.
        group: Arc<str>,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// Requests to the group coordinator keep failing.
    #[error("the share group's coordinator is unavailable: {0}")]
    Coordinator(WireError),
    /// Requests to one leader keep failing. Its partitions are not read.
    #[error("a share session failed, so the broker's partitions cannot be read: {0}")]
    Session(WireError),
    /// One partition cannot be fetched.
    #[error("{partition}: ShareFetch failed: {error}; {}", remedy(*error))]
    #[non_exhaustive]
    Partition {
        /// The partition.
        partition: TopicPartition,
        /// The last error code.
        error: ErrorCode,
    },
    /// A batch cannot be decoded, and its records are released. If its CRC is wrong again at the
    /// next delivery, they are rejected without another error. After any other defect, this member
    /// leaves the partition to the others for 30 s, and the broker drops the records at the
    /// delivery limit.
    #[error("{partition}: released the unreadable batch at offset {}: {}", cause.base_offset(), cause.kind())]
    #[non_exhaustive]
    CorruptBatch {
        /// The partition.
        partition: TopicPartition,
        /// The batch and its defect.
        cause: BatchError,
    },
    /// A record was acknowledged in implicit mode.
    #[error("acknowledge requires share.acknowledgement.mode=explicit")]
    ImplicitMode,
    /// The operation belongs to consumer groups or manual assignment.
    #[error(
        "a share consumer has no offsets, patterns or manual assignment; use the methods of ShareConsumer"
    )]
    NotApplicable,
}

impl ShareError {
    /// Creates [`Self::CorruptBatch`], which other crates cannot construct.
    #[doc(hidden)]
    pub const fn corrupt_batch(partition: TopicPartition, cause: BatchError) -> Self {
        Self::CorruptBatch { partition, cause }
    }

    /// Classifies a failed request. `otherwise` wraps the failures that concern only its broker.
    pub(crate) fn of_request(
        error: WireError,
        group: &Arc<str>,
        otherwise: fn(WireError) -> Self,
    ) -> Self {
        match error {
            WireError::UnsupportedVersion { .. }
            | WireError::Rejected {
                code: ErrorCode::UNSUPPORTED_VERSION,
                ..
            } => Self::Unsupported(error),
            WireError::Rejected { code, .. } if !error.is_retriable() => Self::Rejected {
                group: Arc::clone(group),
                error: code,
            },
            _ => otherwise(error),
        }
    }

    /// Whether the failure may end without intervention.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Coordinator(error) | Self::Session(error) => error.is_retriable(),
            Self::Rejected { error, .. } | Self::Partition { error, .. } => {
                error.is_retried()
                    || matches!(
                        *error,
                        ErrorCode::FENCED_STATE_EPOCH
                            | ErrorCode::UNKNOWN_MEMBER_ID
                            | ErrorCode::FENCED_MEMBER_EPOCH
                            | ErrorCode::GROUP_MAX_SIZE_REACHED
                    )
            }
            Self::Unsupported(_)
            | Self::CorruptBatch { .. }
            | Self::ImplicitMode
            | Self::NotApplicable => false,
        }
    }
}

/// What an operator can do about a broker's error, for the end of a message.
const fn remedy(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "grant Read on the group",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "grant Read on each subscribed topic",
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::INCONSISTENT_GROUP_PROTOCOL => {
            "group.id must not be the id of a consumer group"
        }
        ErrorCode::GROUP_MAX_SIZE_REACHED => "raise the brokers' group.share.max.size",
        _ => "see the broker's log",
    }
}

/// Whether the broker no longer leads the partition.
pub(crate) const fn is_partition_gone(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
    )
}

/// The likely reason why a broker has rejected an acknowledgement, for the end of a message.
const fn rejection_cause(error: ErrorCode) -> &'static str {
    match error {
        _ if is_partition_gone(error) => "the leader has moved, or the topic was deleted",
        ErrorCode::INVALID_RECORD_STATE => {
            "the lock may have expired (share.record.lock.duration.ms), or the leader moved"
        }
        ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::NOT_COORDINATOR => {
            "the share coordinator was unavailable until the lock ended; check the topic __share_group_state"
        }
        ErrorCode::SHARE_SESSION_NOT_FOUND | ErrorCode::INVALID_SHARE_SESSION_EPOCH => {
            "the share session was lost"
        }
        _ => remedy(error),
    }
}

/// Why an acknowledgement was not confirmed. The records may be delivered again, to any member.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AcknowledgeError {
    /// The acknowledgement was not sent, because this member no longer holds the lock.
    #[error(
        "the lock has expired (share.record.lock.duration.ms) or was lost with its connection, or the record was already acknowledged"
    )]
    NotHeld,
    /// The broker returned an error, such as `INVALID_RECORD_STATE` for an expired lock or
    /// `UNKNOWN_TOPIC_OR_PARTITION` from a former leader. A retriable error, such as
    /// `COORDINATOR_NOT_AVAILABLE`, is reported only when the lock ends.
    #[error("the broker rejected the acknowledgement: {0}; {cause}", cause = rejection_cause(*_0))]
    Rejected(ErrorCode),
    /// The connection failed. The broker may have applied the acknowledgement.
    #[error(transparent)]
    Disconnected(Box<WireError>),
    /// The timeout of `close` expired first. The broker may have applied the acknowledgement.
    #[error("the consumer closed before the broker responded")]
    Closed,
    /// The broker cannot renew locks. The lock lasts until its original expiry.
    #[error("renewing a lock requires Kafka 4.2")]
    RenewalUnsupported,
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for AcknowledgeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
