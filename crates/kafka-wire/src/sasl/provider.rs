//! The interface for mechanisms that need I/O of their own or a system library, such as GSSAPI.

use std::pin::Pin;

use super::{AuthenticationError, Mechanism};

/// Implements a SASL mechanism outside this crate.
pub trait Provider: Send + Sync {
    /// The mechanism to request in SaslHandshake.
    fn mechanism(&self) -> Mechanism;

    /// Starts an authentication or re-authentication with the broker at `host`, as configured or
    /// advertised. Must not block.
    fn start(&self, host: &str) -> Box<dyn Conversation>;
}

/// The future of [`Conversation::step`].
pub type StepFuture<'a> =
    Pin<Box<dyn Future<Output = Result<Option<Vec<u8>>, AuthenticationError>> + 'a>>;

/// The client's side of one authentication.
pub trait Conversation {
    /// Returns the next message for the broker, or `None` when authentication is complete.
    /// `challenge` is the broker's response to the previous message, and `None` in the first call.
    /// Runs on the actors' thread, so it must not block.
    fn step<'a>(&'a mut self, challenge: Option<&'a [u8]>) -> StepFuture<'a>;
}
