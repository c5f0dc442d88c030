//! The three-node cluster: Apache Kafka, or the embedded broker in this process.

use std::time::Duration;

use anyhow::{Context, Result};
use integration_tests::Line;
use integration_tests::kafka::Cluster;
use integration_tests::lab::{Broker, Embedded, FULL_JIT};
use test_broker::{ApiKey, Fault, TestBroker};

use super::setting::Setting;

/// The node that is idle, slow or frozen.
const THIRD: i32 = 3;
const NODES: usize = 3;
/// The listener whose third node is behind a proxy.
const PROXIED: &str = "PROXIED";
const SLOW: Duration = Duration::from_secs(5);

/// Returns the cluster and, for Apache Kafka, the proxy of its third node, which runs until it is dropped.
pub(crate) fn start(embedded: bool) -> Result<(Broker, Option<Line>)> {
    if embedded {
        let broker = TestBroker::builder()
            .nodes(NODES as i32)
            .auto_create_topics(false);
        return Ok((Broker::Embedded(Embedded::start(broker)?), None));
    }
    let proxy = Line::with_delay(SLOW / 2)?;
    let cluster = Cluster::builder()
        .nodes(NODES)
        .listener(PROXIED, "PLAINTEXT")
        .advertised(THIRD, PROXIED, &proxy.address().to_string())
        .jvm_option(FULL_JIT)
        .start()?;
    let target = cluster.listener_address(THIRD, PROXIED)?;
    proxy.connect_to(target.context("node 3 has no such listener")?);
    Ok((Broker::Kafka(Box::new(cluster)), Some(proxy)))
}

/// The consumers' bootstrap servers.
pub(crate) fn readers_servers(broker: &Broker, setting: Setting) -> Result<String> {
    match broker {
        Broker::Kafka(cluster) if setting == Setting::SlowNode => {
            let address = cluster.listener_address(1, PROXIED)?;
            Ok(address.context("node 1 has no such listener")?.to_string())
        }
        _ => Ok(broker.servers()),
    }
}

/// Creates the setting's topic, with its leaders spread round-robin over the nodes.
pub(crate) fn create_topic(broker: &Broker, setting: Setting) -> Result<()> {
    let (name, partitions) = (setting.name(), setting.partitions());
    match broker {
        Broker::Kafka(cluster) => {
            let leaders: Vec<[i32; 1]> = (0..partitions)
                .map(|partition| [(partition % NODES) as i32 + 1])
                .collect();
            let replicas: Vec<&[i32]> = leaders.iter().map(|leader| &leader[..]).collect();
            cluster.create_topic_on(name, &replicas, &[])?;
        }
        Broker::Embedded(embedded) => embedded.create_topic(name, partitions as i32)?,
    }
    Ok(())
}

/// Injects the setting's fault into the third node.
pub(crate) fn disturb(broker: &Broker, setting: Setting) -> Result<()> {
    match (broker, setting) {
        (Broker::Kafka(cluster), Setting::FrozenNode) => cluster.freeze(THIRD)?,
        (Broker::Embedded(embedded), Setting::FrozenNode) => embedded.freeze_node(THIRD)?,
        (Broker::Embedded(embedded), Setting::SlowNode) => {
            embedded.inject(Fault::delay(SLOW).on(ApiKey::Fetch).node(THIRD));
        }
        _ => {}
    }
    Ok(())
}

/// Removes the fault that `disturb` injected.
pub(crate) fn restore(broker: &Broker, setting: Setting) -> Result<()> {
    match (broker, setting) {
        (Broker::Kafka(cluster), Setting::FrozenNode) => cluster.thaw(THIRD)?,
        (Broker::Embedded(embedded), Setting::FrozenNode) => embedded.unfreeze_node(THIRD)?,
        (Broker::Embedded(embedded), _) => embedded.clear_faults(),
        _ => {}
    }
    Ok(())
}
