//! The client's SASL credentials.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use super::Mechanism;

/// A SASL mechanism and its credentials. `Debug` omits secrets.
#[derive(Clone)]
pub enum Credentials {
    /// PLAIN. Sends the password in cleartext, so use it only over TLS.
    Plain(Login),
    /// SCRAM-SHA-256.
    ScramSha256(Login),
    /// SCRAM-SHA-512.
    ScramSha512(Login),
    /// OAUTHBEARER. Requests a token for each authentication.
    OAuthBearer(Arc<dyn TokenSource>),
}

impl Credentials {
    /// The mechanism.
    pub const fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain(_) => Mechanism::Plain,
            Self::ScramSha256(_) => Mechanism::ScramSha256,
            Self::ScramSha512(_) => Mechanism::ScramSha512,
            Self::OAuthBearer(_) => Mechanism::OAuthBearer,
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.mechanism())
    }
}

/// A username and password.
///
/// For compatibility with Kafka's brokers and Java client, neither is normalized with SASLprep,
/// although RFC 5802 requires it.
#[derive(Clone)]
pub struct Login {
    name: String,
    password: String,
}

impl Login {
    /// `None` if either has a NUL character, which no mechanism can carry.
    pub fn new(name: &str, password: &str) -> Option<Self> {
        (!name.contains('\0') && !password.contains('\0')).then(|| Self {
            name: name.to_owned(),
            password: password.to_owned(),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn password(&self) -> &str {
        &self.password
    }
}

/// A bearer token, as it is sent to brokers. Never shown in `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    value: String,
    extensions: Vec<(String, String)>,
}

impl Token {
    /// `None` for an invalid token: RFC 6750 allows letters, digits and `-._~+/=`.
    pub fn new(value: &str) -> Option<Self> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
        (!value.is_empty() && value.bytes().all(is_allowed)).then(|| Self {
            value: value.to_owned(),
            extensions: Vec::new(),
        })
    }

    /// Adds a SASL extension (KIP-342). Returns `None` unless the name is alphabetic and not
    /// `auth`, and the value is printable ASCII or whitespace.
    pub fn with_extension(mut self, name: &str, value: &str) -> Option<Self> {
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_value = |byte: u8| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n');
        if !is_name || name == "auth" || !value.bytes().all(is_value) {
            return None;
        }
        self.extensions.push((name.to_owned(), value.to_owned()));
        Some(self)
    }

    /// The token's text, for an HTTP `Authorization` header. It is a secret.
    pub fn value(&self) -> &str {
        &self.value
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = (&str, &str)> {
        let extensions = self.extensions.iter();
        extensions.map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token([hidden])")
    }
}

/// The future of [`TokenSource::token`]: a valid token or an error message.
pub type TokenFuture<'a> = Pin<Box<dyn Future<Output = Result<Token, String>> + Send + 'a>>;

/// Supplies OAUTHBEARER tokens.
pub trait TokenSource: Send + Sync {
    /// Returns a currently valid token. Called on the actors' thread for each authentication and
    /// re-authentication. Cancelled if connection setup exceeds
    /// `socket.connection.setup.timeout.ms`.
    fn token(&self) -> TokenFuture<'_>;

    /// Whether the latest failure of [`token`](Self::token) needs intervention, as a wrong client
    /// secret does. The client then treats it like a rejected password.
    fn is_denied(&self) -> bool {
        false
    }

    /// Called when a broker rejects a token, so that a cache can drop it.
    fn rejected(&self, _token: &Token) {}
}
