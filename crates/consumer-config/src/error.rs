//! Configuration errors and warnings.

use std::fmt;

use super::feature::Feature;
use super::key::{ConfigKey, named};
use super::kind::ParseFailure;
use super::secret::HIDDEN;

/// A configuration error. Never contains the value of a secret or unknown key.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// No known client has the key.
    #[error("{key}: unknown key{}", unknown_key_advice(.key, *.did_you_mean))]
    UnknownKey {
        /// The key as given, shortened when it is long.
        key: String,
        /// The most similar known key.
        did_you_mean: Option<&'static str>,
    },
    /// The value is not of the key's type or not in its range.
    #[error("{key}=\"{value}\": invalid value{}; expected {allowed}{}", because(.detail), default_note(.default.as_deref()))]
    InvalidValue {
        /// The key.
        key: &'static str,
        /// The value, truncated if long, or a placeholder for a secret.
        value: String,
        /// The specific problem, if `allowed` does not explain it.
        detail: String,
        /// The valid values.
        allowed: String,
        /// The default value.
        default: Option<String>,
    },
    /// The key is known, but it or this value is not supported.
    #[error("{key}: not supported: {reason}{}", accepted_note(.accepted))]
    NotSupported {
        /// The key.
        key: String,
        /// Why, and what to do instead.
        reason: &'static str,
        /// The values that are accepted, because they need no support.
        accepted: &'static [&'static str],
    },
    /// The key, or this value, needs a feature that is not implemented, or a Cargo feature that
    /// this build lacks.
    #[error("{key}: not supported{}: {what}{}", yet(.what), accepted_note(.accepted))]
    NotYetSupported {
        /// The key.
        key: &'static str,
        /// The missing feature.
        what: &'static str,
        /// The values that are accepted, because they need no support.
        accepted: &'static [&'static str],
    },
    /// A required key is not set.
    #[error("{key}: missing; {advice}")]
    Missing {
        /// The key.
        key: &'static str,
        /// The remedy.
        advice: &'static str,
    },
    /// Two keys have conflicting values.
    #[error("{key} and {other}: {rule}")]
    Conflict {
        /// The key to look at first.
        key: &'static str,
        /// The conflicting key.
        other: &'static str,
        /// The rule.
        rule: String,
    },
    /// The file or text of a key, such as a trust store, cannot be loaded. Contains no secrets.
    #[error("{key}: {reason}")]
    Unusable {
        /// The key.
        key: &'static str,
        /// Why, and what to do.
        reason: String,
    },
    /// A configuration file cannot be read.
    #[error("{}: {reason}", .path.display())]
    #[non_exhaustive]
    File {
        /// The file.
        path: std::path::PathBuf,
        /// The cause.
        reason: String,
    },
    /// A syntax error in `.properties` text.
    #[error("line {line}: {problem}")]
    Syntax {
        /// The line, counted from 1, on which the entry begins.
        line: usize,
        /// The problem.
        problem: &'static str,
    },
}

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl ConfigError {
    /// The error for an invalid value of `key`.
    pub(super) fn invalid(key: &ConfigKey, value: &str, detail: ParseFailure) -> Self {
        // A value with `@` may contain a password, as a URL does.
        let is_hidden = key.is_secret() || value.contains('@');
        Self::InvalidValue {
            key: key.name(),
            value: if is_hidden {
                HIDDEN.to_owned()
            } else {
                excerpt(without_joined_entry(value))
            },
            detail: detail.unwrap_or_default(),
            allowed: [key.type_name(), &key.allowed()].join(": "),
            default: key.default_value(),
        }
    }
}

fn unknown_key_advice(key: &str, similar: Option<&str>) -> String {
    let is_share = |key: &str| key.starts_with("share.");
    if is_share(key) && !similar.is_some_and(is_share) {
        return "; settings of a share group are made with kafka-configs.sh --entity-type groups"
            .to_owned();
    }
    suggestion(similar)
}

/// A Cargo feature can be enabled today, so its message must not suggest waiting for a release.
fn yet(what: &str) -> &'static str {
    let is_optional = Feature::ALL.map(Feature::describe).contains(&what);
    if is_optional { "" } else { " yet" }
}

fn suggestion(key: Option<&str>) -> String {
    key.map_or_else(String::new, |key| format!("; did you mean {key}?"))
}

fn because(detail: &str) -> String {
    if detail.is_empty() {
        String::new()
    } else {
        format!(" ({detail})")
    }
}

fn default_note(default: Option<&str>) -> String {
    match default {
        None => String::new(),
        Some("") => "; default is empty".to_owned(),
        Some(default) => format!("; default is {default}"),
    }
}

fn accepted_note(accepted: &[&str]) -> String {
    let quoted = accepted.iter().map(|value| {
        if value.is_empty() {
            "an empty value"
        } else {
            value
        }
    });
    match quoted.collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        values => format!("; only {} is accepted", values.join(" or ")),
    }
}

/// Limits the output for a file that is not a configuration at all.
pub(super) const MOST_SHOWN: usize = 20;
/// Limits the work for such a file.
pub(super) const MOST_COLLECTED: usize = 1000;

/// All errors of a configuration; the first 20 are displayed, one per line. Never empty when
/// returned as an error.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ConfigErrors(Vec<ConfigError>);

