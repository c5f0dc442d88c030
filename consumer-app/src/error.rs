//! The [`Error`] of a client's calls, and the causes within it.
//!
//! [`GroupError`] is the cause of a group's failures. The modules [`processor`](crate::processor),
//! [`producer`](crate::producer), [`share`](crate::share) and [`config`](crate::config) have their
//! own errors.
//!
//! # Decoding errors
//!
//! An error in one key or value leaves the partition readable. A corrupt batch stops its partition
//! until you seek.
//!
//! | error | concerns | comes from | what to do |
//! |---|---|---|---|
//! | [`NotDecodable`](crate::NotDecodable) | one key or value | a record's [`decode`](crate::Record::decode), [`value_str`](crate::Record::value_str) and similar methods | Skip the record, or keep its bytes. A processor does not retry it |
//! | [`FieldError`] | one key, value or header | the same methods of an [`OwnedRecord`](crate::OwnedRecord) or a [header](crate::RecordHeader), which have no partition | The same |
//! | `schema::DecodeError` | one key or value | a `SchemaRegistry`, with the feature `schema-registry` | Retry the record if `is_retriable()`. A processor's handler can return the error with `?` |
//! | [`BatchError`] | a batch | a poll or `recv`, within [`Error::CorruptBatch`] | To skip the batch, seek to [`step_over`](BatchError::step_over) |
//! | [`DecodeFailed`] | a batch | [`PartitionBatches::decode`](crate::PartitionBatches::decode) | Process the valid records that it holds. Polls then report the batch until you seek |

mod debug;
mod decode_failed;
#[cfg(feature = "json")]
mod not_encodable;
pub(crate) mod operation;
pub(crate) mod unconfirmed;

use std::sync::Arc;

use buffer_actor::PartitionEof;
pub use buffer_actor::messages::NoPosition;
pub use buffer_actor::{EpochEnd, PartitionError};
use coordinator_actor::GroupError;
use coordinator_actor::assign::AssignError;
use kafka_types::{ErrorCode, Recovery, TopicPartition};
pub use kafka_wire::WireError;
/// A corrupt batch; one of the [decoding errors](crate::error#decoding-errors).
///
pub use record_batch::BatchError;
/// One of the [decoding errors](crate::error#decoding-errors).
///
pub use record_batch::FieldError;
use share_actor::ShareError;

pub use self::decode_failed::DecodeFailed;
#[cfg(feature = "json")]
pub use self::not_encodable::NotEncodable;
use self::operation::Operation;
use self::unconfirmed::Unconfirmed;
use crate::config::{ConfigError, ConfigErrors};

