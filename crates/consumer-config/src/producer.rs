//! Keys of the producer that writes a processor's outputs. A consumer may share its file with another producer, so their values are
//! checked only when such a processor starts.

use super::ConsumerConfig;
use super::key::{ConfigKey, Field, KindInfo, Slot};
use super::kind::{Kind, Optional, Shown, Text};
use super::section::{returned, section};

section! {
    /// Outputs.
    Producer in producer, None;

    /// The codec of a producer's records and a processor's outputs: `none` (the default), `gzip`, `snappy`, `lz4` or `zstd`.
    "compression.type" => pub compression_type: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// The most bytes of outputs in one Produce request; 4 MiB by default. A processor sends a larger output alone, and a
    /// producer rejects it.
    "max.request.size" => pub max_request_size: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// How an output's key selects its partition, as in librdkafka: `murmur2_random` (the default, and Java's), `murmur2`,
    /// `consistent_random`, `consistent`, `fnv1a_random`, `fnv1a` or `random`.
    "partitioner" => pub partitioner: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// After this time the broker aborts the transaction of an exactly-once processor that has crashed; 10 s by default, and
    /// 60 s for a producer.
    "transaction.timeout.ms" => pub transaction_timeout_ms: Option<String> as Option<&str> = Optional(Text::ANY), None;

    /// The prefix of an exactly-once processor's transactional id; `group.id` by default. Each instance appends its own
    /// suffix. A producer uses the id unchanged.
    "transactional.id" => pub transactional_id: Option<String> as Option<&str> = Optional(Text::ANY), None;
}

/// The settings that a consumer skips, and whose values are kept for a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum ProducerKey {
    BatchSize,
    BufferKibibytes,
    DeliveryTimeout,
    Gapless,
    Idempotence,
    Linger,
    MaxBlock,
    MaxInFlight,
    MessageMaxBytes,
    TwoPhaseCommit,
}

impl ProducerKey {
    /// The setting that has this name in Java or librdkafka.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name.strip_prefix("topic.").unwrap_or(name) {
            "batch.size" => Self::BatchSize,
            "queue.buffering.max.kbytes" => Self::BufferKibibytes,
            "delivery.timeout.ms" | "message.timeout.ms" => Self::DeliveryTimeout,
            "enable.gapless.guarantee" => Self::Gapless,
            "enable.idempotence" => Self::Idempotence,
            "linger.ms" | "queue.buffering.max.ms" => Self::Linger,
            "max.block.ms" => Self::MaxBlock,
            "max.in.flight.requests.per.connection" | "max.in.flight" => Self::MaxInFlight,
            "message.max.bytes" => Self::MessageMaxBytes,
            "transaction.two.phase.commit.enable" => Self::TwoPhaseCommit,
            _ => return None,
        })
    }
}

/// The key that `name` sets. Unlike other aliases, the two names of the codec may disagree, and the later one applies.
pub(super) fn field_of(name: &str) -> &str {
    match name {
        "compression.codec" => "compression.type",
        _ => name,
    }
}
