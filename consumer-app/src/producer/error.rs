//! Why a send or a flush has failed.

use std::fmt;
use std::sync::Arc;

use kafka_types::ErrorCode;
use kafka_wire::WireError;
use producer_actor::intake::Tally;
use producer_actor::{Cause, FailedRecord, Failure, ProduceError, TransactionError};

use super::{Outcome, Output};
use crate::output::InvalidOutput;

/// A record was not admitted, or not acknowledged. Its [`outcome`](Self::outcome) says whether it
/// can be in the log.
///
/// Its `Debug` form begins with its message, so `main` can return it.
#[derive(Clone)]
#[non_exhaustive]
pub struct SendError {
    topic: Arc<str>,
    reason: Reason,
    outcome: Outcome,
    record: Option<Record>,
}

#[derive(Clone)]
enum Record {
    Unadmitted(Box<Output>),
    /// Most callers never ask for it, so it stays encoded.
    Admitted(FailedRecord),
}

#[derive(Debug, Clone)]
pub(super) enum Reason {
    Invalid(InvalidOutput),
    NeedsTransaction,
    WouldBlock,
    Failed(Cause),
    /// It concerns a whole transaction, so the error has no topic.
    PartlyCommitted(Box<TransactionError>),
}

/// The cause of a [`SendError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SendErrorKind {
    /// `buffer.memory` has no room for the record's partition, or the producer holds
    /// `queue.buffering.max.messages` records. A send fails after `max.block.ms`, and `try_enqueue`
    /// at once.
    Full,
    /// `delivery.timeout.ms` has passed.
    TimedOut,
    /// The record exceeds `max.request.size`, the memory, or a limit of the broker. Without
    /// compression, it also fails the records of its partition that are waiting and at least as
    /// large.
    TooLarge,
    /// The record's topic name, partition, timestamp or key is invalid, or it needs a transaction.
    /// A send to a partition that does not exist fails after `max.block.ms`.
    Invalid,
    /// The topic did not exist by the deadline.
    UnknownTopic,
    /// An ACL is missing, or the credentials were rejected from the start.
    Unauthorized,
    /// Any other permanent failure, including that of the record's transaction.
    Rejected,
    /// The producer was closed.
    Closed,
    /// A blocking call, such as [`Receipt::wait`](super::Receipt::wait), was made on the thread
    /// that runs the producer, where it would never end. The record has not failed, and is still
    /// sent.
    WouldBlock,
}

/// Records have failed, and no receipt has returned their errors. A close can also report a
/// [partial commit](Self::partial_commit).
#[derive(Clone)]
#[non_exhaustive]
pub struct FlushError {
    /// How many have the outcome [`NotWritten`](Outcome::NotWritten).
    pub not_written: u64,
    /// How many have the outcome [`Unknown`](Outcome::Unknown).
    pub unknown: u64,
    /// The first failure since the previous flush.
    pub first: SendError,
}

impl fmt::Display for FlushError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.partial_commit() {
            Some(partial) => partial.fmt(f),
            None => write!(
                f,
                "records not written: {}; with an unknown outcome: {}; first error: {}",
                self.not_written, self.unknown, self.first
            ),
        }
    }
}

impl std::error::Error for FlushError {}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for FlushError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl SendError {
    /// The cause.
    pub fn kind(&self) -> SendErrorKind {
        match &self.reason {
            Reason::Invalid(_) | Reason::NeedsTransaction => SendErrorKind::Invalid,
            Reason::WouldBlock => SendErrorKind::WouldBlock,
            Reason::Failed(Cause::Full) => SendErrorKind::Full,
            Reason::Failed(Cause::TooLarge { .. }) => SendErrorKind::TooLarge,
            Reason::Failed(Cause::Expired(Some(last)))
                if matches!(
                    **last,
                    ProduceError::UnknownTopic { .. } | ProduceError::UnknownPartition { .. }
                ) =>
            {
                kind_of(last)
            }
            Reason::Failed(Cause::Expired(_)) => SendErrorKind::TimedOut,
            Reason::Failed(Cause::InDoubt(last)) if !last.is_caused_by_record() => kind_of(last),
            Reason::Failed(Cause::Aborted | Cause::InDoubt(_)) => SendErrorKind::Rejected,
            Reason::PartlyCommitted(_) => SendErrorKind::Rejected,
            Reason::Failed(Cause::Closed) => SendErrorKind::Closed,
            Reason::Failed(Cause::Write(error)) => kind_of(error),
        }
    }

