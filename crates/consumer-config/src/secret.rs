//! Strings that must not appear in logs or errors.

use std::fmt;

/// A password, key or other secret. `Debug` redacts it, and it implements neither `Display` nor
/// serde's traits, so it cannot reach a log, an error or a file by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub(super) fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// Returns the secret. The caller must keep it out of logs.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// The text that is displayed in place of a secret.
pub(super) const HIDDEN: &str = "[hidden]";

/// Hides the query of a URL, which may hold a key, and a whole URL that may hold a password.
pub(super) fn url_without_secrets(url: &str) -> String {
    if url.contains('@') {
        return HIDDEN.to_owned();
    }
    match url.split_once('?') {
        Some((address, _)) => format!("{address}?{HIDDEN}"),
        None => url.to_owned(),
    }
}
