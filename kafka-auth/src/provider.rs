//! The interface between the token cache and the services that issue tokens.

use std::pin::Pin;
use std::time::Duration;

use kafka_wire::sasl::Token;

/// The future of [`Provider::fetch`].
pub type FetchFuture<'a> = Pin<Box<dyn Future<Output = Result<Issued, FetchError>> + Send + 'a>>;

/// Fetches OAUTHBEARER tokens for a [`TokenCache`](crate::TokenCache).
pub trait Provider: Send + Sync + 'static {
    /// Makes one attempt. The cache retries, and never runs two attempts at once.
    fn fetch(&self) -> FetchFuture<'_>;

    /// When the cache cancels an attempt.
    fn timeout(&self) -> Duration {
        Duration::from_secs(30)
    }
}

/// A token and its remaining lifetime.
#[derive(Debug, PartialEq, Eq)]
pub struct Issued {
    pub(crate) token: Token,
    pub(crate) lifetime: Duration,
}

impl Issued {
    /// Fails unless `token` has the syntax of a bearer token (RFC 6750).
    pub fn new(token: &str, lifetime: Duration) -> Result<Self, FetchError> {
        let token = Token::new(token).ok_or_else(|| {
            FetchError::Invalid(
                "the token is empty or has characters that RFC 6750 does not allow".to_owned(),
            )
        })?;
        Ok(Self { token, lifetime })
    }
}

/// Why a token could not be fetched. The message must not contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    /// The provider is unreachable or overloaded. Retriable.
    #[error("{0}")]
    Unavailable(String),
    /// The provider rejected the credentials. The client treats that like a rejected password.
    #[error("{0}")]
    Denied(String),
    /// An unexpected response or an unreadable file. The client treats that like a rejected
    /// password too: at the start it indicates a wrong setting, and later a gateway may return 404
    /// while the provider restarts.
    #[error("{0}")]
    Invalid(String),
}

/// An error and its causes, outermost first.
#[cfg(any(feature = "aws-msk-iam", feature = "oidc"))]
pub(crate) fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |error| error.source())
}

/// An error with its causes, which HTTP clients omit from `Display`.
#[cfg(any(feature = "aws-msk-iam", feature = "oidc"))]
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let messages: Vec<_> = causes(error).map(ToString::to_string).collect();
    messages.join(": ")
}
