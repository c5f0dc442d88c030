//! Classifies the errors of a transaction's requests (KIP-1050).
//!
//! A code is *unexplained* if it is retried although the protocol defines no meaning for it. It is
//! *ambiguous* if it becomes final when it lasts.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::ApiKey;
use kafka_types::{ErrorCode, TopicPartition};
use kafka_wire::WireError;

use super::{Call, Feed, Request};
use crate::{
    AbortCause, FatalError, ProduceError, Resource, SendFailure, TransactionError, TransientCause,
};

/// What follows from a failed request to a coordinator.
#[derive(Debug)]
pub(super) enum RequestFailure {
    /// The same request may succeed later.
    Retry(WireError),
    /// The transaction cannot commit.
    End(TransactionError),
}

/// Whether the code says that the coordinator has a newer epoch. Brokers before Kafka 2.7 send
/// INVALID_PRODUCER_EPOCH in place of PRODUCER_FENCED.
pub(super) const fn is_fenced(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::INVALID_PRODUCER_EPOCH | ErrorCode::PRODUCER_FENCED
    )
}

/// Whether an abort and a new epoch can cure the error.
const fn is_recoverable(code: ErrorCode) -> bool {
    is_fenced(code)
        || matches!(
            code,
            ErrorCode::TRANSACTION_ABORTABLE
                | ErrorCode::INVALID_TXN_STATE
                | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                | ErrorCode::UNKNOWN_PRODUCER_ID
                | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                | ErrorCode::TRANSACTION_COORDINATOR_FENCED
                | ErrorCode::OPERATION_NOT_ATTEMPTED
        )
        || code.is_unexplained()
}

/// Whether the code says that the member's identity in its group is not current.
const fn is_membership(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::ILLEGAL_GENERATION
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::FENCED_INSTANCE_ID
            | ErrorCode::STALE_MEMBER_EPOCH
            | ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::GROUP_ID_NOT_FOUND
    )
}

/// Whether TxnOffsetCommit may have exceeded `max.message.bytes` of `__consumer_offsets`. Kafka 4.4
/// has no code for that.
pub(super) const fn may_be_too_large(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::INVALID_COMMIT_OFFSET_SIZE | ErrorCode::UNKNOWN_SERVER_ERROR
    )
}

pub(super) const fn transient(api: ApiKey, code: ErrorCode) -> TransactionError {
    TransactionError::Aborted(AbortCause::Transient(TransientCause::Rejected {
        api,
        code,
    }))
}

const fn unauthorized(resource: Resource) -> TransactionError {
    TransactionError::Fatal(FatalError::Unauthorized { resource })
}

/// The error of the transaction with the transactional `id`, after one of its records has failed.
pub(super) fn of_output(id: &Arc<str>, failure: SendFailure) -> TransactionError {
    match failure.error.rejection() {
        _ if failure.error.is_caused_by_record() => {
            TransactionError::Aborted(AbortCause::Message(failure))
        }
        // The writer returns an ambiguous error only after it has lasted.
        Some(code) if is_recoverable(code) && !code.is_ambiguous() => {
            transient(ApiKey::Produce, code)
        }
        // The topic has lost the record's partition.
        Some(code @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => transient(ApiKey::Produce, code),
        Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) => {
            unauthorized(Resource::TransactionalId(Arc::clone(id)))
        }
        _ => TransactionError::Fatal(FatalError::Produce(failure.error)),
    }
}

impl RequestFailure {
    /// Classifies a request that got no usable response.
    pub(super) fn of_wire(source: WireError) -> Self {
        match source {
            _ if source.is_retriable() => Self::Retry(source),
            WireError::UnsupportedVersion { .. } => {
                Self::End(TransactionError::Fatal(FatalError::UnsupportedBroker))
            }
            _ => Self::End(TransactionError::Fatal(FatalError::Other { source })),
        }
    }

