//! Remembers which values came from files through placeholders, so that a client can read a rotated
//! secret again.

use std::collections::BTreeMap;

use super::key::{self, Slot};
use super::providers::Providers;
use super::source::trim;
use super::{ConfigError, ConsumerConfig, Secret};

/// For each field whose current value came from files, the text that names those files.
pub(super) type SecretFiles = BTreeMap<&'static str, Template>;

/// A text with placeholders, and the providers that first expanded it. A later source may declare
/// other providers.
#[derive(Clone)]
pub(super) struct Template {
    text: Secret,
    providers: Providers,
}

impl Template {
    /// `None` unless the text names files that can be read again.
    pub(super) fn new(text: &str, providers: &Providers) -> Option<Self> {
        providers.can_read_again(text).then(|| Self {
            text: Secret::new(text),
            providers: providers.clone(),
        })
    }
}

impl ConsumerConfig {
    /// Whether the value of one of these fields came from a file.
    pub(crate) fn has_secret_files(&self, fields: &[&str]) -> bool {
        let files = &self.source.files;
        fields.iter().any(|field| files.contains_key(field))
    }

    /// Sets these fields to the current content of their files. Blocks.
    ///
    /// A field whose file cannot be read keeps its value, and the others are still read. The error
    /// is that of the first such field.
    pub(crate) fn read_again(&mut self, fields: &[&'static str]) -> Result<(), ConfigError> {
        let mut result = Ok(());
        for &key in fields {
            let read = self.read_field_again(key);
            result = result.and(read.map_err(|reason| ConfigError::Unusable { key, reason }));
        }
        result
    }

    fn read_field_again(&mut self, name: &str) -> Result<(), String> {
        let slot = key::named(name).map(|key| &key.slot);
        let (Some(template), Some(Slot::Field(field))) = (self.source.files.get(name), slot) else {
            return Ok(());
        };
        let value = template.providers.expand(template.text.expose())?;
        // A file that is rewritten in place is empty for a moment.
        if trim(&value).is_empty() {
            return Ok(());
        }
        (field.set)(self, trim(&value)).map_err(|_| "the file has an invalid value".to_owned())
    }

    /// Like [`adopt_files`](Self::adopt_files), for a key whose value `other` has under the prefix
    /// `schema.registry.`, without a field of its own.
    #[cfg(feature = "schema-registry")]
    pub(crate) fn adopt_registry_files(&mut self, name: &str, other: &Self) {
        let entry = (crate::compat::registry::TLS, name.to_owned());
        if let Some(key) = key::named(name)
            && let Some(text) = other.registry_families.get(&entry)
            && let Some(template) = Template::new(text.expose(), &other.source.providers)
        {
            self.source.files.insert(key.canonical().name, template);
        }
    }

    /// Records that `field` now has the value of `original` in `other`, and so comes from the same
    /// files, if any.
    pub(crate) fn adopt_files(&mut self, field: &'static str, other: &Self, original: &str) {
        match other.source.files.get(original) {
            Some(template) => self.source.files.insert(field, template.clone()),
            None => self.source.files.remove(field),
        };
    }
}
