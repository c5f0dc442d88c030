//! Why a send failed.

use std::sync::Arc;
use std::time::Duration;

use kafka_types::{ErrorCode, Recovery};
use kafka_wire::WireError;

/// A record was not acknowledged. It may still have been written, if a response was lost.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ProduceError {
    /// The topic did not appear before the deadline.
    #[error(
        "Produce to {topic} failed: {}; create the topic",
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    )]
    #[non_exhaustive]
    UnknownTopic {
        /// The destination.
        topic: Arc<str>,
    },
    /// An ACL is missing.
    #[error(
        "Produce to {topic} failed: {}; grant Write on the topic",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
    )]
    #[non_exhaustive]
    Unauthorized {
        /// The destination.
        topic: Arc<str>,
    },
    /// The record is too large even in a batch of its own.
    #[error(
        "Produce to {topic} failed: {code}; the record and its headers must fit the topic's max.message.bytes and \
         segment.bytes, and may not exceed 100 MB"
    )]
    #[non_exhaustive]
    TooLarge {
        /// The destination.
        topic: Arc<str>,
        /// `MESSAGE_TOO_LARGE` or `RECORD_LIST_TOO_LARGE`.
        code: ErrorCode,
    },
    /// Any other error code in a Produce or Metadata response.
    #[error("Produce to {topic} failed: {code}{}", suffix(": ", reason.as_ref()))]
    #[non_exhaustive]
    Rejected {
        /// The destination.
        topic: Arc<str>,
        /// The broker's error code.
        code: ErrorCode,
        /// The broker's error message (KIP-467).
        reason: Option<Arc<str>>,
    },
    /// There was no usable response.
    #[error("Produce to {topic} failed: {source}")]
    #[non_exhaustive]
    Connection {
        /// The destination.
        topic: Arc<str>,
        /// The cause.
        source: WireError,
    },
    /// Retries did not succeed before the deadline.
    #[error(
        "Produce to {topic} was not acknowledged within {} ms (default.api.timeout.ms, at least request.timeout.ms){}",
        after.as_millis(),
        suffix("; last error: ", last.as_ref())
    )]
    #[non_exhaustive]
    TimedOut {
        /// The destination.
        topic: Arc<str>,
        /// The timeout.
        after: Duration,
        /// The error of the last completed attempt.
        last: Option<Box<Self>>,
    },
    /// The producer has stopped.
    #[error("Produce failed: the producer has stopped")]
    Closed,
    /// The record names a partition that the topic does not have.
    #[error(
        "Produce to {topic} failed: the topic has no partition {partition}; choose one that exists, or add partitions"
    )]
    #[non_exhaustive]
    UnknownPartition {
        /// The destination.
        topic: Arc<str>,
        /// The record's partition.
        partition: i32,
    },
    /// The broker keeps closing the connection at requests that are larger than any it has
    /// accepted.
    #[error(
        "Produce to {topic} failed: {source}, repeatedly at a request of {bytes} bytes; set max.request.size below the broker's limit"
    )]
    #[non_exhaustive]
    RequestTooLarge {
        /// The destination.
        topic: Arc<str>,
        /// The size of the request's batches.
        bytes: usize,
        /// The latest failure.
        source: WireError,
    },
}

/// The first failure among several messages.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{error}")]
#[non_exhaustive]
pub struct SendFailure {
    /// The position of the failed message in its list.
    pub index: usize,
    /// The cause.
    pub error: ProduceError,
}

impl SendFailure {
    /// The failure of the message at `index`.
    pub const fn new(index: usize, error: ProduceError) -> Self {
        Self { index, error }
    }
}

/// A failure that the producer is retrying.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RetriedError {
    /// Records could not be written.
    #[error(transparent)]
    Produce(ProduceError),
    /// A request to the transaction coordinator or the group coordinator failed.
    #[error(transparent)]
    Coordinator(WireError),
    /// A broker accepts no Produce request for this time (KIP-219).
    #[error(
        "a broker throttles Produce for {} ms; raise the producer_byte_rate or request_percentage quota",
        .0.as_millis()
    )]
    Throttled(Duration),
}

/// The separator and the detail for the end of a message; empty if there is no detail.
pub(crate) fn suffix(separator: &str, detail: Option<impl std::fmt::Display>) -> String {
    detail.map_or_else(String::new, |detail| format!("{separator}{detail}"))
}

