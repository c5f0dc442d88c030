use std::fmt::Write as _;

/// Why this client and a broker are not sure of each other. No password and no token is in it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticationError {
    /// The broker does not take the credentials.
    #[error(
        "it refuses the credentials ({0}); check sasl.jaas.config, and whether the user is known there"
    )]
    Refused(String),
    /// The broker does not have the mechanism on this listener.
    #[error("it does not have this mechanism, but {}; set sasl.mechanism", listed(.offered))]
    Mechanism {
        /// Those that it has.
        offered: Vec<String>,
    },
    /// The broker does not know the password either, or says what no broker says: nothing secret was told to it by a mechanism that can
    /// find this out.
    #[error("the exchange was broken off, it may not be the broker it says: {0}")]
    Impostor(&'static str),
    /// The listener asks nobody who they are.
    #[error(
        "nobody authenticates on this listener; set security.protocol to PLAINTEXT or SSL, or use another port"
    )]
    NotWanted,
    /// There is no token to show at the moment.
    #[error("there is no token: {0}")]
    NoToken(String),
    /// Another error than one of credentials.
    #[error("it answered with {0}")]
    Failed(crate::ErrorCode),
}

impl AuthenticationError {
    /// Whether it may pass without anything being done about it.
    pub const fn is_retriable(&self) -> bool {
        match self {
            Self::NoToken(_) => true,
            Self::Failed(code) => code.is_retriable(),
            Self::Refused(_) | Self::Mechanism { .. } | Self::Impostor(_) | Self::NotWanted => {
                false
            }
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

/// What a broker says, for a message: printable and no longer than a few lines.
pub(super) fn shown(said: &str) -> String {
    const LONGEST: usize = 300;
    let mut text = String::new();
    for character in said.chars().take(LONGEST) {
        if character.is_control() {
            let _ = write!(text, "{}", character.escape_default());
        } else {
            text.push(character);
        }
    }
    text
}
