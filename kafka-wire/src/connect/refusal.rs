//! What keeps two sides from talking however often they try.

use std::io;

/// Why a connection is refused for what one side is, has or lacks: a certificate, a version of TLS. It travels inside of an
/// [`io::Error`], so that any [`Connect`](super::Connect) can say it; trying again does not cure it, so the user is told at once.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

impl Refusal {
    /// `reason` says what is wrong, and what to do about it.
    pub fn error(reason: impl Into<String>) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, Self(reason.into()))
    }

    /// Whether an error is one.
    pub(crate) fn is(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|source| source.is::<Self>())
    }
}
