//! Maps the consumer's configuration to the settings of the reader.

use actor_kit::Backoff;
use kafka_wire::fetch::IsolationLevel;
use record_batch::DecodeOptions;

use crate::config::ConsumerConfig;
use crate::facade::retry;

/// The settings of the reader.
#[derive(Debug, Clone)]
pub(crate) struct ReaderOptions {
    /// `max.poll.records`.
    pub(crate) max_poll_records: usize,
    /// `isolation.level`.
    pub(crate) isolation_level: IsolationLevel,
    /// `check.crcs` and the limit on the size of a decompressed batch.
    pub(crate) decode: DecodeOptions,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`, which set how often polls repeat the error of
    /// a corrupt batch.
    pub(crate) retry: Backoff,
}

impl ReaderOptions {
    pub(crate) fn new(config: &ConsumerConfig) -> Self {
        Self {
            max_poll_records: size(config.max_poll_records()),
            isolation_level: config.isolation_level(),
            decode: DecodeOptions {
                check_crcs: config.check_crcs(),
                max_decompressed_bytes: size(config.max_decompressed_batch_bytes()),
            },
            retry: retry(config),
        }
    }
}

/// Converts a setting that validation has shown to be non-negative.
fn size(value: i32) -> usize {
    usize::try_from(value).unwrap_or(0)
}
