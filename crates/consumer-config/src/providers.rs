//! `config.providers` (KIP-421): placeholders for values in the environment or in other files.
//!
//! Java leaves a placeholder that it cannot resolve in the value. Here that is an error, so that
//! none is sent as a password.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use regex::Regex;

use super::error::{ConfigError, excerpt};
use super::{properties, read_text};

pub(super) const KEY: &str = "config.providers";

const CLASS: &str = "class";
const ALLOWED_PATHS: &str = "param.allowed.paths";
const ALLOWED_VARIABLES: &str = "param.allowlist.pattern";

/// The limit per value, because each placeholder may read a file.
const MOST_PLACEHOLDERS: usize = 32;

#[derive(Clone, Copy)]
enum Provider {
    Env,
    File,
    Directory,
}

impl Provider {
    fn of_class(class: &str) -> Option<Self> {
        match class {
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
            | "io.strimzi.kafka.EnvVarConfigProvider" => Some(Self::Env),
            "org.apache.kafka.common.config.provider.FileConfigProvider" => Some(Self::File),
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider" => {
                Some(Self::Directory)
            }
            _ => None,
        }
    }

    fn of_name(name: &str) -> Option<Self> {
        match name {
            "env" => Some(Self::Env),
            "file" => Some(Self::File),
            "dir" | "directory" => Some(Self::Directory),
            _ => None,
        }
    }
}

/// `${provider:reference}`
struct Placeholder<'a> {
    whole: &'a str,
    provider: &'a str,
    reference: &'a str,
}

/// Splits a value into literal pieces, each with the placeholder that follows it.
fn pieces(text: &str) -> impl Iterator<Item = (&str, Option<Placeholder<'_>>)> {
    text.split_inclusive('}').map(|piece| {
        let split = piece.rfind("${").and_then(|start| {
            let (literal, whole) = piece.split_at(start);
            let (provider, reference) = whole
                .strip_prefix("${")?
                .strip_suffix('}')?
                .split_once(':')?;
            Some((
                literal,
                Some(Placeholder {
                    whole,
                    provider,
                    reference,
                }),
            ))
        });
        split.unwrap_or((piece, None))
    })
}

fn placeholders(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    pieces(text).filter_map(|(_, placeholder)| placeholder)
}

pub(super) fn has_placeholder(text: &str) -> bool {
    placeholders(text).next().is_some()
}

/// `config.providers` and the keys below it.
#[derive(Clone, Default)]
pub(super) struct Providers {
    enabled: Option<BTreeSet<String>>,
    /// By provider name and option.
    options: BTreeMap<(String, &'static str), String>,
}

impl Providers {
    pub(super) fn set(&mut self, key: &str, value: &str) -> Result<(), ConfigError> {
        if key == KEY {
            self.enabled = Some(list(value).map(str::to_owned).collect());
            return Ok(());
        }
        let reject = |reason| ConfigError::NotSupported {
            key: excerpt(key),
            reason,
            accepted: &[],
        };
        let (name, option) = [CLASS, ALLOWED_PATHS, ALLOWED_VARIABLES]
            .into_iter()
            .find_map(|option| {
                let name = key
                    .strip_prefix("config.providers.")?
                    .strip_suffix(option)?
                    .strip_suffix('.')?;
                Some((name, option))
            })
            .ok_or_else(|| {
                reject("a provider takes class, param.allowed.paths and param.allowlist.pattern")
            })?;
        if option == CLASS && Provider::of_class(value).is_none() {
            return Err(reject(
                "JVM classes cannot be loaded; use Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider",
            ));
        }
        self.options
            .insert((name.to_owned(), option), value.to_owned());
        Ok(())
    }

    pub(super) fn override_with(&mut self, later: &Self) {
        self.enabled = later.enabled.clone().or(self.enabled.take());
        self.options.extend(later.options.clone());
    }

    fn is_enabled(&self, name: &str) -> bool {
        self.enabled
            .as_ref()
            .is_some_and(|names| names.contains(name))
    }

    fn option(&self, name: &str, option: &'static str) -> Option<&str> {
        self.options
            .get(&(name.to_owned(), option))
            .map(String::as_str)
    }

    pub(super) fn leaves_placeholder(&self, template: &str) -> bool {
        placeholders(template).any(|placeholder| !self.is_enabled(placeholder.provider))
    }

