//! The keys of a producer, and of a processor's outputs.
//!
//! A consumer may share its file with any other producer, so their values stay text until a
//! producer or such a processor starts.
//!
//! The keys are unset by default. A description ends with `Default: ` and the value that applies
//! then, which the configuration reference shows in its column of defaults.

mod acks;

use std::time::Duration;

use self::acks::Acks;
pub use self::acks::AcksRequest;
pub(super) use self::acks::asks_for_all_acks;
use super::choice::{Codec, Partitioner};
use super::key::{self, ConfigKey, Field, KindInfo, Slot};
use super::kind::{Flag, Kind, LibrdkafkaFlag, Number, OneOf, Shown, Span, Text, Unchecked};
use super::section::{returned, section};
use super::source::trim;
use super::{ConfigError, ConfigErrors, ConsumerConfig, dialect};

/// The keys that select a partitioner class of the Java client, which cannot run here.
const JAVA_PARTITIONERS: [&str; 2] = ["partitioner.class", "partitioner.ignore.keys"];

const CODEC: OneOf<Codec> = OneOf::in_any_case();
const PARTITIONER: OneOf<Partitioner> = OneOf::exactly();
const REQUEST_SIZE: Number<usize> = Number::size(1);
const TRANSACTION_TIMEOUT: Span = Span::int_ms(1);

const GZIP_LEVEL: &str = "compression.gzip.level";
const ANY_LEVEL: &str = "compression.level";
const ZSTD_LEVEL: &str = "compression.zstd.level";

/// Releases up to 0.1.6 skipped these keys with any value. A producer still skips an invalid one,
/// with a warning, so that their configurations keep working.
const SKIPPED_IF_INVALID: [&str; 4] = [acks::KEY, GZIP_LEVEL, ANY_LEVEL, ZSTD_LEVEL];

section! {
    /// Outputs.
    Producer in producer, None;

    /// The codec of a producer's records and a processor's outputs; `inherit` means `none`.
    /// Default: `none`.
    "compression.type" => pub compression_type: Option<String> as Option<&str> = Unchecked(CODEC), None;

    /// The most bytes of outputs in one Produce request. A processor sends a larger output alone,
    /// and a producer rejects it. Default: `16777216`, or `1000000` in librdkafka's dialect.
    "max.request.size" => pub max_request_size: Option<String> as Option<&str> = Unchecked(REQUEST_SIZE), None;

    /// How an output's key selects its partition, as in librdkafka. `murmur2_random` is Java's
    /// partitioner. Default: `murmur2_random`, or `consistent_random` with `librdkafka()`.
    "partitioner" => pub partitioner: Option<String> as Option<&str> = Unchecked(PARTITIONER), None;

    /// After this time the broker aborts the transaction of an exactly-once processor that has
    /// crashed. Default: `10000`, or `60000` for a producer.
    "transaction.timeout.ms" => pub transaction_timeout_ms: Option<String> as Option<&str> = Unchecked(TRANSACTION_TIMEOUT), None;

    /// The prefix of an exactly-once processor's transactional id. Each instance appends its own
    /// suffix. A producer uses the id unchanged. Default: the `group.id`, or none for a producer.
    "transactional.id" => pub transactional_id: Option<String> as Option<&str> = Unchecked(Text::SENT), None;
}

