//! The description of a key, and the lookup of keys by name.
//!
//! For a misspelt key, it finds the nearest name.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::error::{ConfigError, excerpt};
use super::feature::Feature;
use super::kind::{Kind, ParseFailure};
use super::{
    ConsumerConfig, client, compat, fetch, group, kerberos, monitoring, producer, registry, sasl,
    tls, tokens,
};

/// Describes a configuration key; [`ConsumerConfig::keys`] lists them all.
pub struct ConfigKey {
    pub(super) name: &'static str,
    pub(super) meaning: &'static str,
    pub(super) slot: Slot,
}

/// The destination of a key's value.
pub(super) enum Slot {
    /// The value is stored in a field of the configuration.
    Field(Field),
    /// The value is kept as text, which a consumer skips and a producer parses when it starts.
    Deferred(fn() -> KindInfo),
    /// The value is stored in the field of the named key.
    Alias(&'static str),
    /// The number is converted, and stored in the field of `target`.
    Translated {
        target: &'static str,
        convert: fn(i64) -> i64,
    },
    /// The value is not stored: the key is known, but has no effect.
    Nowhere {
        type_name: &'static str,
        accepted: &'static [&'static str],
        status: KeyStatus,
    },
}

/// How a field is read and written.
pub(super) struct Field {
    pub(super) kind_info: fn() -> KindInfo,
    pub(super) set: fn(&mut ConsumerConfig, &str) -> Result<(), ParseFailure>,
    pub(super) write: fn(&ConsumerConfig) -> Option<String>,
    pub(super) copy: fn(&ConsumerConfig, &mut ConsumerConfig),
    pub(super) feature: Option<Feature>,
}

/// The type name and the valid values of a [`Kind`].
pub(super) struct KindInfo {
    type_name: &'static str,
    allowed: String,
}

impl KindInfo {
    pub(super) fn of(kind: &impl Kind) -> Self {
        Self {
            type_name: kind.type_name(),
            allowed: kind.allowed(),
        }
    }
}

/// Whether a key has an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyStatus {
    /// The key takes effect.
    Supported,
    /// The key requires the named feature, which is unavailable.
    NotYet(&'static str),
    /// The key is rejected, for this reason.
    Refused(&'static str),
    /// The key is an alias of the named key.
    Alias(&'static str),
    /// The key is ignored for this reason, and named in
    /// [`ConfigWarning::Skipped`](super::ConfigWarning::Skipped).
    Skipped(&'static str),
}

impl ConfigKey {
    /// The key's name. A name that ends in `*` stands for all keys with that prefix.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// The key's description.
    #[must_use]
    pub const fn meaning(&self) -> &'static str {
        self.meaning.trim_ascii_start()
    }

    /// The key's type, named as in the documentation of the Java client.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        match &self.slot {
            Slot::Field(Field { kind_info, .. }) | Slot::Deferred(kind_info) => {
                kind_info().type_name
            }
            Slot::Alias(target) | Slot::Translated { target, .. } => {
                named(target).map_or("string", Self::type_name)
            }
            Slot::Nowhere { type_name, .. } => type_name,
        }
    }

    /// The default value, if any.
    #[must_use]
    pub fn default_value(&self) -> Option<String> {
        match &self.slot {
            Slot::Field(field) => (field.write)(&ConsumerConfig::default()),
            Slot::Deferred(_) | Slot::Alias(_) | Slot::Translated { .. } => None,
            Slot::Nowhere { accepted, .. } => accepted.first().map(|first| (*first).to_owned()),
        }
    }

    /// A description of the valid values; empty if the type is the only restriction.
    #[must_use]
    pub fn allowed(&self) -> String {
        match &self.slot {
            Slot::Field(Field { kind_info, .. }) | Slot::Deferred(kind_info) => kind_info().allowed,
            Slot::Alias(target) => named(target).map(Self::allowed).unwrap_or_default(),
            Slot::Translated { .. } => "a positive number".to_owned(),
            Slot::Nowhere { accepted, .. } => {
                let values = accepted
                    .iter()
                    .map(|value| if value.is_empty() { "empty" } else { value });
                values.collect::<Vec<_>>().join(", ")
            }
        }
    }

    /// Whether it has an effect.
    #[must_use]
    pub fn status(&self) -> KeyStatus {
        match &self.slot {
            Slot::Field(Field {
                feature: Some(feature),
                ..
            }) if !feature.is_built() => KeyStatus::NotYet(feature.describe()),
            Slot::Field(_) | Slot::Deferred(_) => KeyStatus::Supported,
            Slot::Alias(target) | Slot::Translated { target, .. } => KeyStatus::Alias(target),
            Slot::Nowhere { status, .. } => *status,
        }
    }

    /// The key that this one is an alias of, or itself.
    pub(super) fn canonical(&self) -> &Self {
        match self.status() {
            KeyStatus::Alias(target) => named(target).unwrap_or(self),
            _ => self,
        }
    }

    /// Whether only a producer applies it.
    pub(super) fn is_deferred(&self) -> bool {
        matches!(self.canonical().slot, Slot::Deferred(_))
    }

    /// Whether the value is a secret, which is never displayed.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.type_name() == "password"
    }
}

