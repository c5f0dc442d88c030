//! The reason that a registry gives for a failed request, in a form that is safe to log.

use std::fmt;

use serde::{Deserialize, Deserializer};

const MAX_MESSAGE_CHARS: usize = 300;

/// The known fields of an error response. The rest of a body is never quoted.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Reason {
    pub(crate) error_code: Option<u32>,
    #[serde(default, deserialize_with = "text_or_nothing")]
    message: Option<String>,
}

impl Reason {
    /// Removes the request's `secrets` from a response that quotes them. If they are not all known,
    /// it keeps only the error code.
    pub(crate) fn parse(body: &[u8], secrets: Option<&[String]>) -> Self {
        let mut reason: Self = serde_json::from_slice(body).unwrap_or_default();
        reason.message = match (reason.message, secrets) {
            (Some(message), Some(secrets)) => Some(printable(message, secrets)),
            _ => None,
        };
        reason
    }
}

/// A message of another type must not cost the error code, which classifies the failure.
fn text_or_nothing<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(value.as_str().map(str::to_owned))
}

fn printable(mut message: String, secrets: &[String]) -> String {
    // The longest goes first, because one secret may contain another.
    let mut secrets = Vec::from_iter(secrets.iter().filter(|secret| !secret.is_empty()));
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    for secret in secrets {
        message = message.replace(secret, "***");
    }
    let shortened = String::from_iter(message.trim().chars().take(MAX_MESSAGE_CHARS));
    shortened.replace(char::is_control, " ")
}

/// A suffix for the HTTP status. It is empty for a body that is not a registry's.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.error_code, &self.message) {
            (Some(code), Some(message)) => write!(f, " (error code {code}: {message})"),
            (Some(code), None) => write!(f, " (error code {code})"),
            (None, _) => Ok(()),
        }
    }
}