    /// Whether the template names files, all of which can be read again. A pipe cannot.
    pub(super) fn can_read_again(&self, template: &str) -> bool {
        let enabled = placeholders(template).filter(|found| self.is_enabled(found.provider));
        let paths = Vec::from_iter(enabled.filter_map(|found| self.path_of(&found)));
        !paths.is_empty() && paths.iter().all(|path| path.is_file())
    }

    fn path_of(&self, placeholder: &Placeholder<'_>) -> Option<PathBuf> {
        let (path, name) = placeholder.reference.rsplit_once(':')?;
        match self.provider(placeholder.provider)? {
            Provider::Env => None,
            Provider::File => Some(path.into()),
            Provider::Directory => Some(Path::new(path).join(name)),
        }
    }

    /// Replaces the placeholders of enabled providers. Their values are not expanded again, and
    /// appear in no error.
    pub(super) fn expand(&self, template: &str) -> Result<String, String> {
        if placeholders(template).count() > MOST_PLACEHOLDERS {
            return Err(format!(
                "a value may contain at most {MOST_PLACEHOLDERS} placeholders"
            ));
        }
        let mut value = String::new();
        for (literal, placeholder) in pieces(template) {
            value += literal;
            match placeholder {
                // The error does not quote the placeholder, because its default may be a secret.
                Some(found)
                    if self.is_enabled(found.provider)
                        && self.has_default(found.provider, found.reference) =>
                {
                    return Err("a placeholder cannot have a default value".to_owned());
                }
                Some(found) if self.is_enabled(found.provider) => {
                    value += &self
                        .read(found.provider, found.reference)
                        .map_err(|reason| {
                            format!("cannot expand {}: {reason}", excerpt(found.whole))
                        })?;
                }
                Some(found) => value += found.whole,
                None => {}
            }
        }
        Ok(value)
    }

    fn provider(&self, name: &str) -> Option<Provider> {
        self.option(name, CLASS)
            .map_or_else(|| Provider::of_name(name), Provider::of_class)
    }

    /// The shell's `${env:NAME:-default}`, or Spring's without the dash.
    fn has_default(&self, name: &str, reference: &str) -> bool {
        let is_env = matches!(self.provider(name), Some(Provider::Env));
        reference.contains(":-") || (is_env && reference.trim_start_matches(':').contains(':'))
    }

    fn read(&self, name: &str, reference: &str) -> Result<String, String> {
        let provider = self.provider(name);
        // The last colon, because a Windows path contains one.
        let path_and_key = reference.rsplit_once(':');
        match provider.ok_or_else(|| format!("{KEY}.{}.{CLASS} is not set", excerpt(name)))? {
            Provider::Env => self.variable(name, reference.trim_start_matches(':')),
            Provider::File => {
                let (path, key) = path_and_key.ok_or("expected ${provider:PATH:KEY}")?;
                let text = self.file(name, Path::new(path))?;
                let entries: Result<BTreeMap<_, _>, _> = properties::entries(&text).collect();
                let value = entries.map_err(|error| error.to_string())?.remove(key);
                value.ok_or_else(|| "the file has no such key".to_owned())
            }
            Provider::Directory => {
                let (directory, file) = path_and_key
                    .filter(|(_, file)| !file.contains(std::path::is_separator))
                    .ok_or("expected ${provider:DIRECTORY:FILE}")?;
                self.file(name, &Path::new(directory).join(file))
            }
        }
    }

    fn variable(&self, provider: &str, name: &str) -> Result<String, String> {
        if let Some(pattern) = self.option(provider, ALLOWED_VARIABLES) {
            let pattern = Regex::new(&format!("^(?:{pattern})$"))
                .map_err(|_| format!("{ALLOWED_VARIABLES} is not a valid regular expression"))?;
            if !pattern.is_match(name) {
                return Err(format!("the variable does not match {ALLOWED_VARIABLES}"));
            }
        }
        let value = std::env::var_os(name).ok_or("the variable is not set")?;
        value
            .into_string()
            .map_err(|_| "the variable is not UTF-8".to_owned())
    }

    fn file(&self, provider: &str, path: &Path) -> Result<String, String> {
        let mut path = path.to_owned();
        if let Some(roots) = self
            .option(provider, ALLOWED_PATHS)
            .filter(|roots| !roots.is_empty())
        {
            path = path.canonicalize().map_err(|error| error.to_string())?;
            if !list(roots)
                .flat_map(std::fs::canonicalize)
                .any(|root| path.starts_with(root))
            {
                return Err(format!("the file is outside {ALLOWED_PATHS}"));
            }
        }
        read_text(path).map_err(|error| error.to_string())
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}
