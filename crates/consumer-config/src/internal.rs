//! The operations that `consumer-app` needs besides the public API. They may change in any release.
//!
//! The operations are trait methods and functions, because `consumer-app` re-exports
//! [`ConsumerConfig`] with all its inherent methods.

#[cfg(feature = "tls-core")]
use kafka_wire::connect::tls::SuppliedProvider;

pub use crate::released::secured;
use crate::sasl::kinds::Handler;
#[cfg(feature = "schema-registry")]
pub use crate::security::registry::{build as build_registry, builder as registry_builder};
pub use crate::security::{Sources, secure};
use crate::{ConfigError, ConfigErrors, ConfigKey, ConfigWarning, ConsumerConfig, key, producer};

pub use crate::choice::{Codec, Partitioner};
pub use crate::producer::{
    AcksRequest, ProducerSettings, codec, idempotence, partitioner, request_size,
    transaction_timeout,
};

/// Whether the configuration was written for librdkafka, by choice or by the look of its keys.
pub fn is_librdkafka(config: &ConsumerConfig) -> bool {
    config.source.dialect.is_librdkafka()
}

/// [`ConsumerConfig::validate`], with the credentials that the application supplies in code.
pub fn validate(
    config: &ConsumerConfig,
    sources: &Sources,
) -> Result<Vec<ConfigWarning>, ConfigErrors> {
    config.validate_with(sources)
}

/// Adds TLS to `security.protocol`.
///
/// # Errors
/// As [`ConsumerConfig::set`].
pub fn use_tls(config: &mut ConsumerConfig) -> Result<(), ConfigError> {
    let was_chosen = config.is_protocol_chosen();
    let uses_sasl = config.security_protocol().uses_sasl();
    config.set(
        "security.protocol",
        if uses_sasl { "SASL_SSL" } else { "SSL" },
    )?;
    config.is_protocol_implied = !was_chosen;
    Ok(())
}

/// Whether a source has set this field.
pub fn is_set(config: &ConsumerConfig, key: &str) -> bool {
    config.is_given(key)
}

/// Whether a write lets the broker create a missing topic.
pub fn writes_create_topics(config: &ConsumerConfig) -> bool {
    config.allow_auto_create_topics() || !config.is_given("allow.auto.create.topics")
}

/// Whether this key is set, and has no effect.
pub fn skips(config: &ConsumerConfig, key: &str) -> bool {
    config.skipped.contains(key)
}

/// Stops reporting the keys that only a producer applies as skipped.
pub fn use_for_producer(config: &mut ConsumerConfig) {
    let is_applied =
        |key: &ConfigKey| key.is_deferred() && producer::applies(config, key.canonical().name);
    let mut skipped = config.skipped.clone();
    skipped.retain(|name| !key::lookup(name).is_some_and(is_applied));
    config.skipped = skipped;
}

/// Stops reporting a valid `enable.idempotence` as skipped, for a processor that applies it.
pub fn use_idempotence(config: &mut ConsumerConfig) {
    if idempotence(config).is_some() {
        config.skipped.remove("enable.idempotence");
    }
}

