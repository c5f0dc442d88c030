//! Decides whether an error may name an unknown key. A secret that was wrapped onto the next line
//! is parsed as such a key.

use std::collections::HashSet;
use std::sync::LazyLock;

use super::syntax::Entry;
use crate::key::{self, ConfigKey};

/// Words of the topic and application settings that often share a file with the client's keys.
const OTHER_WORDS: &str = "app application cleanup factor host input insync kafka name num output partitions policy port replicas \
    replication retention segment server topics";

/// What the earlier lines may have left unfinished.
#[derive(Clone, Copy)]
pub(super) enum Preceding {
    Plain,
    /// A URL, whose credentials could continue up to an `@`.
    Url,
    Secret,
}

impl Preceding {
    pub(super) fn value_of(key: &ConfigKey, value: &str) -> Self {
        let value = value.trim();
        if !key.is_secret() || is_closed(key, value) {
            Self::Plain
        } else if key.name().ends_with(".url") && !value.is_empty() {
            Self::Url
        } else {
            Self::Secret
        }
    }

    /// Records a line that sets no known key, but whose `text` may announce a secret.
    pub(super) fn note_unknown(&mut self, text: &str, similar: Option<&str>) {
        let text = text.to_ascii_lowercase();
        if similar
            .and_then(key::named)
            .is_some_and(ConfigKey::is_secret)
            || ["pass", "secret", "token"]
                .iter()
                .any(|word| text.contains(word))
        {
            *self = Self::Secret;
        }
    }

    pub(super) fn may_show(self, entry: &Entry<'_>) -> bool {
        match self {
            Self::Plain => is_well_formed(entry) || is_phrase(&entry.key),
            Self::Url => is_well_formed(entry) && !entry.value.contains('@'),
            Self::Secret => is_well_formed(entry) && is_phrase(&entry.key),
        }
    }
}

/// Whether the syntax of a secret value proves that it is complete.
fn is_closed(key: &ConfigKey, value: &str) -> bool {
    let has_pairs = |quote| value.matches(quote).count().is_multiple_of(2);
    let is_jaas = key.name() == "sasl.jaas.config"
        && value.ends_with(';')
        && has_pairs('"')
        && has_pairs('\'');
    let is_pem = value.contains("-----END ") && value.ends_with("-----");
    let is_placeholder = value.starts_with("${") && value.ends_with('}');
    is_jaas || is_pem || is_placeholder
}

/// Whether the name has several parts, all of them Kafka's words, as in `replication.factor`.
fn is_phrase(name: &str) -> bool {
    static WORDS: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let known = key::all().flat_map(|key| key.name().split('.'));
        known
            .chain(OTHER_WORDS.split(' '))
            .filter(|word| !word.is_empty())
            .collect()
    });
    name.contains('.') && name.split('.').all(|word| WORDS.contains(word))
}

/// Whether the entry looks like `some.key=value`, `log4j.rootLogger=value` or `SOME_KEY=value`, and
/// not like a stray word, Base64 or a JWT.
fn is_well_formed(entry: &Entry<'_>) -> bool {
    const LONGEST_PART: usize = 24;
    let name = entry.key.as_str();
    let has_parts = |separator: char, is_allowed: fn(u8) -> bool| {
        let is_part =
            |part: &str| (1..=LONGEST_PART).contains(&part.len()) && part.bytes().all(is_allowed);
        name.contains(separator) && name.split(separator).all(is_part)
    };
    let is_name = name
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || b"._-".contains(&byte))
        || has_parts('.', |byte| {
            byte.is_ascii_alphanumeric() || b"_-".contains(&byte)
        })
        || has_parts('_', |byte| {
            byte.is_ascii_uppercase() || byte.is_ascii_digit()
        });
    is_name && !entry.value.trim_matches('=').is_empty()
}
