//! An in-process Kafka broker with fault injection, for tests and the quickstart.
//!
//! It follows Apache Kafka 4.4: Fetch limits and long polls, incremental fetch sessions and their
//! eviction (KIP-227), leader epochs (KIP-320), topic ids (KIP-516), idempotent producers,
//! `read_committed` and follower fetching (KIP-392). [`Fault`] reproduces rare failures on demand.
//!
//! # Testing a service
//!
//! Start a broker, pass its address to the code under test, and inspect the requests:
//!
//! ```
//! use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
//!
//! # async fn read_all_orders(_bootstrap_servers: &str) {}
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), test_broker::Error> {
//!     let broker = TestBroker::builder().nodes(2).topic("orders", 6).start().await?;
//!     broker.produce("orders", 0, [("customer-1", "a chair"), ("customer-2", "a table")])?;
//!     broker.inject(Fault::error(ResponseError::NotLeaderOrFollower).on(ApiKey::Fetch).times(1));
//!
//!     read_all_orders(&broker.bootstrap_servers()).await;
//!
//!     let fetches = broker.requests_of(ApiKey::Fetch);
//!     println!("{} fetches, {} of them failed on purpose", fetches.len(), 1);
//!     broker.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! It serves producers, manually assigned consumers, and classic and KIP-848 groups, including Java
//! and librdkafka clients. [`TestBroker::group`] and [`TestBroker::committed`] show members and
//! commits.
//!
//! Transactional producers may use either protocol version (KIP-890); see
//! [`TestBroker::transactions`] and [`Builder::transaction_version`]. [`TestBroker::append_raw`]
//! writes transactional batches without a coordinator.
//!
//! For share groups (KIP-932), start at [`TestBroker::configure_share_group`].
//!
//! # In-memory connections and paused time
//!
//! The broker runs on the current tokio runtime, which may be single-threaded. It uses only tokio's
//! timers and [seeded](Builder::seed) randomness. With paused time, a 30 s long poll completes
//! immediately and advances the clock by exactly 30 s:
//!
//! ```
//! # use test_broker::TestBroker;
//! # async fn example() -> Result<(), test_broker::Error> {
//! let broker = TestBroker::builder().topic("orders", 1).start_in_memory()?;
//! // The connection suits any client that works over AsyncRead + AsyncWrite.
//! let connection = broker.connect(1)?;
//! # drop(connection);
//! # Ok(())
//! # }
//! ```
//!
//! [`TestBroker::serve`] accepts connections from any [`Listener`], such as a simulated network.
//!
//! # Differences from Kafka
//!
//! - Replicas share one log and its leader epochs, and are always in sync.
//!   [`TestBroker::hold_high_watermark`] and [`TestBroker::hold_follower`] simulate lag.
//! - Logs are in memory, without segments or automatic retention.
//! - A batch with out-of-order offsets is rejected; Kafka renumbers it.
//! - Unless a topic sets `message.timestamp.after.max.ms`, the default of an hour counts from the
//!   latest of the broker's [`Clock`], the system clock and tokio's clock. [`TestBroker::produce`]
//!   accepts any key and timestamp.
//! - `segment.bytes` may be below Kafka's minimum of 1 MiB.
//! - The internal topics, such as `__consumer_offsets` and `__transaction_state`, do not exist, and
//!   their names are not reserved.
//! - Producer ids expire only through [`TestBroker::expire_producer_ids`]. Truncating or compacting
//!   a log restores them.
//! - CreateTopics returns only the configs that were set. Only topics have configs, and
//!   DescribeConfigs returns no synonyms or documentation. Each value is validated alone, so
//!   contradictory ones are accepted.
//! - Committed offsets last as long as their topics, unless [`Builder::offsets_retention`] is set.
//! - A transaction is aborted exactly at its timeout; Kafka checks every 10 s. All its markers are
//!   written at one instant, even to partitions without a leader. Transactional ids expire only
//!   through [`TestBroker::expire_transactional_id`].
//! - Transactions have no admin APIs and no two-phase commit (KIP-939).
//! - KIP-848 assignments and patterns are evaluated immediately. Kafka batches assignments for a
//!   second (`group.consumer.assignment.interval.ms`) and refreshes patterns every ten minutes.
//! - The only ACL is [`TestBroker::deny_topic`], which applies to all principals and operations.
//! - Patterns use the `regex` crate which, like Kafka's RE2J, has no look-around.
//! - A group cannot mix the two protocols (`group.consumer.migration.policy=disabled`).
//! - The `uniform` assignor is as balanced and sticky as Kafka's, but may choose different
//!   partitions.
//! - Every member of a share group is assigned all partitions of its topics, unless
//!   [`Builder::share_assignor`] spreads them as Kafka does. A new group gets its partitions at
//!   once, and in Kafka after a few heartbeats.
//! - Share state is written at once, so a ShareFetch can reacquire the records that it releases
//!   without waiting.
//! - Share groups have no admin APIs, dead-letter topics or limits on members and sessions.
//! - Error codes match Kafka's; error messages differ.
//!
//! # Malformed requests
//!
//! Frame sizes are limited, and declared counts and lengths are validated against the available
//! bytes. A malformed request closes its connection and does not crash the process.

mod api;
mod broker;
mod builder;
mod clock;
mod closed_port;
mod cluster;
mod connection;
mod counters;
mod dispatcher;
mod error;
mod fault;
mod groups;
mod link;
mod listener;
mod log;
mod quota;
mod records;
mod request;
mod request_log;
mod sasl;
mod server;
mod session_cache;
mod settings;
mod share;
mod shared;
#[cfg(feature = "tls")]
pub mod tls;
mod topic_config;
mod transactions;
mod wire;

pub use broker::{CommittedOffset, PartitionOffsets, ShareProgress, ShareSession, TestBroker};
pub use builder::Builder;
pub use clock::Clock;
#[doc(hidden)]
pub use closed_port::ClosedPort;
pub use counters::NodeCounters;
#[doc(hidden)]
pub use counters::assert_no_reused_sequences;
pub use error::Error;
pub use fault::{Fault, FaultId};
pub use groups::{GroupDescription, GroupMember, GroupProtocol, GroupState, ShareAssignor};
pub use kafka_protocol::ResponseError;
pub use kafka_protocol::messages::ApiKey;
pub use link::Link;
pub use listener::Listener;
pub use record_batch::{Compression, OwnedRecord, TopicPartition};
pub use records::{BatchBuilder, IntoBytes, ProducerRecord};
pub use request_log::{
    FetchPartitionSummary, FetchSummary, RequestRecord, RequestSummary, ShareSummary,
};
pub use session_cache::SessionCacheConfig;
pub use share::{
    AcknowledgeType, AcknowledgementBatch, ShareAcquireMode, ShareGroupConfig, ShareOffsetReset,
    ShareRecord, ShareRecordState,
};
pub use transactions::{TransactionDescription, TransactionState};