impl ProduceError {
    /// Whether sending the record again may succeed without an operator's action.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::TimedOut { .. } | Self::RequestTooLarge { .. } => true,
            Self::Rejected { code, .. } => code.recovery() == Recovery::Transient,
            Self::Connection { source, .. } => source.is_retriable(),
            Self::UnknownTopic { .. }
            | Self::UnknownPartition { .. }
            | Self::Unauthorized { .. }
            | Self::TooLarge { .. }
            | Self::Closed => false,
        }
    }

    /// The error for a broker's code. Only a code without a variant of its own keeps its `reason`.
    pub(crate) fn from_code(topic: &Arc<str>, code: ErrorCode, reason: Option<&str>) -> Self {
        let topic = Arc::clone(topic);
        match code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Self::UnknownTopic { topic },
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => Self::Unauthorized { topic },
            ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => {
                Self::TooLarge { topic, code }
            }
            _ => Self::Rejected {
                topic,
                code,
                reason: reason.map(Arc::from),
            },
        }
    }

    pub(crate) fn from_wire(topic: &Arc<str>, source: &WireError) -> Self {
        Self::Connection {
            topic: Arc::clone(topic),
            source: source.clone(),
        }
    }

    /// The error code of the broker's response, or the one that it would return.
    #[doc(hidden)]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::UnknownTopic { .. } | Self::UnknownPartition { .. } => {
                Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
            }
            Self::Unauthorized { .. } => Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
            Self::TooLarge { code, .. } | Self::Rejected { code, .. } => Some(*code),
            Self::TimedOut {
                last: Some(last), ..
            } => last.code(),
            _ => None,
        }
    }

    /// Whether the producer sends the records again.
    pub(crate) fn is_transient(&self) -> bool {
        self.is_retriable() || self.is_ambiguous()
    }

    /// Whether the error becomes final if it lasts for the delivery timeout. A new topic takes time
    /// to reach every broker.
    pub(crate) fn is_ambiguous(&self) -> bool {
        matches!(self, Self::UnknownTopic { .. })
            || self.rejection().is_some_and(ErrorCode::is_ambiguous)
    }

    /// Whether brokers report this while they create a topic and elect its leaders.
    pub(crate) const fn occurs_for_new_topics(&self) -> bool {
        let lacks_leader = matches!(
            self.rejection(),
            Some(ErrorCode::LEADER_NOT_AVAILABLE | ErrorCode::NOT_LEADER_OR_FOLLOWER)
        );
        lacks_leader || matches!(self, Self::UnknownTopic { .. })
    }

    /// The topic, if it takes no record at all: it is missing, an ACL denies it, or it is one that
    /// clients may not write or create.
    pub const fn unwritable_topic(&self) -> Option<&Arc<str>> {
        match self {
            Self::UnknownTopic { topic }
            | Self::Unauthorized { topic }
            | Self::Rejected {
                topic,
                code: ErrorCode::INVALID_TOPIC_EXCEPTION,
                ..
            } => Some(topic),
            _ => None,
        }
    }

    /// Whether a broker reports this only before it appends a batch. Even NOT_LEADER_OR_FOLLOWER
    /// can follow a write (KAFKA-13574).
    pub(crate) const fn precedes_append(&self) -> bool {
        self.is_caused_by_record()
            || self.unwritable_topic().is_some()
            || matches!(
                self,
                Self::Connection {
                    source: WireError::UnsupportedVersion { .. },
                    ..
                }
            )
            || matches!(
                self.rejection(),
                Some(
                    ErrorCode::NOT_ENOUGH_REPLICAS
                        | ErrorCode::CORRUPT_MESSAGE
                        | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                        | ErrorCode::UNKNOWN_PRODUCER_ID
                        | ErrorCode::INVALID_PRODUCER_EPOCH
                        | ErrorCode::CONCURRENT_TRANSACTIONS
                        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                        | ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT
                        | ErrorCode::UNSUPPORTED_COMPRESSION_TYPE
                )
            )
    }

    /// The code of a [`Rejected`](Self::Rejected) error.
    pub(crate) const fn rejection(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the record is the cause, so that other records can still be written: it is too
    /// large, has an invalid timestamp, lacks the key that a compacted topic requires, or names a
    /// missing partition.
    pub const fn is_caused_by_record(&self) -> bool {
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::UnknownPartition { .. }
                | Self::Rejected {
                    code: ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP,
                    ..
                }
        )
    }
}
