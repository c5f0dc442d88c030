//! Environment variables as a source: `KAFKA_FETCH_MIN_BYTES` for `fetch.min.bytes`.

use std::ffi::OsStr;

use super::error::{ConfigError, ConfigErrors, ConfigWarning, excerpt};
use super::key::{self, ConfigKey, KeyStatus};
use super::source::Finding;
use super::{ConsumerConfig, compat, dialect, providers};

impl ConsumerConfig {
    /// Reads the variables with this prefix, usually `KAFKA_`, from a source such as
    /// [`std::env::vars_os`]. The rest of the name is the key, in capitals and with `_` for `.`:
    /// `KAFKA_GROUP_ID` sets `group.id`.
    ///
    /// Other programs use the prefix too (`KAFKA_HOME`, `KAFKA_OPTS`), so an unknown variable is
    /// ignored, unless it looks like a misspelt key. For the same reason, librdkafka's keys do not
    /// select librdkafka's defaults here.
    ///
    /// ```
    /// # use consumer_config::ConsumerConfig;
    ///
    /// let config = ConsumerConfig::from_env("KAFKA_", [("KAFKA_FETCH_MIN_BYTES", "1024"), ("KAFKA_HOME", "/opt/kafka")])?;
    /// assert_eq!(config.fetch_min_bytes(), 1024);
    /// # Ok::<(), consumer_config::ConfigErrors>(())
    /// ```
    ///
    /// # Errors
    /// One error per invalid variable.
    pub fn from_env<N: AsRef<OsStr>, V: AsRef<OsStr>>(
        prefix: &str,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, ConfigErrors> {
        Self::default().read_env(prefix, variables)
    }

    /// Overrides this configuration with a source like that of [`from_env`](Self::from_env). After
    /// [`librdkafka`](Self::librdkafka), it is read in that dialect.
    ///
    /// # Errors
    /// As `from_env`.
    pub fn with_env<N: AsRef<OsStr>, V: AsRef<OsStr>>(
        self,
        prefix: &str,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, ConfigErrors> {
        self.with_source(|empty| empty.read_env(prefix, variables))
    }

    fn read_env<N: AsRef<OsStr>, V: AsRef<OsStr>>(
        mut self,
        prefix: &str,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> Result<Self, ConfigErrors> {
        let mut errors = ConfigErrors::new();
        for (name, value) in variables {
            let Some(name) = name.as_ref().to_str() else {
                continue;
            };
            if let Some(suffix) = name.strip_prefix(prefix) {
                let key = suffix.to_ascii_lowercase().replace('_', ".");
                errors.extend(self.insert_variable(name, &key, value.as_ref()).err());
            }
        }
        self.finish(errors)
    }

    fn insert_variable(
        &mut self,
        variable: &str,
        name: &str,
        value: &OsStr,
    ) -> Result<(), ConfigError> {
        // Prefixes such as `topic.` and `go.` would capture the application's own variables.
        let found = key::named(name).or_else(|| {
            key::lookup(name)
                .filter(|key| [providers::KEY, compat::registry::TLS].contains(&key.name))
        });
        let Some(key) = found else {
            return self.check_spelling(variable, name);
        };
        if !is_consumer_key(key) && is_unrelated(key, value) {
            return Ok(());
        }
        let not_text = || ConfigError::invalid(key, "…", Some("the value is not UTF-8".to_owned()));
        self.insert(name, value.to_str().ok_or_else(not_text)?)
    }

    /// A near miss of a librdkafka key is only a warning (`KAFKA_SSL_PASSWORD` is one letter from
    /// `sasl.password`), except for a typo within the security keys.
    fn check_spelling(&mut self, variable: &str, name: &str) -> Result<(), ConfigError> {
        let did_you_mean = key::nearest(name, key::all().filter(|key| is_consumer_key(key)));
        if did_you_mean.is_some() {
            return Err(ConfigError::UnknownKey {
                key: excerpt(variable),
                did_you_mean,
            });
        }
        if let Some(did_you_mean) = key::nearest(name, key::all().filter(|key| has_effect(key))) {
            let shares =
                |prefix: &&str| name.starts_with(prefix) && did_you_mean.starts_with(prefix);
            if ["ssl.", "sasl.", "https."].iter().any(shares)
                && strsim::osa_distance(name, did_you_mean) == 1
// A common name for an application's own certificate, one letter from `ssl.crl.location`.
&& name != "ssl.crt.location"
            {
                return Err(ConfigError::UnknownKey {
                    key: excerpt(variable),
                    did_you_mean: Some(did_you_mean),
                });
            }
            let warning = ConfigWarning::IgnoredVariable {
                name: excerpt(variable),
                did_you_mean,
            };
            self.findings
                .insert(did_you_mean, Finding::Warning(warning));
        }
        Ok(())
    }
}

/// Whether the key is the Java consumer's or this crate's own. The monitoring keys do not
/// count, because applications may already have variables with similar names.
pub(super) fn is_consumer_key(key: &ConfigKey) -> bool {
    let mut others = compat::producer::KEYS
        .iter()
        .chain(compat::registry::KEYS)
        .chain(super::registry::KEYS)
        .chain(super::monitoring::KEYS)
        .chain(super::producer::KEYS);
    !key.is_deferred()
        && !dialect::is_librdkafka_only(key.name)
        && others.all(|other| other.name != key.name)
}

/// Whether a consumer or a processor applies the key.
fn has_effect(key: &ConfigKey) -> bool {
    !key.is_deferred() && matches!(key.status(), KeyStatus::Supported | KeyStatus::Alias(_))
}

/// Whether a variable only coincides with another client's key: a blank in a deployment template, a
/// Kubernetes service link (`KAFKA_PROXY_PORT=tcp://…`), or a common word that librdkafka reserves
/// for its C API (`KAFKA_INTERCEPTORS`).
fn is_unrelated(key: &ConfigKey, value: &OsStr) -> bool {
    let is_foreign = value.to_str().is_none_or(|text| text.starts_with("tcp://"));
    value.is_empty()
        || match key.status() {
            KeyStatus::Skipped(_) => is_foreign,
            _ if key.is_deferred() => is_foreign,
            KeyStatus::Refused(_) => !key.name.contains('.'),
            _ => key.name == "proxy.port" && value.as_encoded_bytes().starts_with(b"tcp://"),
        }
}
