//! The contents of a transaction, and the ways in which it fails.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;
use uuid::Uuid;

use crate::error::suffix;
use crate::{Message, PackedMessages, ProduceError, RetriedError, SendFailure, Unavailable};

/// Records and input offsets that commit together. See
/// [`Producer::transact`](crate::Producer::transact).
pub struct Transaction {
    pub(crate) messages: Vec<Message>,
    /// A processor's outputs, which are written after `messages`.
    pub(crate) packed: Vec<PackedMessages>,
    pub(crate) member: Member,
    pub(crate) offsets: BTreeMap<TopicPartition, InputOffset>,
}

impl Transaction {
    /// A transaction that writes `messages`, in this order within each partition, and commits
    /// `offsets` as `member`. Either collection may be empty.
    pub const fn new(
        messages: Vec<Message>,
        member: Member,
        offsets: BTreeMap<TopicPartition, InputOffset>,
    ) -> Self {
        Self {
            messages,
            packed: Vec::new(),
            member,
            offsets,
        }
    }

    /// Adds a processor's outputs.
    #[doc(hidden)]
    #[must_use]
    pub fn with_packed(self, packed: Vec<PackedMessages>) -> Self {
        Self { packed, ..self }
    }

    pub(crate) fn records(&self) -> usize {
        self.messages.len() + self.packed.iter().map(PackedMessages::count).sum::<usize>()
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transaction")
            .field("messages", &self.records())
            .field("member", &self.member)
            .field("offsets", &self.offsets)
            .finish()
    }
}

/// The group member that read a transaction's inputs. The group coordinator rejects the offsets of
/// a former member (KIP-447).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// `group.id`.
    pub group_id: Arc<str>,
    /// The generation, or the member epoch in the consumer protocol.
    pub generation: i32,
    /// The member id.
    pub member_id: Arc<str>,
    /// `group.instance.id`.
    pub instance_id: Option<Arc<str>>,
}

impl Member {
    /// A member's identity. With a negative generation or an empty member id, a transaction fails
    /// with [`AbortCause::Membership`].
    pub const fn new(
        group_id: Arc<str>,
        generation: i32,
        member_id: Arc<str>,
        instance_id: Option<Arc<str>>,
    ) -> Self {
        Self {
            group_id,
            generation,
            member_id,
            instance_id,
        }
    }
}

/// The offset to commit for one input partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct InputOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the record before it.
    pub leader_epoch: Option<i32>,
    /// The commit metadata.
    pub metadata: String,
    /// The id of the topic that the records were read from, if it is known.
    pub topic_id: Option<Uuid>,
}

impl InputOffset {
    /// An offset with its leader epoch and commit metadata.
    pub const fn new(offset: i64, leader_epoch: Option<i32>, metadata: String) -> Self {
        Self {
            offset,
            leader_epoch,
            metadata,
            topic_id: None,
        }
    }

    /// Binds the offset to a topic id. If that topic has been deleted, the transaction fails with
    /// [`AbortCause::Offsets`], even if another topic has its name by then. That needs
    /// TxnOffsetCommit v6 (KIP-1319) and `transaction.version` 2; otherwise the id has no effect.
    #[must_use]
    pub const fn with_topic_id(mut self, topic_id: Option<Uuid>) -> Self {
        self.topic_id = topic_id;
        self
    }
}

/// A transaction is not known to have committed.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The transaction did not commit, and never will. The producer can begin the next one.
    #[error("the transaction was aborted: {0}")]
    Aborted(AbortCause),
    /// EndTxn was sent, and its result is missing. The producer can begin the next transaction.
    ///
    /// This one commits or is aborted as a whole, unless a restarted broker commits [only a
    /// part](FatalError::PartlyCommitted). If it changes a group's offsets, an OffsetFetch with
    /// `require_stable` shows the outcome.
    #[error(
        "EndTxn did not report whether the transaction committed; if it had input offsets, the group's committed offsets show the outcome, \
         and otherwise only a read_committed consumer of its records does"
    )]
    Unknown,
    /// Transactions cannot succeed without an operator's action. The last one may have committed,
    /// if EndTxn was sent.
    #[error(transparent)]
    Fatal(FatalError),
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for TransactionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl TransactionError {
    /// For a transaction that its coordinator [has aborted](crate::Verdict::Aborted), and whose
    /// offsets are committed.
    #[doc(hidden)]
    pub fn partly_committed(
        inputs: impl Iterator<Item = (TopicPartition, RangeInclusive<i64>)>,
    ) -> Self {
        let inputs = inputs.collect();
        Self::Fatal(FatalError::PartlyCommitted { inputs })
    }
}

