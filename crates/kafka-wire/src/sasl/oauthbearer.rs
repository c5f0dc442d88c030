//! OAUTHBEARER (RFC 7628, KIP-255).

use super::error::printable;
use super::{AuthenticationError, Exchange, Token};

pub(super) struct OAuthBearer<'a> {
    token: &'a Token,
    rejected: bool,
}

impl<'a> OAuthBearer<'a> {
    pub(super) const fn new(token: &'a Token) -> Self {
        Self {
            token,
            rejected: false,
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

    /// A broker that accepts the token sends an empty message. Otherwise it sends the reason, and
    /// fails the authentication after the client has acknowledged it (RFC 7628, section 3.2.3).
    fn reply(&mut self, received: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        match received {
            [] => Ok(None),
            reason if self.rejected => Err(AuthenticationError::Refused(printable(
                &String::from_utf8_lossy(reason),
            ))),
            _ => {
                self.rejected = true;
                Ok(Some(vec![1]))
            }
        }
    }
}
