//! Wraps the connector in the TLS and SASL layers that `security.protocol` selects.
//!
//! A setting such as `ssl.truststore.location=ca.p12` reaches a connection in these steps:
//!
//! 1. `properties.rs` parses the line. `source.rs` looks the key up, under an alias if necessary,
//!    and stores it in the field that `tls.rs` declares.
//! 2. `rules.rs` checks the keys against each other. This module then stacks TCP, TLS and SASL, and
//!    every actor connects through that one stack.
//! 3. `security/tls/stores.rs` resolves the keys to one trust store and one key store, whose format
//!    `security/store.rs` detects from the content. An unreadable store fails the consumer's
//!    `build`.
//! 4. In `kafka-wire`, `connect/tls.rs` turns the certificates into a rustls configuration.
//! 5. Before each new connection, `security/tls/reload.rs` applies renewed files. In `kafka-wire`,
//!    `connect/tls/verifier.rs` verifies the broker's chain and name, and `connect/tls/explain.rs`
//!    adds the remedy to a failure.
//! 6. ApiVersions and SASL follow on the encrypted stream, in `connection.rs` of `kafka-wire`.

mod jaas;
#[cfg(feature = "kerberos")]
mod kerberos;
mod latest;
#[cfg(feature = "schema-registry")]
pub(crate) mod registry;
mod sasl;
#[cfg(feature = "tls-core")]
mod store;
#[cfg(feature = "tls-core")]
mod tls;

use std::sync::Arc;

use kafka_wire::Address;
use kafka_wire::connect::{Adaptive, Connect, LoginPolicy, Patience};
use kafka_wire::sasl::{PasswordSource, TokenSource};

use crate::{ConfigError, ConfigErrors, ConsumerConfig};

/// The credentials that the application supplies in code.
#[derive(Clone, Default)]
pub struct Sources {
    /// For OAUTHBEARER.
    pub tokens: Option<Arc<dyn TokenSource>>,
    /// For PLAIN and SCRAM.
    pub passwords: Option<Arc<dyn PasswordSource>>,
}

impl Sources {
    /// The builder's methods that have set these sources.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        let tokens = self.tokens.as_ref().map(|_| "token_source");
        let passwords = self.passwords.as_ref().map(|_| "password_source");
        tokens.into_iter().chain(passwords)
    }
}

/// Returns a connector that encrypts and authenticates the connections of `connector` within the
/// setup timeout. Reads the files that the configuration names.
pub fn secure(
    mut connector: Arc<dyn Connect>,
    config: &ConsumerConfig,
    sources: Sources,
) -> Result<Arc<dyn Connect>, ConfigErrors> {
    let protocol = config.security_protocol();
    let mut errors = ConfigErrors::new();
    #[cfg(feature = "tls-core")]
    if protocol.uses_tls() {
        match tls::around(Arc::clone(&connector), config) {
            Ok(encrypted) => connector = encrypted,
            Err(error) => errors.push(error),
        }
    }
    if protocol.uses_sasl() {
        match sasl::authenticated(Arc::clone(&connector), config, sources) {
            Ok(authenticated) => connector = Arc::new(authenticated),
            Err(error) => errors.push(error),
        }
    }
    let mut adaptive = Adaptive::new(
        connector,
        config.socket_connection_setup_timeout(),
        config.socket_connection_setup_timeout_max(),
    );
    adaptive.set_login_policy(login_policy(config));
    if config.metadata_cluster_check_enable() {
        adaptive.check_cluster();
    }
    connector = Arc::new(adaptive.with_request_timeout(config.request_timeout()));
    errors.into_result(connector)
}

/// The policy of a consumer. The other clients replace its patience.
fn login_policy(config: &ConsumerConfig) -> LoginPolicy {
    let servers = config.bootstrap_servers().iter();
    let addresses = servers.map(|server| Address::new(server.host(), server.port()));
    LoginPolicy {
        bootstrap: addresses.collect(),
        backoff: config.reconnect_backoff(),
        max_backoff: config.reconnect_backoff_max(),
        patience: Patience::For(config.default_api_timeout()),
    }
}

fn unusable(key: &'static str, reason: impl Into<String>) -> ConfigError {
    ConfigError::Unusable {
        key,
        reason: reason.into(),
    }
}
