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

pub(crate) enum Credentials {
    Basic { user: String, password: String },
    Bearer(String),
    Source(Arc<dyn TokenSource>),
}