/// An error returned by the consumer.
///
/// Its `Debug` form begins with its message, so `main` can return it.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
    /// No broker was reachable for `default.api.timeout.ms`, or the failure needs an operator, such
    /// as an address that is not a Kafka broker. The consumer keeps retrying.
    #[error("no broker is available: {source}{}", advice(source))]
    Unreachable {
        /// The last failure.
        source: WireError,
    },
    /// One broker cannot be used: it has no API version in common with this client, its responses
    /// are malformed, or requests to it have failed for most of `default.api.timeout.ms`. Only the
    /// partitions that it leads are affected. The consumer keeps retrying, and repeats the error
    /// while the failure lasts.
    #[error("a broker is unavailable, so the partitions it leads cannot be read: {source}")]
    #[doc(alias("BrokerNotAvailable", "UnsupportedVersionException"))]
    BrokerUnusable {
        /// The last failure.
        source: WireError,
    },
    /// One partition cannot be read; the others are unaffected. See [`PartitionError`] for when the
    /// error repeats.
    #[error("{0}")]
    Partition(PartitionError),
    /// No failure: with `enable.partition.eof=true`, [`recv`](crate::Consumer::recv) has returned
    /// all records of a partition. A poll reports this in
    /// [`Records::partition_eofs`](crate::Records::partition_eofs) instead.
    #[error("{}: reached the end of the partition at offset {} (enable.partition.eof)", .0.partition, .0.offset)]
    #[doc(alias = "PartitionEOF")]
    PartitionEof(PartitionEof),
    /// A record batch cannot be decoded. The position stays before it, and the error repeats until
    /// the application seeks. Other partitions are unaffected.
    #[error("{partition}: cannot read the batch at offset {position}: {source}")]
    CorruptBatch {
        /// The partition.
        partition: TopicPartition,
        /// The position: the next offset to deliver.
        position: i64,
        /// Which offsets cannot be read, why, and where to seek to.
        source: BatchError,
    },
    /// No records arrived for 5 s while records held by the application fill `buffer.memory`.
    /// Fetching continues, one small request at a time, and the error repeats every 5 s until
    /// records arrive or enough are dropped. A record holds its batch or, if uncompressed, the
    /// whole response: copy long-lived records with [`to_owned`](crate::Record::to_owned).
    #[error(
        "the application holds {kept} bytes of delivered records, mostly from {}, and buffer.memory is {limit}; drop the \
         records, copy them with to_owned, or raise buffer.memory",
        of(partition)
    )]
    MemoryHeld {
        /// The assigned partition with the most bytes held; `None` if they belong to partitions
        /// that are no longer assigned.
        partition: Option<TopicPartition>,
        /// Bytes held.
        kept: u64,
        /// `buffer.memory`.
        limit: u64,
    },
    /// The partition is not assigned to this consumer, or its position was not found in time.
    #[error(transparent)]
    NoPosition(#[from] NoPosition),
    /// A negative offset.
    #[error("{partition}: cannot seek to offset {offset}; offsets begin at 0")]
    NegativeOffset {
        /// The partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
    },
    /// An offset was stored while `enable.auto.offset.store` is on, so that commits would ignore
    /// it.
    #[error("store_offset requires enable.auto.offset.store=false")]
    AutoOffsetStore,
    /// The offset to store or commit is beyond the position, for example because a seek has moved
    /// the position back. A record that a truncation has removed from the log stays beyond it.
    #[error(
        "{partition}: cannot store or commit offset {offset}, which is beyond the position; after a seek, discard the records of earlier polls"
    )]
    #[non_exhaustive]
    OffsetBeyondPosition {
        /// The partition.
        partition: TopicPartition,
        /// The rejected offset: the next one to read.
        offset: i64,
    },
    /// A negative timestamp.
    #[error(
        "{partition}: invalid timestamp {timestamp}; expected non-negative milliseconds since 1970"
    )]
    NegativeTimestamp {
        /// The partition.
        partition: TopicPartition,
        /// The requested timestamp, in milliseconds.
        timestamp: i64,
    },
    /// A broker did not return its groups or their offsets, despite retries. The consumer's state
    /// is unchanged.
    #[error("cannot list the consumer groups: {reason}")]
    #[non_exhaustive]
    GroupsUnknown {
        /// The last failure.
        reason: String,
        /// Whether a later call may succeed.
        is_retriable: bool,
    },
    /// An offset lookup (ListOffsets) failed. The consumer's state is unchanged.
    ///
    /// A lookup retries a missing topic for four seconds, because the topic may be new.
    #[error("{}: ListOffsets failed: {error}{}", abridged(partitions, 3), offsets_advice(*error))]
    #[doc(alias("ListOffsets", "OffsetLookupFailed"))]
    OffsetsUnknown {
        /// The partitions that are missing.
        partitions: Vec<TopicPartition>,
        /// The last error code; `REQUEST_TIMED_OUT` if no broker responded within
        /// `default.api.timeout.ms`.
        error: ErrorCode,
    },
    /// The topic is missing from the cluster metadata. If a poll returns this error, the consumer
    /// keeps retrying.
    #[error("topic {topic}: {error}; create it, or check its name and ACLs")]
    UnknownTopic {
        /// The topic.
        topic: Arc<str>,
        /// The broker's error code.
        error: ErrorCode,
    },
    /// A topic name is blank.
    #[error("the topic name is blank")]
    BlankTopic,
    /// A call has a name that no topic can have, such as a regular expression. The call has had no
    /// effect.
    #[error(
        "{topic:?} is an invalid topic name (INVALID_TOPIC_EXCEPTION); use 1 to 249 of the characters a-z, A-Z, 0-9, '.', '_' \
         and '-', or, to subscribe with a regular expression, call Consumer::subscribe_pattern"
    )]
    #[non_exhaustive]
    InvalidTopicName {
        /// The name, shortened to 250 bytes.
        topic: Arc<str>,
    },
    /// The configured assignors are incompatible.
    #[error(transparent)]
    Assignors(#[from] AssignError),
    /// A group operation failed: joining, committing or fetching committed offsets.
    #[error(transparent)]
    Group(#[from] Box<GroupError>),
    /// An operation of a [share consumer](crate::share) failed.
    ///
    /// The consumer remains usable, and keeps retrying. `Unsupported` and a missing ACL need an
    /// operator. `Rejected` can also mean that the group is full, or that `group.id` belongs to a
    /// consumer group.
    #[error(transparent)]
    Share(#[from] ShareError),
    /// A share consumer's acknowledgement failed. The consumer remains usable.
    #[error(transparent)]
    Unconfirmed(#[from] Unconfirmed),
    /// A subscription was combined with manual assignment.
    #[error("subscribe and manual assignment are mutually exclusive; call unsubscribe first")]
    #[doc(alias("IllegalStateException", "SubscriptionConflict"))]
    MixedUse,
    /// `poll` was called without a subscription or an assignment. Call `subscribe` or `assign`.
    /// Each poll returns this error after a backoff of up to 1 s, so that a loop that only logs
    /// errors does not spin.
    #[error("nothing is assigned; call subscribe or assign first")]
    NothingAssigned,
    /// The consumer was closed.
    #[error("the consumer is closed")]
    Closed,
    /// An actor of the consumer panicked; the log has its name and state. The consumer leaves its
    /// group as if it were closed.
    ///
    /// It also reports that the actors' arbiter or `LocalSet` has stopped. The consumer can then
    /// neither commit nor leave. In both cases, build a new consumer.
    #[error(
        "the consumer's arbiter stopped before close, or a consumer actor panicked (see the log); close the consumer and create a new one"
    )]
    Failed,
    /// The actors could not be started: their thread, arbiter or `LocalSet` is unavailable.
    #[error("cannot start the consumer: {0}")]
    Start(String),
    /// The producer was closed, or its actor has stopped.
    #[error("the producer is closed")]
    ProducerClosed,
    /// [`create_topic`](crate::Producer::create_topic) has failed.
    #[error("cannot create the topic {topic}: {source}")]
    #[non_exhaustive]
    TopicNotCreated {
        /// The topic.
        topic: Arc<str>,
        /// The cause.
        source: Box<producer_actor::CreateError>,
    },
    /// Another call of an [`Admin`](crate::admin::Admin) has failed.
    #[error("cannot {operation}: {source}")]
    #[non_exhaustive]
    Admin {
        /// The call, with its topic or group.
        operation: Operation,
        /// The cause.
        source: Box<metadata_actor::admin::RequestError>,
    },
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        let mut errors = ConfigErrors::new();
        errors.extend([error]);
        Self::Config(errors)
    }
}

