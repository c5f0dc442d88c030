//! Checks that the members keep pushing their metrics (KIP-714), which `TelemetryReceiver.java`
//! logs on each broker.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use integration_tests::faults::NODES;
use integration_tests::kafka::Cluster;
use integration_tests::lab::Target;

const INTERVAL: Duration = Duration::from_secs(10);
/// The intervals after the last fault within which each client must push again.
const LAST_INTERVALS: usize = 6;
/// A metric of which each push has one data point.
const MARKER: &str = "org.apache.kafka.consumer.connection.creation.total";

pub(crate) fn subscribe(kafka: &Cluster) -> Result<()> {
    let arguments = "--name all --metrics org.apache.kafka.consumer.";
    Ok(kafka.subscribe_to_metrics(INTERVAL, arguments)?)
}

/// Requires three quarters of the pushes from each running client, and then one more. A client
/// misses some when its broker restarts.
pub(crate) fn judge(kafka: &Cluster, clients: &[String], length: Duration) -> Result<Vec<Target>> {
    let during = count_pushes(kafka, clients)?;
    let mut after = vec![0; clients.len()];
    for _ in 0..LAST_INTERVALS {
        thread::sleep(INTERVAL);
        let counts = count_pushes(kafka, clients)?.into_iter().zip(&during);
        after = counts.map(|(all, during)| all - during).collect();
        if !after.contains(&0) {
            break;
        }
    }
    let expected = length.as_secs() / INTERVAL.as_secs();
    let counts = clients.iter().zip(during).zip(after);
    let targets = counts.map(|((client, during), after)| Target {
        is_met: 4 * during >= 3 * expected && after > 0,
        description: format!(
            "{client}: {during} pushes in {expected} intervals, and {after} since"
        ),
    });
    Ok(targets.collect())
}

fn count_pushes(kafka: &Cluster, clients: &[String]) -> Result<Vec<u64>> {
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
    Ok(pushes)
}
