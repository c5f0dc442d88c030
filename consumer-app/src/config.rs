//! The configuration: every key of the Java consumer, by its own name.
//!
//! Each key is declared once, in the module of its subject (`client`, `fetch`, `group`, `tls`, `sasl`, `tokens`), and keys that
//! can have no effect are in `compat`. From these come the getters of [`ConsumerConfig`], the checks, and
//! `docs/configuration.md`. What does not concern one key alone is in `rules`.

mod bootstrap;
mod choice;
mod client;
mod compat;
mod document;
mod environment;
mod error;
mod feature;
mod fetch;
mod group;
mod key;
mod kind;
mod offset_reset;
mod properties;
mod rules;
mod sasl;
mod secret;
mod section;
#[cfg(test)]
mod tests;
mod tls;
mod tokens;

use std::collections::BTreeSet;
use std::fmt;

pub use bootstrap::{BootstrapServers, HostPort, IgnoredServer};
pub use choice::{
    Assignor, EndpointIdentification, GroupProtocol, MetadataRecoveryStrategy, SaslMechanism,
    SecurityProtocol, StoreType, TlsVersion,
};
pub use error::{ConfigError, ConfigErrors, ConfigWarning};
pub use kafka_wire::fetch::IsolationLevel;
pub use key::{ConfigKey, KeyStatus};
pub use offset_reset::OffsetReset;
pub use secret::Secret;

use key::{Field, Slot};

/// The configuration of a consumer, typed.
///
/// It begins with the defaults of the Java client and is given values by [`set`](Self::set), from pairs, from the
/// text of a `.properties` file, from `KAFKA_` environment variables, or by serde from a TOML or JSON table (flat
/// dotted keys or nested tables; strings, numbers, booleans and lists). A value is checked against its key at once;
/// what concerns several keys is checked by [`validate`](Self::validate), so the order of the keys does not matter.
/// Sources are layered with [`overridden_by`](Self::overridden_by).
///
/// `Debug` and serde show the keys that were given and only those, and no password or key material at all: a
/// configuration written and read back lacks its secrets.
///
/// ```
/// use consumer_app::config::ConsumerConfig;
///
/// let config = ConsumerConfig::from_properties("bootstrap.servers=localhost:9092\nfetch.min.bytes=1024")?;
/// assert_eq!(config.fetch_min_bytes(), 1024);
/// assert_eq!(config.max_poll_records(), 500);
/// assert!(config.validate()?.is_empty());
/// # Ok::<(), consumer_app::config::ConfigErrors>(())
/// ```
#[derive(Clone, PartialEq, Default)]
pub struct ConsumerConfig {
    client: client::Client,
    fetch: fetch::Fetch,
    group: group::Group,
    tls: tls::Tls,
    sasl: sasl::Sasl,
    tokens: tokens::Tokens,
    /// The keys that were given, whatever their values: some must not be given at all beside others.
    given: BTreeSet<&'static str>,
    skipped: BTreeSet<String>,
}

impl ConsumerConfig {
    /// Sets a key, replacing any earlier value. The value is trimmed, as in Java.
    ///
    /// # Errors
    /// The key is unknown or unsupported, or the value is invalid. The configuration is then unchanged.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        let found = key::find(key)?;
        let text = value.trim_matches(|character| character <= ' ');
        match &found.slot {
            Slot::Field(Field { set, .. }) => {
                set(self, text).map_err(|detail| ConfigError::invalid(found, text, detail))?;
                self.given.insert(found.name);
                Ok(())
            }
            Slot::Alias(target) => self.set(target, value),
            Slot::Nowhere { accepted, .. }
                if accepted
                    .iter()
                    .any(|value| value.eq_ignore_ascii_case(text)) =>
            {
                Ok(())
            }
            Slot::Nowhere {
                accepted, status, ..
            } => Err(match *status {
                KeyStatus::NotYet(what) => ConfigError::NotYetSupported {
                    key: found.name,
                    what,
                    accepted,
                },
                KeyStatus::Refused(reason) => ConfigError::NotSupported {
                    key: found.name.to_owned(),
                    reason,
                    accepted,
                },
                KeyStatus::Skipped(_) => {
                    self.skipped.insert(key.to_owned());
                    return Ok(());
                }
                KeyStatus::Supported | KeyStatus::Alias(_) => return Ok(()),
            }),
        }
    }

    /// Builds a configuration from key-value pairs.
    ///
    /// # Errors
    /// One error for each invalid pair.
    pub fn from_pairs<K: AsRef<str>, V: AsRef<str>>(
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigErrors> {
        let mut config = Self::default();
        let mut errors = ConfigErrors::new();
        for (key, value) in pairs {
            errors.extend(config.set(key.as_ref(), value.as_ref()).err());
        }
        errors.into_result(config)
    }

    /// Overrides this configuration with the keys set in `later`.
    #[must_use]
    pub fn overridden_by(mut self, later: &Self) -> Self {
        for key in key::all().filter(|key| later.given.contains(key.name)) {
            if let Slot::Field(Field { copy, .. }) = &key.slot {
                copy(later, &mut self);
                self.given.insert(key.name);
            }
        }
        self.skipped.extend(later.skipped.iter().cloned());
        self
    }

    /// Checks for missing keys, conflicts between keys and unavailable features, and returns the warnings.
    ///
    /// # Errors
    /// All errors found.
    pub fn validate(&self) -> Result<Vec<ConfigWarning>, ConfigErrors> {
        let mut warnings = rules::check(self)?;
        if !self.skipped.is_empty() {
            warnings.push(ConfigWarning::Skipped {
                keys: self.skipped.iter().cloned().collect(),
            });
        }
        Ok(warnings)
    }

    /// All known keys, grouped by subject.
    pub fn keys() -> impl Iterator<Item = &'static ConfigKey> {
        key::all()
    }

    fn is_given(&self, key: &str) -> bool {
        self.given.contains(key)
    }

    /// What was given, as texts that read back as the same; secrets hidden.
    fn given_values(&self) -> impl Iterator<Item = (&'static ConfigKey, String)> {
        key::all()
            .filter(|key| self.is_given(key.name))
            .filter_map(|key| match &key.slot {
                Slot::Field(field) => (field.write)(self).map(|value| (key, value)),
                Slot::Alias(_) | Slot::Nowhere { .. } => None,
            })
    }
}

/// The keys that were given and their values, secrets hidden.
impl fmt::Debug for ConsumerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.given_values().map(|(key, value)| (key.name, value)))
            .finish()
    }
}
