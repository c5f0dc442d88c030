//! Why a call about the cluster has failed, and what to do about it.

use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::StrBytes;
use kafka_types::ErrorCode;
use kafka_wire::WireError;

/// Why an admin call has failed. After retries, it is the last failure.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The broker has rejected the request.
    #[error("{api:?} failed: {code}{}{}", detail(reason.as_deref()), remedy(*api, *code))]
    #[non_exhaustive]
    Rejected {
        /// The request.
        api: ApiKey,
        /// The broker's error code.
        code: ErrorCode,
        /// The broker's message.
        reason: Option<String>,
    },
    /// There was no usable response.
    #[error(transparent)]
    Connection(#[from] WireError),
    /// No attempt has ended in time.
    #[error("no broker has responded within default.api.timeout.ms")]
    TimedOut,
    /// A name or a value does not fit into a request.
    #[error("a name or value has {bytes} bytes, and Kafka allows {}", i16::MAX)]
    #[non_exhaustive]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The client's task has panicked, or its `LocalSet` was dropped.
    #[error("the client has stopped; create a new one")]
    Stopped,
    /// Another topic has taken the name since the call's first lookup, or a broker has yet to learn
    /// of a recent recreation.
    #[error(
        "the topic was recreated during the call; repeat the call if it applies to the new topic"
    )]
    TopicRecreated,
    /// The call has failed for this partition, and possibly for others.
    #[error("partition {partition}: {cause}")]
    #[non_exhaustive]
    Partition {
        /// The partition's index.
        partition: i32,
        /// Its failure.
        cause: Box<Self>,
    },
    /// The call has a negative offset.
    #[error("the offset is negative; to delete all records, pass DeleteBefore::End")]
    NegativeOffset,
    /// The call lists a partition more than once.
    #[error("it is listed twice; pass one offset for each partition")]
    DuplicatePartition,
    /// The lookup of `DeleteBefore::End` has taken too long, so the call has deleted nothing.
    #[error("nothing was deleted, because the end of partition {partition} was not known within {limit:?}: {}", last_failure(cause.as_deref()))]
    #[non_exhaustive]
    EndUnknown {
        /// The first partition whose end is unknown.
        partition: i32,
        /// The time that the lookup had.
        limit: Duration,
        /// The last failure, if an attempt has ended.
        cause: Option<Box<Self>>,
    },
    /// A request may have deleted the group, and the group that has its id now may be a new one.
    #[error(
        "DeleteGroups was not confirmed, and the group may have been recreated since; inspect it before you delete it again"
    )]
    DeletionUnconfirmed,
}

impl RequestError {
    pub(super) const NO_BROKER: Self =
        Self::rejected(ApiKey::Metadata, ErrorCode::BROKER_NOT_AVAILABLE);

    /// Whether another attempt may succeed without an operator's action.
    pub fn is_retriable(&self) -> bool {
        use ApiKey::{
            CreatePartitions, CreateTopics, DeleteRecords, DeleteTopics, IncrementalAlterConfigs,
        };
        match self {
            // For these requests, the code is the decision of the cluster's policy about the topic.
            Self::Rejected {
                api:
                    CreateTopics
                    | CreatePartitions
                    | DeleteRecords
                    | DeleteTopics
                    | IncrementalAlterConfigs,
                code: ErrorCode::POLICY_VIOLATION,
                ..
            } => false,
            // This is an error only while the topic is being deleted.
            Self::Rejected {
                api: CreateTopics,
                code: ErrorCode::TOPIC_ALREADY_EXISTS,
                ..
            } => true,
            Self::Rejected { code, .. } => {
                code.is_retried() || *code == ErrorCode::REBOOTSTRAP_REQUIRED
            }
            Self::Connection(source) => source.is_retriable(),
            Self::Partition { cause, .. } => cause.is_retriable(),
            Self::TimedOut | Self::EndUnknown { .. } => true,
            Self::TooLong { .. }
            | Self::Stopped
            | Self::TopicRecreated
            | Self::NegativeOffset
            | Self::DuplicatePartition
            | Self::DeletionUnconfirmed => false,
        }
    }

