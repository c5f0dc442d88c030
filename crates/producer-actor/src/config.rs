//! The producer's settings.

use std::sync::Arc;
use std::time::Duration;

use actor_kit::Backoff;
use kafka_types::Address;
use kafka_wire::control::Acks;
use metadata_actor::admin::ClusterConfig;
use record_batch::Compression;

/// The settings of a [`ProducerActor`](crate::ProducerActor), named after Kafka's keys.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ProducerConfig {
    /// `bootstrap.servers`.
    pub bootstrap: Vec<Address>,
    /// `retry.backoff.ms` and `retry.backoff.max.ms`.
    pub retry: Backoff,
    /// `request.timeout.ms`.
    pub request_timeout: Duration,
    /// `default.api.timeout.ms`: how long an ambiguous error, such as a missing topic, is retried.
    /// A Produce request in flight is still awaited.
    pub delivery_timeout: Duration,
    /// `default.api.timeout.ms`, for the calls that write no records.
    #[doc(hidden)]
    pub api_timeout: Duration,
    /// `metadata.max.age.ms`.
    pub metadata_max_age: Duration,
    /// `connections.max.idle.ms`.
    pub max_idle: Option<Duration>,
    /// `allow.auto.create.topics`.
    pub auto_create_topics: bool,
    /// `enable.idempotence`. Records fail if the cluster does not support or permit it.
    pub idempotence: bool,
    /// `acks`. It must be `All` with idempotence or transactions.
    #[doc(hidden)]
    pub acks: Acks,
    /// `compression.type`.
    pub compression: Compression,
    /// The codec's level; `None` for its default.
    #[doc(hidden)]
    pub compression_level: Option<i32>,
    /// `batch.size`: the most bytes in a batch of several records, before compression. The producer
    /// never waits to fill one.
    pub batch_size: usize,
    /// `max.request.size`: the most bytes of batches in a request. A larger record is sent alone.
    pub max_request_size: usize,
    /// `max.in.flight.requests.per.connection`. The producer uses at most 5, and 1 without
    /// idempotence.
    pub max_in_flight: usize,
    /// A broker gets a further request only while all requests in flight have fewer bytes than
    /// this. There is no limit by default.
    pub max_in_flight_bytes: usize,
    /// The settings for an application's records, which arrive through the [intake](crate::intake).
    #[doc(hidden)]
    pub intake: IntakeConfig,
    /// Makes the producer transactional. It then writes only through
    /// [`transact`](crate::Producer::transact).
    pub transactions: Option<TransactionConfig>,
    /// What happens to the records for a topic that is missing or denied.
    pub unwritable_topic: UnwritableTopic,
    /// The topics to which [`UnwritableTopic::Wait`] applies instead.
    pub awaited_topics: Vec<Arc<str>>,
}

/// What happens to the records for an [unwritable topic](crate::ProduceError::unwritable_topic). A
/// topic counts as missing after the [`delivery_timeout`](ProducerConfig::delivery_timeout),
/// because a new one takes time to reach every broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnwritableTopic {
    /// The call that has sent the records fails. A transaction fails with
    /// [`FatalError::Produce`](crate::FatalError::Produce).
    Fail,
    /// Like `Fail`, but an [isolating](crate::Producer::transact_isolating) transaction reports
    /// them as [rejected](crate::WriteReport::rejected). Once a topic counts as missing, further
    /// records for it fail after one lookup.
    Reject,
    /// The records are retried without a deadline, like those for a partition without a leader.
    Wait,
}

impl ProducerConfig {
    /// Kafka's default timeouts, without topic creation, idempotence or compression.
    pub const fn new(bootstrap: Vec<Address>) -> Self {
        Self {
            bootstrap,
            retry: Backoff {
                base: Duration::from_millis(100),
                max: Duration::from_secs(1),
            },
            request_timeout: Duration::from_secs(30),
            delivery_timeout: Duration::from_secs(60),
            api_timeout: Duration::from_secs(60),
            metadata_max_age: Duration::from_secs(300),
            max_idle: Some(Duration::from_secs(540)),
            auto_create_topics: false,
            idempotence: false,
            acks: Acks::All,
            compression: Compression::None,
            compression_level: None,
            // This is just below the default `max.message.bytes` of every broker version.
            batch_size: 1_000_000,
            max_request_size: 16 << 20,
            max_in_flight: 5,
            max_in_flight_bytes: usize::MAX,
            intake: IntakeConfig {
                memory: 64 << 20,
                max_records: usize::MAX,
                max_block: Duration::from_secs(60),
                deadline: Some(Duration::from_secs(120)),
                linger: Duration::ZERO,
            },
            transactions: None,
            unwritable_topic: UnwritableTopic::Fail,
            awaited_topics: Vec::new(),
        }
    }
}

/// The settings for an application's records.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub struct IntakeConfig {
    /// `buffer.memory`.
    pub memory: usize,
    /// `queue.buffering.max.messages`.
    pub max_records: usize,
    /// `max.block.ms`.
    pub max_block: Duration,
    /// `delivery.timeout.ms`; `None` if records have no deadline, as for the callers of `Producer`.
    pub deadline: Option<Duration>,
    /// `linger.ms`.
    pub linger: Duration,
}

impl ProducerConfig {
    /// The settings of the admin client, which serves the calls that write no records.
    pub(crate) fn cluster(&self) -> ClusterConfig {
        ClusterConfig {
            bootstrap: self.bootstrap.clone(),
            retry: self.retry,
            request_timeout: self.request_timeout,
            api_timeout: self.api_timeout,
            max_idle: self.max_idle,
        }
    }

    /// For how long a request on a leader's connection may make no progress: `request.timeout.ms`,
    /// or `delivery.timeout.ms` if that is shorter. The latter counts as at least 1 s. After it,
    /// all the request's records have expired, and waiting longer would only fail later records on
    /// a connection that may be dead.
    pub(crate) fn silence_limit(&self) -> Duration {
        let deadline = self.intake.deadline.unwrap_or(Duration::MAX);
        self.request_timeout
            .min(deadline.max(Duration::from_secs(1)))
    }
}

impl IntakeConfig {
    /// The longest wait in a transaction's `begin`, `commit` or `abort`. An application may set
    /// `max.block.ms` to 0 so that `enqueue` never waits, but these calls need several round trips.
    pub fn max_transaction_block(&self) -> Duration {
        self.max_block.max(Duration::from_secs(5))
    }
}

/// The settings of a transactional producer.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// `transactional.id`.
    pub id: Arc<str>,
    /// `transaction.timeout.ms`.
    pub timeout: Duration,
    /// Whether no other instance can have the id. A newer epoch is then the result of a timeout or
    /// of a delayed request, never of a takeover.
    pub is_exclusive: bool,
}

impl TransactionConfig {
    /// The settings for `transactional.id` and `transaction.timeout.ms`.
    pub const fn new(id: Arc<str>, timeout: Duration) -> Self {
        Self {
            id,
            timeout,
            is_exclusive: false,
        }
    }
}