/// The changes that the builder makes to a configuration, and its checks.
pub trait ConfigExt {
    /// Sets a key for a typed builder method, whose choice of key says nothing about the dialect.
    fn set_typed(&mut self, key: &str, value: &str) -> Result<(), ConfigError>;
    /// Generates a `client.id` if there is none.
    fn ensure_client_id(&mut self);
    /// Resets `group.id` and every other group key to its default.
    fn clear_group(&mut self);
    /// Turns off automatic commits, automatic offset storage and implicit acknowledgement.
    fn commit_manually(&mut self);
    /// Leaves half of `buffer.memory` to a processor.
    fn halve_buffer_memory(&mut self);
    /// Whether automatic commits are made on a timer, besides at revocation and on close.
    fn commits_periodically(&self) -> bool;
    /// The errors for keys that only a share consumer accepts.
    fn errors_outside_share_group(&self) -> impl Iterator<Item = ConfigError>;
    /// The errors for keys that a share consumer rejects.
    fn errors_in_share_group(&self) -> impl Iterator<Item = ConfigError>;
    /// The keys that are set and have no effect in a share group.
    fn ignored_in_share_group(&self) -> Vec<&'static str>;
    /// Unsets every SASL credential and token provider.
    fn clear_credentials(&mut self);
    /// Sets the SASL username and password, without trimming them.
    fn set_login(&mut self, username: &str, password: &str);
    /// Unsets every source of trusted certificates, and sets the trust store's password.
    fn reset_trust_store(&mut self, password: Option<&str>);
    /// Unsets every source of client keys and certificates, and sets the key store's password.
    fn reset_key_store(&mut self, password: Option<&str>);
    /// Sets the client key's password, without trimming it.
    fn set_key_password(&mut self, password: &str);
    /// Selects tokens from an OIDC provider, with the client credentials grant.
    fn use_oidc(&mut self, token_endpoint: &str, client_id: &str, client_secret: &str);
    /// Selects tokens from Google's Application Default Credentials.
    fn use_google(&mut self);
    /// Sets the source of cryptography for all TLS connections.
    #[cfg(feature = "tls-core")]
    fn set_crypto_provider(&mut self, provider: SuppliedProvider);
}

impl ConfigExt for ConsumerConfig {
    fn set_typed(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        Self::set_typed(self, key, value)
    }

    fn ensure_client_id(&mut self) {
        Self::ensure_client_id(self);
    }

    fn clear_group(&mut self) {
        Self::clear_group(self);
    }

    fn commit_manually(&mut self) {
        Self::commit_manually(self);
    }

    fn halve_buffer_memory(&mut self) {
        Self::halve_buffer_memory(self);
    }

    fn commits_periodically(&self) -> bool {
        Self::commits_periodically(self)
    }

    fn errors_outside_share_group(&self) -> impl Iterator<Item = ConfigError> {
        Self::errors_outside_share_group(self)
    }

    fn errors_in_share_group(&self) -> impl Iterator<Item = ConfigError> {
        Self::errors_in_share_group(self)
    }

    fn ignored_in_share_group(&self) -> Vec<&'static str> {
        Self::ignored_in_share_group(self)
    }

    fn clear_credentials(&mut self) {
        Self::clear_credentials(self);
    }

    fn set_login(&mut self, username: &str, password: &str) {
        Self::set_login(self, username, password);
    }

    fn reset_trust_store(&mut self, password: Option<&str>) {
        Self::reset_trust_store(self, password);
    }

    fn reset_key_store(&mut self, password: Option<&str>) {
        Self::reset_key_store(self, password);
    }

    fn set_key_password(&mut self, password: &str) {
        Self::set_key_password(self, password);
    }

    fn use_oidc(&mut self, token_endpoint: &str, client_id: &str, client_secret: &str) {
        self.set_login_handler(Handler::Oidc);
        self.set_oidc_client(token_endpoint, client_id, client_secret);
    }

    fn use_google(&mut self) {
        self.set_login_handler(Handler::Google);
    }

    #[cfg(feature = "tls-core")]
    fn set_crypto_provider(&mut self, provider: SuppliedProvider) {
        self.crypto = provider;
    }
}

/// Whether `schema.registry.url` is set.
pub fn has_registry(config: &ConsumerConfig) -> bool {
    config
        .registry_url()
        .is_some_and(|urls| !urls.expose().is_empty())
}

/// Adds the errors of [`ConsumerConfig::validate`] to those of the setters. A key whose value was
/// rejected is not also reported as missing.
pub fn add_validation_errors(errors: &mut ConfigErrors, found: ConfigErrors) {
    for error in found {
        if !matches!(&error, ConfigError::Missing { key, .. } if errors.rejects_value_of(key)) {
            errors.push(error);
        }
    }
}