/// Why a transaction was aborted.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AbortCause {
    /// This record cannot be written; see [`WriteReport::rejected`](crate::WriteReport::rejected).
    #[error(transparent)]
    Message(SendFailure),
    /// The member's identity is not current.
    #[error("TxnOffsetCommit failed: {0}; the group has rebalanced or removed this member")]
    Membership(ErrorCode),
    /// The group coordinator rejected the offsets of these partitions.
    #[error("TxnOffsetCommit failed for {}", list(.0))]
    Offsets(BTreeMap<TopicPartition, ErrorCode>),
    /// The caller has [revoked](crate::Producer::revoke) the transaction.
    #[error("input partitions were revoked before their offsets were accepted")]
    Revoked,
    /// The application has aborted or dropped the transaction, or has closed the producer.
    #[error("the application has ended it without a commit")]
    Requested,
    /// A record was not admitted or not acknowledged in time.
    #[error("{0}")]
    Incomplete(Arc<str>),
    /// A record was not admitted, and never would be.
    #[error("{0}")]
    InvalidRecord(Arc<str>),
    /// The same transaction may succeed later.
    #[error(transparent)]
    Transient(TransientCause),
}

fn list(codes: &BTreeMap<TopicPartition, ErrorCode>) -> String {
    let entries = codes
        .iter()
        .map(|(partition, code)| format!("{partition}: {code}"));
    entries.collect::<Vec<_>>().join(", ")
}

/// The details of [`AbortCause::Transient`].
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TransientCause {
    /// The transaction's timeout passed.
    #[error(
        "it did not finish within {} ms (transaction.timeout.ms){}",
        after.as_millis(),
        suffix("; last error: ", last.as_ref())
    )]
    #[non_exhaustive]
    TimedOut {
        /// The timeout.
        after: Duration,
        /// What was being retried by then.
        last: Option<Box<RetriedError>>,
    },
    /// A broker rejected a request, for example because the coordinator had already aborted the
    /// transaction.
    #[error("{api:?} failed: {code}")]
    #[non_exhaustive]
    Rejected {
        /// The request.
        api: ApiKey,
        /// The broker's error code.
        code: ErrorCode,
    },
    /// A quota has kept the transaction from finishing within its timeout (KIP-219).
    #[error(
        "it could not finish within {} ms (transaction.timeout.ms), because brokers throttled Produce for {} ms; raise the \
         producer_byte_rate or request_percentage quota",
        timeout.as_millis(),
        throttle_time.as_millis()
    )]
    #[non_exhaustive]
    Throttled {
        /// The timeout.
        timeout: Duration,
        /// The sum of the throttle times in the transaction's Produce responses.
        throttle_time: Duration,
    },
    /// An [isolating](crate::Producer::transact_isolating) transaction needs this partition, and
    /// possibly other unavailable ones.
    #[error("{0}; the abort comes before transaction.timeout.ms so that other records can commit")]
    Unavailable(Box<Unavailable>),
    /// The application's call of `commit` has waited for too long.
    #[error(
        "the commit made no progress for {} ms (max.block.ms){}",
        after.as_millis(),
        suffix("; last error: ", last.as_ref())
    )]
    #[non_exhaustive]
    Blocked {
        /// The limit.
        after: Duration,
        /// What was being retried by then.
        last: Option<Box<RetriedError>>,
    },
}

