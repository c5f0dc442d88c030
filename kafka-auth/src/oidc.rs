//! Tokens from an OAuth 2.0 or OIDC token endpoint (KIP-768, KIP-1139, KIP-1258), or from a file.

mod assertion;
mod endpoint;
mod request;
mod response;

use std::sync::Arc;

pub use assertion::{Algorithm, Assertion, Precedence};
pub use endpoint::Endpoint;
pub use request::{ClientAuth, Grant, TokenRequest};
pub(crate) use response::Granted;

use crate::{FetchError, FetchFuture, Issued, Provider};

/// Loads a value for each token request, so that renewed files take effect. May block. Errors must
/// not contain secrets.
pub type Loader<T> = Arc<dyn Fn() -> Result<T, String> + Send + Sync>;

/// An access token that another process supplies, such as a Kubernetes service account token.
pub struct SuppliedToken(Loader<String>);

impl SuppliedToken {
    /// Calls `load` again before the token's `exp` claim, or within a minute if it has none.
    pub fn new(load: Loader<String>) -> Self {
        Self(load)
    }
}

impl Provider for SuppliedToken {
    fn fetch(&self) -> FetchFuture<'_> {
        let load = Arc::clone(&self.0);
        Box::pin(async {
            let token = blocking(move || load()).await?;
            Issued::new(&token, response::lifetime(&token, None, crate::unix_time()))
        })
    }
}

/// Keeps file I/O, key derivation and signing off the actors' thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, FetchError> {
    let result = tokio::task::spawn_blocking(work).await;
    result
        .unwrap_or_else(|error| Err(error.to_string()))
        .map_err(FetchError::Invalid)
}

/// The path of a `file:` URL, which Java accepts in place of a token endpoint.
pub fn file_path(url: &str) -> Option<std::path::PathBuf> {
    let url = reqwest::Url::parse(url)
        .ok()
        .filter(|url| url.scheme() == "file")?;
    url.to_file_path().ok()
}