impl From<PartitionError> for Error {
    fn from(error: PartitionError) -> Self {
        Self::Partition(error)
    }
}

impl From<GroupError> for Error {
    fn from(error: GroupError) -> Self {
        Self::Group(Box::new(error))
    }
}

fn of(partition: &Option<TopicPartition>) -> String {
    match partition {
        Some(partition) => partition.to_string(),
        None => "partitions that are no longer assigned".to_owned(),
    }
}

/// The remedy to append to an error message that has none.
fn advice(failure: &WireError) -> &'static str {
    match failure {
        // The message of a non-retriable failure or of a failed login includes its remedy.
        _ if !failure.is_retriable() || failure.is_failed_login() => "",
        WireError::Connect { .. } | WireError::Closed { .. } | WireError::Lost { .. } => {
            "; check bootstrap.servers and that the brokers are running"
        }
        _ => "",
    }
}

/// The first `shown` items, and the number of the others.
pub(crate) fn abridged(items: &[impl ToString], shown: usize) -> String {
    let first = items.iter().take(shown).map(ToString::to_string);
    let mut names = first.collect::<Vec<_>>().join(", ");
    if let Some(more) = items.len().checked_sub(shown).filter(|more| *more > 0) {
        names.push_str(&format!(" and {more} more"));
    }
    names
}

const fn offsets_advice(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::UNSUPPORTED_VERSION => "; the brokers are too old for this lookup",
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => "; check the topic name and its partition count",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "; grant the Describe ACL on the topic",
        _ => "",
    }
}