/// Why transactions cannot continue.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum FatalError {
    /// Another instance has the `transactional.id`. All later calls fail too.
    #[error(
        "the transaction failed: {}; another instance has taken over the transactional id; give each instance of a producer its own transactional.id; \
         for a processor, check that no two running instances of the group share a group.instance.id; \
         another group's instance has the same id if its group.id and group.instance.id join to the same text, as a-b with c and a with b-c do, \
         in which case set transactional.id to a prefix other than group.id",
        ErrorCode::PRODUCER_FENCED
    )]
    Fenced,
    /// An ACL is missing.
    #[error("the transaction failed: {}; grant {resource}", resource.code())]
    #[non_exhaustive]
    Unauthorized {
        /// The resource that lacks the ACL.
        resource: Resource,
    },
    /// A broker lacks the required API versions.
    #[error("transactions need Kafka 2.5 or later; upgrade the brokers")]
    UnsupportedBroker,
    /// The coordinator rejected the timeout.
    #[error(
        "InitProducerId failed: {}; set transaction.timeout.ms between 1 and the broker's transaction.max.timeout.ms",
        ErrorCode::INVALID_TRANSACTION_TIMEOUT
    )]
    InvalidTimeout,
    /// An output topic is missing or cannot be written.
    #[error(transparent)]
    Produce(ProduceError),
    /// The producer has stopped.
    #[error("the transaction failed: the producer has stopped")]
    Closed,
    /// The producer has no [`TransactionConfig`](crate::TransactionConfig).
    #[error("the producer is not transactional; set transactional.id")]
    NotConfigured,
    /// The offsets of the transaction's inputs cannot be committed, for this reason.
    #[error("the transaction failed: {0}")]
    Inputs(Arc<str>),
    /// Any other permanent failure of a request.
    #[error("the transaction failed: {source}")]
    #[non_exhaustive]
    Other {
        /// The cause.
        source: WireError,
    },
    /// The brokers were unavailable for too long. No transaction has begun, and the application may
    /// call `begin` again.
    #[error(
        "no transaction could begin within {} ms (max.block.ms){}",
        after.as_millis(),
        suffix("; last error: ", last.as_ref())
    )]
    #[non_exhaustive]
    BeginTimedOut {
        /// The limit.
        after: Duration,
        /// What was being retried by then.
        last: Option<Box<RetriedError>>,
    },
    /// The coordinator has aborted the transaction, but its input offsets are committed. A broker
    /// that restarts during a commit can cause that. Some outputs may be missing, and the group
    /// does not receive their inputs again.
    ///
    /// A producer logs this error. If `commit` has already returned
    /// [`Unknown`](TransactionError::Unknown), or its future was dropped, the next `begin` returns
    /// it. A partial commit is not reported at all in these cases:
    ///
    /// - The transaction has no inputs from `add_inputs` or a processor, or they end at offsets
    ///   that the group had before.
    /// - The group's earlier offsets were unknown, as after a seek or an abort, and no lookup found
    ///   them within 2 s.
    /// - The offsets are in the aborted part. The inputs are then processed again, which repeats
    ///   the committed outputs.
    /// - `transaction.version` is below 2.
    /// - Before the coordinator reports its abort, the producer stops, or loses its
    ///   `transactional.id` or that id's ACL.
    /// - Before it has read the group's offsets, the consumer stops, loses all input partitions, or
    ///   may no longer read those offsets.
    /// - The group's offsets are changed or deleted before that lookup.
    #[error(
        "the coordinator has aborted a transaction whose input offsets are committed, so some of its outputs may be missing; \
         check the outputs of {}",
        ranges(inputs)
    )]
    #[non_exhaustive]
    PartlyCommitted {
        /// The first and the last offset of the transaction's inputs in each partition.
        inputs: BTreeMap<TopicPartition, RangeInclusive<i64>>,
    },
}

fn ranges(inputs: &BTreeMap<TopicPartition, RangeInclusive<i64>>) -> String {
    let entries = inputs.iter().map(|(partition, offsets)| {
        let first = offsets.start();
        let last = offsets.end();
        format!("{partition} at offsets {first} to {last}")
    });
    entries.collect::<Vec<_>>().join(", ")
}

/// A resource that a transaction needs an ACL for. `Display` includes the operation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Resource {
    /// The `transactional.id`.
    TransactionalId(Arc<str>),
    /// The group whose offsets are committed.
    Group(Arc<str>),
    /// A topic whose offsets are committed.
    InputTopic(Arc<str>),
}

impl Resource {
    const fn code(&self) -> ErrorCode {
        match self {
            Self::TransactionalId(_) => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            Self::Group(_) => ErrorCode::GROUP_AUTHORIZATION_FAILED,
            Self::InputTopic(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TransactionalId(id) => {
                write!(f, "Write and Describe on the transactional id {id}")
            }
            Self::Group(group) => write!(f, "Read on the group {group}"),
            Self::InputTopic(topic) => write!(f, "Read on the topic {topic}"),
        }
    }
}
