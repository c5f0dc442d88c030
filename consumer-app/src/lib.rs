//! An async Kafka consumer and producer, with bounded prefetching, both group protocols,
//! transactions, TLS and SASL.
//!
//! The [`processor`] calls a handler for each record, in order for each key. It retries and commits
//! for you:
//!
//! ```no_run
//! use std::time::Duration;
//! use consumer_app::processor::{BoxError, Delivery};
//! use consumer_app::Consumer;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), BoxError> {
//!     Consumer::builder()
//!         .bootstrap_servers("localhost:9092")
//!         .group_id("billing")
//!         .processor(["orders"])
//!         .concurrency(64)
//!         .handler_timeout(Duration::from_secs(10)) // A call that hangs is cancelled and retried.
//!         .retry_for(Duration::from_secs(3600)) // Orders outlast an outage of up to an hour.
//!         .wait_when_full() // A graceful restart in an incident repeats nothing.
//!         .dead_letter_topic("orders.dlq")
//!         .shutdown_on_signals()
//!         .run(charge)
//!         .await?;
//!     Ok(())
//! }
//!
//! async fn charge(order: Delivery) -> Result<(), BoxError> {
//!     println!("charging {:?}", order.value_str()?); // An undecodable order becomes a dead letter at once.
//!     Ok(())
//! }
//! ```
//!
//! You can also poll yourself. This loop processes every record at least once:
//!
//! ```no_run
//! use std::time::Duration;
//! use consumer_app::Consumer;
//!
//! #[tokio::main]
//! async fn main() -> consumer_app::Result<()> {
//!     let mut consumer = Consumer::builder()
//!         .bootstrap_servers("localhost:9092")
//!         .group_id("billing")
//!         .enable_auto_offset_store(false) // Commits cover only the offsets that you store.
//!         .build()
//!         .await?;
//!     let result = consume(&mut consumer).await;
//!     let closed = consumer.close(Duration::from_secs(10)).await; // Commits and leaves the group, also after an error.
//!     result.and(closed)
//! }
//!
//! async fn consume(consumer: &mut Consumer) -> consumer_app::Result<()> {
//!     consumer.subscribe(["orders"]).await?;
//!     loop {
//!         for record in &consumer.poll(Duration::from_millis(500)).await? {
//!             println!("{:?}", record.value());
//!             consumer.store_offset(&record)?;
//!         }
//!     }
//! }
//! ```
//!
//! A [`Producer`] publishes records. An [`Admin`](admin::Admin) manages topics and describes
//! groups.
//!
//! The module [`guide`] has the manual; begin with [getting started](guide::getting_started).
//!
//! # Configure and connect
//!
//! - [`ConsumerBuilder`] takes the [configuration keys](config) of the Java client and librdkafka.
//!   [`ConsumerConfig`] reads them from a file, the environment or serde.
//! - A client's actors run on a dedicated thread, in an actix arbiter or in a `LocalSet`. The
//!   builder has [a method for each](ConsumerBuilder#which-method-starts-which-client).
//! - The builder's `tls_*` and `sasl_*` methods secure the connections. [`sasl`] and [`auth`]
//!   supply custom tokens, and [`connect`] replaces the transport.
//! - [`check`] diagnoses DNS, TLS, SASL and ACLs step by step.
//!
//! # Read records
//!
//! - [`Consumer`] polls on any async runtime. It dereferences to [`ConsumerHandle`], which does
//!   everything else from any task.
//! - [`Consumer::poll`] returns [`Records`], which [`PartitionRecords`] splits by partition. A
//!   [`Record`] and its [`Headers`] borrow from them.
//! - [`Consumer::recv`] returns one owned [`Message`] at a time. Tests construct one with a
//!   `testing::MessageBuilder`.
//! - [`Record::decode`] decodes a [`Field`], the key or the value, or fails with [`NotDecodable`].
//!   The module `schema` decodes and encodes through a schema registry.
//! - [`Consumer::poll_batches`] returns [`Batches`], whose [`PartitionBatches`] are decompressed on
//!   other threads.
//!
//! ## Record types
//!
//! | type | comes from | its data | to mark it as processed |
//! |---|---|---|---|
//! | [`Record`] | the [`Records`] of [`Consumer::poll`] or of a [`PartitionStream`] | is borrowed from its batch | store or commit it; it is [`Committable`] |
//! | [`Message`] | [`Consumer::recv`] | is a copy, and a clone copies it again | store or commit it; it is [`Committable`] |
//! | [`OwnedRecord`] | [`Record::to_owned`] | is a copy, which clones share | it has no topic or partition, so keep those for [`store_next_offset`](ConsumerHandle::store_next_offset) |
//! | [`Delivery`](processor::Delivery) | a [`processor`], which passes it to your handler | is a copy, which clones share | return `Ok`; the processor commits |
//! | [`PendingDelivery`](processor::PendingDelivery) | [`Processor::stream`](processor::Processor::stream) | is a `Delivery`, to which it dereferences | call [`ack`](processor::PendingDelivery::ack); the processor commits |
//! | [`ShareRecord`](share::ShareRecord) | the records of [`ShareConsumer::poll`] | is a `Record`, to which it dereferences | [`acknowledge`](ShareConsumer::acknowledge) it; a share group has no offsets to commit |
//!
//! By default, a [`Consumer`] marks the records that it has delivered as processed, and a
//! [`ShareConsumer`] accepts them. To decide yourself, set `enable.auto.offset.store=false` or
//! `share.acknowledgement.mode=explicit`.
//!
//! # Process records concurrently
//!
//! - The [`processor`] runs handlers with per-key order, retries and dead letters, and commits for
//!   you.
//! - [`Consumer::into_partition_streams`] yields a [`PartitionStream`] for each partition, for a
//!   task of your own.
//! - [`ShareConsumer`] reads topics as a queue, in a [`share`] group.
//!
//! # Join a group and commit
//!
//! - [`subscribe`](ConsumerHandle::subscribe) joins a group, and [`assign`](ConsumerHandle::assign)
//!   reads chosen [`TopicPartition`]s without joining.
//! - [`commit`](ConsumerHandle::commit) and [`store_offset`](ConsumerHandle::store_offset) record
//!   progress. [`OffsetAndMetadata`] is a committed offset, and [`GroupMetadata`] identifies the
//!   member to a transactional producer.
//! - [`RebalanceListener`] reacts to assignment changes through a [`RebalanceContext`], and an
//!   actor receives them as [`Rebalanced`]. The module [`assign`] has the assignors, and
//!   [`LeaveOption`] decides whether closing leaves the group.
//!
//! ## Topic patterns
//!
//! A pattern is a regular expression that must match a topic's whole name.
//!
//! | for | use |
//! |---|---|
//! | a [`Consumer`] | [`subscribe_pattern`](ConsumerHandle::subscribe_pattern) |
//! | a processor with one handler | [`processor_matching`](ConsumerBuilder::processor_matching) |
//! | a route whose handler takes one record and returns no outputs | [`Route::pattern`](processor::Route::pattern) |
//! | a route with any kind of handler | [`Route::matching`](processor::Route::matching) |
//!
//! # Seek and look up offsets
//!
//! - [`seek`](ConsumerHandle::seek), [`pause`](ConsumerHandle::pause) and
//!   [`position`](ConsumerHandle::position) control an assigned partition. [`OffsetReset`] chooses
//!   where one without a position starts, and [`PartitionEof`] signals its end.
//! - [`list_offsets`](ConsumerHandle::list_offsets) finds a [`ListedOffset`] for an [`OffsetSpec`].
//!   [`list_topics`](ConsumerHandle::list_topics) returns [`TopicInfo`] and [`PartitionInfo`].
//!
//! # Handle errors
//!
//! - [`Error::is_retriable`] identifies failures that a retry may resolve, and
//!   [`Error::needs_operator`] those that last until a credential, an ACL or a setting is
//!   corrected.
//! - [`GroupError`] and the types of the module [`error`] are the causes within an [`Error`].
//!   [`ErrorCode`] is a broker's error code.
//! - A [decoding error](error#decoding-errors) concerns either one key or value, or a whole batch.
//!
//! # Monitor and test
//!
//! - [`health`] reports liveness, readiness and why a partition is not advancing. The module
//!   `inspector` serves that over HTTP.
//! - [`ConsumerHandle::metrics`] returns [`Metrics`]. The module [`metrics`] has its parts, and the
//!   definition of each metric.
//! - [`ShutdownSignal`] completes on SIGTERM or Ctrl-C.
//! - The module `testing` has an in-memory broker and a paused clock.
//!
//! # Features
//!
//! The guide lists the [Cargo features](guide::getting_started#cargo-features). The documentation
//! of an optional item names the feature that it requires. A service should set
//! `default-features = false` and omit `cli`.

