//! Credentials, tokens and custom mechanisms for SASL authentication.
//!
//! The `sasl_*` methods of [`ConsumerBuilder`](crate::ConsumerBuilder) configure the built-in
//! mechanisms. To supply OAUTHBEARER tokens yourself, pass a [`TokenSource`] to
//! [`token_source`](crate::ConsumerBuilder::token_source). The guide is
//! [`crate::guide::security`].

// Only the client runs an authentication, but this path is released.
#[doc(hidden)]
pub use kafka_wire::sasl::Authenticator;
pub use kafka_wire::sasl::{
    AuthenticationError, Conversation, Credentials, Login, Mechanism, Provider, StepFuture, Token,
    TokenFuture, TokenSource,
};
