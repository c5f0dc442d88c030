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

/// The keys whose values are secret only in part.
const TOKEN_URLS: [&str; 2] = [
    "sasl.oauthbearer.token.endpoint.url",
    "bearer.auth.issuer.endpoint.url",
];

/// Hides the query of a token URL, which may hold a key, and a whole URL that may hold a password.
/// Returns `None` if the value is no token URL, or has nothing to hide.
pub(super) fn redacted_token_url(key: &str, value: &str) -> Option<String> {
    if !TOKEN_URLS.contains(&key) {
        return None;
    }
    if value.contains('@') {
        return Some(HIDDEN.to_owned());
    }
    let (address, _) = value.split_once('?')?;
    Some(format!("{address}?{HIDDEN}"))
}
