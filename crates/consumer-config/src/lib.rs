//! The configuration of a Kafka consumer: the keys of the Java client and of librdkafka, and the
//! TLS and SASL connectors that they describe. Applications use it through `consumer_app::config`.
//!
//! [`ConsumerConfig`] holds the settings, and `docs/configuration.md` lists every key.

// Each key is declared once, in the module of its subject, or in `compat` if it can have no effect.
// The getters, the checks and the reference page are generated from these declarations. Checks that
// involve several keys are in `rules`.

mod bootstrap;
mod choice;
mod client;
mod compat;
mod dialect;
mod document;
mod environment;
mod error;
mod feature;
mod fetch;
mod file;
mod group;
#[doc(hidden)]
pub mod internal;
mod kerberos;
mod key;
mod kind;
mod monitoring;
mod offset_reset;
mod producer;
mod properties;
mod providers;
mod registry;
mod released;
mod rules;
mod sasl;
mod secret;
mod secret_files;
mod section;
mod security;
mod share;
mod source;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub use bootstrap::{BootstrapServers, HostPort, IgnoredServer};
pub use choice::{
    Assignor, EndpointIdentification, GroupProtocol, MetadataRecoveryStrategy, SaslMechanism,
    SecurityProtocol, ShareAcknowledgementMode, ShareAcquireMode, StoreType, TlsVersion,
};
pub use error::{ConfigError, ConfigErrors, ConfigWarning};
pub use file::{MAX_FILE_BYTES, read_text};
pub use kafka_wire::fetch::IsolationLevel;
pub use key::{ConfigKey, KeyStatus};
pub use offset_reset::OffsetReset;
pub use secret::Secret;

use key::Slot;

/// A typed consumer configuration.
///
/// The defaults are the Java client's. Values come from [`set`](Self::set), from pairs, from the
/// text of a `.properties` file, from `KAFKA_` environment variables, or through serde from a TOML
/// or JSON table (flat dotted keys or nested tables; strings, numbers, booleans and lists). A value
/// is checked against its key at once; conflicts between keys are checked by
/// [`validate`](Self::validate), so the order of the keys does not matter. Sources are layered with
/// [`overridden_by`](Self::overridden_by).
///
/// A key that only librdkafka has selects librdkafka's dialect, except in
/// [`from_env`](Self::from_env).
/// [`librdkafka`](Self::librdkafka) selects that dialect whatever the keys.
///
/// `Debug` and serde show only the dialect's defaults and the keys that were set, and no password or key
/// material at all: a configuration written and read back lacks its secrets.
///
/// ```
/// # use consumer_config::ConsumerConfig;
///
/// let config = ConsumerConfig::from_properties("bootstrap.servers=localhost:9092\nfetch.min.bytes=1024")?;
/// assert_eq!(config.fetch_min_bytes(), 1024);
/// assert_eq!(config.max_poll_records(), 500);
/// assert!(config.validate()?.is_empty());
/// # Ok::<(), consumer_config::ConfigErrors>(())
/// ```
#[derive(Clone, PartialEq, Default)]
pub struct ConsumerConfig {
    client: client::Client,
    fetch: fetch::Fetch,
    group: group::Group,
    monitoring: monitoring::Monitoring,
    producer: producer::Producer,
    tls: tls::Tls,
    /// Whether to verify the broker's certificate. No section declares the key, because most builds
    /// reject it.
    verifies_certificates: Option<bool>,
    sasl: sasl::Sasl,
    kerberos: kerberos::Kerberos,
    tokens: tokens::Tokens,
    registry: registry::Registry,
    /// The registry's headers and further TLS settings, by prefix key and name. Placeholders are
    /// expanded when a client is built.
    registry_families: BTreeMap<(&'static str, String), Secret>,
    /// The keys that were set, even to their defaults. Some keys must not be set together with
    /// others.
    given: BTreeSet<&'static str>,
    /// Whether only a TLS method of the builder has set `security.protocol`. The user has then made
    /// no decision about SASL.
    is_protocol_implied: bool,
    skipped: BTreeSet<String>,
    /// For each deferred key, the name under which it was last set, and its text. Placeholders are
    /// expanded when a producer starts.
    deferred: BTreeMap<&'static str, (&'static str, Secret)>,
    findings: BTreeMap<&'static str, source::Finding>,
    source: source::Source,
    /// Set by the builder; it has no key.
    #[cfg(feature = "tls-core")]
    crypto: kafka_wire::connect::tls::SuppliedProvider,
}

