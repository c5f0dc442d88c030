//! PLAIN and SCRAM with a username and password that can change between authentications.

use std::pin::Pin;
use std::sync::Arc;

use sha2::{Sha256, Sha512};

use super::authenticate::nonce;
use super::plain::Plain;
use super::scram::Scram;
use super::{AuthenticationError, Conversation, Exchange, Login, Mechanism, Provider, StepFuture};

/// The future of [`PasswordSource::login`]: a username and password, or an error message. The
/// message is logged, so it must contain no secret.
pub type LoginFuture<'a> = Pin<Box<dyn Future<Output = Result<Login, String>> + Send + 'a>>;

/// Supplies the username and password for PLAIN and SCRAM.
pub trait PasswordSource: Send + Sync {
    /// Returns the current username and password. Called on the actors' thread for each
    /// authentication and re-authentication, so it must not block.
    fn login(&self) -> LoginFuture<'_>;
}

/// Runs PLAIN or SCRAM with the login that a [`PasswordSource`] returns for each authentication.
#[derive(Clone)]
pub struct PasswordProvider {
    mechanism: Mechanism,
    exchange: fn(&Login) -> Box<dyn Exchange>,
    source: Arc<dyn PasswordSource>,
}

impl PasswordProvider {
    /// PLAIN.
    pub fn plain(source: Arc<dyn PasswordSource>) -> Self {
        Self {
            mechanism: Mechanism::Plain,
            exchange: |login| Box::new(Plain::new(login)),
            source,
        }
    }

    /// SCRAM-SHA-256.
    pub fn scram_sha_256(source: Arc<dyn PasswordSource>) -> Self {
        Self {
            mechanism: Mechanism::ScramSha256,
            exchange: |login| Box::new(Scram::<Sha256>::new(login, nonce())),
            source,
        }
    }

    /// SCRAM-SHA-512.
    pub fn scram_sha_512(source: Arc<dyn PasswordSource>) -> Self {
        Self {
            mechanism: Mechanism::ScramSha512,
            exchange: |login| Box::new(Scram::<Sha512>::new(login, nonce())),
            source,
        }
    }
}

impl Provider for PasswordProvider {
    fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    fn start(&self, _host: &str) -> Box<dyn Conversation> {
        Box::new(PasswordConversation {
            provider: self.clone(),
            exchange: None,
        })
    }
}

struct PasswordConversation {
    provider: PasswordProvider,
    /// `None` until the source has returned the login.
    exchange: Option<Box<dyn Exchange>>,
}

impl Conversation for PasswordConversation {
    fn step<'a>(&'a mut self, challenge: Option<&'a [u8]>) -> StepFuture<'a> {
        Box::pin(async move {
            if let (Some(exchange), Some(challenge)) = (&mut self.exchange, challenge) {
                return exchange.reply(challenge);
            }
            let login = self.provider.source.login().await.map_err(|reason| {
                let message = format!("no password is available: {reason}");
                AuthenticationError::ProviderUnavailable(message)
            })?;
            let exchange = self.exchange.insert((self.provider.exchange)(&login));
            Ok(Some(exchange.begin()))
        })
    }
}
