//! The settings that librdkafka and the Java client interpret differently.
//!
//! One key that only librdkafka knows selects its dialect, even beside Java's keys. Environment
//! variables do not affect the guess, because an application may define `KAFKA_SASL_USERNAME` for
//! itself.

pub(super) mod values;

use std::collections::HashSet;
use std::sync::LazyLock;
use std::time::Duration;

use super::key::{self, ConfigKey, KeyStatus, Slot};
use super::{ConfigErrors, ConsumerConfig, GroupProtocol, compat};

/// The client for which a configuration was written. Of several sources, the greatest value
/// applies.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dialect {
    #[default]
    Java,
    /// A key that only librdkafka has is set.
    LikelyLibrdkafka,
    /// [`ConsumerConfig::librdkafka`] was called.
    Librdkafka,
}

impl Dialect {
    pub(super) fn is_librdkafka(self) -> bool {
        self != Self::Java
    }

    pub(super) fn notice(&mut self, key: &str) {
        if is_librdkafka_only(key) {
            *self = Self::LikelyLibrdkafka.max(*self);
        }
    }

    /// The status of a key without a field, if this dialect changes it. Unsigned tokens are never
    /// sent, and OAUTHBEARER without another source of tokens is still rejected.
    pub(super) fn status_of(self, name: &str) -> Option<KeyStatus> {
        let is_for_tokens = matches!(
            name,
            "sasl.oauthbearer.config" | "enable.sasl.oauthbearer.unsecure.jwt"
        );
        (self == Self::Librdkafka && is_for_tokens)
            .then_some(KeyStatus::Skipped("no source of tokens reads it"))
    }
}

/// The topic properties of librdkafka's legacy consumer, which do not affect a group member there.
const LEGACY_KEYS: [&str; 4] = [
    "auto.commit.enable",
    "topic.auto.commit.enable",
    "topic.auto.commit.interval.ms",
    "topic.enable.auto.commit",
];

const MAX_AGE: &str = "metadata.max.age.ms";
const REFRESH_INTERVAL: &str = "topic.metadata.refresh.interval.ms";
const DEFAULT_REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Stands for librdkafka's `auto.commit.interval.ms=0`. It is the largest valid value, so it
/// survives serialization, and is beyond librdkafka's range.
const NO_COMMIT_INTERVAL: Duration = Duration::from_millis(i32::MAX as u64);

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

/// The producer's keys that only librdkafka has, other than aliases.
const PRODUCER_KEYS: &[&str] = &[
    "compression.level",
    "enable.gapless.guarantee",
    "message.max.bytes",
    "partitioner",
    "queue.buffering.max.kbytes",
    "queue.buffering.max.messages",
];

/// Whether the key marks a configuration as written for librdkafka.
pub(super) fn is_librdkafka_only(name: &str) -> bool {
    static NAMES: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        let general = compat::librdkafka::KEYS.iter().map(ConfigKey::name);
        general
            .chain(SECURITY_KEYS.iter().copied())
            .chain(PRODUCER_KEYS.iter().copied())
            .collect()
    });
    NAMES.contains(name)
}

pub(super) fn is_legacy(name: &str) -> bool {
    LEGACY_KEYS.contains(&name)
}

/// Whether two different keys of one field name the same setting, so that their values must agree
/// within a source.
pub(super) fn are_synonyms(one: &str, other: &str) -> bool {
    one != other && is_legacy(one) == is_legacy(other) && ![one, other].contains(&REFRESH_INTERVAL)
}

/// The two keys that set the metadata refresh interval. In librdkafka, `metadata.max.age.ms` only
/// limits the age of the cache, so it can shorten the interval but not extend it.
#[derive(Clone, Copy, Default)]
pub(super) struct RefreshKeys {
    interval: Option<Duration>,
    max_age: Option<Duration>,
}

impl RefreshKeys {
    /// `parsed` holds the value of `key`.
    pub(super) fn record(&mut self, key: &str, parsed: &ConsumerConfig) {
        match key {
            REFRESH_INTERVAL => self.interval = Some(parsed.metadata_max_age()),
            MAX_AGE => self.max_age = Some(parsed.metadata_max_age()),
            _ => {}
        }
    }

