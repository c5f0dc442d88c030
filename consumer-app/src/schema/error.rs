//! Failures of decoding and encoding that the processor can classify.

use std::fmt;

use schema_registry::{Error, ErrorKind};

use crate::processor::{BoxError, Outage, Permanent};
use crate::{Field, TopicPartition};

/// A key or value could not be decoded through the registry.
///
/// Its source is an [`Outage`] for [`ErrorKind::Unavailable`] and a [`Permanent`] for
/// [`ErrorKind::Malformed`], so a processor's handler can return it with `?`. Other kinds use the
/// record's normal attempts.
///
/// [Decoding errors](crate::error#decoding-errors) compares it with the others.
#[derive(thiserror::Error)]
#[error("{partition} at offset {offset}: cannot decode the {field}: {source}")]
#[non_exhaustive]
pub struct DecodeError {
    /// The record's partition.
    pub partition: TopicPartition,
    /// The record's offset.
    pub offset: i64,
    /// The field that failed.
    pub field: Field,
    /// The class of the failure.
    pub kind: ErrorKind,
    source: BoxError,
}

impl DecodeError {
    pub(super) fn new(partition: &TopicPartition, offset: i64, field: Field, error: Error) -> Self {
        let kind = error.kind();
        let source = match kind {
            ErrorKind::Unavailable => Outage::new(error).into(),
            ErrorKind::Malformed => Permanent::new(error).into(),
            _ => error.into(),
        };
        Self {
            partition: partition.clone(),
            offset,
            field,
            kind,
            source,
        }
    }

    /// Whether the registry is unavailable. Retry such a record; do not skip it.
    pub fn is_retriable(&self) -> bool {
        self.kind == ErrorKind::Unavailable
    }
}

/// Prints the `Display` text, because `main` and `unwrap` print this form.
impl fmt::Debug for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A value does not match the schema of its [`Writer`](super::Writer).
///
/// It counts as [`Permanent`], so a processor does not retry a handler that returns it with `?`.
#[derive(thiserror::Error)]
#[error(transparent)]
#[non_exhaustive]
pub struct EncodeError(Permanent);

impl EncodeError {
    pub(super) fn new(error: Error) -> Self {
        Self(Permanent::new(error))
    }
}

/// Prints the `Display` text, because `main` and `unwrap` print this form.
impl fmt::Debug for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
