//! OAUTHBEARER (RFC 7628, KIP-255).

use super::error::shown;
use super::{AuthenticationError, Exchange, Token};

pub(super) struct OAuthBearer<'a> {
    token: &'a Token,
    refused: bool,
}

impl<'a> OAuthBearer<'a> {
    pub(super) const fn new(token: &'a Token) -> Self {
        Self {
            token,
            refused: false,
        }
    }
}

impl Exchange for OAuthBearer<'_> {
    fn begin(&mut self) -> Vec<u8> {
        let mut first = format!("n,,\u{1}auth=Bearer {}", self.token.value());
        for (name, value) in self.token.extensions() {
            first.extend(["\u{1}", name, "=", value]);
        }
        first.push_str("\u{1}\u{1}");
        first.into_bytes()
    }

    /// A broker that accepts says nothing. One that does not says why, and waits for a sign that we have heard it before it refuses
    /// (RFC 7628, section 3.2.3).
    fn reply(&mut self, said: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        match said {
            [] => Ok(None),
            reason if self.refused => Err(AuthenticationError::Refused(shown(
                &String::from_utf8_lossy(reason),
            ))),
            _ => {
                self.refused = true;
                Ok(Some(vec![1]))
            }
        }
    }
}