/// The message, because `main` and `unwrap` print this form.
impl fmt::Debug for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl ConfigErrors {
    /// Creates an empty list; [`extend`](Extend::extend) it, then call
    /// [`into_result`](Self::into_result).
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// The errors, in the order found.
    #[must_use]
    pub fn as_slice(&self) -> &[ConfigError] {
        &self.0
    }

    /// Returns `value` if the list is empty.
    ///
    /// # Errors
    /// The list itself, if it is not empty.
    pub fn into_result<T>(self, value: T) -> Result<T, Self> {
        if self.0.is_empty() {
            Ok(value)
        } else {
            Err(self)
        }
    }

    /// Whether one of the errors is an invalid value of `key`, under any of its aliases.
    pub(crate) fn rejects_value_of(&self, key: &str) -> bool {
        self.0.iter().any(
            |error| matches!(error, ConfigError::InvalidValue { key: rejected, .. } if named(rejected).is_some_and(|rejected| rejected.canonical().name == key)),
        )
    }

    pub(crate) fn push(&mut self, error: ConfigError) {
        self.0.push(error);
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the configuration is not valid:")?;
        for error in self.0.iter().take(MOST_SHOWN) {
            write!(f, "\n  {error}")?;
        }
        match self.0.len() {
            ..=MOST_SHOWN => Ok(()),
            count @ MOST_COLLECTED.. => write!(f, "\n  and at least {} more", count - MOST_SHOWN),
            count => write!(f, "\n  and {} more", count - MOST_SHOWN),
        }
    }
}

impl std::error::Error for ConfigErrors {}

impl IntoIterator for ConfigErrors {
    type Item = ConfigError;
    type IntoIter = std::vec::IntoIter<ConfigError>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl Extend<ConfigError> for ConfigErrors {
    fn extend<I: IntoIterator<Item = ConfigError>>(&mut self, errors: I) {
        self.0.extend(errors);
    }
}

/// A likely mistake in a valid configuration. Displays as one log line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigWarning {
    /// An entry of `bootstrap.servers` cannot be used; the others are.
    #[error("bootstrap.servers: ignoring {0}")]
    IgnoredServer(super::IgnoredServer),
    /// Keys of other clients that have no effect here.
    #[error("skipped keys that do not apply to this consumer: {}", .keys.join(", "))]
    #[non_exhaustive]
    Skipped {
        /// The names of the skipped keys, sorted.
        keys: Vec<String>,
    },
    /// A deserializer class is named, but cannot run.
    #[error("{key} is not applied: keys and values are delivered as bytes")]
    #[non_exhaustive]
    NotDeserialized {
        /// The key.
        key: &'static str,
    },
    /// A value contains `${provider:…}`, and that provider is not enabled.
    #[error(
        "{key}: a ${{…}} placeholder is used literally, since config.providers does not list its provider"
    )]
    #[non_exhaustive]
    PlaceholderNotExpanded {
        /// The key.
        key: &'static str,
    },
    /// Java's properties syntax removed a backslash that escapes nothing.
    #[error("{key}: a backslash was dropped, as in Java; write it twice to keep it")]
    #[non_exhaustive]
    BackslashDropped {
        /// The key.
        key: &'static str,
    },
    /// An environment variable resembles a librdkafka key, but may be the application's own.
    #[error("{name} is ignored; did you mean {did_you_mean}?")]
    #[non_exhaustive]
    IgnoredVariable {
        /// The variable.
        name: String,
        /// The most similar key.
        did_you_mean: &'static str,
    },
    /// A key of librdkafka's legacy consumer is set.
    #[error(
        "{key} is a legacy key that librdkafka ignores in a group; here it applies unless {replacement} is set; use {replacement}"
    )]
    #[non_exhaustive]
    LegacyKey {
        /// The key.
        key: &'static str,
        /// The current key.
        replacement: &'static str,
    },
    /// An initial backoff or timeout exceeds its maximum, so the maximum applies.
    #[error("{key} exceeds {maximum}, which is used instead")]
    AboveMaximum {
        /// The key of the initial value.
        key: &'static str,
        /// The key of the maximum.
        maximum: &'static str,
    },
    /// The key does not apply to the `security.protocol` that is set.
    #[error("{key} has no effect, since security.protocol is {protocol}")]
    WithoutEffect {
        /// The key.
        key: &'static str,
        /// `security.protocol`.
        protocol: super::SecurityProtocol,
    },
    /// `sasl.mechanism` is `PLAIN` on connections that are not encrypted.
    #[error(
        "SASL PLAIN over SASL_PLAINTEXT sends the password unencrypted; use SASL_SSL or a SCRAM mechanism"
    )]
    PasswordInTheOpen,
    /// `enable.ssl.certificate.verification` is `false`, which needs the Cargo feature
    /// `tls-insecure`.
    #[error(
        "enable.ssl.certificate.verification is false, so anyone on the network path can impersonate a broker and read credentials; put the broker's certificate or its CA in ssl.ca.location instead"
    )]
    CertificatesNotVerified,
}

/// Cuts a value after its first `=`: a lost line break may have appended another entry, with a
/// secret.
pub(super) fn without_joined_entry(value: &str) -> &str {
    value.split_inclusive('=').next().unwrap_or_default()
}

/// Makes untrusted text safe for a message: escapes unprintable characters, and cuts it after 80
/// characters.
pub(super) fn excerpt(text: &str) -> String {
    const LONGEST: usize = 80;
    let mut shown = String::new();
    for (index, character) in text.chars().enumerate() {
        if index == LONGEST {
            shown.push('…');
            break;
        }
        match character {
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}
