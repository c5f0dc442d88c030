use std::sync::Arc;

use super::{Connect, ConnectFuture, SetupHistory};
use crate::sasl::Credentials;

/// Adds SASL authentication to another connector (`security.protocol=SASL_SSL` or `SASL_PLAINTEXT`).
pub struct Authenticated {
    below: Arc<dyn Connect>,
    credentials: Credentials,
}

impl Authenticated {
    /// Authenticates each new connection of `below` with `credentials`.
    pub fn new(below: Arc<dyn Connect>, credentials: Credentials) -> Self {
        Self { below, credentials }
    }
}

impl Connect for Authenticated {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect(host, port)
    }

    fn connect_framed<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        self.below.connect_framed(host, port)
    }

    fn setup_history(&self) -> Option<&SetupHistory> {
        self.below.setup_history()
    }

    fn credentials(&self) -> Option<&Credentials> {
        Some(&self.credentials)
    }
}
