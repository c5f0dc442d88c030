//! The result of one record that an application has sent.

use std::sync::Arc;

use crate::{FailedRecord, ProduceError};

/// Where a record is in its topic. All in-sync replicas have it, or with `acks=1` the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The partition.
    pub partition: i32,
    /// The offset, unless the broker has not reported it.
    pub offset: Option<i64>,
    /// The timestamp, in milliseconds since 1970. It is the broker's if the topic has
    /// `message.timestamp.type=LogAppendTime`.
    pub timestamp: i64,
}

impl Written {
    /// The place of the record that comes `records` later in the same batch.
    pub(crate) fn advanced(self, records: usize) -> Self {
        let offset = self
            .offset
            .and_then(|offset| offset.checked_add(records as i64));
        Self { offset, ..self }
    }
}

/// What has happened to a record whose send has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The record is not in the log, and never will be. Sending it again causes no duplicate.
    NotWritten,
    /// The record was transmitted, and may be in the log: once, unless idempotence is off.
    Unknown,
}

/// The remedy for a deadline that has passed although no attempt has failed.
const SLOW_LINK: &str = " without a broker's response; if the link cannot carry all of buffer.memory in that time, lower buffer.memory or raise delivery.timeout.ms";

/// Why a record was not admitted or not acknowledged.
#[derive(Debug, Clone, thiserror::Error)]
#[doc(hidden)]
pub enum Cause {
    /// The producer's memory had no room, so the record was not admitted.
    #[error(
        "buffer.memory (64 MiB by default) or queue.buffering.max.messages has no room for it; check the health, raise that limit, or send more slowly"
    )]
    Full,
    /// The record alone exceeds the `limit` of the configuration's `key`, so it was not admitted.
    #[error("it needs up to {size} bytes, and {key} allows {limit}")]
    TooLarge {
        size: usize,
        limit: usize,
        key: &'static str,
    },
    /// The record has reached `delivery.timeout.ms`. The value is the latest error.
    #[error("delivery.timeout.ms has passed{}", .0.as_ref().map_or(SLOW_LINK.into(), |last| format!("; last error: {last}")))]
    Expired(Option<Box<ProduceError>>),
    /// The record may be in the log, and the broker would not recognize another attempt as a
    /// duplicate.
    #[error("an attempt got no result, and its batch cannot be sent again unchanged: {0}")]
    InDoubt(Box<ProduceError>),
    /// The record was withdrawn, because its transaction has failed or its caller no longer waits
    /// for it.
    #[error("its transaction was aborted or has failed; after a failure, commit returns the cause")]
    Aborted,
    #[error("the producer is closed")]
    Closed,
    /// The record has met this error, and is not retried.
    #[error(transparent)]
    Write(Box<ProduceError>),
}

impl Cause {
    /// The error of the latest attempt.
    pub fn error(&self) -> Option<&ProduceError> {
        match self {
            Self::Expired(Some(error)) | Self::InDoubt(error) | Self::Write(error) => Some(error),
            _ => None,
        }
    }
}

/// Why a record has failed, and whether it may be in the log.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct Failure {
    pub topic: Arc<str>,
    pub cause: Cause,
    pub outcome: Outcome,
    /// The failed record. It is set only in a failure that a receipt returns.
    pub record: Option<FailedRecord>,
}

impl Failure {
    pub(crate) fn new(topic: &Arc<str>, cause: Cause, outcome: Outcome) -> Self {
        Self {
            topic: Arc::clone(topic),
            cause,
            outcome,
            record: None,
        }
    }
}

impl From<&ProduceError> for Cause {
    fn from(error: &ProduceError) -> Self {
        Self::Write(Box::new(error.clone()))
    }
}
