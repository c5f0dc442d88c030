//! A store's content, with the key and the file that it came from.

use std::path::PathBuf;

use crate::security::{store, unusable};
use crate::{ConfigError, ConsumerConfig, Secret};

/// The getter of a key that holds PEM text.
type Text = fn(&ConsumerConfig) -> Option<&Secret>;

pub(super) struct Source {
    pub(super) key: &'static str,
    origin: Origin,
    bytes: Vec<u8>,
}

enum Origin {
    Inline(Text),
    /// A file or directory. Symbolic links are resolved at each read, since Kubernetes renews a
    /// secret by replacing one.
    File(PathBuf),
    /// A pipe, which can be read only once.
    Pipe,
}

impl Source {
    pub(super) fn inline(key: &'static str, config: &ConsumerConfig, text: Text) -> Option<Self> {
        Some(Self {
            key,
            origin: Origin::Inline(text),
            bytes: text(config)?.expose().into(),
        })
    }

    pub(super) fn open(key: &'static str, path: Option<&str>) -> Result<Option<Self>, ConfigError> {
        let Some(path) = path else {
            return Ok(None);
        };
        // The errors below quote the path, which would expose a private key.
        if store::is_content(path) {
            return Err(unusable(
                key,
                "expected a path; PEM text belongs in ssl.ca.pem, ssl.certificate.pem or ssl.key.pem",
            ));
        }
        let bytes =
            store::read(path).map_err(|reason| unusable(key, format!("{path}: {reason}")))?;
        let origin = match std::path::absolute(path) {
            Ok(path) if path.is_file() || path.is_dir() => Origin::File(path),
            _ => Origin::Pipe,
        };
        Ok(Some(Self { key, origin, bytes }))
    }

    /// The first of several keys for the same store. The keys that are set must have equal content.
    pub(super) fn one_of(
        alternatives: impl IntoIterator<Item = Option<Self>>,
    ) -> Result<Option<Self>, ConfigError> {
        let mut given = alternatives.into_iter().flatten();
        let first = given.next();
        if let Some(first) = &first {
            given.try_for_each(|other| first.check_agrees_with(&other))?;
        }
        Ok(first)
    }

    pub(super) fn check_agrees_with(&self, other: &Self) -> Result<(), ConfigError> {
        if self.bytes.trim_ascii() == other.bytes.trim_ascii() {
            return Ok(());
        }
        Err(ConfigError::Conflict {
            key: self.key,
            other: other.key,
            rule: "their contents differ; set only one".to_owned(),
        })
    }

    pub(super) const fn is_reloadable(&self) -> bool {
        matches!(self.origin, Origin::File(_))
    }

    /// Reads the file or the key's text again, and returns whether the content changed.
    pub(super) fn reload(&mut self, config: &ConsumerConfig) -> Result<bool, ConfigError> {
        let bytes = match &self.origin {
            Origin::File(path) => store::read(path).map_err(|reason| self.error(&reason))?,
            Origin::Inline(text) => text(config).map_or("", Secret::expose).into(),
            Origin::Pipe => return Ok(false),
        };
        let has_changed = bytes != self.bytes;
        self.bytes = bytes;
        Ok(has_changed)
    }

    pub(super) fn parse<T>(
        &self,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        parse(&self.bytes).map_err(|reason| self.error(&reason))
    }

    fn error(&self, reason: &str) -> ConfigError {
        match &self.origin {
            Origin::File(path) => unusable(self.key, format!("{}: {reason}", path.display())),
            Origin::Inline(_) | Origin::Pipe => unusable(self.key, reason),
        }
    }
}
