//! The result of one record that an application has sent.

use crate::ProduceError;

/// Where a record is in its topic. All in-sync replicas have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The partition.
    pub partition: i32,
    /// The offset, unless the broker has not reported it.
    pub offset: Option<i64>,
}

/// What has happened to a record whose send has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It is not in the log, and never will be. Sending it again causes no duplicate.
    NotWritten,
    /// It was transmitted, and may be in the log once.
    Unknown,
}

/// Why a record was not admitted or not acknowledged.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub enum Cause {
    /// The memory had no room in time.
    Full,
    /// Its size exceeds this limit.
    TooLarge {
        size: usize,
        limit: usize,
        key: &'static str,
    },
    /// Its deadline has passed, after this error.
    Expired(Option<Box<ProduceError>>),
    /// Its transaction has failed.
    Aborted,
    Closed,
    Write(Box<ProduceError>),
}

#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct Failure {
    pub topic: std::sync::Arc<str>,
    pub cause: Cause,
    pub outcome: Outcome,
}

impl From<&ProduceError> for Cause {
    fn from(error: &ProduceError) -> Self {
        Self::Write(Box::new(error.clone()))
    }
}
