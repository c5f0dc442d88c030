//! Test support: an in-memory broker, a paused clock and a [`Harness`] for each actor. Requires the
//! feature `test-util`.
//!
//! [`Delivery::builder`](crate::processor::Delivery::builder) makes a record for a handler, and
//! [`TestBroker::records`] reads a topic. Invalid set-up panics, which fails the test. See
//! [`crate::guide::testing`] for examples.

mod harness;
#[cfg(feature = "schema-registry")]
mod registry;

use std::io;
use std::sync::Arc;

pub use actor_kit::testing::{Probe, paused_runtime, run};
pub use test_broker::{
    self, ApiKey, Fault, Link, ProducerRecord, ResponseError, ShareGroupConfig, ShareOffsetReset,
    ShareRecordState, TestBroker,
};
pub use tokio::{sync::oneshot, time::sleep};
pub use {
    buffer_actor, coordinator_actor, fetch_actor, metadata_actor, producer_actor, session_actor,
};

pub use self::harness::{Harness, snapshot};
#[cfg(feature = "schema-registry")]
pub use self::registry::TestRegistry;
use crate::connect::{Connect, ConnectFuture, Stream};
pub use crate::message::MessageBuilder;
use crate::{Consumer, ConsumerBuilder};

/// The messages of all actors, and the most common types in them.
pub mod messages {
    pub use actor_kit::{ActorFailed, Stop};
    pub use buffer_actor::{Lane, LeasedItem, NodeId, Outcome, PartitionId, Start, messages::*};
    pub use coordinator_actor::{RebalanceEvent, Subscription, messages::*};
    pub use fetch_actor::messages::*;
    pub use kafka_types::TopicPartition;
    pub use metadata_actor::messages::*;
    pub use session_actor::messages::*;
}

/// Starts an in-memory broker with one topic on node 1. [`TestBroker::builder`] has more options.
pub fn broker(topic: &str, partitions: i32) -> TestBroker {
    let builder = TestBroker::builder().topic(topic, partitions);
    builder.start_in_memory().expect("invalid test topic")
}

/// A builder that connects to `broker` in memory, and otherwise has the defaults of production.
/// Under [`run`], every method that starts a client or a processor starts it in the test's
/// `LocalSet`, so that its actors share the paused clock.
pub fn builder(broker: &TestBroker) -> ConsumerBuilder {
    let mut builder = Consumer::builder();
    builder.is_for_test = true;
    builder
        .bootstrap_servers(&broker.bootstrap_servers())
        .connector(Arc::new(Pipe::new(broker)))
}

/// Like [`builder`], for a member of the share group `group`. It makes the group read from the
/// earliest offset, replacing its settings: call [`TestBroker::configure_share_group`] afterwards.
pub fn share_builder(broker: &TestBroker, group: &str) -> ConsumerBuilder {
    broker.configure_share_group(
        group,
        ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest),
    );
    builder(broker).group_id(group)
}

/// Connects to a [`TestBroker`] in memory. Connections to unknown addresses and stopped nodes are
/// refused.
#[derive(Debug, Clone)]
pub struct Pipe(TestBroker);

impl Pipe {
    /// A connector for the nodes of `broker`.
    pub fn new(broker: &TestBroker) -> Self {
        Self(broker.clone())
    }
}

impl Connect for Pipe {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            let refused = io::ErrorKind::ConnectionRefused;
            let node = self.0.node_at(host, port).ok_or(refused)?;
            Ok(Box::new(self.0.connect(node).map_err(|_| refused)?) as Stream)
        })
    }
}
