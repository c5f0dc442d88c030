//! An async Kafka consumer with bounded prefetching, both group protocols, TLS and SASL.
//!
//! This loop processes every record at least once:
//!
//! ```no_run
//! use std::time::Duration;
//! use consumer_app::{Consumer, OffsetReset};
//!
//! #[tokio::main]
//! async fn main() -> consumer_app::Result<()> {
//!     let mut consumer = Consumer::builder()
//!         .bootstrap_servers("localhost:9092")
//!         .group_id("billing")
//!         .auto_offset_reset(OffsetReset::Earliest)
//!         .set("enable.auto.commit", "false")
//!         .build()
//!         .await?;
//!     let result = consume(&mut consumer).await;
//!     consumer.close(Duration::from_secs(10)).await?; // leave the group, also after an error
//!     result
//! }
//!
//! async fn consume(consumer: &mut Consumer) -> consumer_app::Result<()> {
//!     consumer.subscribe(["orders"]).await?;
//!     loop {
//!         for record in &consumer.poll(Duration::from_millis(500)).await? {
//!             println!("{} at {}: {:?}", record.topic_partition(), record.offset(), record.value());
//!         }
//!         consumer.commit().await?;
//!     }
//! }
//! ```
//!
//! - [`ConsumerBuilder`] takes the [configuration keys](config) of the Java client and librdkafka.
//! - [`Consumer`] polls for [`Records`] on any async runtime. Its actors run on a [dedicated thread](ConsumerBuilder::build), in
//!   an [actix arbiter](ConsumerBuilder::spawn_in) or in a [`LocalSet`](ConsumerBuilder::spawn_local).
//! - [`ConsumerHandle`] subscribes, commits, seeks, pauses and reads [`Metrics`] from any task.
//! - The [`processor`] runs concurrent handlers, with per-key order, retries and dead letters.
//! - [`ShareConsumer`] reads topics as a queue, in a [`share`] group.
//! - [`health`] reports liveness, readiness and why a partition is not advancing.
//! - [`RebalanceListener`] reacts to assignment changes.
//! - [`Error::is_retriable`] identifies failures that a retry may resolve.
//!
//! The user guide is in the repository's `docs/guide`; start with `delivery-guarantees.md`.
//!
//! # Features
//!
//! A service should set `default-features = false` and omit `cli`.
//!
//! | Cargo feature | default | adds |
//! |---|---|---|
//! | `tls` | on | `security.protocol=SSL` and `SASL_SSL` |
//! | `oidc` | on | OAUTHBEARER tokens from an OIDC provider |
//! | `json` | on | `key_json` and `value_json` |
//! | `metrics` | on | export through `metrics` 0.24, for example to `metrics-exporter-prometheus` 0.18 |
//! | `cli` | on | the command line, with clap and the embedded broker |
//! | `inspector` | with `cli` | a status page, probes and Prometheus metrics |
//! | `tls-openssl` | off | X.509 v1 and `CA:TRUE` broker certificates; links OpenSSL |
//! | `aws-msk-iam`, `google` | off | authentication to those clouds |
//! | `kerberos` | off | GSSAPI; links MIT Kerberos |
//! | `avro`, `protobuf`, `json-schema` | off | that format's decoder, and `schema-registry` |
//! | `schema-registry` | off | the registry client |
//! | `tower` | off | a `Service` as the processor's handler |
//! | `opentelemetry` | off | links from the processor's spans to `traceparent` |
//! | `test-util` | off | the module `testing` |

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod auth;
pub mod check;
pub mod config;
pub mod health;
#[cfg(feature = "inspector")]
pub mod inspector;
pub mod processor;
#[cfg(feature = "schema-registry")]
pub mod schema;
pub mod share;
#[cfg(feature = "test-util")]
pub mod testing;

mod builder;
mod consumer;
mod decode;
mod error;
mod facade;
mod group;
mod handle;
mod metrics;
mod producer;
mod reader;
mod records;
mod status;

pub use actix_rt::ArbiterHandle;
pub use buffer_actor::messages::NoPosition;
pub use buffer_actor::{ConsumedCounts, EpochEnd, PartitionEof, PartitionError, Portion, Sampled};
pub use builder::ConsumerBuilder;
pub use config::{ConsumerConfig, OffsetReset};
pub use consumer::Consumer;
pub use coordinator_actor::{
    GroupCounts, GroupError, GroupMetadata, LeaveOption, OffsetAndMetadata, Offsets, Subscription,
    Timing, assign,
};
pub use decode::{Field, NotDecodable};
pub use error::{Error, Result};
pub use group::{RebalanceContext, RebalanceListener};
pub use handle::ConsumerHandle;
pub use kafka_wire::{Address, ApiVersionsMap, ErrorCode, Peer, WireError, connect, sasl};
pub use metadata_actor::{ListedOffset, OffsetSpec, PartitionInfo, TopicInfo};
#[cfg(feature = "metrics")]
pub use metrics::MetricsExporter;
pub use metrics::{
    ListenerMetrics, MetricDefinition, MetricKind, MetricScope, MetricValue, Metrics,
    PartitionMetrics, PollMetrics, definitions as metric_definitions,
};
pub use reader::{Batches, DecodeFailed, PartitionBatches};
pub use record_batch::{
    BatchError, Headers, OwnedRecord, RecordHeader, TimestampType, TopicPartition,
};
pub use records::{PartitionRecords, Record, Records, RecordsIter};
pub use session_actor::FetchSamples;
pub use share::ShareConsumer;

#[doc(hidden)]
pub use buffer_actor::Policy;

/// The examples of the README and the guide, as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
#[doc = include_str!("../../docs/guide/authentication.md")]
#[doc = include_str!("../../docs/guide/configuration-files.md")]
#[doc = include_str!("../../docs/guide/delivery-guarantees.md")]
#[doc = include_str!("../../docs/guide/errors-and-shutdown.md")]
#[doc = include_str!("../../docs/guide/getting-started.md")]
#[doc = include_str!("../../docs/guide/health.md")]
#[doc = include_str!("../../docs/guide/inspector.md")]
#[doc = include_str!("../../docs/guide/processor.md")]
#[doc = include_str!("../../docs/guide/security.md")]
#[doc = include_str!("../../docs/guide/share-groups.md")]
#[doc = include_str!("../../docs/guide/testing.md")]
struct Examples;
