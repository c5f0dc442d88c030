//! Three Apache Kafka brokers behind proxies, and the faults that they suffer. The `chaos` suite
//! and the soak run on them.

#![expect(clippy::missing_errors_doc, reason = "any error ends the run")]
#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

mod claims;
mod fault;
mod logs;
#[cfg(target_os = "linux")]
mod namespace;
mod network;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};

use self::claims::Claims;
pub use self::fault::{Fault, Target};
pub use self::logs::Logs;
#[cfg(target_os = "linux")]
pub use self::namespace::Namespace;
pub use self::network::Network;
use crate::Line;
use crate::kafka::{Builder, Cluster};

/// The number of brokers. Node 1 is also the only controller.
pub const NODES: i32 = 3;
/// The topic that holds the groups' offsets.
pub const OFFSETS: &str = "__consumer_offsets";
/// Its partitions.
pub const OFFSETS_PARTITIONS: i32 = 4;
const LISTENER: &str = "LINE";

/// Returns a group's partition of the offsets topic, from Java's hash of the group id. That
/// partition's leader is the group's coordinator.
pub fn offsets_partition_of(group: &str) -> i32 {
    let hash = group.bytes().fold(0i32, |hash, byte| {
        hash.wrapping_mul(31).wrapping_add(i32::from(byte))
    });
    (hash % OFFSETS_PARTITIONS).abs()
}

/// The cluster, its proxies, and the faults in progress.
#[derive(Debug)]
pub struct World {
    /// The brokers.
    pub kafka: Arc<Cluster>,
    /// How clients reach the proxies.
    pub network: Network,
    lines: BTreeMap<i32, Line>,
    affected_brokers: Claims<i32>,
    affected_lines: Claims<i32>,
    /// The partitions whose leader is being moved.
    affected_partitions: Claims<(&'static str, i32)>,
    begin: Instant,
}

impl World {
    /// Brokers with short timeouts, so that they notice and readmit failed brokers and members
    /// quickly.
    pub fn brokers() -> Builder {
        Cluster::builder()
            .nodes(NODES as usize)
            .property("broker.session.timeout.ms", "3000")
            .property("broker.heartbeat.interval.ms", "300")
            .property("replica.socket.timeout.ms", "3000")
            .property("replica.lag.time.max.ms", "5000")
            .property("group.min.session.timeout.ms", "1000")
            .property("group.consumer.min.session.timeout.ms", "1000")
            .property("group.consumer.session.timeout.ms", "6000")
            .property("group.consumer.min.heartbeat.interval.ms", "300")
            .property("group.consumer.heartbeat.interval.ms", "500")
            .property(
                "offsets.topic.num.partitions",
                &OFFSETS_PARTITIONS.to_string(),
            )
            .property(
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                "500",
            )
    }

    /// Starts the [`brokers`](Self::brokers), each with a proxy for a listener of this security
    /// `protocol`.
    pub fn start(brokers: Builder, protocol: &str, network: Network) -> Result<Self> {
        let (mut builder, mut lines) = (brokers.listener(LISTENER, protocol), BTreeMap::new());
        for node in 1..=NODES {
            let line = network.open_line(node)?;
            builder = builder.advertised(node, LISTENER, &line.address().to_string());
            lines.insert(node, line);
        }
        let kafka = builder.start()?;
        for (node, line) in &lines {
            let target = kafka.listener_address(*node, LISTENER)?;
            line.connect_to(target.context("the listener is missing")?);
        }
        Ok(Self {
            kafka: Arc::new(kafka),
            network,
            lines,
            affected_brokers: Claims::default(),
            affected_lines: Claims::default(),
            affected_partitions: Claims::default(),
            begin: Instant::now(),
        })
    }

    /// Creates a topic that can be written while one broker is down.
    pub fn create_topic(&self, topic: &str, partitions: i32) -> Result<()> {
        let settings = [("min.insync.replicas", "2")];
        self.kafka
            .create_topic(topic, partitions, NODES.try_into()?, &settings)?;
        Ok(())
    }

    /// The proxies, in the order of their nodes.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.lines.values()
    }

    /// Returns the proxies' addresses as `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        let addresses = self.lines.values().map(|line| line.address().to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Writes an event to stdout and to the consumers' log.
    pub fn log(&self, what: &str) {
        println!("{:8.3} {what}", self.begin.elapsed().as_secs_f64());
        tracing::info!("{what}");
    }
}