#![cfg_attr(docsrs, feature(doc_cfg))]

// The modules form layers, and none imports from a layer above its own. ARCHITECTURE.md describes
// them.

// Tools.
pub mod check;
#[cfg(feature = "inspector")]
pub mod inspector;
#[cfg(feature = "test-util")]
pub mod testing;

// Processor.
pub mod processor;
#[cfg(feature = "schema-registry")]
pub mod schema;

// Clients.
pub mod admin;
mod builder;
mod consumer;
mod gap;
mod group;
mod handle;
pub mod producer;
mod reader;
pub mod share;
mod streams;

// Monitoring.
pub mod health;
pub mod metrics;
mod telemetry;

// Runtime.
mod facade;
mod signal;

// Model.
pub mod auth;
mod backlog;
pub mod config;
pub mod connect;
mod counters;
mod decode;
pub mod error;
mod message;
mod output;
mod producer_keys;
mod records;
mod reports;
pub mod sasl;
mod status;
mod stream_signals;
mod topic_name;
mod wall_clock;

// `Examples`, below, runs the doctests of these pages.
#[cfg(all(doc, not(doctest)))]
manual_macro::guide!();

pub use actix_rt::ArbiterHandle;
pub use buffer_actor::PartitionEof;
pub use builder::ConsumerBuilder;
pub use config::{ConsumerConfig, OffsetReset};
pub use consumer::Consumer;
/// The result of [`ConsumerHandle::subscription`]. An assignor receives an
/// [`assign::Subscription`] instead.
///
pub use coordinator_actor::Subscription;
pub use coordinator_actor::{
    GroupError, GroupMetadata, LeaveOption, OffsetAndMetadata, Offsets, assign,
};
pub use decode::{Field, NotDecodable};
#[doc(inline)]
pub use error::{Error, Result};
pub use group::{RebalanceContext, RebalanceListener, Rebalanced};
pub use handle::ConsumerHandle;
pub use kafka_wire::ErrorCode;
pub use message::{Committable, Message};
pub use metadata_actor::{ListedOffset, OffsetSpec, PartitionInfo, TopicInfo};
#[doc(inline)]
pub use metrics::Metrics;
pub use producer::Producer;
pub use reader::{Batches, PartitionBatches};
/// The result of [`Record::to_owned`]; one of the [record types](crate#record-types).
///
pub use record_batch::OwnedRecord;
pub use record_batch::{Headers, RecordHeader, TimestampType, TopicPartition};
pub use records::{PartitionRecords, Record, Records, RecordsIter};
pub use share::ShareConsumer;
pub use signal::ShutdownSignal;
pub use streams::PartitionStream;

