//! Properties files of the Java client and of librdkafka as a source.

mod disclosure;
mod foreign;
mod syntax;

use disclosure::Preceding;
use foreign::Foreign;
use syntax::Entry;

use super::error::{ConfigError, ConfigErrors, ConfigWarning, MOST_COLLECTED};
use super::key;
use super::{ConsumerConfig, dialect};

/// INI sections whose keys all apply to a consumer. Confluent's examples for librdkafka's bindings
/// have them.
const SECTIONS: [&str; 2] = ["[default]", "[consumer]"];

/// With a comment or quotes in its value, one of these keys would silently name another group,
/// member or producer.
const IDS: [&str; 3] = ["group.id", "group.instance.id", "transactional.id"];

impl ConsumerConfig {
    /// Parses the text of a properties file, in Java's syntax: comments, escapes, continued lines,
    /// and `=`, `:` or blanks between key and value. In a file written for librdkafka, backslashes
    /// in text values are literal, as kcat reads them.
    ///
    /// # Errors
    /// The errors in the syntax and the values, up to 1000. An unknown key that may be part of a
    /// secret is reported by its line number.
    pub fn from_properties(text: &str) -> Result<Self, ConfigErrors> {
        Self::default().read_properties(text)
    }

    /// Overrides this configuration with a source like that of
    /// [`from_properties`](Self::from_properties). After [`librdkafka`](Self::librdkafka), it is
    /// read in that dialect.
    ///
    /// # Errors
    /// As `from_properties`.
    pub fn with_properties(self, text: &str) -> Result<Self, ConfigErrors> {
        self.with_source(|empty| empty.read_properties(text))
    }

    fn read_properties(mut self, text: &str) -> Result<Self, ConfigErrors> {
        // A continued JAAS entry may have a line `debug=true`, which is not librdkafka's key.
        let may_be_literal =
            |key: &str, value: &str| !dialect::needs_jvm(key) && is_free_text(key, value);
        let has_key = |test: fn(&str) -> bool| {
            syntax::parse(text, may_be_literal)
                .flatten()
                .any(|entry| test(&entry.key))
        };
        for entry in syntax::parse(text, may_be_literal).flatten() {
            self.source.dialect.notice(&entry.key);
        }
        let is_all_literal = self.source.dialect.is_librdkafka() && !has_key(dialect::needs_jvm);
        let mut entries = syntax::parse(text, |key, value| {
            (is_all_literal || dialect::is_librdkafka_only(key)) && is_free_text(key, value)
        });

        let mut errors = ConfigErrors::new();
        let mut preceding = Preceding::Plain;
        while errors.as_slice().len() < MOST_COLLECTED {
            let entry = match entries.next() {
                Some(Ok(entry)) if is_consumer_section(&entry) => continue,
                Some(Ok(entry)) => entry,
                Some(Err(error)) => {
                    errors.push(error);
                    preceding = Preceding::Secret;
                    continue;
                }
                None => break,
            };
            if let Some(foreign) = Foreign::detect(&entry) {
                errors.push(ConfigError::Syntax {
                    line: entry.line,
                    problem: foreign.problem(),
                });
                if foreign.is_file_format() {
                    break;
                }
                preceding.note_unknown(entry.first_line, None);
                continue;
            }
            errors.extend(self.insert_entry(&entry, &mut preceding).err());
            if is_cut_off(&entry.value) {
                let detail =
                    "the value ends at its first line; end each line but the last with \\n\\";
                errors.extend(
                    key::lookup(&entry.key)
                        .map(|key| ConfigError::invalid(key, &entry.value, Some(detail.into()))),
                );
                // Skips the body, which would cause one error per line.
                let has_end = entries
                    .by_ref()
                    .flatten()
                    .any(|entry| entry.key.starts_with("-----END"));
                preceding = if has_end {
                    Preceding::Plain
                } else {
                    Preceding::Secret
                };
            }
        }
        self.finish(errors)
    }

    fn insert_entry(
        &mut self,
        entry: &Entry<'_>,
        preceding: &mut Preceding,
    ) -> Result<(), ConfigError> {
        let result = check_id(entry).and_then(|()| self.insert(&entry.key, &entry.value));
        if let Err(ConfigError::UnknownKey { did_you_mean, .. }) = result {
            let is_misspelt = did_you_mean.is_some_and(|key| key.contains('.'));
            let is_shown = is_misspelt || preceding.may_show(entry);
            preceding.note_unknown(&entry.key, did_you_mean);
            if !is_shown {
                let problem = "unknown key, not shown because it may be part of a secret; remove the line, or join it to the value that it \
                               continues";
                return Err(ConfigError::Syntax {
                    line: entry.line,
                    problem,
                });
            }
        } else if let Some(key) = key::lookup(&entry.key) {
            *preceding = Preceding::value_of(key, &entry.value);
            if entry.lost_backslash && self.is_given(key.canonical().name) {
                self.warn(key, ConfigWarning::BackslashDropped { key: key.name });
            }
        }
        result
    }
}

/// Rejects the syntax of other formats in an id, which a properties file would keep in the value.
fn check_id(entry: &Entry<'_>) -> Result<(), ConfigError> {
    let Some(key) = key::lookup(&entry.key).filter(|key| IDS.contains(&key.name)) else {
        return Ok(());
    };
    let value = entry.value.trim();
    let is_enclosed_in = |quote| value.starts_with(quote) && value.ends_with(quote);
    let detail = if value.contains(" #") || value.contains("\t#") {
        "a comment would be part of the id; move it to a line of its own"
    } else if is_enclosed_in('"') || is_enclosed_in('\'') {
        "the quotes would be part of the id; remove them"
    } else {
        return Ok(());
    };
    Err(ConfigError::invalid(key, value, Some(detail.to_owned())))
}

/// Whether a backslash could be part of the value. In a number, a list or PEM text it can only be
/// Java's syntax.
fn is_free_text(name: &str, value: &str) -> bool {
    let is_text =
        key::lookup(name).is_some_and(|key| matches!(key.type_name(), "string" | "password"));
    is_text && !value.contains("-----BEGIN ") && value != "\\"
}

fn is_consumer_section(entry: &Entry<'_>) -> bool {
    let is_name = |name: &&str| name.eq_ignore_ascii_case(&entry.key);
    SECTIONS.iter().any(is_name) && entry.value.is_empty()
}

/// Whether PEM text continues on the next line without a continuation mark.
fn is_cut_off(value: &str) -> bool {
    value.contains("-----BEGIN ") && !value.contains("-----END ")
}

/// The pairs of a text as Java reads them, in order.
pub(super) fn entries(text: &str) -> impl Iterator<Item = Result<(String, String), ConfigError>> {
    syntax::parse(text, |_, _| false).map(|entry| entry.map(|entry| (entry.key, entry.value)))
}
