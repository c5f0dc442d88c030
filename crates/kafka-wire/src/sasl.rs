//! SASL authentication, which precedes every request except ApiVersions (KIP-43, KIP-152).
//!
//! Each built-in mechanism is a pure state machine; [`Authenticator`] performs the I/O.
//!
//! The mechanisms are small, so `rsasl` is more than they need. Re-authentication runs before a
//! request, not on a timer, because a broker checks expiry only on requests. Nothing else is in
//! flight meanwhile (KAFKA-9854).

mod authenticate;
mod credentials;
mod error;
mod oauthbearer;
mod password_source;
mod plain;
mod provider;
mod scram;
#[cfg(test)]
mod tests;

pub use authenticate::Authenticator;
pub(crate) use authenticate::Method;
pub use credentials::{Credentials, Login, Token, TokenFuture, TokenSource};
pub use error::AuthenticationError;
#[doc(hidden)]
pub use password_source::PasswordProvider;
pub use password_source::{LoginFuture, PasswordSource};
pub use provider::{Conversation, Provider, StepFuture};

use std::fmt;

/// A SASL mechanism (`sasl.mechanism`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mechanism {
    /// Cleartext username and password (RFC 4616).
    Plain,
    /// Challenge-response with SHA-256 (RFC 5802, RFC 7677).
    ScramSha256,
    /// Challenge-response with SHA-512.
    ScramSha512,
    /// A bearer token (RFC 7628, KIP-255).
    OAuthBearer,
    /// Kerberos (RFC 4752), through a [`Provider`].
    Gssapi,
}

impl Mechanism {
    /// The SASL name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The client's side of a built-in mechanism, as a state machine without I/O.
///
/// The caller sends the message from [`begin`](Self::begin), passes each successful
/// SaslAuthenticate response to [`reply`](Self::reply), and sends what that returns, until it
/// returns `None` or an error. The caller handles Kafka's error codes itself. An exchange serves
/// one authentication.
trait Exchange {
    /// Returns the client's first message.
    fn begin(&mut self) -> Vec<u8>;

    /// Handles the broker's response to the previous message. Returns the next message, or `None`
    /// when authentication is complete.
    fn reply(&mut self, received: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError>;
}

/// A built-in mechanism, whose steps complete immediately.
struct BuiltIn<'a>(Box<dyn Exchange + 'a>);

impl Conversation for BuiltIn<'_> {
    fn step<'a>(&'a mut self, challenge: Option<&'a [u8]>) -> StepFuture<'a> {
        Box::pin(std::future::ready(match challenge {
            None => Ok(Some(self.0.begin())),
            Some(challenge) => self.0.reply(challenge),
        }))
    }
}
