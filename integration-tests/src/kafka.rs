//! A real Apache Kafka for tests: one to a few nodes on this machine, and the Java client as the
//! oracle.
//!
//! ```no_run
//! use integration_tests::kafka::{Cluster, Codec, Key, ProduceSpec, Value};
//!
//! let kafka = Cluster::builder().nodes(1).property("log.cleaner.backoff.ms", "500").start()?;
//! kafka.create_topic("events", 6, 1, &[("retention.ms", "-1")])?;
//! let produced = kafka.produce(ProduceSpec {
//!     topic: "events".into(),
//!     records: 10_000,
//!     keys: vec![Key::Numbered { distinct: 1_000, size: 8 }],
//!     values: vec![Value::Text(200), Value::Null],
//!     codec: Codec::Zstd,
//!     ..ProduceSpec::default()
//! })?;
//! assert_eq!(kafka.java_consume("events")?.total, produced.all);
//! # Ok::<(), integration_tests::kafka::Error>(())
//! ```
//!
//! All calls block. In a Tokio test, start and drive the cluster inside
//! `tokio::task::spawn_blocking`. A [`Cluster`] is `Send` and `Sync` and its methods take `&self`,
//! so tasks can share it through an `Arc`.
//!
//! A cluster's processes are killed when it is dropped, when the test panics, and when the test
//! process is killed.

#![expect(
    clippy::disallowed_methods,
    reason = "the harness drives real processes, and no actor calls it"
)]

mod administration;
mod assignors;
mod cache;
mod cluster;
mod compaction;
mod consume;
mod control;
mod error;
mod groups;
mod helper;
mod identity;
mod jars;
mod kfake;
mod metrics;
mod mock;
mod node;
mod older;
mod polling;
mod ports;
mod probe;
mod process;
mod produce;
mod production;
mod properties;
mod recovering;
mod tools;
mod topics;

pub use assignors::{AssignCase, Assigned, CaseMember, JavaAssignors};
pub(crate) use cache::RunFolder;
pub use cluster::{Builder, Cluster};
pub use consume::{ConsumeSpec, Consumed, Isolation, JavaRecord, JavaText, TimestampType};
pub(crate) use error::last_lines;
pub use error::{Error, Result};
pub use groups::{GroupDescription, GroupMember};
pub use identity::IdentityProvider;
pub use jars::Jars;
pub use mock::{MockCluster, MockRecord};
pub use older::OlderRelease;
pub use polling::JavaConsumer;
pub use process::Process;
pub use produce::{
    Codec, ExplicitRecord, Key, Outcome, Partitioning, Place, ProduceSpec, Produced,
    ProducedPartition, Transactions, Value,
};
pub use production::{Acknowledged, Production};
pub use recovering::{Ending, Rounds};
pub use topics::{Committed, Offset, PartitionDescription, TopicDescription};