// Released paths of items that rustdoc shows in a module. They are not deprecated, because the
// warning would fail a build that denies warnings.
#[doc(hidden)]
pub use connect::{Address, ApiVersionsMap, Peer};
#[doc(hidden)]
pub use error::{BatchError, DecodeFailed, EpochEnd, NoPosition, PartitionError, WireError};
#[cfg(feature = "test-util")]
#[doc(hidden)]
pub use message::MessageBuilder;
#[cfg(feature = "metrics")]
#[doc(hidden)]
pub use metrics::MetricsExporter;
#[doc(hidden)]
pub use metrics::{
    ConsumedCounts, FetchSamples, GroupCounts, ListenerMetrics, MetricDefinition, MetricKind,
    MetricScope, MetricValue, NetworkMetrics, PartitionMetrics, PollMetrics, Portion, Sampled,
    Timing, definitions as metric_definitions, node_definitions as node_metric_definitions,
};

// Only this project's own crates use these.
#[doc(hidden)]
pub use buffer_actor::Policy;
#[doc(hidden)]
pub use gap::GapCheck;

/// The examples of the README and the guide, as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
#[doc = include_str!("../../docs/guide/actix-services.md")]
#[doc = include_str!("../../docs/guide/administration.md")]
#[doc = include_str!("../../docs/guide/configuration-files.md")]
#[doc = include_str!("../../docs/guide/exactly-once.md")]
#[doc = include_str!("../../docs/guide/failures.md")]
#[doc = include_str!("../../docs/guide/getting-started.md")]
#[doc = include_str!("../../docs/guide/groups.md")]
#[doc = include_str!("../../docs/guide/migrating.md")]
#[doc = include_str!("../../docs/guide/operations.md")]
#[doc = include_str!("../../docs/guide/partition-streams.md")]
#[doc = include_str!("../../docs/guide/polling.md")]
#[doc = include_str!("../../docs/guide/processor.md")]
#[doc = include_str!("../../docs/guide/producing.md")]
#[doc = include_str!("../../docs/guide/security.md")]
#[doc = include_str!("../../docs/guide/share-groups.md")]
#[doc = include_str!("../../docs/guide/sinks.md")]
#[doc = include_str!("../../docs/guide/testing.md")]
#[doc = include_str!("../../docs/guide/tuning.md")]
struct Examples;