impl ConsumerConfig {
    /// Sets a key by its Java or librdkafka name, replacing any earlier value. The value is
    /// trimmed, as in Java.
    ///
    /// Errors in a value with a `${provider:…}` placeholder are left to
    /// [`validate`](Self::validate), because `config.providers` may be set later.
    ///
    /// # Errors
    /// The key is unknown or unsupported, the value is invalid, or an earlier call gave an alias of
    /// the key a different value. The configuration is then unchanged.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        self.insert(key, value)?;
        self.source.dialect.notice(key);
        self.resolve();
        Ok(())
    }

    /// Builds a configuration from key-value pairs.
    ///
    /// # Errors
    /// One error for each invalid pair, up to 1000.
    pub fn from_pairs<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigErrors> {
        Self::default().read_pairs(pairs)
    }

    /// Overrides this configuration with a source like that of [`from_pairs`](Self::from_pairs).
    /// After [`librdkafka`](Self::librdkafka), it is read in that dialect.
    ///
    /// # Errors
    /// As `from_pairs`.
    pub fn with_pairs<K: AsRef<str>, V: AsRef<str>>(
        self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigErrors> {
        self.with_source(|empty| empty.read_pairs(pairs))
    }

    fn read_pairs<K: AsRef<str>, V: AsRef<str>>(
        mut self,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigErrors> {
        let pairs = Vec::from_iter(pairs);
        for (key, _) in &pairs {
            self.source.dialect.notice(key.as_ref());
        }
        let mut errors = ConfigErrors::new();
        let rejected = pairs
            .iter()
            .filter_map(|(key, value)| self.insert(key.as_ref(), value.as_ref()).err());
        errors.extend(rejected.take(error::MOST_COLLECTED));
        self.finish(errors)
    }

    /// Checks for missing keys, conflicts between keys and unavailable features, and returns the
    /// warnings.
    ///
    /// # Errors
    /// All errors found.
    pub fn validate(&self) -> Result<Vec<ConfigWarning>, ConfigErrors> {
        self.validate_with(&security::Sources::default())
    }

    /// Like [`validate`](Self::validate), with the credentials that the application supplies in
    /// code.
    fn validate_with(
        &self,
        sources: &security::Sources,
    ) -> Result<Vec<ConfigWarning>, ConfigErrors> {
        // The rules would report a value whose placeholder failed as missing.
        let mut errors = ConfigErrors::new();
        errors.extend(self.source_errors());
        errors.into_result(())?;
        let mut warnings = rules::check(self, sources)?;
        warnings.extend(self.source_warnings());
        Ok(warnings)
    }

    /// All known keys, grouped by subject.
    pub fn keys() -> impl Iterator<Item = &'static ConfigKey> {
        key::all()
    }

    fn mark_given(&mut self, key: &'static str) {
        self.given.insert(key);
        if key == "security.protocol" {
            self.is_protocol_implied = false;
        }
    }

    fn is_protocol_chosen(&self) -> bool {
        self.is_given("security.protocol") && !self.is_protocol_implied
    }

    fn is_given(&self, key: &str) -> bool {
        self.given.contains(key)
    }

    /// The keys that were set, with their values as text that parses to the same value. Secrets are
    /// hidden.
    fn given_values(&self) -> impl Iterator<Item = (&'static ConfigKey, String)> {
        key::all()
            .filter(|key| self.is_given(key.name) || self.has_librdkafka_default(key.name))
            .filter_map(|key| match &key.slot {
                Slot::Field(field) => (field.write)(self).map(|value| (key, value)),
                _ => self
                    .verifies_certificates
                    .map(|value| (key, value.to_string())),
            })
    }
}

/// Shows the keys that were set and their values, with secrets hidden.
impl fmt::Debug for ConsumerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.given_values().map(|(key, value)| {
            let redacted = secret::redacted_token_url(key.name, &value);
            (key.name, redacted.unwrap_or(value))
        });
        f.debug_map().entries(entries).finish()
    }
}
