//! SASL failures, and their texts.

use std::fmt::Write as _;

/// Why SASL authentication failed. Contains no password or token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticationError {
    /// The broker rejected the credentials.
    #[error(
        "the broker rejected the credentials (SASL_AUTHENTICATION_FAILED: {0}); check them (sasl.jaas.config, sasl.username and \
         sasl.password, or the token settings) and that the user exists"
    )]
    Refused(String),
    /// The mechanism is not enabled on this listener.
    #[error("the listener does not enable this mechanism (UNSUPPORTED_SASL_MECHANISM; enabled: {}); set sasl.mechanism", listed(.offered))]
    Mechanism {
        /// The enabled mechanisms.
        offered: Vec<String>,
    },
    /// The broker failed to prove that it knows the password, or violated the SCRAM exchange. The
    /// password was not sent.
    #[error("cannot verify the broker's identity: {0}")]
    Impostor(&'static str),
    /// The listener does not use SASL.
    #[error(
        "the listener does not use SASL; set security.protocol to PLAINTEXT or SSL, or use another port"
    )]
    NotWanted,
    /// The token source returned no token.
    #[error("no token is available: {0}")]
    NoToken(String),
    /// The broker returned an error unrelated to the credentials.
    #[error("the broker returned {0}")]
    Failed(crate::ErrorCode),
    /// The token source cannot obtain a token without intervention.
    #[error("cannot obtain a token: {0}")]
    TokenDenied(String),
    /// A [`Provider`](super::Provider) failed in a way that needs intervention, such as a wrong
    /// keytab.
    #[error("{0}")]
    Provider(String),
    /// A [`Provider`](super::Provider) failed temporarily, for example because the KDC is
    /// unreachable.
    #[error("{0}")]
    ProviderUnavailable(String),
    /// The broker limits its rate of connections, or its rejection of the credentials is not final:
    /// they have worked before, or another bootstrap server may accept them. For a consumer, the
    /// rejection becomes [`Refused`](Self::Refused) if it lasts for `default.api.timeout.ms`.
    #[error(
        "the broker rejected the credentials (SASL_AUTHENTICATION_FAILED: {0}); if this lasts, check them and the broker's connection limits"
    )]
    TemporarilyRefused(String),
    /// Another failure that needs intervention if it lasts. It is not final yet, for the same
    /// reasons as [`TemporarilyRefused`](Self::TemporarilyRefused).
    #[error("{0}")]
    Provisional(Box<Self>),
}

impl AuthenticationError {
    /// Whether a retry may succeed without intervention.
    pub const fn is_retriable(&self) -> bool {
        match self {
            Self::NoToken(_)
            | Self::TemporarilyRefused(_)
            | Self::ProviderUnavailable(_)
            | Self::Provisional(_) => true,
            Self::Failed(code) => code.is_retried(),
            Self::Refused(_)
            | Self::Mechanism { .. }
            | Self::Impostor(_)
            | Self::NotWanted
            | Self::TokenDenied(_)
            | Self::Provider(_) => false,
        }
    }

    /// The retriable form of an error that is not retriable.
    pub(crate) fn to_provisional(&self) -> Self {
        match self {
            Self::Refused(message) => Self::TemporarilyRefused(message.clone()),
            other => Self::Provisional(Box::new(other.clone())),
        }
    }
}

fn listed(names: &[String]) -> String {
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    }
}

/// Escapes control characters in a broker's text and truncates it, for use in an error message.
pub(super) fn printable(raw: &str) -> String {
    const LONGEST: usize = 300;
    let mut text = String::new();
    for character in raw.chars().take(LONGEST) {
        if character.is_control() {
            let _ = write!(text, "{}", character.escape_default());
        } else {
            text.push(character);
        }
    }
    text
}
