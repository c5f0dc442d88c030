//! The rules that all sources share: aliases, skipped keys, placeholders and layering.
//!
//! A source is a file, the environment, a list of pairs, or a run of `set` calls. Within one, the
//! order of different keys does not matter and aliases must agree. A later source overrides an
//! earlier one under any name, except for the keys that librdkafka keeps apart; see [`dialect`].

use std::collections::{BTreeMap, BTreeSet};

use super::compat::java::BYTES_ONLY;
use super::error::{ConfigError, ConfigErrors, ConfigWarning};
use super::key::{self, ConfigKey, KeyStatus, Slot};
use super::secret_files::{SecretFiles, Template};
use super::{ConsumerConfig, Secret, compat, dialect, providers, verification};
use crate::producer;

/// librdkafka has both keys, so their values may differ. The first has the meaning that the second
/// has here.
const PRECEDENCE: (&str, &str) = ("socket.timeout.ms", "request.timeout.ms");

/// The state of the source that is being read.
#[derive(Clone, Default)]
pub(super) struct Source {
    pub(super) dialect: dialect::Dialect,
    /// The fields whose value comes from a legacy key.
    legacy: BTreeSet<&'static str>,
    pub(super) refresh: dialect::RefreshKeys,
    pub(super) providers: providers::Providers,
    /// For each field, the names under which it was set.
    names: BTreeMap<&'static str, BTreeSet<&'static str>>,
    /// Values with placeholders, kept because their providers may follow.
    templates: BTreeMap<&'static str, (&'static ConfigKey, Secret)>,
    pub(super) files: SecretFiles,
}

impl Source {
    /// Ends the source. The dialect, the providers and the files carry over to the next one.
    fn end(&mut self) {
        self.names.clear();
        self.templates.clear();
    }

    fn mark_legacy(&mut self, field: &'static str, is_legacy: bool) {
        if is_legacy {
            self.legacy.insert(field);
        } else {
            self.legacy.remove(field);
        }
    }
}

/// How a value was spelled is no part of a configuration's identity.
impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A problem with a key's current value, which `validate` reports unless the value is replaced.
#[derive(Clone, PartialEq)]
pub(super) enum Finding {
    Warning(ConfigWarning),
    Error(ConfigError),
}

/// Alternative keys for the trusted certificates, the client key and its chain. A later source
/// replaces each as a whole.
const STORE_KEYS: [&[&str]; 3] = [
    &[
        "ssl.truststore.location",
        "ssl.truststore.certificates",
        "ssl.ca.location",
        "ssl.ca.pem",
    ],
    &[
        "ssl.keystore.location",
        "ssl.keystore.key",
        "ssl.key.location",
        "ssl.key.pem",
    ],
    &[
        "ssl.keystore.location",
        "ssl.keystore.certificate.chain",
        "ssl.certificate.location",
        "ssl.certificate.pem",
    ],
];

/// Java's `String.trim`.
pub(super) fn trim(value: &str) -> &str {
    value.trim_matches(|character| character <= ' ')
}

impl ConsumerConfig {
    /// Adds an entry to the current source. Placeholders wait for [`Self::resolve`].
    pub(super) fn insert(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        let key = key::find(producer::field_of(name))?;
        let text = trim(value);
        match key.slot {
            _ if key.name == providers::KEY => self.source.providers.set(name, text)?,
            _ if key.is_deferred() => {
                self.deferred
                    .insert(key.canonical().name, (key.name, Secret::new(text)));
                if !producer::asks_for_all_acks(key, text) {
                    self.skipped.insert(name.to_owned());
                }
            }
            _ if name == verification::KEY && verification::parse(text).is_some() => {
                self.verifies_certificates = verification::parse(text);
                self.given.insert(key.name);
            }
            Slot::Nowhere {
                accepted, status, ..
            } => {
                if let Some((family, rest)) = compat::registry::family(name) {
                    self.registry_families
                        .insert((family, rest.to_owned()), Secret::new(text));
                } else if accepted
                    .iter()
                    .any(|value| value.eq_ignore_ascii_case(text))
                {
                    self.findings.remove(key.name);
                    self.skipped.remove(key.name);
                } else {
                    let status = self.source.dialect.status_of(key.name).unwrap_or(status);
                    self.skip_or_reject(key, name, status, accepted)?;
                }
            }
            _ if providers::has_placeholder(text) => {
                self.source
                    .templates
                    .insert(key.name, (key, Secret::new(text)));
            }
            _ => {
                self.assign(key, text)?;
                self.source.templates.remove(key.name);
            }
        }
        Ok(())
    }

    /// Sets a field for a typed builder method, whose choice of key says nothing about the dialect.
    pub(crate) fn set_typed(&mut self, name: &str, value: &str) -> Result<(), ConfigError> {
        self.forget(name);
        self.assign(key::find(name)?, value)
    }

