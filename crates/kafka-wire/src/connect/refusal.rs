//! Connection failures that a retry cannot fix.

use std::io;

/// A non-retriable connection failure, such as a rejected certificate or TLS version, which the
/// consumer reports immediately. Any [`Connect`](super::Connect) can return it inside an
/// [`io::Error`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

impl Refusal {
    /// Creates the error. `reason` gives the cause and the remedy.
    pub fn error(reason: impl Into<String>) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, Self(reason.into()))
    }

    /// Whether `error` wraps a `Refusal`.
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|source| source.is::<Self>())
    }
}
