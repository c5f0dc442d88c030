//! Who this client is.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use super::Mechanism;

/// Who this client is to the brokers, and by which mechanism it says so. Never shown in `Debug`.
#[derive(Clone)]
pub enum Credentials {
    /// PLAIN. To be used on encrypted connections only, since the password is told.
    Plain(Login),
    /// SCRAM-SHA-256.
    ScramSha256(Login),
    /// SCRAM-SHA-512.
    ScramSha512(Login),
    /// OAUTHBEARER, with a token that is asked for at each new connection.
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

/// A name and its password.
///
/// Both are sent as their bytes are: RFC 5802 wants them prepared (SASLprep), and Kafka's brokers and Java client do not do it, so a
/// password that is prepared would be another one to them.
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
    /// `None` for what cannot be a token: RFC 6750 allows letters, digits and `-._~+/=`.
    pub fn new(value: &str) -> Option<Self> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
        (!value.is_empty() && value.bytes().all(is_allowed)).then(|| Self {
            value: value.to_owned(),
            extensions: Vec::new(),
        })
    }

    /// The same with an extension that the broker's plug-in knows (KIP-342). `None` for a name that is not made of letters or is `auth`,
    /// and for a value with characters that are not printable ASCII or white space.
    pub fn with_extension(mut self, name: &str, value: &str) -> Option<Self> {
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_value = |byte: u8| matches!(byte, b' '..=b'~' | b'\t' | b'\r' | b'\n');
        if !is_name || name == "auth" || !value.bytes().all(is_value) {
            return None;
        }
        self.extensions.push((name.to_owned(), value.to_owned()));
        Some(self)
    }

    pub(super) fn value(&self) -> &str {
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

/// What [`TokenSource::token`] returns: a token that is valid now, or why there is none.
pub type TokenFuture<'a> = Pin<Box<dyn Future<Output = Result<Token, String>> + Send + 'a>>;

/// Where tokens come from.
pub trait TokenSource: Send + Sync {
    /// A token that is valid now. Asked at each new connection, on the thread of the consumer's actors, and given up when the connection
    /// takes too long (`socket.connection.setup.timeout.ms`).
    fn token(&self) -> TokenFuture<'_>;
}