    pub(super) fn override_with(&mut self, later: Self) {
        self.interval = later.interval.or(self.interval);
        self.max_age = later.max_age.or(self.max_age);
    }

    /// The smaller value, if both keys apply.
    fn combined(self, is_librdkafka: bool) -> Option<Duration> {
        let default = is_librdkafka.then_some(DEFAULT_REFRESH_INTERVAL);
        Some(self.interval.or(default)?.min(self.max_age?))
    }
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
    /// An empty configuration in librdkafka's dialect, for a program that is ported from rdkafka.
    ///
    /// The configuration has librdkafka's defaults for `partitioner` and the assignors, and skips
    /// the keys of unsigned tokens and token callbacks. Start with it, because the dialect decides
    /// how later values are read.
    ///
    /// ```
    /// # use consumer_config::ConsumerConfig;
    /// let mut config = ConsumerConfig::librdkafka().with_properties("bootstrap.servers=kafka")?;
    /// config.set("group.id", "billing")?;
    /// assert_eq!(config.bootstrap_servers().to_string(), "kafka:9092");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn librdkafka() -> Self {
        let mut config = Self::default();
        config.source.dialect = Dialect::Librdkafka;
        config.apply_dialect();
        config
    }

    /// Overrides this configuration with a source that `read` adds to an empty one of the same
    /// chosen dialect.
    pub(super) fn with_source(
        self,
        read: impl FnOnce(Self) -> Result<Self, ConfigErrors>,
    ) -> Result<Self, ConfigErrors> {
        let empty = match self.source.dialect {
            Dialect::Librdkafka => Self::librdkafka(),
            Dialect::Java | Dialect::LikelyLibrdkafka => Self::default(),
        };
        Ok(self.overridden_by(&read(empty)?))
    }

    /// Whether commits carry only offsets that were consumed or stored, as librdkafka's do.
    #[doc(hidden)]
    #[must_use]
    pub fn commits_like_librdkafka(&self) -> bool {
        self.source.dialect == Dialect::Librdkafka
    }

    /// The dialect's defaults. A mere guess must not move keys or partitions.
    fn dialect_defaults(&self) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
        let is_chosen = self.source.dialect == Dialect::Librdkafka;
        let has_assignors = is_chosen && self.group_protocol() == GroupProtocol::Classic;
        is_chosen
            .then_some(("partitioner", "consistent_random"))
            .into_iter()
            .chain(has_assignors.then_some(("partition.assignment.strategy", "range,roundrobin")))
    }

    /// Gives shared keys librdkafka's meaning if the configuration was written for it.
    pub(super) fn apply_dialect(&mut self) {
        if let Some(interval) = self
            .source
            .refresh
            .combined(self.source.dialect.is_librdkafka())
        {
            self.imply(MAX_AGE, &interval.as_millis().to_string());
        }
        if !self.source.dialect.is_librdkafka() {
            return;
        }
        for (name, value) in self.dialect_defaults() {
            if !self.is_given(name) {
                self.imply(name, value);
            }
        }
        if self.connections_max_idle() == Some(Duration::ZERO) {
            self.imply("connections.max.idle.ms", "-1");
        }
        if self.auto_commit_interval().is_zero() {
            let never = NO_COMMIT_INTERVAL.as_millis().to_string();
            self.imply("auto.commit.interval.ms", &never);
        }
    }

    /// Whether automatic commits are made on a timer, besides at revocation and on close.
    pub(crate) fn commits_periodically(&self) -> bool {
        !self.source.dialect.is_librdkafka() || self.auto_commit_interval() != NO_COMMIT_INTERVAL
    }

    fn imply(&mut self, name: &str, value: &str) {
        if let Some(Slot::Field(field)) = key::named(name).map(|key| &key.slot) {
            let result = (field.set)(self, value);
            debug_assert!(result.is_ok());
        }
    }

    pub(super) fn has_librdkafka_default(&self, name: &str) -> bool {
        self.dialect_defaults().any(|(key, _)| key == name)
    }
}
