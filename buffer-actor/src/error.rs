//! Errors that belong to one partition and that the application sees.

use kafka_types::{ErrorCode, TopicPartition};

use crate::model::EpochEnd;

/// An error that affects one partition only.
///
/// Unless the variant says otherwise, the position is unchanged and the error repeats with backoff
/// until the cause is resolved or the application seeks.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum PartitionError {
    /// The offset is not in the log and `auto.offset.reset` is `none`. The error repeats until the
    /// application seeks.
    #[error(
        "{partition}: offset {offset} is out of range (OFFSET_OUT_OF_RANGE) and auto.offset.reset is none; seek to an offset that exists"
    )]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The position that the broker rejected.
        offset: i64,
    },
    /// The leader's log diverges before the position, and `auto.offset.reset` is `none`: consumed
    /// records were lost in an unclean leader election (KIP-320; Java's `LogTruncationException`).
    /// The error repeats until the application seeks.
    #[error("{partition}: the log was truncated below the position, offset {offset}: {}", truncation(*leader_epoch, *end))]
    LogTruncated {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position, which lies beyond the point where the logs diverge.
        offset: i64,
        /// The leader epoch of the last record before the position, if known.
        leader_epoch: Option<i32>,
        /// The offset and epoch at which the leader's log diverges; `None` if the leader does not
        /// know the leader epoch of the consumed records.
        end: Option<EpochEnd>,
    },
    /// There is no position and `auto.offset.reset` is `none`. The error repeats until the
    /// application seeks.
    #[error(
        "{partition}: no position and auto.offset.reset is none; seek to an offset, or set a reset policy"
    )]
    NoOffsetForPartition {
        /// The partition.
        partition: TopicPartition,
    },
    /// The client lacks the Describe or Read ACL on the topic. The consumer keeps retrying until an
    /// operator grants it.
    #[error(
        "{partition}: not authorized to read the topic (TOPIC_AUTHORIZATION_FAILED); grant the Read ACL on the topic"
    )]
    TopicAuthorizationFailed {
        /// The partition.
        partition: TopicPartition,
    },
    /// The broker found corrupt data in its log for the partition (CORRUPT_MESSAGE). The error
    /// repeats until the application seeks past the batch, or the log is repaired.
    #[error(
        "{partition}: Fetch at offset {offset} failed: CORRUPT_MESSAGE (2); seek past the batch, or repair the log"
    )]
    CorruptMessage {
        /// The partition.
        partition: TopicPartition,
        /// The fetch offset.
        offset: i64,
    },
    /// A record batch is larger than the Fetch request's byte limit, and the broker keeps returning
    /// only a part of it. The error repeats until the application seeks. Raise
    /// `max.partition.fetch.bytes` and `fetch.max.bytes`.
    #[error(
        "{partition}: the batch at offset {offset} has {needed} bytes, the broker sends at most {allowed}; raise max.partition.fetch.bytes and fetch.max.bytes"
    )]
    RecordTooLarge {
        /// The partition.
        partition: TopicPartition,
        /// The offset from which the consumer is fetching.
        offset: i64,
        /// The size in bytes of the record batch that does not fit.
        needed: u64,
        /// The byte limit of the Fetch request, which the batch exceeds.
        allowed: u64,
    },
    /// Several consecutive Fetch responses contained bytes for the partition, but no complete batch
    /// at or after the position. The error repeats until the application seeks past the batch, or
    /// the log is repaired.
    #[error(
        "{partition}: Fetch at offset {offset} keeps returning no complete batch at or after that offset; seek to another offset, or repair the log"
    )]
    NoProgress {
        /// The partition.
        partition: TopicPartition,
        /// The offset from which the consumer is fetching.
        offset: i64,
    },
    /// The brokers do not know the topic, or the topic has no partition with this index. The
    /// consumer keeps retrying, but the error needs an operator.
    #[error(
        "{partition}: no such topic or partition (UNKNOWN_TOPIC_OR_PARTITION); create it, or check its name (the consumer keeps retrying)"
    )]
    UnknownPartition {
        /// The partition.
        partition: TopicPartition,
    },
    /// The topic name is invalid. The error repeats until the application assigns a valid name.
    #[error("{partition}: invalid topic name (INVALID_TOPIC_EXCEPTION)")]
    InvalidTopic {
        /// The partition.
        partition: TopicPartition,
    },
    /// The broker returned an error for the request that looks up the partition's position, such as
    /// ListOffsets or OffsetFetch. The broker or its message format may be too old. The consumer
    /// keeps retrying; seek to an offset to continue.
    #[error(
        "{partition}: the position lookup failed: {}; seek to an offset", ErrorCode(*error_code)
    )]
    LookupRefused {
        /// The partition.
        partition: TopicPartition,
        /// The broker's code.
        error_code: i16,
    },
    /// Fetch returned an unexpected error code. The consumer keeps retrying. The broker's log may
    /// have the cause.
    #[error("{partition}: Fetch at offset {offset} failed: {}", ErrorCode(*error_code))]
    UnexpectedError {
        /// The partition.
        partition: TopicPartition,
        /// The fetch offset.
        offset: i64,
        /// The broker's error code.
        error_code: i16,
    },
    /// The cluster metadata has listed no leader for the partition during most of
    /// `default.api.timeout.ms`. The consumer keeps retrying.
    #[error("{partition}: Metadata names no leader: {cause}; check the partition's replicas")]
    LeaderUnavailable {
        /// The partition.
        partition: TopicPartition,
        /// The last error code.
        error_code: i16,
        /// The last error code as text, with its Kafka name.
        cause: String,
    },
    /// Fetch requests for the partition have failed with retriable errors during most of
    /// `default.api.timeout.ms`. The consumer keeps retrying.
    #[error("{partition}: Fetch keeps failing: {cause}; check the partition's leader")]
    FetchFailed {
        /// The partition.
        partition: TopicPartition,
        /// The last error code.
        error_code: i16,
        /// The last error code as text, with its Kafka name.
        cause: String,
    },
    /// Looking up the position (ListOffsets) or validating it (OffsetForLeaderEpoch) has failed for
    /// most of `default.api.timeout.ms`. The consumer keeps retrying.
    #[error("{partition}: {cause}; check the partition's leader, or seek to an offset")]
    LookupFailed {
        /// The partition.
        partition: TopicPartition,
        /// The last error code.
        error_code: i16,
        /// A text that names the failed request and its last error code.
        cause: String,
    },
}

