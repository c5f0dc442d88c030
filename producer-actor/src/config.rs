//! The producer's settings.

use std::time::Duration;

use actor_kit::Backoff;
use kafka_types::Address;

/// The settings of a [`ProducerActor`](crate::ProducerActor), named after the consumer's keys.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ProducerConfig {
    /// `bootstrap.servers`.
    pub bootstrap: Vec<Address>,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub retry: Backoff,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`: how long one send is retried. A Produce request in flight is still awaited.
    pub delivery_timeout: Duration,
    /// `metadata.max.age.ms`.
    pub metadata_max_age: Duration,
    /// `connections.max.idle.ms`.
    pub max_idle: Option<Duration>,
    /// `allow.auto.create.topics`.
    pub auto_create_topics: bool,
}

impl ProducerConfig {
    /// Kafka's default timeouts, without topic creation.
    pub const fn new(bootstrap: Vec<Address>) -> Self {
        Self {
            bootstrap,
            retry: Backoff {
                base: Duration::from_millis(100),
                max: Duration::from_secs(1),
            },
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(60),
            metadata_max_age: Duration::from_secs(300),
            max_idle: Some(Duration::from_secs(540)),
            auto_create_topics: false,
        }
    }
}