    /// The error code with which a broker has rejected the request.
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } | Self::Connection(WireError::Rejected { code, .. }) => {
                Some(*code)
            }
            Self::Partition { cause, .. }
            | Self::EndUnknown {
                cause: Some(cause), ..
            } => cause.code(),
            _ => None,
        }
    }

    /// A rejection without a message.
    #[doc(hidden)]
    pub const fn rejected(api: ApiKey, code: ErrorCode) -> Self {
        let reason = None;
        Self::Rejected { api, code, reason }
    }

    /// Attributes the error to a partition.
    #[doc(hidden)]
    #[must_use]
    pub fn in_partition(self, partition: i32) -> Self {
        let cause = Box::new(self);
        Self::Partition { partition, cause }
    }

    /// Reports the error as the reason why a partition's end is unknown.
    #[doc(hidden)]
    #[must_use]
    pub fn into_end_unknown(self, partition: i32, limit: Duration) -> Self {
        let cause = match self {
            Self::TimedOut => None,
            error => Some(Box::new(error)),
        };
        Self::EndUnknown {
            partition,
            limit,
            cause,
        }
    }

    /// Converts the error code and the message of a response.
    #[doc(hidden)]
    pub fn check(api: ApiKey, code: i16, message: Option<&StrBytes>) -> Result<(), Self> {
        let message = message.filter(|message| !message.is_empty());
        // A message must not forge lines in the application's log.
        let reason = message.map(|message| message.replace(char::is_control, " "));
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code => Err(Self::Rejected { api, code, reason }),
        }
    }

    /// Takes the result for the one topic or group that a request has named.
    #[doc(hidden)]
    pub fn only<T>(api: ApiKey, mut results: Vec<T>) -> Result<T, Self> {
        let omitted = Self::rejected(api, ErrorCode::UNKNOWN_SERVER_ERROR);
        results.pop().ok_or(omitted)
    }
}

fn last_failure(cause: Option<&RequestError>) -> String {
    let silence = "no response to Metadata or ListOffsets; check the brokers, and repeat the call";
    cause.map_or_else(|| silence.to_owned(), ToString::to_string)
}

fn detail(reason: Option<&str>) -> String {
    reason.map_or_else(String::new, |reason| {
        format!(": {}", reason.trim_end_matches('.'))
    })
}

const fn remedy(api: ApiKey, code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => match api {
            ApiKey::CreateTopics => "; grant the Create ACL on the topic or the cluster",
            ApiKey::CreatePartitions => "; grant the Alter ACL on the topic",
            ApiKey::DeleteTopics | ApiKey::DeleteRecords => "; grant the Delete ACL on the topic",
            ApiKey::DescribeConfigs => "; grant the DescribeConfigs ACL on the topic",
            ApiKey::IncrementalAlterConfigs => "; grant the AlterConfigs ACL on the topic",
            ApiKey::ConsumerGroupDescribe | ApiKey::ShareGroupDescribe => {
                "; grant the Describe ACL on the group's topics"
            }
            _ => "; grant the Describe ACL on the topic",
        },
        ErrorCode::NON_EMPTY_GROUP => {
            "; the group has members, so stop them and wait until their sessions have ended"
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED if matches!(api, ApiKey::DeleteGroups) => {
            "; grant the Delete ACL on the group"
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED => "; grant the Describe ACL on the group",
        ErrorCode::REQUEST_TIMED_OUT if matches!(api, ApiKey::DeleteRecords) => {
            "; a follower has yet to delete the records, so check the replicas"
        }
        ErrorCode::OFFSET_OUT_OF_RANGE => "; pass an offset up to the partition's high watermark",
        ErrorCode::OFFSET_NOT_AVAILABLE if matches!(api, ApiKey::DeleteRecords) => {
            "; the leader has yet to reach the partition's end, so check the replicas, and repeat the call"
        }
        ErrorCode::POLICY_VIOLATION if matches!(api, ApiKey::DeleteRecords) => {
            "; the topic's cleanup.policy must include delete"
        }
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if matches!(api, ApiKey::DeleteRecords) => {
            "; check the topic's number of partitions"
        }
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "; create the topic, or check its name",
        ErrorCode::GROUP_ID_NOT_FOUND => "; no classic, consumer or share group has this id",
        ErrorCode::TOPIC_DELETION_DISABLED => "; set delete.topic.enable=true on the brokers",
        ErrorCode::THROTTLING_QUOTA_EXCEEDED => {
            "; raise default.api.timeout.ms, or the quota controller_mutation_rate"
        }
        ErrorCode::TOPIC_ALREADY_EXISTS => {
            "; wait for its deletion, which needs all of its replicas online"
        }
        _ => "",
    }
}