    /// Classifies the error code in the response to `call`.
    pub(super) fn of_code(call: &Call, code: ErrorCode) -> Self {
        let peer = call.peer.clone();
        let api = call.request.api();
        let source = WireError::Rejected { peer, api, code };
        let group = match &call.request {
            Request::FindGroupCoordinator(group) | Request::AddOffsets(_, group) => Some(group),
            Request::CommitOffsets(_, member, _) => Some(&member.group_id),
            _ => None,
        };
        let outside_transaction = matches!(api, ApiKey::FindCoordinator | ApiKey::InitProducerId);
        let error = match (code, group) {
            _ if code.is_retriable() => return Self::Retry(source),
            (ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, _) => {
                unauthorized(Resource::TransactionalId(Arc::clone(&call.id)))
            }
            (ErrorCode::GROUP_AUTHORIZATION_FAILED, Some(group)) => {
                unauthorized(Resource::Group(Arc::clone(group)))
            }
            (ErrorCode::INVALID_TRANSACTION_TIMEOUT, _) => {
                TransactionError::Fatal(FatalError::InvalidTimeout)
            }
            _ if api == ApiKey::InitProducerId && is_fenced(code) => {
                TransactionError::Fatal(FatalError::Fenced)
            }
            // These requests belong to no transaction that an abort could cure, so they are
            // repeated.
            _ if is_recoverable(code) && outside_transaction => return Self::Retry(source),
            // These codes show nothing about the transaction's state, and EndTxn must reach a
            // result.
            _ if code.is_unexplained() && api == ApiKey::EndTxn => return Self::Retry(source),
            _ if is_recoverable(code) => transient(api, code),
            _ if is_membership(code) && api == ApiKey::TxnOffsetCommit => {
                TransactionError::Aborted(AbortCause::Membership(code))
            }
            _ => TransactionError::Fatal(FatalError::Other { source }),
        };
        Self::End(error)
    }

    /// The failure of AddPartitionsToTxn or TxnOffsetCommit; `None` if no partition was rejected.
    /// `feed` tells a processor's transaction from an application's.
    pub(super) fn of_partitions(
        call: &Call,
        feed: Option<Feed>,
        mut rejected: BTreeMap<TopicPartition, ErrorCode>,
    ) -> Option<Self> {
        let api = call.request.api();
        // The gravest code decides. OPERATION_NOT_ATTEMPTED ranks lowest, because it only says that
        // another partition has failed.
        let (partition, &code) = rejected.iter().max_by_key(|(_, code)| match **code {
            ErrorCode::OPERATION_NOT_ATTEMPTED => 0,
            // The arms below can end the transaction for these codes, so a retriable one must not
            // hide them.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::OFFSET_METADATA_TOO_LARGE => 2,
            code if code.is_retriable() => 1,
            _ => 3,
        })?;
        let topic = partition.shared_topic();
        let of_offsets = api == ApiKey::TxnOffsetCommit;
        let error = match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED if of_offsets => {
                unauthorized(Resource::InputTopic(topic))
            }
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                TransactionError::Fatal(FatalError::Produce(ProduceError::Unauthorized { topic }))
            }
            // The processor's next transaction looks the topic up again, and leaves it out if it is
            // still missing. An application's transaction retries, as in Java, because the
            // coordinator may not know a new topic yet.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if !of_offsets && feed == Some(Feed::List) => {
                transient(api, code)
            }
            // Kafka calls an unknown topic retriable, but a deleted one would hold all other
            // partitions until the timeout.
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::OFFSET_METADATA_TOO_LARGE
            | ErrorCode::INVALID_COMMIT_OFFSET_SIZE
                if of_offsets =>
            {
                rejected.retain(|_, code| *code != ErrorCode::OPERATION_NOT_ATTEMPTED);
                TransactionError::Aborted(AbortCause::Offsets(rejected))
            }
            _ => return Some(Self::of_code(call, code)),
        };
        Some(Self::End(error))
    }
}