impl PartitionError {
    /// The affected partition.
    pub const fn partition(&self) -> &TopicPartition {
        match self {
            Self::OffsetOutOfRange { partition, .. }
            | Self::LogTruncated { partition, .. }
            | Self::NoOffsetForPartition { partition }
            | Self::TopicAuthorizationFailed { partition }
            | Self::CorruptMessage { partition, .. }
            | Self::RecordTooLarge { partition, .. }
            | Self::NoProgress { partition, .. }
            | Self::UnknownPartition { partition }
            | Self::InvalidTopic { partition }
            | Self::LeaderUnavailable { partition, .. }
            | Self::FetchFailed { partition, .. }
            | Self::LookupFailed { partition, .. }
            | Self::LookupRefused { partition, .. }
            | Self::UnexpectedError { partition, .. } => partition,
        }
    }
}

fn truncation(leader_epoch: Option<i32>, end: Option<EpochEnd>) -> String {
    let read = leader_epoch.map_or_else(String::new, |epoch| format!(" of leader epoch {epoch}"));
    match end {
        Some(EpochEnd {
            leader_epoch,
            offset,
        }) => format!(
            "the consumed records{read} diverge from the leader's log at offset {offset} (epoch {leader_epoch}); seek to \
             offset {offset} to read the records that replaced them"
        ),
        None => format!(
            "the leader has no divergence offset for the consumed records{read}; seek to an offset, the beginning or the end"
        ),
    }
}
