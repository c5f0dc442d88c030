//! Starts the cluster, restarts its brokers, and moves its leaders and coordinators.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result};
use integration_tests::Line;
use integration_tests::kafka::{Cluster, Error};
use integration_tests::lab::Target;
use integration_tests::pipeline::{DEAD_LETTERS, OUTPUTS};
use test_broker::tls::{Authority, Validity};

use super::clock::Clock;
use super::member::TOPIC;
use super::run::Plan;
use super::{service, telemetry};

/// The file of the CA certificate, in the run's directory.
pub(crate) const CA_FILE: &str = "ca.pem";
const LISTENER: &str = "SECURE";
/// The TLS listener that is reached through the [`Relays`].
const DISTANT: &str = "DISTANT";
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(20);
pub(crate) const NODES: i32 = 3;
/// The interval between two leader moves.
const MOVES: Duration = Duration::from_secs(10);

/// A relay for each broker, which adds the [`ROUND_TRIP`].
pub(crate) struct Relays(Vec<Line>);

impl Relays {
    /// Their addresses, as a value for `bootstrap.servers`.
    pub(crate) fn servers(&self) -> String {
        Vec::from_iter(self.0.iter().map(|relay| relay.address().to_string())).join(",")
    }
}

/// Starts the brokers with their TLS listeners, and writes the CA certificate into `folder`.
pub(crate) fn start(folder: &Path) -> Result<(Cluster, Relays)> {
    let ca = Authority::new("soak")?;
    let broker = ca.issue(&["127.0.0.1"], Validity::Now)?;
    fs::write(folder.join(CA_FILE), ca.pem())?;
    let (mut builder, mut relays) = (Cluster::builder(), Vec::new());
    for node in 1..=NODES {
        let relay = Line::with_delay(ROUND_TRIP / 2)?;
        builder = builder.advertised(node, DISTANT, &relay.address().to_string());
        relays.push(relay);
    }
    let kafka = builder
        .nodes(NODES.try_into()?)
        .listener(LISTENER, "SSL")
        .listener(DISTANT, "SSL")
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
    for (node, relay) in (1..).zip(&relays) {
        let address = kafka.listener_address(node, DISTANT)?;
        relay.connect_to(address.context("the listener is missing")?);
    }
    Ok((kafka, Relays(relays)))
}

/// Creates the topics and the metrics subscription of the five groups.
pub(crate) fn prepare_groups(kafka: &Cluster) -> Result<()> {
    telemetry::subscribe(kafka)?;
    for (topic, partitions) in [
        (TOPIC, 12),
        (OUTPUTS[0], 5),
        (OUTPUTS[1], 3),
        (DEAD_LETTERS, 2),
    ] {
        create_topic(kafka, topic, partitions)?;
    }
    Ok(())
}

pub(crate) fn create_topic(kafka: &Cluster, topic: &str, partitions: i32) -> Result<()> {
    let settings = [("min.insync.replicas", "2")];
    kafka.create_topic(topic, partitions, NODES.try_into()?, &settings)?;
    Ok(())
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
            // Three restarts include a stop, a kill, and each node that restarts at all.
            is_met: self.restarts >= 3 && self.moves > 0,
            description: format!(
                "{} broker restarts and {} leader moves; at least 3 and 1 are required",
                self.restarts, self.moves
            ),
        }
    }
}

/// Moves leaders and restarts brokers until the run is over.
pub(crate) fn disturb(kafka: &Cluster, plan: &Plan, clock: Clock) -> Result<Faults> {
    // The leaders of the internal topics are the group and transaction coordinators.
    let mut topics = vec!["__consumer_offsets"];
    if plan.has_groups {
        topics.extend([TOPIC, OUTPUTS[0], "__transaction_state"]);
    }
    if plan.service.is_some() {
        topics.extend([service::ORDERS, service::INVOICES]);
    }
    // Node 1 is the only controller, so no leader is elected while it is down.
    let nodes: &[i32] = if plan.has_groups { &[2, 3] } else { &[2, 3, 1] };
    let log = |event: String| clock.log(&event);
    let (mut faults, mut next_restart) = (Faults::default(), clock.begin + plan.restart);
    for topic in topics.into_iter().cycle().take_while(|_| clock.wait(MOVES)) {
        if Instant::now() >= next_restart {
            restart(kafka, nodes, faults.restarts, log)?;
            // After a slow restart, the cluster still gets time with all its brokers.
            next_restart = (next_restart + plan.restart).max(Instant::now() + plan.restart / 3);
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

/// Restarts the nodes in turn, after a graceful stop or a kill.
fn restart(kafka: &Cluster, nodes: &[i32], count: usize, log: impl Fn(String)) -> Result<()> {
    let node = nodes[count % nodes.len()];
    if count % 4 >= 2 {
        log(format!("node {node} is killed"));
        kafka.kill(node)?;
    } else {
        log(format!("node {node} is stopped"));
        match kafka.stop(node) {
            Err(Error::NodeTimeout { .. }) => {
                log(format!("node {node} stops too slowly, and is killed"));
                kafka.kill(node)?;
            }
            stopped => stopped?,
        }
    }
    thread::sleep(Duration::from_secs(2));
    // On a busy machine, a start can take several times the harness's timeout.
    let mut started = kafka.start_node(node);
    for _ in 0..6 {
        started = started.or_else(|_| kafka.await_node(node));
    }
    started?;
    log(format!("node {node} has started"));
    Ok(())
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
