//! A cache for custom SASL/OAUTHBEARER tokens.
//!
//! Implement [`Provider`] to fetch one token, and pass a [`TokenCache`] to
//! [`ConsumerBuilder::token_source`](crate::ConsumerBuilder::token_source). The cache shares the
//! token between connections and refreshes it before it expires.

/// A provider of tokens. A whole SASL mechanism implements
/// [`sasl::Provider`](crate::sasl::Provider) instead.
///
pub use kafka_auth::Provider;
pub use kafka_auth::{FetchError, FetchFuture, Issued, RefreshPolicy, TokenCache};
