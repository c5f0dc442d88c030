//! PLAIN (RFC 4616).

use super::{AuthenticationError, Exchange, Login};

pub(super) struct Plain(Login);

impl Plain {
    pub(super) fn new(login: &Login) -> Self {
        Self(login.clone())
    }
}

impl Exchange for Plain {
    fn begin(&mut self) -> Vec<u8> {
        // The authorization id is empty, because the client acts as itself.
        let parts = [b"", self.0.name().as_bytes(), self.0.password().as_bytes()];
        parts.join(&0)
    }

    fn reply(&mut self, _message: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        Ok(None)
    }
}
