//! Adds SASL to a connector.

use std::sync::Arc;

use super::{Connect, ConnectFuture, SetupHistory};
use crate::sasl::{Credentials, Method, Provider};

/// Adds SASL authentication to another connector (`security.protocol=SASL_SSL` or
/// `SASL_PLAINTEXT`).
pub struct Authenticated {
    below: Arc<dyn Connect>,
    method: Method,
}

impl Authenticated {
    /// Authenticates each new connection of `below` with `credentials`.
    pub fn new(below: Arc<dyn Connect>, credentials: Credentials) -> Self {
        Self {
            below,
            method: Method::BuiltIn(credentials),
        }
    }

    /// Authenticates each new connection of `below` with an external mechanism.
    pub fn with_provider(below: Arc<dyn Connect>, provider: Arc<dyn Provider>) -> Self {
        Self {
            below,
            method: Method::Provided(provider),
        }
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
        match &self.method {
            Method::BuiltIn(credentials) => Some(credentials),
            Method::Provided(_) => None,
        }
    }

    fn sasl_provider(&self) -> Option<&Arc<dyn Provider>> {
        match &self.method {
            Method::BuiltIn(_) => None,
            Method::Provided(provider) => Some(provider),
        }
    }
}
