//! Classifies the error codes of an OffsetCommit response.

use kafka_types::{ErrorCode, TopicPartition};

use crate::error::GroupError;
use crate::machine::context::Context;
use crate::machine::finder::rejection_error;

/// Whether the coordinator does not know the topic or the partition.
pub(super) const fn is_missing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID
    )
}

/// Whether the error code can mean that the commit exceeded `max.message.bytes` of
/// `__consumer_offsets`. Kafka 4.4 has no dedicated code for that case, so UNKNOWN_SERVER_ERROR
/// counts too.
pub(super) const fn may_be_too_large(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::INVALID_COMMIT_OFFSET_SIZE | ErrorCode::UNKNOWN_SERVER_ERROR
    )
}

/// Whether the error code concerns only one partition, and leaves the commits of other partitions
/// unaffected.
pub(super) const fn is_about_the_partition(code: ErrorCode) -> bool {
    is_missing(code)
        || matches!(
            code,
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
                | ErrorCode::OFFSET_METADATA_TOO_LARGE
                | ErrorCode::INVALID_COMMIT_OFFSET_SIZE
        )
}

/// Whether the error concerns the membership rather than the offsets.
pub(super) const fn is_about_the_member(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::REBALANCE_IN_PROGRESS
    )
}

pub(super) const fn severity(code: ErrorCode) -> u8 {
    match code {
        ErrorCode::NONE => 0,
        ErrorCode::FENCED_INSTANCE_ID => 4,
        ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::FENCED_MEMBER_EPOCH => 3,
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::REBALANCE_IN_PROGRESS => 2,
        _ => 1,
    }
}

pub(super) fn commit_error(
    name: &TopicPartition,
    error: ErrorCode,
    context: &Context<'_>,
) -> GroupError {
    let group = context.group();
    match error {
        ErrorCode::FENCED_INSTANCE_ID => GroupError::Fenced {
            group,
            instance_id: context.config.instance_id.clone(),
        },
        ErrorCode::REBALANCE_IN_PROGRESS => GroupError::RebalanceInProgress { group },
        ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::STALE_MEMBER_EPOCH
        | ErrorCode::FENCED_MEMBER_EPOCH => GroupError::CommitFailed { group, error },
        ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::INVALID_GROUP_ID => {
            rejection_error(context, error)
        }
        _ => GroupError::OffsetRefused {
            group,
            partition: name.clone(),
            error,
        },
    }
}
