//! Maps the keys that a producer shares with a processor's outputs to a [`ProducerConfig`], and
//! forms the transactional id.

use std::time::Duration;

use consumer_config::internal::{self as keys, Codec, skips};
use producer_actor::{Compression, Partitioner, ProducerConfig, TransactionConfig};
use tracing::warn;

use crate::config::ConsumerConfig;

const DEFAULT_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// What a producer writes, which decides the keys that apply to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writes {
    DeadLetters,
    /// Outputs too.
    Outputs,
    /// Both, in transactions.
    Transactions,
}

/// Applies the producer's keys to `producer`. A processor that writes only dead letters takes just
/// `enable.idempotence` and the request size, and only if they are valid, so that a value meant for
/// another producer cannot stop it.
///
/// # Errors
/// The rule that a value breaks.
pub(crate) fn apply(
    config: &ConsumerConfig,
    writes: Writes,
    producer: &mut ProducerConfig,
) -> Result<(), &'static str> {
    producer.idempotence =
        writes == Writes::Transactions || keys::idempotence(config) != Some(false);
    let request_size = keys::request_size(config);
    if let Ok(Some(size)) = request_size {
        producer.max_request_size = size;
        producer.batch_size = producer.batch_size.min(size);
    }
    if writes == Writes::DeadLetters {
        return Ok(());
    }
    producer.compression = match keys::codec(config) {
        Ok(Some(Codec::Gzip)) => Compression::Gzip,
        Ok(Some(Codec::Snappy)) => Compression::Snappy,
        Ok(Some(Codec::Lz4)) => Compression::Lz4,
        Ok(Some(Codec::Zstd)) => Compression::Zstd,
        Ok(_) => Compression::None,
        Err(_) => return Err("compression.type must be none, gzip, snappy, lz4 or zstd"),
    };
    partitioner(config)?;
    request_size.or(Err("max.request.size must be from 1 to 2147483647"))?;
    if writes == Writes::Transactions {
        let timeout = transaction_timeout(config)?;
        let id = transactional_id(config);
        if id.len() > i16::MAX as usize {
            return Err("transactional.id and its suffix must have at most 32767 bytes");
        }
        let mut transactions = TransactionConfig::new(id.into(), timeout);
        transactions.is_exclusive = config.group_instance_id().is_none();
        producer.transactions = Some(transactions);
    }
    Ok(())
}

/// # Errors
/// The rule that the value breaks.
pub(crate) fn transaction_timeout(config: &ConsumerConfig) -> Result<Duration, &'static str> {
    let timeout = keys::transaction_timeout(config)
        .or(Err("transaction.timeout.ms must be from 1 to 2147483647"))?;
    Ok(timeout.unwrap_or(DEFAULT_TRANSACTION_TIMEOUT))
}

/// # Errors
/// The rule that the value breaks.
pub(crate) fn partitioner(config: &ConsumerConfig) -> Result<Partitioner, &'static str> {
    if skips(config, "partitioner.class") {
        return Err(
            "partitioner.class is not supported; remove it, and choose partitions with Output::partition",
        );
    }
    if skips(config, "partitioner.ignore.keys") {
        return Err(
            "partitioner.ignore.keys is not supported; remove it, or set partitioner=random",
        );
    }
    Ok(match keys::partitioner(config) {
        Ok(Some(keys::Partitioner::Murmur2)) => Partitioner::Murmur2,
        Ok(Some(keys::Partitioner::ConsistentRandom)) => Partitioner::ConsistentRandom,
        Ok(Some(keys::Partitioner::Consistent)) => Partitioner::Consistent,
        Ok(Some(keys::Partitioner::Fnv1aRandom)) => Partitioner::Fnv1aRandom,
        Ok(Some(keys::Partitioner::Fnv1a)) => Partitioner::Fnv1a,
        Ok(Some(keys::Partitioner::Random)) => Partitioner::Random,
        Ok(_) => Partitioner::Murmur2Random,
        Err(_) => {
            return Err(
                "partitioner must be murmur2_random, murmur2, consistent_random, consistent, fnv1a_random, fnv1a or random",
            );
        }
    })
}

/// Warns if Java's default partitioner applies, although the settings were written for a producer
/// with another one.
pub(crate) fn warn_of_guessed_partitioner(config: &ConsumerConfig) {
    // `ConsumerConfig::librdkafka()` implies a partitioner, so only a guessed dialect has none.
    if keys::is_librdkafka(config) && config.partitioner().is_none() {
        warn!(
            "partitioner is not set and the settings look like librdkafka's, but keys go to the partitions that Java chooses; set partitioner=consistent_random for librdkafka's partitions, or murmur2_random to keep Java's"
        );
    }
}

/// Each instance needs its own id. A static member keeps it, so that a restart aborts the
/// predecessor's transaction at once.
pub(crate) fn transactional_id(config: &ConsumerConfig) -> String {
    let group = config.group_id().unwrap_or_default();
    let prefix = config.transactional_id().filter(|id| !id.is_empty());
    let prefix = prefix.unwrap_or(group);
    match config.group_instance_id() {
        Some(instance) if prefix == group => format!("{prefix}-{instance}"),
        // An instance id is unique only within its group, and cannot contain `@`. The group comes
        // last, so that a prefixed ACL can name the instance.
        Some(instance) => format!("{prefix}-{instance}@{group}"),
        None => format!("{prefix}-{:032x}", fastrand::u128(..)),
    }
}

/// The settings are validated without a producer, which starts later.
pub(crate) fn violation(config: &ConsumerConfig, writes: Writes) -> Option<&'static str> {
    apply(config, writes, &mut ProducerConfig::new(Vec::new())).err()
}
