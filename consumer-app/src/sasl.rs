//! Credentials, tokens and custom mechanisms for SASL authentication.
//!
//! The `sasl_*` methods of [`ConsumerBuilder`](crate::ConsumerBuilder) configure the built-in
//! mechanisms. To supply OAUTHBEARER tokens yourself, pass a [`TokenSource`] to
//! [`token_source`](crate::ConsumerBuilder::token_source). To supply passwords that change, pass a
//! [`PasswordSource`] to [`password_source`](crate::ConsumerBuilder::password_source). The guide is
//! [`crate::guide::security`].

// Only the client runs an authentication, but this path is released.
#[doc(hidden)]
pub use kafka_wire::sasl::Authenticator;
/// A provider of a whole SASL mechanism. To fetch OAUTHBEARER tokens, implement
/// [`auth::Provider`](crate::auth::Provider) instead.
///
pub use kafka_wire::sasl::Provider;
/// A source of tokens for the brokers.
#[cfg_attr(
    feature = "schema-registry",
    doc = "A schema registry takes a [`schema::TokenSource`](crate::schema::TokenSource) instead."
)]
///
pub use kafka_wire::sasl::TokenSource;
pub use kafka_wire::sasl::{
    AuthenticationError, Conversation, Credentials, Login, LoginFuture, Mechanism, PasswordSource,
    StepFuture, Token, TokenFuture,
};
