//! Maps the consumer's configuration to the settings of each actor.

use std::time::Duration;

use actor_kit::Backoff;
use buffer_actor::{BufferConfig, Policy, ReadLimit, ResetPolicy};
use kafka_types::Address;
use metadata_actor::MetadataConfig;
use producer_actor::ProducerConfig;
use session_actor::machine::SessionConfig;

use crate::config::{
    ConsumerConfig, IsolationLevel, MetadataRecoveryStrategy, OffsetReset, unmapped,
};
use crate::producer_keys::{self, Writes};

pub(crate) fn read_limit(config: &ConsumerConfig) -> ReadLimit {
    match config.isolation_level() {
        IsolationLevel::ReadUncommitted => ReadLimit::HighWatermark,
        IsolationLevel::ReadCommitted => ReadLimit::LastStableOffset,
    }
}

pub(super) fn session(config: &ConsumerConfig) -> SessionConfig {
    SessionConfig {
        fetch_max_wait: config.fetch_max_wait(),
        request_timeout: config.request_timeout(),
        reconnect: reconnect(config),
        max_idle: config.connections_max_idle(),
    }
}

pub(super) fn buffer(config: &ConsumerConfig, policy: Policy) -> BufferConfig {
    BufferConfig {
        buffer_memory: config.buffer_memory(),
        fetch_min_bytes: unsigned(config.fetch_min_bytes()),
        fetch_max_bytes: unsigned(config.fetch_max_bytes()),
        max_partition_fetch_bytes: unsigned(config.max_partition_fetch_bytes()),
        retry: retry(config),
        request_timeout: config.request_timeout(),
        metadata_max_age: config.metadata_max_age(),
        unasked_limit: unasked_limit(config),
        reset: match config.auto_offset_reset() {
            OffsetReset::Earliest => ResetPolicy::Earliest,
            OffsetReset::Latest => ResetPolicy::Latest,
            OffsetReset::ByDuration(age) => ResetPolicy::Since(age),
            OffsetReset::None => ResetPolicy::None,
            other => unmapped(other),
        },
        policy,
    }
}

/// The longest normal gap between fetches of a partition: two long polls, plus a request timeout or
/// two reconnect backoffs.
fn unasked_limit(config: &ConsumerConfig) -> Duration {
    let backoffs = config.reconnect_backoff_max().saturating_mul(2);
    let long_polls = config.fetch_max_wait().saturating_mul(2);
    long_polls.saturating_add(config.request_timeout().max(backoffs))
}

pub(super) fn metadata(config: &ConsumerConfig) -> MetadataConfig {
    MetadataConfig {
        bootstrap: bootstrap(config),
        rebootstrap: (config.metadata_recovery_strategy() == MetadataRecoveryStrategy::Rebootstrap)
            .then(|| config.metadata_recovery_rebootstrap_trigger()),
        retry: retry(config),
        reconnect: reconnect(config),
        request_timeout: config.request_timeout(),
        api_timeout: config.default_api_timeout(),
        max_age: config.metadata_max_age(),
    }
}

pub(crate) fn producer(config: &ConsumerConfig, writes: Writes) -> ProducerConfig {
    let mut producer = ProducerConfig::new(bootstrap(config));
    producer.retry = retry(config);
    producer.request_timeout = config.request_timeout();
    // As in Java, a record gets at least the time of one request.
    producer.delivery_timeout = config.default_api_timeout().max(config.request_timeout());
    producer.api_timeout = config.default_api_timeout();
    producer.metadata_max_age = config.metadata_max_age();
    producer.max_idle = config.connections_max_idle();
    producer.auto_create_topics = consumer_config::internal::writes_create_topics(config);
    // The caller validates the keys.
    let _ = producer_keys::apply(config, writes, &mut producer);
    producer
}

pub(crate) fn bootstrap(config: &ConsumerConfig) -> Vec<Address> {
    let servers = config.bootstrap_servers().iter();
    servers.map(|s| Address::new(s.host(), s.port())).collect()
}

pub(crate) fn retry(config: &ConsumerConfig) -> Backoff {
    Backoff {
        base: config.retry_backoff(),
        max: config.retry_backoff_max(),
    }
}

pub(crate) fn reconnect(config: &ConsumerConfig) -> Backoff {
    Backoff {
        base: config.reconnect_backoff(),
        max: config.reconnect_backoff_max(),
    }
}

/// Converts a setting that validation has shown to be non-negative.
fn unsigned(value: i32) -> u32 {
    u32::try_from(value).unwrap_or(0)
}