    /// Whether the record can be in the log.
    pub const fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// The error code of the broker's last response for the record, if there was one.
    ///
    /// ```
    /// # fn example(error: consumer_app::producer::SendError) {
    /// if let Some(code) = error.code() {
    ///     eprintln!("the broker has returned {code}");
    /// }
    /// # }
    /// ```
    pub fn code(&self) -> Option<ErrorCode> {
        self.write_error()?.code()
    }

    /// Whether sending the record again may succeed without an operator's action. The
    /// [`outcome`](Self::outcome) says whether that can write it twice.
    pub fn is_retriable(&self) -> bool {
        match self.kind() {
            SendErrorKind::Full | SendErrorKind::TimedOut => true,
            // These codes concern the record's former partition or batch, and not the record.
            SendErrorKind::Rejected => {
                (self.write_error())
                    .is_some_and(|last| last.is_retriable() || last.is_caused_by_record())
                    || matches!(
                        self.code(),
                        Some(
                            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                                | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                                | ErrorCode::UNKNOWN_PRODUCER_ID
                        )
                    )
            }
            _ => false,
        }
    }

    fn write_error(&self) -> Option<&ProduceError> {
        match &self.reason {
            Reason::Failed(cause) => cause.error(),
            Reason::Invalid(_)
            | Reason::NeedsTransaction
            | Reason::WouldBlock
            | Reason::PartlyCommitted(_) => None,
        }
    }

    /// The record. Every error of a send or a receipt has it, unless the producer has panicked
    /// or [still sends it](SendErrorKind::WouldBlock); [`FlushError::first`] does not.
    ///
    /// Until then, the error of an admitted record can retain the record's whole batch, so do not
    /// keep many such errors for long.
    pub fn into_output(self) -> Option<Output> {
        match self.record? {
            Record::Unadmitted(output) => Some(*output),
            Record::Admitted(record) => Some(Output::of(record.decode(self.topic)?.view())),
        }
    }

    pub(super) fn unadmitted(output: Output, reason: Reason) -> Self {
        // An invalid name can be any text.
        let topic = String::from_iter(output.topic().escape_debug().take(250)).into();
        Self {
            topic,
            reason,
            outcome: Outcome::NotWritten,
            record: Some(Record::Unadmitted(Box::new(output))),
        }
    }

    pub(super) const fn would_block(topic: Arc<str>) -> Self {
        Self {
            topic,
            reason: Reason::WouldBlock,
            outcome: Outcome::Unknown,
            record: None,
        }
    }

    pub(super) fn admitted(
        Failure {
            topic,
            cause,
            outcome,
            record,
        }: Failure,
    ) -> Self {
        Self {
            topic,
            reason: cause.into(),
            outcome,
            record: record.map(Record::Admitted),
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
        if !matches!(self.reason, Reason::PartlyCommitted(_)) {
            write!(f, "a record for {} {fate}: ", self.topic)?;
        }
        match &self.reason {
            Reason::Invalid(error) => error.fmt(f),
            Reason::NeedsTransaction => {
                f.write_str("transactional.id is set; send it in a transaction, or remove the key")
            }
            Reason::WouldBlock => f.write_str(
                "a blocking call cannot wait for it on the thread that runs the producer; await the call instead, or start the producer with build",
            ),
            Reason::Failed(cause) => cause.fmt(f),
            Reason::PartlyCommitted(error) => error.fmt(f),
        }
    }
}

/// Begins with the `Display` text, because `main` and `unwrap` print this form. The reason follows
/// in parentheses. The record is omitted, because it does not explain the failure.
impl fmt::Debug for SendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self} (")?;
        fmt::Debug::fmt(&self.reason, f)?;
        f.write_str(")")
    }
}

impl std::error::Error for SendError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.write_error()?)
    }
}

impl From<Cause> for Reason {
    fn from(cause: Cause) -> Self {
        Self::Failed(cause)
    }
}

impl FlushError {
    /// The [`PartlyCommitted`](super::FatalError::PartlyCommitted) of a transaction whose `commit`
    /// returned `Unknown` or was dropped. Only a close reports it, as its [`first`](Self::first)
    /// error.
    pub fn partial_commit(&self) -> Option<&TransactionError> {
        match &self.first.reason {
            Reason::PartlyCommitted(error) => Some(error),
            _ => None,
        }
    }

    pub(super) fn after_partial_commit(tally: &Tally, error: TransactionError) -> Self {
        Self {
            not_written: tally.not_written,
            unknown: tally.unknown,
            first: SendError {
                topic: Arc::default(),
                reason: Reason::PartlyCommitted(Box::new(error)),
                outcome: Outcome::Unknown,
                record: None,
            },
        }
    }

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
