//! Checks that the members keep pushing their metrics (KIP-714), which `TelemetryReceiver.java` logs on each broker.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use anyhow::Result;
use integration_tests::kafka::Cluster;
use integration_tests::lab::Target;

use super::brokers::NODES;

const INTERVAL: Duration = Duration::from_secs(10);
/// A metric of which each push has one data point.
const MARKER: &str = "org.apache.kafka.consumer.connection.creation.total";

pub(crate) fn subscribe(kafka: &Cluster) -> Result<()> {
    let (servers, interval) = (kafka.bootstrap_servers(), INTERVAL.as_millis());
    let command = format!(
        "--bootstrap-server {servers} --alter --name all --interval {interval} --metrics org.apache.kafka.consumer."
    );
    let arguments = Vec::from_iter(command.split(' '));
    kafka.tool("org.apache.kafka.tools.ClientMetricsCommand", &arguments)?;
    Ok(())
}

/// Requires three quarters of the pushes from each client. A client misses some when its broker restarts.
pub(crate) fn judge(kafka: &Cluster, clients: &[String], length: Duration) -> Result<Vec<Target>> {
    let mut pushes = vec![0; clients.len()];
    for node in 1..=NODES {
        for line in BufReader::new(File::open(kafka.log(node)?)?).lines() {
            let line = line?;
            let is_from = |client: &String| line.contains(&format!("\"{client}\""));
            if line.contains(MARKER)
                && let Some(index) = clients.iter().position(is_from)
            {
                pushes[index] += 1;
            }
        }
    }
    let expected = length.as_secs() / INTERVAL.as_secs();
    let targets = clients.iter().zip(pushes).map(|(client, pushes)| Target {
        is_met: 4 * pushes >= 3 * expected,
        description: format!("{client}: {pushes} pushes in {expected} intervals"),
    });
    Ok(targets.collect())
}