/// Declares the keys that a consumer skips, whatever their values, and their fields in
/// [`ProducerSettings`].
macro_rules! deferred {
    ($($(#[doc = $meaning:literal])+ $key:literal => $field:ident: $typed:ty = $kind:expr;)+) => {
        pub(super) static DEFERRED_KEYS: &[ConfigKey] = &[$(ConfigKey {
            name: $key,
            meaning: concat!($($meaning),+),
            slot: Slot::Deferred(|| KindInfo::of(&$kind)),
        },)+];

        /// The values of the keys that only a producer applies. `None` means that the key is not
        /// set.
        #[derive(Debug, Clone, Copy)]
        #[non_exhaustive]
        pub struct ProducerSettings {
            $($(#[doc = $meaning])+ pub $field: Option<$typed>,)+
        }

        impl ProducerSettings {
            fn parse(config: &ConsumerConfig, errors: &mut ConfigErrors) -> Self {
                Self {
                    $($field: deferred(config, $key, &$kind).unwrap_or_else(|error| {
                        if !SKIPPED_IF_INVALID.contains(&$key) {
                            errors.push(error);
                        }
                        None
                    }),)+
                }
            }
        }
    };
}

deferred! {
    /// The replicas that must have a record before a send succeeds: `all` or `-1` for all in-sync
    /// replicas, or `1` for only the leader. `1` needs `allow.leader.acks=true`. Without that key,
    /// and for any other value, a producer logs a warning and uses `all`. Default: `all`.
    "acks" => acks: AcksRequest = Acks;

    /// Lets a producer apply `acks=1`, with which it can lose or repeat acknowledged records. That
    /// turns idempotence off, and excludes transactions. Default: `false`.
    "allow.leader.acks" => allows_leader_acks: bool = Flag;

    /// The most bytes in a batch of several records, before compression. Default: `1000000`.
    "batch.size" => batch_size: usize = Number::size(0);

    /// The level of gzip, from 1 for the fastest to 9 for the smallest batches. 0 does not
    /// compress. Default: `-1`, which means 6.
    "compression.gzip.level" => gzip_level: i32 = Number::int_between(-1, 9);

    /// librdkafka's key for the level of gzip or zstd, which applies unless that codec's own key is
    /// set. gzip uses at most 9. Default: `-1`, which means the codec's default.
    "compression.level" => any_level: i32 = Number::int_between(-1, 12);

    /// The level of zstd; a higher one is slower and gives smaller batches. It needs the Cargo
    /// feature `libzstd`, which the default features include. Default: `3`.
    "compression.zstd.level" => zstd_level: i32 = Number::int_between(-131_072, 22);

    /// The longest time from a record's admission until its result. It must exceed `linger.ms`. In
    /// librdkafka's dialect, 0 means no timeout. Default: `120000`, or `300000` in librdkafka's
    /// dialect.
    "delivery.timeout.ms" => delivery_timeout: Duration = Span::int_ms(0);

    /// A producer rejects `true`. To exclude gaps, await each send or use a transaction.
    /// Default: `false`.
    "enable.gapless.guarantee" => gapless: bool = LibrdkafkaFlag;

    /// With `false`, a retry can write a record twice. Set it only if the cluster does not permit
    /// idempotence. It also applies to a processor, unless that is exactly-once. Default: `true`.
    "enable.idempotence" => idempotence: bool = LibrdkafkaFlag;

    /// How long a batch waits for more records. The value may have a fraction. Default: `0`.
    "linger.ms" => linger_ms: f64 = Number::double(0.0, i32::MAX as f64);

    /// How long `enqueue` waits for memory, and a transaction for the brokers. Default: `60000`.
    "max.block.ms" => max_block: Duration = Span::long_ms(0);

    /// The most Produce requests in flight to one broker. A producer uses at most 5, and 1 without
    /// idempotence. Default: `5`.
    "max.in.flight.requests.per.connection" => max_in_flight: usize = Number::size(1);

    /// Replaces the default of `max.request.size`, also for a processor. Default: none, or
    /// `1000000` in librdkafka's dialect.
    "message.max.bytes" => message_max_bytes: usize = REQUEST_SIZE;

    /// A producer's memory in KiB. It takes precedence over `buffer.memory`. Default: the size of
    /// `buffer.memory`.
    "queue.buffering.max.kbytes" => queue_kibibytes: usize = Number::size(2);

    /// The most records that a producer holds; 0 means no limit. Default: `0`.
    "queue.buffering.max.messages" => queue_records: usize = Number::size(0);

    /// A producer rejects `true`, because two-phase commit (KIP-939) is not supported.
    /// Default: `false`.
    "transaction.two.phase.commit.enable" => two_phase_commit: bool = LibrdkafkaFlag;
}

impl ProducerSettings {
    /// Validates all keys that a producer applies, including those that it shares with a processor.
    ///
    /// # Errors
    /// All errors found.
    pub fn read(config: &ConsumerConfig) -> Result<Self, ConfigErrors> {
        let mut errors = ConfigErrors::new();
        let settings = Self::parse(config, &mut errors);
        errors.extend(codec(config).err());
        errors.extend(partitioner(config).err());
        errors.extend(request_size(config).err());
        let id = config.transactional_id().filter(|id| !id.is_empty());
        if id.is_some() {
            errors.extend(typed("transactional.id", id, &Text::SENT).err());
            errors.extend(transaction_timeout(config).err());
        }
        let mut require = |holds: bool, key, reason: &str| {
            if !holds {
                let reason = reason.to_owned();
                errors.push(ConfigError::Unusable { key, reason });
            }
        };
        let linger = Duration::from_secs_f64(settings.linger_ms.unwrap_or(0.0) / 1e3);
        require(
            settings.deadline(config).is_none_or(|limit| limit > linger),
            "delivery.timeout.ms",
            "must exceed linger.ms",
        );
        require(
            id.is_none() || settings.idempotence != Some(false),
            "enable.idempotence",
            "must be true if transactional.id is set",
        );
        require(
            !settings.has_leader_acks() || settings.idempotence != Some(true),
            "enable.idempotence",
            "must not be true with acks=1 and allow.leader.acks=true; remove it, or set acks=all",
        );
        require(
            !settings.has_leader_acks() || id.is_none(),
            "transactional.id",
            "must not be set with acks=1 and allow.leader.acks=true; remove it, or set acks=all",
        );
        require(
            settings.gapless != Some(true),
            "enable.gapless.guarantee",
            "must be false; to exclude gaps, await each send or use a transaction",
        );
        require(
            settings.two_phase_commit != Some(true),
            "transaction.two.phase.commit.enable",
            "must be false; two-phase commit is not supported",
        );
        for key in JAVA_PARTITIONERS {
            let reason = "is not supported; choose the partition with Output::partition";
            require(!config.skipped.contains(key), key, reason);
        }
        errors.into_result(settings)
    }

    /// Whether `acks=1` applies. It needs the second key, because earlier releases skipped `acks`,
    /// and their configurations must not become less durable.
    pub fn has_leader_acks(&self) -> bool {
        self.acks == Some(AcksRequest::Leader) && self.allows_leader_acks == Some(true)
    }

    /// The level that is set for `codec`. As in Java, the key of another codec has no effect.
    pub fn compression_level(&self, codec: Codec) -> Option<i32> {
        // -1 is librdkafka's default, but a fast level in `compression.zstd.level`.
        let any_level = self.any_level.filter(|level| *level != -1);
        match codec {
            Codec::Gzip => self.gzip_level.or(any_level),
            Codec::Zstd => self.zstd_level.or(any_level),
            // Level 0 is the only one that these codecs have here.
            Codec::Lz4 | Codec::Snappy => any_level.filter(|level| *level != 0),
            Codec::None | Codec::Inherit => None,
        }
    }

    /// `delivery.timeout.ms`, or the dialect's default. `None` means no timeout.
    pub fn deadline(&self, config: &ConsumerConfig) -> Option<Duration> {
        match (self.delivery_timeout, config.source.dialect.is_librdkafka()) {
            (None, false) => Some(Duration::from_secs(120)),
            (None, true) => Some(Duration::from_secs(300)),
            (Some(Duration::ZERO), true) => None,
            (timeout, _) => timeout,
        }
    }
}

/// Whether a producer applies the deferred key `name`, with the value that it has in `config`.
pub(super) fn applies(config: &ConsumerConfig, name: &str) -> bool {
    // `ProducerSettings::read` reports the errors.
    let settings = ProducerSettings::parse(config, &mut ConfigErrors::new());
    match name {
        acks::KEY => settings.acks == Some(AcksRequest::All) || settings.has_leader_acks(),
        GZIP_LEVEL => settings.gzip_level.is_some(),
        ANY_LEVEL => settings.any_level.is_some(),
        ZSTD_LEVEL => settings.zstd_level.is_some(),
        _ => true,
    }
}

/// `compression.type`.
pub fn codec(config: &ConsumerConfig) -> Result<Option<Codec>, ConfigError> {
    typed("compression.type", config.compression_type(), &CODEC)
}

/// `enable.idempotence`, for a processor. It skips an invalid value, and so stays idempotent.
pub fn idempotence(config: &ConsumerConfig) -> Option<bool> {
    deferred(config, "enable.idempotence", &LibrdkafkaFlag).ok()?
}

/// `partitioner`.
pub fn partitioner(config: &ConsumerConfig) -> Result<Option<Partitioner>, ConfigError> {
    typed("partitioner", config.partitioner(), &PARTITIONER)
}

/// `max.request.size`, or else `message.max.bytes`. A processor skips an invalid value of the
/// latter.
pub fn request_size(config: &ConsumerConfig) -> Result<Option<usize>, ConfigError> {
    let size = typed("max.request.size", config.max_request_size(), &REQUEST_SIZE)?;
    let default = config.source.dialect.is_librdkafka().then_some(1_000_000);
    let limit = || deferred(config, "message.max.bytes", &REQUEST_SIZE).ok()?;
    Ok(size.or_else(limit).or(default))
}

/// `transaction.timeout.ms`.
pub fn transaction_timeout(config: &ConsumerConfig) -> Result<Option<Duration>, ConfigError> {
    let text = config.transaction_timeout_ms();
    typed("transaction.timeout.ms", text, &TRANSACTION_TIMEOUT)
}

/// Parses the text of an [`Unchecked`] key.
fn typed<K: Kind>(
    name: &str,
    text: Option<&str>,
    kind: &K,
) -> Result<Option<K::Value>, ConfigError> {
    let Some(text) = text else { return Ok(None) };
    let key = key::find(name)?;
    let value = kind.parse(text).map(Some);
    value.map_err(|detail| ConfigError::invalid(key, text, detail))
}

/// Expands and parses a deferred key. An error shows the value before its expansion, because a
/// provider's value may be a secret.
fn deferred<K: Kind>(
    config: &ConsumerConfig,
    name: &str,
    kind: &K,
) -> Result<Option<K::Value>, ConfigError> {
    let Some((given_as, template)) = config.deferred.get(name) else {
        return Ok(None);
    };
    let key = key::find(given_as)?;
    let template = template.expose();
    let text = config.expanded(key.name, template)?;
    let value = kind.parse(&dialect::values::decimal(
        config.source.dialect,
        trim(&text),
    ));
    value
        .map(Some)
        .map_err(|detail| ConfigError::invalid(key, template, detail))
}

/// The key that `name` sets. Unlike other aliases, the two names of the codec may disagree, and the
/// later one applies.
pub(super) fn field_of(name: &str) -> &str {
    match name {
        "compression.codec" => "compression.type",
        _ => name,
    }
}
