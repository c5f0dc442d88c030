//! The ways to authenticate with a registry.

use std::pin::Pin;
use std::sync::Arc;

/// The future of [`TokenSource::token`]: a token, or an error message that contains no secret.
pub type TokenFuture<'a> = Pin<Box<dyn Future<Output = Result<String, String>> + Send + 'a>>;

/// Supplies bearer tokens that expire, such as those of an OAuth identity provider.
pub trait TokenSource: Send + Sync {
    /// Returns a currently valid token. It is called for each request, so it should cache.
    fn token(&self) -> TokenFuture<'_>;

    /// Reports that the registry responded to `token` with HTTP 401, so that a cache can drop it.
    fn rejected(&self, _token: &str) {}
}

/// The future of [`Renewed::latest`].
pub type RenewedFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send + 'a>>;

/// A setting that comes from files, which can change while the client runs.
pub trait Renewed<T>: Send + Sync {
    /// Returns the current value. It is called for each request.
    fn latest(&self) -> RenewedFuture<'_, T>;
}

pub(crate) enum Credentials {
    Basic {
        user: String,
        password: String,
    },
    /// A user and a password.
    RenewedBasic(Arc<dyn Renewed<(String, String)>>),
    Bearer(String),
    Source(Arc<dyn TokenSource>),
}
