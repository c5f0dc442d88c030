//! Starts the cluster, restarts its brokers, and moves its leaders and coordinators.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result};
use integration_tests::kafka::Cluster;
use integration_tests::lab::Target;
use integration_tests::pipeline::{DEAD_LETTERS, OUTPUTS};
use test_broker::tls::{Authority, Validity};

use super::member::TOPIC;
use super::telemetry;

/// The file of the CA certificate, in the run's directory.
pub(crate) const CA_FILE: &str = "ca.pem";
const LISTENER: &str = "SECURE";
pub(crate) const NODES: i32 = 3;
/// The interval between two leader moves.
const MOVES: Duration = Duration::from_secs(10);
/// The topics whose leaders move. The leaders of the last two are the group and transaction coordinators.
const MOVED: [&str; 4] = [
    TOPIC,
    OUTPUTS[0],
    "__consumer_offsets",
    "__transaction_state",
];

/// Starts the brokers with a TLS listener, creates the topics, and writes the CA certificate into `folder`.
pub(crate) fn start(folder: &Path) -> Result<Cluster> {
    let ca = Authority::new("soak")?;
    let broker = ca.issue(&["127.0.0.1"], Validity::Now)?;
    fs::write(folder.join(CA_FILE), ca.pem())?;
    let kafka = Cluster::builder()
        .nodes(NODES.try_into()?)
        .listener(LISTENER, "SSL")
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.key", &broker.key)
        .property("ssl.keystore.certificate.chain", &broker.certificate)
        .property("broker.session.timeout.ms", "6000")
        .property("broker.heartbeat.interval.ms", "500")
        // A killed member's partitions and transaction are released before the next guest joins.
        .property("group.consumer.min.session.timeout.ms", "10000")
        .property("group.consumer.session.timeout.ms", "10000")
        .property("group.consumer.min.heartbeat.interval.ms", "1000")
        .property("group.consumer.heartbeat.interval.ms", "1000")
        .property(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            "1000",
        )
        // Small segments shorten the recovery of a killed broker.
        .property("log.segment.bytes", "4194304")
        .property("metric.reporters", "TelemetryReceiver")
        .start()?;
    telemetry::subscribe(&kafka)?;
    for (topic, partitions) in [
        (TOPIC, 12),
        (OUTPUTS[0], 5),
        (OUTPUTS[1], 3),
        (DEAD_LETTERS, 2),
    ] {
        kafka.create_topic(
            topic,
            partitions,
            NODES.try_into()?,
            &[("min.insync.replicas", "2")],
        )?;
    }
    Ok(kafka)
}

/// The TLS listeners, as a value for `bootstrap.servers`.
pub(crate) fn tls_servers(kafka: &Cluster) -> Result<String> {
    let addresses = (1..=NODES).map(|node| {
        let address = kafka.listener_address(node, LISTENER)?;
        Ok(address.context("the listener is missing")?.to_string())
    });
    Ok(addresses.collect::<Result<Vec<_>>>()?.join(","))
}

/// The faults that have taken effect.
#[derive(Default)]
pub(crate) struct Faults {
    restarts: usize,
    moves: usize,
}

impl Faults {
    pub(crate) fn target(&self) -> Target {
        Target {
            is_met: self.restarts > 0 && self.moves > 0,
            description: format!(
                "{} broker restarts and {} leader moves",
                self.restarts, self.moves
            ),
        }
    }
}

/// Moves leaders, and restarts a broker after each `interval`, until the run is over.
pub(crate) fn disturb(
    kafka: &Cluster,
    interval: Duration,
    begin: Instant,
    is_over: &AtomicBool,
) -> Result<Faults> {
    let log = |event: String| println!("{:7.0} {event}", begin.elapsed().as_secs_f64());
    let (mut faults, mut next_restart) = (Faults::default(), begin + interval);
    for topic in MOVED.into_iter().cycle() {
        thread::sleep(MOVES);
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        if Instant::now() >= next_restart {
            next_restart += interval;
            restart(kafka, faults.restarts, log)?;
            faults.restarts += 1;
            continue;
        }
        match move_leader(kafka, topic) {
            Ok(event) => {
                faults.moves += 1;
                log(event);
            }
            // The chosen broker may not be in sync yet after its restart.
            Err(error) => log(format!("no leader of {topic} has moved: {error:#}")),
        }
    }
    Ok(faults)
}

/// Restarts nodes 2 and 3 in turn, after a graceful stop or a kill. Node 1, the controller, keeps running.
fn restart(kafka: &Cluster, count: usize, log: impl Fn(String)) -> Result<()> {
    let node = if count.is_multiple_of(2) { 2 } else { 3 };
    if count % 4 >= 2 {
        log(format!("node {node} is killed"));
        kafka.kill(node)?;
    } else {
        log(format!("node {node} is stopped"));
        kafka.stop(node)?;
    }
    thread::sleep(Duration::from_secs(2));
    Ok(kafka.start_node(node)?)
}

/// Moves the leader of a random partition to another broker.
fn move_leader(kafka: &Cluster, topic: &str) -> Result<String> {
    let partitions = kafka.describe_topic(topic)?.partitions;
    let (partition, before) = fastrand::choice(partitions).context("no partition")?;
    let others: Vec<i32> = (1..=NODES)
        .filter(|&node| Some(node) != before.leader)
        .collect();
    let to = fastrand::choice(others).context("no other broker")?;
    kafka.move_leader(topic, partition, to)?;
    Ok(format!("node {to} leads {topic}-{partition}"))
}
