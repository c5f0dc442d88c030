//! Keys of other clients that have no field of their own. Each is an alias, is skipped, or is
//! rejected.
//!
//! A key that affects the security of broker connections, or which records are delivered or
//! committed, is never skipped.

pub(super) mod java;
pub(super) mod kerberos;
pub(super) mod librdkafka;
pub(super) mod producer;
pub(super) mod registry;
pub(super) mod sasl;
pub(super) mod tls;

use super::key::{ConfigKey, KeyStatus, Slot};

const PRODUCER: &str = "tunes the producers of other clients";
/// A list of accepted values that has only the empty one.
const NONE: &[&str] = &[""];

pub(super) fn keys() -> impl Iterator<Item = &'static ConfigKey> {
    [
        java::KEYS,
        librdkafka::KEYS,
        tls::KEYS,
        sasl::KEYS,
        kerberos::KEYS,
        producer::KEYS,
        registry::KEYS,
    ]
    .into_iter()
    .flatten()
}

/// A key without effect. The `accepted` values request nothing and pass silently; `status` decides
/// about the others.
const fn row(
    name: &'static str,
    type_name: &'static str,
    accepted: &'static [&'static str],
    status: KeyStatus,
    meaning: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        meaning,
        slot: Slot::Nowhere {
            type_name,
            accepted,
            status,
        },
    }
}

/// Another name for the field of `target`.
const fn alias(name: &'static str, target: &'static str) -> ConfigKey {
    ConfigKey {
        name,
        meaning: "",
        slot: Slot::Alias(target),
    }
}

/// A key that takes any value and is named in the summary warning. A name that ends in `*` is a
/// prefix.
const fn skipped(name: &'static str, reason: &'static str) -> ConfigKey {
    row(name, "string", &[], KeyStatus::Skipped(reason), "")
}

/// A key that takes only the `accepted` values. The reason names the replacement.
const fn rejected(
    name: &'static str,
    accepted: &'static [&'static str],
    reason: &'static str,
) -> ConfigKey {
    row(name, "string", accepted, KeyStatus::Refused(reason), "")
}

impl ConfigKey {
    /// Sets the type of a skipped or rejected key.
    const fn typed(mut self, name: &'static str) -> Self {
        if let Slot::Nowhere { type_name, .. } = &mut self.slot {
            *type_name = name;
        }
        self
    }
}