impl Error {
    /// Whether the error persists until someone intervenes, for example by correcting a password,
    /// granting an ACL, seeking past a corrupt batch or fixing the calling code. A service should
    /// stop or alert on these errors, and log and retry the others.
    ///
    /// This is the rule that the [processor](crate::processor) applies to a poll. It is stricter
    /// than [`is_retriable`](Self::is_retriable) about credentials and ACLs. It is false for
    /// [`GroupError::CommitFailed`]: that commit cannot be retried, but the consumer rejoins its
    /// group by itself. It is also false for [`GroupError::ClosedWithoutCommit`], after which the
    /// partitions' next owner repeats the records.
    ///
    /// ```
    /// # async fn example(consumer: &mut consumer_app::Consumer) -> consumer_app::Result<()> {
    /// match consumer.poll(std::time::Duration::from_secs(1)).await {
    ///     Ok(records) => println!("{} records", records.len()),
    ///     Err(error) if error.needs_operator() => return Err(error),
    ///     Err(error) => eprintln!("retrying: {error}"),
    /// }
    /// # Ok(()) }
    /// ```
    pub fn needs_operator(&self) -> bool {
        match self {
            // The consumer returns an ambiguous error only after it has lasted.
            Self::Unreachable { source }
            | Self::BrokerUnusable { source }
            | Self::Share(ShareError::Coordinator(source) | ShareError::Session(source)) => {
                !source.is_retriable() || source.is_ambiguous()
            }
            Self::Partition(
                PartitionError::TopicAuthorizationFailed { .. }
                | PartitionError::CorruptMessage { .. }
                | PartitionError::RecordTooLarge { .. }
                | PartitionError::NoProgress { .. },
            ) => true,
            Self::Partition(PartitionError::LookupRefused { error_code, .. }) => {
                !ErrorCode(*error_code).is_retriable()
            }
            Self::Group(error) => match **error {
                GroupError::CommitFailed { .. } | GroupError::ClosedWithoutCommit { .. } => false,
                _ => !error.is_retriable(),
            },
            _ => !self.is_retriable(),
        }
    }

    /// Whether the same call may succeed later. That includes failures that end only when an
    /// operator corrects a password or an ACL; [`needs_operator`](Self::needs_operator) identifies
    /// those.
    ///
    /// It is true for every [`Unreachable`](Self::Unreachable), for a partition whose topic or ACL
    /// is missing, and for the partition errors `RecordTooLarge`, `CorruptMessage` and
    /// `NoProgress`. Among the [`GroupError`]s it is true for `TimedOut`,
    /// `RebalanceInProgress`, `PartitionsRevoked`, `Refused` for a full group, and `OffsetRefused`
    /// and `OffsetsUnreadable` with a retriable error code, because the group's state may change by
    /// the next call.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::MemoryHeld { .. }
            | Self::PartitionEof(_)
            | Self::Unconfirmed(_) => true,
            Self::Partition(error) => !matches!(
                error,
                PartitionError::NoOffsetForPartition { .. }
                    | PartitionError::OffsetOutOfRange { .. }
                    | PartitionError::LogTruncated { .. }
                    | PartitionError::InvalidTopic { .. }
            ),
            Self::UnknownTopic { error, .. } | Self::OffsetsUnknown { error, .. } => {
                error.recovery() == Recovery::Transient
            }
            Self::GroupsUnknown { is_retriable, .. } => *is_retriable,
            Self::BrokerUnusable { source } => source.is_retriable(),
            Self::Group(error) => error.is_retriable(),
            Self::Share(error) => error.is_retriable(),
            Self::NoPosition(error) => matches!(error, NoPosition::TimedOut(_)),
            Self::Config(_)
            | Self::CorruptBatch { .. }
            | Self::NegativeOffset { .. }
            | Self::NegativeTimestamp { .. }
            | Self::AutoOffsetStore
            | Self::OffsetBeyondPosition { .. }
            | Self::BlankTopic
            | Self::InvalidTopicName { .. }
            | Self::Assignors(_)
            | Self::MixedUse
            | Self::NothingAssigned
            | Self::Closed
            | Self::Failed
            | Self::ProducerClosed
            | Self::Start(_) => false,
            Self::TopicNotCreated { source, .. } | Self::Admin { source, .. } => {
                source.is_retriable()
            }
        }
    }

    /// The affected partition, if any.
    pub const fn partition(&self) -> Option<&TopicPartition> {
        match self {
            Self::Partition(error) => Some(error.partition()),
            Self::CorruptBatch { partition, .. }
            | Self::Share(
                ShareError::Partition { partition, .. }
                | ShareError::CorruptBatch { partition, .. },
            )
            | Self::PartitionEof(PartitionEof { partition, .. })
            | Self::Unconfirmed(Unconfirmed { partition, .. })
            | Self::OffsetBeyondPosition { partition, .. }
            | Self::NegativeOffset { partition, .. }
            | Self::NegativeTimestamp { partition, .. } => Some(partition),
            Self::MemoryHeld { partition, .. } => partition.as_ref(),
            _ => None,
        }
    }
}

/// The result of a consumer call.
pub type Result<T> = std::result::Result<T, Error>;
