//! Maps the keys of an application's producer to its settings. Those that a processor's outputs use
//! too are in [`producer_keys`].

use std::time::Duration;

use consumer_config::internal::{ProducerSettings, codec, transaction_timeout};
use kafka_wire::control::Acks;
use producer_actor::{Partitioner, ProducerConfig, TransactionConfig};
use record_batch::encode::has_levels;
use tracing::warn;

use crate::config::{ConfigError, ConfigErrors};
use crate::producer_keys::{self, Writes};
use crate::{ConsumerConfig, facade};

/// A longer wait could overflow an `Instant`.
const LONGEST_BLOCK: Duration = Duration::from_millis(i32::MAX as u64);
const DEFAULT_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plain,
    Transactional,
}

/// What the handle needs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Settings {
    pub(super) mode: Mode,
    pub(super) partitioner: Partitioner,
    pub(super) max_transaction_block: Duration,
    pub(super) record_memory: usize,
}

pub(super) fn read(config: &ConsumerConfig) -> Result<(Settings, ProducerConfig), ConfigErrors> {
    let keys = ProducerSettings::read(config).map_err(as_released)?;
    let mut producer = facade::producer_config(config, Writes::Outputs);
    if keys.has_leader_acks() {
        producer.acks = Acks::Leader;
        // As in Java: a new leader may lack acknowledged batches, and would reject the sequence
        // numbers that follow them.
        producer.idempotence = false;
    }
    if let Ok(Some(codec)) = codec(config) {
        producer.compression_level = keys.compression_level(codec);
        if producer.compression_level.is_some() && !has_levels(producer.compression) {
            warn!(
                "the compression level is not applied to {codec}; only gzip has levels, and zstd with the Cargo feature libzstd"
            );
        }
    }
    producer.max_in_flight = keys.max_in_flight.unwrap_or(producer.max_in_flight);
    if let Some(size) = keys.batch_size {
        producer.batch_size = size.clamp(1, producer.max_request_size);
    }
    if let Some(id) = config.transactional_id().filter(|id| !id.is_empty()) {
        let timeout = transaction_timeout(config).ok().flatten();
        let timeout = timeout.unwrap_or(DEFAULT_TRANSACTION_TIMEOUT);
        producer.transactions = Some(TransactionConfig::new(id.into(), timeout));
    }

    let intake = &mut producer.intake;
    intake.memory = match keys.queue_kibibytes {
        Some(kibibytes) => kibibytes.saturating_mul(1024),
        None => usize::try_from(config.buffer_memory()).unwrap_or(usize::MAX),
    };
    let max_records = keys.queue_records.filter(|count| *count > 0);
    intake.max_records = max_records.unwrap_or(usize::MAX);
    intake.linger = Duration::from_secs_f64(keys.linger_ms.unwrap_or(0.0) / 1e3);
    intake.max_block = keys
        .max_block
        .unwrap_or(intake.max_block)
        .min(LONGEST_BLOCK);
    intake.deadline = keys.deadline(config);
    producer.delivery_timeout = intake.deadline.unwrap_or(producer.delivery_timeout);

    let settings = Settings {
        mode: match producer.transactions {
            Some(_) => Mode::Transactional,
            None => Mode::Plain,
        },
        partitioner: producer_keys::partitioner(config).unwrap_or_default(),
        max_transaction_block: intake.max_transaction_block(),
        record_memory: intake.memory,
    };
    Ok((settings, producer))
}

/// Released programs expect `Unusable` for a producer's invalid value.
fn as_released(errors: ConfigErrors) -> ConfigErrors {
    let mut released = ConfigErrors::default();
    released.extend(errors.into_iter().map(|error| match error {
        ConfigError::InvalidValue { key, .. } => {
            let reason = error.to_string().replacen(&format!("{key}="), "", 1);
            ConfigError::Unusable { key, reason }
        }
        error => error,
    }));
    released
}
