//! Authentication providers for Kafka clients: OIDC, AWS MSK IAM, Google and Kerberos.
//!
//! Each provider has a Cargo feature. A [`Provider`] fetches one OAUTHBEARER token; a
//! [`TokenCache`] shares it between connections and refreshes it before it expires.

#[cfg(feature = "aws-msk-iam")]
pub mod aws;
mod cache;
#[cfg(feature = "google")]
pub mod google;
#[cfg(feature = "kerberos")]
pub mod kerberos;
#[cfg(feature = "oidc")]
pub mod oidc;
mod provider;
mod refresh;

pub use cache::TokenCache;
pub use provider::{FetchError, FetchFuture, Issued, Provider};
pub use refresh::RefreshPolicy;

/// Encodes all but the unreserved characters of RFC 3986.
#[cfg(any(feature = "aws-msk-iam", feature = "oidc"))]
fn url_encode(text: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, ENCODED).to_string()
}

#[cfg(feature = "oidc")]
fn unix_time() -> std::time::Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}