    fn skip_or_reject(
        &mut self,
        key: &ConfigKey,
        name: &str,
        status: KeyStatus,
        accepted: &'static [&'static str],
    ) -> Result<(), ConfigError> {
        match status {
            KeyStatus::NotYet(what) => {
                return Err(ConfigError::NotYetSupported {
                    key: key.name,
                    what,
                    accepted,
                });
            }
            KeyStatus::Refused(reason) => {
                return Err(ConfigError::NotSupported {
                    key: key.name.to_owned(),
                    reason,
                    accepted,
                });
            }
            BYTES_ONLY => self.warn(key, ConfigWarning::NotDeserialized { key: key.name }),
            KeyStatus::Skipped(_) => {
                // The text after a prefix is arbitrary, so it stays out of the log.
                let shown = if key.name.ends_with('*') {
                    key.name
                } else {
                    name
                };
                self.skipped.insert(shown.to_owned());
            }
            KeyStatus::Supported | KeyStatus::Alias(_) => {}
        }
        Ok(())
    }

    pub(super) fn warn(&mut self, key: &ConfigKey, warning: ConfigWarning) {
        self.findings
            .insert(key.canonical().name, Finding::Warning(warning));
    }

    /// Whether the field was set under a key that a legacy key must not override.
    fn has_current_key(&self, field: &str) -> bool {
        self.is_given(field) && !self.source.legacy.contains(field)
    }

    /// Parses `text` into the field of `key`.
    fn assign(&mut self, key: &'static ConfigKey, text: &str) -> Result<(), ConfigError> {
        let ConfigKey {
            name: target,
            slot: Slot::Field(field),
            ..
        } = key.canonical()
        else {
            return Ok(());
        };
        let invalid = |detail| ConfigError::invalid(key, text, detail);
        let decimal = || dialect::values::decimal(self.source.dialect, text);
        let value = match key.slot {
            Slot::Translated { convert, .. } => {
                convert(decimal().parse().map_err(|_| invalid(None))?).to_string()
            }
            // These numbers stay text until a producer starts.
            _ if matches!(*target, "max.request.size" | "transaction.timeout.ms") => decimal(),
            _ if *target == "bootstrap.servers"
                && (self.source.dialect.is_librdkafka()
                    || dialect::is_librdkafka_only(key.name)) =>
            {
                dialect::with_default_ports(text)
            }
            _ => text.to_owned(),
        };
        let mut parsed = Self::default();
        if let Err(detail) = (field.set)(&mut parsed, &value)
            && !(self.source.dialect == dialect::Dialect::Librdkafka
                && dialect::values::parse_leniently(&mut parsed, target, field, &value))
        {
            return Err(invalid(detail));
        }

        let is_legacy = dialect::is_legacy(key.name);
        let is_outranked = is_legacy && self.has_current_key(target);
        let mut names = self.source.names.get(target).into_iter().flatten();
        if let Some(&other) = names.find(|name| dialect::are_synonyms(name, key.name)) {
            if PRECEDENCE == (other, key.name) {
                return Ok(());
            }
            let mut current = Self::default();
            (field.copy)(self, &mut current);
            if current != parsed && !is_outranked && PRECEDENCE != (key.name, other) {
                let rule =
                    "they name the same setting but have different values; remove one".to_owned();
                return Err(ConfigError::Conflict {
                    key: key.name,
                    other,
                    rule,
                });
            }
        }
        if is_legacy {
            let warning = ConfigWarning::LegacyKey {
                key: key.name,
                replacement: target,
            };
            self.findings.insert(key.name, Finding::Warning(warning));
        }
        if is_outranked {
            return Ok(());
        }
        (field.copy)(&parsed, self);
        self.source.mark_legacy(target, is_legacy);
        self.source.refresh.record(key.name, &parsed);
        self.mark_given(target);
        self.findings.remove(target);
        self.source.files.remove(target);
        self.source
            .names
            .entry(target)
            .or_default()
            .insert(key.name);
        Ok(())
    }

    /// Updates the values that depend on other keys: placeholders and dialect defaults.
    pub(super) fn resolve(&mut self) {
        let templates = std::mem::take(&mut self.source.templates);
        let mut errors = Vec::new();
        for (key, template) in templates.values() {
            if let Err(error) = self.expand(key, template.expose()) {
                errors.push((key.canonical().name, Finding::Error(error)));
            }
        }
        self.findings.extend(errors);
        self.source.templates = templates;
        self.apply_dialect();
    }

    fn expand(&mut self, key: &'static ConfigKey, template: &str) -> Result<(), ConfigError> {
        let value = self.expanded(key.name, template)?;
        let is_literal = self.source.providers.leaves_placeholder(template);
        self.assign(key, trim(&value))
            .map_err(|error| match error {
                // Whatever the key, a provider's value may be a secret.
                ConfigError::InvalidValue { .. } => {
                    let detail = if is_literal {
                        "config.providers does not enable this placeholder"
                    } else {
                        "after expansion"
                    };
                    ConfigError::invalid(key, template, Some(detail.to_owned()))
                }
                other => other,
            })?;
        if let Some(template) = Template::new(template, &self.source.providers) {
            self.source.files.insert(key.canonical().name, template);
        }
        if is_literal {
            self.warn(key, ConfigWarning::PlaceholderNotExpanded { key: key.name });
        }
        Ok(())
    }

    /// Replaces the placeholders in a value of `key`.
    pub(super) fn expanded(
        &self,
        key: &'static str,
        template: &str,
    ) -> Result<String, ConfigError> {
        let value = self.source.providers.expand(template);
        value.map_err(|reason| ConfigError::Unusable { key, reason })
    }

    /// The names and expanded values under one of the registry's prefix keys.
    #[cfg(feature = "schema-registry")]
    pub(crate) fn registry_family(
        &self,
        key: &'static str,
    ) -> Result<Vec<(&str, String)>, ConfigError> {
        let entries = self.registry_families.iter();
        entries
            .filter(|((family, _), _)| *family == key)
            .map(|((_, name), template)| {
                let value = self.expanded(key, template.expose())?;
                Ok((name.as_str(), trim(&value).to_owned()))
            })
            .collect()
    }

    /// Ends the current source, whose entries caused `errors`.
    pub(super) fn finish(mut self, mut errors: ConfigErrors) -> Result<Self, ConfigErrors> {
        self.resolve();
        self.source.end();
        errors.extend(self.source_errors());
        errors.into_result(self)
    }

    /// Discards what the sources recorded about a field.
    pub(super) fn forget(&mut self, field: &str) {
        self.given.remove(field);
        self.findings.remove(field);
        self.source.names.remove(field);
        self.source.files.remove(field);
        self.source
            .templates
            .retain(|_, (key, _)| key.canonical().name != field);
    }

    /// Overrides this configuration with the keys set in `later`, under whichever alias. A legacy
    /// key of librdkafka, such as `auto.commit.enable`, does not override the current key.
    #[must_use]
    pub fn overridden_by(mut self, later: &Self) -> Self {
        self.source.end();
        #[cfg(feature = "tls-core")]
        if later.crypto.get().is_some() {
            self.crypto = later.crypto.clone();
        }
        let replaced = STORE_KEYS
            .iter()
            .filter(|names| names.iter().any(|name| later.is_given(name)));
        for key in replaced
            .copied()
            .flatten()
            .filter_map(|name| key::named(name))
        {
            if let Slot::Field(field) = &key.slot {
                (field.copy)(&Self::default(), &mut self);
                self.forget(key.name);
            }
        }
        for key in key::all().filter(|key| later.is_given(key.name)) {
            let is_legacy = later.source.legacy.contains(key.name);
            if let Slot::Field(field) = &key.slot
                && !(is_legacy && self.has_current_key(key.name))
            {
                (field.copy)(later, &mut self);
                self.adopt_files(key.name, later, key.name);
                self.source.mark_legacy(key.name, is_legacy);
                self.mark_given(key.name);
                self.findings.remove(key.name);
            }
        }
        for (name, finding) in &later.findings {
            // An error that remains here belongs to a value that `later` did not replace.
            if !matches!(self.findings.get(name), Some(Finding::Error(_))) {
                self.findings.insert(name, finding.clone());
            }
        }
        self.registry_families
            .extend(later.registry_families.clone());
        if later.verifies_certificates.is_some() {
            self.verifies_certificates = later.verifies_certificates;
            self.given.insert(verification::KEY);
        }
        self.skipped.extend(later.skipped.iter().cloned());
        self.deferred.extend(later.deferred.clone());
        self.source.providers.override_with(&later.source.providers);
        self.source.refresh.override_with(later.source.refresh);
        self.source.dialect = self.source.dialect.max(later.source.dialect);
        self.apply_dialect();
        self
    }

    pub(super) fn source_errors(&self) -> impl Iterator<Item = ConfigError> {
        self.findings.values().filter_map(|finding| match finding {
            Finding::Error(error) => Some(error.clone()),
            Finding::Warning(_) => None,
        })
    }

    pub(super) fn source_warnings(&self) -> impl Iterator<Item = ConfigWarning> {
        let findings = self.findings.values().filter_map(|finding| match finding {
            Finding::Warning(warning) => Some(warning.clone()),
            Finding::Error(_) => None,
        });
        let mut keys = Vec::from_iter(self.skipped.iter().cloned());
        keys.extend(super::rules::unused_token_keys(self).map(str::to_owned));
        keys.sort_unstable();
        let skipped = (!keys.is_empty()).then_some(ConfigWarning::Skipped { keys });
        findings.chain(skipped)
    }
}
