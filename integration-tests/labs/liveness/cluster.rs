//! The three-node cluster: Apache Kafka, or the embedded broker in this process.

use anyhow::Result;
use integration_tests::kafka::Cluster;
use integration_tests::lab::{Broker, Embedded, FULL_JIT};
use test_broker::TestBroker;

use super::{PARTITIONS, TOPIC};

/// Starts the cluster and creates the topic, with one partition on each node.
pub(crate) fn start(embedded: bool) -> Result<Broker> {
    if embedded {
        let builder = TestBroker::builder().nodes(3).topic(TOPIC, PARTITIONS);
        return Ok(Broker::Embedded(Embedded::start(builder)?));
    }
    let cluster = Cluster::builder().nodes(3).jvm_option(FULL_JIT).start()?;
    cluster.create_topic_on(TOPIC, &[&[1], &[2], &[3]], &[])?;
    Ok(Broker::Kafka(Box::new(cluster)))
}