/// The keys that have a field, under their headings in the documentation.
pub(super) static SECTIONS: &[(&str, &[ConfigKey])] = &[
    ("Client", client::KEYS),
    ("Fetching", fetch::KEYS),
    ("Groups", group::KEYS),
    ("Monitoring", monitoring::KEYS),
    ("Outputs", producer::KEYS),
    ("Producer", producer::DEFERRED_KEYS),
    ("TLS", tls::KEYS),
    ("SASL", sasl::KEYS),
    ("Kerberos (GSSAPI)", kerberos::KEYS),
    ("Tokens (OAUTHBEARER)", tokens::KEYS),
    ("Schema registry", registry::KEYS),
];

/// All keys, by subject.
pub(super) fn all() -> impl Iterator<Item = &'static ConfigKey> {
    SECTIONS
        .iter()
        .flat_map(|(_, keys)| *keys)
        .chain(compat::keys())
}

/// The key with exactly this name.
pub(super) fn named(name: &str) -> Option<&'static ConfigKey> {
    static BY_NAME: LazyLock<HashMap<&str, &ConfigKey>> =
        LazyLock::new(|| all().map(|key| (key.name, key)).collect());
    BY_NAME.get(name).copied()
}

/// The key that covers `name`, exactly or through a prefix.
pub(super) fn lookup(name: &str) -> Option<&'static ConfigKey> {
    static FAMILIES: LazyLock<Vec<(&str, &ConfigKey)>> = LazyLock::new(|| {
        // A supported prefix covers only the names that its family accepts.
        all()
            .filter(|key| key.status() != KeyStatus::Supported)
            .filter_map(|key| Some((key.name.strip_suffix('*')?, key)))
            .collect()
    });
    let under = |prefix| name.strip_prefix(prefix).and_then(named);
    let registry = &compat::registry::NAMESPACE;
    named(name)
        .or_else(|| named(compat::registry::family(name)?.0))
        .or_else(|| under(registry.name).map(|_| registry))
        .or_else(|| {
            name.starts_with("config.providers.")
                .then(|| named("config.providers"))?
        })
        // librdkafka's optional prefix for topic properties; those with a field are declared as
        // aliases.
        .or_else(|| {
            under("topic.")
                .filter(|key| key.is_deferred() || matches!(key.slot, Slot::Nowhere { .. }))
        })
        .or_else(|| {
            FAMILIES
                .iter()
                .find_map(|(prefix, key)| name.starts_with(prefix).then_some(*key))
        })
}

/// Like [`lookup`], with an error that suggests a similar key.
pub(super) fn find(name: &str) -> Result<&'static ConfigKey, ConfigError> {
    lookup(name).ok_or_else(|| ConfigError::UnknownKey {
        key: excerpt(name),
        did_you_mean: nearest(name, all()).or_else(|| without_prefix(name)),
    })
}

/// The candidate that equals `name` but for case, separators or a few letters.
pub(super) fn nearest(
    name: &str,
    candidates: impl Iterator<Item = &'static ConfigKey>,
) -> Option<&'static str> {
    let normal = normalized(name)?;
    let few = (normal.len() / 5).clamp(1, 3);
    let length = normal.chars().count();
    candidates
        .filter(|key| key.name.len().abs_diff(length) <= few)
        .map(|key| (strsim::osa_distance(&normal, key.name), key.name))
        .filter(|(distance, _)| *distance <= few)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

/// The client key within a framework's, such as `spring.kafka.consumer.group-id`.
fn without_prefix(name: &str) -> Option<&'static str> {
    let normal = normalized(name)?;
    let mut suffixes =
        std::iter::successors(Some(normal.as_str()), |rest| Some(rest.split_once('.')?.1));
    suffixes.find_map(named).map(ConfigKey::name)
}

fn normalized(name: &str) -> Option<String> {
    const LONGEST: usize = 80;
    (name.len() <= LONGEST).then(|| name.trim().to_ascii_lowercase().replace(['_', '-'], "."))
}
