//! Why a send or a flush has failed.

use std::fmt;
use std::sync::Arc;

use kafka_types::ErrorCode;
use kafka_wire::WireError;
use producer_actor::intake::Tally;
use producer_actor::{Cause, Failure, ProduceError};

use super::{Outcome, Output};
use crate::output::InvalidOutput;

/// A record was not admitted, or not acknowledged. Its [`outcome`](Self::outcome) says whether it can be in the log.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct SendError {
    topic: Arc<str>,
    reason: Reason,
    outcome: Outcome,
    output: Option<Box<Output>>,
}

#[derive(Debug, Clone)]
pub(super) enum Reason {
    Invalid(InvalidOutput),
    NeedsTransaction,
    Failed(Cause),
}

/// The cause of a [`SendError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SendErrorKind {
    /// `buffer.memory` has no room for the record's partition.
    Full,
    /// `delivery.timeout.ms` has passed.
    TimedOut,
    /// The record exceeds `max.request.size`, the memory, or a limit of the broker.
    TooLarge,
    /// The record's topic name, partition, timestamp or key is invalid, or it needs a transaction.
    Invalid,
    /// The topic did not exist by the deadline.
    UnknownTopic,
    /// An ACL is missing, or the credentials were rejected.
    Unauthorized,
    /// Any other permanent failure, including that of the record's transaction.
    Rejected,
    /// The producer was closed.
    Closed,
}

/// Records have failed, and no receipt has returned their errors.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "records not written: {not_written}; with an unknown outcome: {unknown}; first error: {first}"
)]
#[non_exhaustive]
pub struct FlushError {
    /// How many have the outcome [`NotWritten`](Outcome::NotWritten).
    pub not_written: u64,
    /// How many have the outcome [`Unknown`](Outcome::Unknown).
    pub unknown: u64,
    /// The first failure since the previous flush.
    pub first: SendError,
}

impl SendError {
    /// The cause.
    pub fn kind(&self) -> SendErrorKind {
        match &self.reason {
            Reason::Invalid(_) | Reason::NeedsTransaction => SendErrorKind::Invalid,
            Reason::Failed(Cause::Full) => SendErrorKind::Full,
            Reason::Failed(Cause::TooLarge { .. }) => SendErrorKind::TooLarge,
            Reason::Failed(Cause::Expired(Some(last)))
                if kind_of(last) == SendErrorKind::UnknownTopic =>
            {
                SendErrorKind::UnknownTopic
            }
            Reason::Failed(Cause::Expired(_)) => SendErrorKind::TimedOut,
            Reason::Failed(Cause::Aborted) => SendErrorKind::Rejected,
            Reason::Failed(Cause::Closed) => SendErrorKind::Closed,
            Reason::Failed(Cause::Write(error)) => kind_of(error),
        }
    }

    /// Whether the record can be in the log.
    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// The record, if it was never admitted.
    pub fn into_output(self) -> Option<Output> {
        self.output.map(|output| *output)
    }

    pub(super) fn unadmitted(output: Output, reason: Reason) -> Self {
        // An invalid name can be any text.
        let topic = String::from_iter(output.topic().escape_debug().take(250)).into();
        Self {
            topic,
            reason,
            outcome: Outcome::NotWritten,
            output: Some(Box::new(output)),
        }
    }

    pub(super) fn admitted(
        Failure {
            topic,
            cause,
            outcome,
        }: Failure,
    ) -> Self {
        Self {
            topic,
            reason: cause.into(),
            outcome,
            output: None,
        }
    }
}

const fn kind_of(error: &ProduceError) -> SendErrorKind {
    match error {
        ProduceError::UnknownTopic { .. } => SendErrorKind::UnknownTopic,
        ProduceError::TooLarge { .. } | ProduceError::RequestTooLarge { .. } => {
            SendErrorKind::TooLarge
        }
        ProduceError::TimedOut { .. } => SendErrorKind::TimedOut,
        ProduceError::Unauthorized { .. }
        | ProduceError::Connection {
            source: WireError::Authentication { .. },
            ..
        }
        | ProduceError::Rejected {
            code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ..
        } => SendErrorKind::Unauthorized,
        _ if error.is_caused_by_record() || error.unwritable_topic().is_some() => {
            SendErrorKind::Invalid
        }
        _ => SendErrorKind::Rejected,
    }
}

impl fmt::Display for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fate = match self.outcome {
            Outcome::NotWritten => "was not written",
            Outcome::Unknown => "may or may not have been written",
        };
        write!(f, "a record for {} {fate}: ", self.topic)?;
        match &self.reason {
            Reason::Invalid(error) => error.fmt(f),
            Reason::NeedsTransaction => f.write_str("transactional.id is set; send it in a transaction, or remove the key"),
            Reason::Failed(Cause::Full) => f.write_str("buffer.memory has no room for its partition; check the health, or send more slowly"),
            Reason::Failed(Cause::TooLarge { size, limit, key }) => write!(f, "it needs up to {size} bytes, and {key} allows {limit}"),
            Reason::Failed(Cause::Expired(Some(last))) => write!(f, "delivery.timeout.ms has passed; last error: {last}"),
            Reason::Failed(Cause::Expired(None)) => f.write_str("delivery.timeout.ms has passed without a broker's response"),
            Reason::Failed(Cause::Aborted) => f.write_str("its transaction has failed; commit returns the cause"),
            Reason::Failed(Cause::Closed) => f.write_str("the producer is closed"),
            Reason::Failed(Cause::Write(error)) => error.fmt(f),
        }
    }
}

impl std::error::Error for SendError {}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        Self::Failed(cause)
    }
}

impl FlushError {
    pub(super) fn check(
        Tally {
            not_written,
            unknown,
            first,
        }: Tally,
    ) -> Result<(), Self> {
        first.map_or(Ok(()), |first| {
            Err(Self {
                not_written,
                unknown,
                first: SendError::admitted(first),
            })
        })
    }
}
