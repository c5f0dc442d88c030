//! Where librdkafka and the Java client read the same settings differently.

use std::collections::HashSet;
use std::sync::LazyLock;
use std::time::Duration;

use super::key::{self, ConfigKey, Slot};
use super::{ConsumerConfig, compat};

/// librdkafka's defaults that differ from Java's and change which records are delivered or which topics exist.
pub(super) const LIBRDKAFKA_DEFAULTS: [(&str, &str); 2] = [
    ("isolation.level", "read_committed"),
    ("allow.auto.create.topics", "false"),
];

/// The TLS and SASL keys that only librdkafka has.
const SECURITY_KEYS: &[&str] = &[
    "enable.sasl.oauthbearer.unsecure.jwt",
    "enable.ssl.certificate.verification",
    "https.ca.location",
    "https.ca.pem",
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.mechanisms",
    "sasl.oauthbearer.assertion.jwt.template.file",
    "sasl.oauthbearer.assertion.private.key.pem",
    "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.secret",
    "sasl.oauthbearer.config",
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.grant.type",
    "sasl.oauthbearer.metadata.authentication.type",
    "sasl.oauthbearer.method",
    "sasl.password",
    "sasl.username",
    "ssl.ca.certificate.stores",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.engine.id",
    "ssl.engine.location",
    "ssl.key.location",
    "ssl.key.pem",
    "ssl.providers",
    "ssl.sigalgs.list",
];

/// Whether the key marks a configuration as written for librdkafka.
pub(super) fn is_librdkafka_only(name: &str) -> bool {
    static NAMES: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let general = compat::librdkafka::KEYS.iter().map(ConfigKey::name);
        general.chain(SECURITY_KEYS.iter().copied()).collect()
    });
    NAMES.contains(name)
}

/// Whether the key shows that a JVM reads the file too.
pub(super) fn needs_jvm(name: &str) -> bool {
    matches!(name, "sasl.jaas.config" | "ssl.keystore.type")
        || name.starts_with("ssl.truststore.")
        || name.ends_with("serializer")
}

/// Appends librdkafka's default port to the brokers that have none.
pub(super) fn with_default_ports(servers: &str) -> String {
    let entries = servers
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
        .map(|entry| {
            let address = entry
                .split_once("://")
                .map_or(entry, |(_, address)| address);
            let has_port = address.contains(':') && !address.ends_with(']');
            format!("{entry}{}", if has_port { "" } else { ":9092" })
        });
    entries.collect::<Vec<_>>().join(",")
}

impl ConsumerConfig {
    /// Gives shared keys librdkafka's meaning if the configuration was written for it.
    pub(super) fn apply_dialect(&mut self) {
        if !self.source.is_librdkafka {
            return;
        }
        for (name, value) in LIBRDKAFKA_DEFAULTS {
            if !self.is_given(name) {
                self.imply(name, value);
            }
        }
        if self.connections_max_idle() == Some(Duration::ZERO) {
            self.imply("connections.max.idle.ms", "-1");
        }
    }

    fn imply(&mut self, name: &str, value: &'static str) {
        if let Some(Slot::Field(field)) = key::named(name).map(|key| &key.slot) {
            let result = (field.set)(self, value);
            debug_assert!(result.is_ok());
        }
    }

    pub(super) fn has_librdkafka_default(&self, name: &str) -> bool {
        self.source.is_librdkafka && LIBRDKAFKA_DEFAULTS.iter().any(|(key, _)| *key == name)
    }
}
