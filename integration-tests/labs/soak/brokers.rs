//! Starts the cluster, and schedules its restarts and the moves of its leaders and coordinators.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use integration_tests::faults::{self, Fault, NODES, Network, OFFSETS, World};
use integration_tests::kafka::Cluster;
use integration_tests::lab::Target;
use integration_tests::pipeline::{DEAD_LETTERS, OUTPUTS};
use test_broker::tls::{Authority, Validity};
use tokio::sync::watch;

use super::clock::Clock;
use super::member::{Group, TOPIC};
use super::run::Plan;
use super::{passwords, service, telemetry};

/// The file of the CA certificate, in the run's directory.
pub(crate) const CA_FILE: &str = "ca.pem";
/// The groups' listener, with TLS and SCRAM, and without a proxy.
const LISTENER: &str = "SECURE";
const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
/// What the proxies add.
pub(crate) const ROUND_TRIP: Duration = Duration::from_millis(20);
/// The interval between two leader moves.
const MOVES: Duration = Duration::from_secs(10);
const DOWNTIME: Duration = Duration::from_secs(2);

/// Starts the brokers with their TLS listeners, and writes the CA certificate into `folder`.
pub(crate) fn start(folder: &Path) -> Result<World> {
    let ca = Authority::new("soak")?;
    let broker = ca.issue(&["127.0.0.1"], Validity::Now)?;
    fs::write(folder.join(CA_FILE), ca.pem())?;
    let of_listener = |key: &str| format!("listener.name.{LISTENER}.{key}").to_lowercase();
    let of_mechanism = |key: &str| of_listener(&format!("{}.{key}", passwords::MECHANISM));
    let session = passwords::SESSION.as_millis().to_string();
    let brokers = World::brokers()
        .listener(LISTENER, "SASL_SSL")
        .property(
            &of_listener("sasl.enabled.mechanisms"),
            passwords::MECHANISM,
        )
        .property(&of_mechanism("sasl.jaas.config"), SCRAM_MODULE)
        .property(&of_mechanism("connections.max.reauth.ms"), &session)
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.key", &broker.key)
        .property("ssl.keystore.certificate.chain", &broker.certificate)
        // The run may share its machine, so it needs longer timeouts than a test.
        .property("broker.session.timeout.ms", "6000")
        .property("replica.socket.timeout.ms", "30000")
        .property("replica.lag.time.max.ms", "30000")
        .property("group.consumer.session.timeout.ms", "10000")
        .property("group.consumer.heartbeat.interval.ms", "1000")
        .short_share_timeouts()
        .property("group.share.heartbeat.interval.ms", "1000")
        .property("group.share.session.timeout.ms", "10000")
        // Small segments shorten the recovery of a killed broker.
        .property("log.segment.bytes", "4194304")
        // The active segment is never compacted. With the default of 100 MB, a new coordinator
        // would replay every commit of the run.
        .property("offsets.topic.segment.bytes", "4194304")
        .property("metric.reporters", "TelemetryReceiver");
    World::start(brokers, "SSL", Network::Lines(ROUND_TRIP))
}

/// Creates the groups' topics, settings and metrics subscription.
pub(crate) fn prepare_groups(world: &World) -> Result<()> {
    telemetry::subscribe(&world.kafka)?;
    let start = [("share.auto.offset.reset", Some("earliest"))];
    let share_group = Group::Share.to_string();
    world.kafka.alter_group_configs(&share_group, &start)?;
    let topics = [
        (TOPIC, 12),
        (OUTPUTS[0], 5),
        (OUTPUTS[1], 3),
        (DEAD_LETTERS, 2),
    ];
    (topics.into_iter()).try_for_each(|(topic, partitions)| world.create_topic(topic, partitions))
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

/// The latest restart of a broker.
#[derive(Clone, Copy)]
pub(crate) enum Restart {
    None,
    InProgress,
    Ended(Instant),
}

impl Restart {
    /// Whether a broker has been down at any time from `start` until now.
    pub(crate) fn is_since(self, start: Instant) -> bool {
        match self {
            Self::None => false,
            Self::InProgress => true,
            Self::Ended(end) => end >= start,
        }
    }
}

/// Moves leaders and restarts brokers until the run is over.
pub(crate) fn disturb(
    world: &World,
    plan: &Plan,
    clock: Clock,
    restart: &watch::Sender<Restart>,
) -> Result<Faults> {
    // The leaders of the internal topics are the group, transaction and share coordinators.
    let mut topics = vec![OFFSETS];
    if plan.has_groups {
        topics.extend([
            TOPIC,
            OUTPUTS[0],
            "__transaction_state",
            "__share_group_state",
        ]);
    }
    if plan.service.is_some() {
        topics.extend([service::ORDERS, service::INVOICES]);
    }
    // Node 1 is the only controller, so no leader is elected while it is down.
    let nodes: &[i32] = if plan.has_groups { &[2, 3] } else { &[2, 3, 1] };
    let (mut faults, mut next_restart) = (Faults::default(), clock.begin + plan.restart);
    for topic in topics.into_iter().cycle().take_while(|_| clock.wait(MOVES)) {
        if Instant::now() < next_restart {
            match move_leader(world, topic) {
                Ok(has_moved) => faults.moves += usize::from(has_moved),
                Err(error) => world.log(&format!("no leader of {topic} has moved: {error:#}")),
            }
            continue;
        }
        let fault = [Fault::Restart, Fault::Kill][faults.restarts / 2 % 2];
        let node = faults::Target::Node(nodes[faults.restarts % nodes.len()]);
        restart.send_replace(Restart::InProgress);
        world.inject(fault, node, DOWNTIME)?;
        restart.send_replace(Restart::Ended(Instant::now()));
        // After a slow restart, the cluster still gets time with all its brokers.
        next_restart = (next_restart + plan.restart).max(Instant::now() + plan.restart / 3);
        faults.restarts += 1;
    }
    Ok(faults)
}

/// Moves the leader of a random partition to another broker.
fn move_leader(world: &World, topic: &'static str) -> Result<bool> {
    let partitions = world.kafka.describe_topic(topic)?.partitions;
    let (partition, before) = fastrand::choice(partitions).context("no partition")?;
    let others = Vec::from_iter((1..=NODES).filter(|&node| Some(node) != before.leader));
    world.move_leader(
        topic,
        partition,
        fastrand::choice(others).context("no other broker")?,
    )
}
