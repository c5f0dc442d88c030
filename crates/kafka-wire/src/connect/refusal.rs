//! The rejections of a transport, such as TLS.

use std::io;

/// A connection failure that lasts until a certificate or a setting changes. Any
/// [`Connect`](super::Connect) can return it inside an [`io::Error`].
///
/// A client treats it like a rejected password: it is final at the start if no bootstrap server
/// accepts the client, and is retried after a connection has succeeded.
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

/// A [`Refusal`] that the client retries.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ProvisionalRefusal(String);

impl ProvisionalRefusal {
    /// Creates the error with the kind and the message of `refusal`.
    pub(crate) fn error(refusal: &io::Error) -> io::Error {
        io::Error::new(refusal.kind(), Self(refusal.to_string()))
    }

    /// Whether `error` wraps a `ProvisionalRefusal`.
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|source| source.is::<Self>())
    }
}
