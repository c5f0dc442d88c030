//! Forms a large group with racks on Apache Kafka, with a session so short that a slow assignor
//! would cost the leader its membership.
//!
//! Each of the three brokers has its own rack, because an assignor ignores racks that hold a
//! replica of every partition (KIP-881). The share of local partitions shows that it used them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Args;
use consumer_app::{Consumer, TopicPartition};
use integration_tests::kafka::Cluster;
use integration_tests::lab::{FULL_JIT, Target, cpu_time, print_targets};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::workload::{GROUP, topic};

const MEMBERS: usize = 100;
const TOPICS: i32 = 220;
/// The partitions of each topic.
const PARTITIONS: i32 = 100;
const TOTAL: usize = (TOPICS * PARTITIONS) as usize;
const NODES: usize = 3;
const TARGET: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Forms a group of 100 members with racks on 22,000 partitions of Apache Kafka.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The replicas of each partition. Each takes one of a broker's file descriptors.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(i16).range(1..=2))]
    replicas: i16,
}

pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    let kafka = start_kafka()?;
    let mut replicas = BTreeMap::new();
    for topic in (0..TOPICS).map(topic) {
        kafka.create_topic(&topic, PARTITIONS, arguments.replicas, &[])?;
        for (index, partition) in kafka.describe_topic(&topic)?.partitions {
            replicas.insert(TopicPartition::new(&*topic, index), partition.replicas);
        }
    }
    let (elapsed, assignments) = form_group(kafka.bootstrap_servers())?;
    println!("The members used {:.1?} of CPU time.\n", cpu_time()?);
    let mut local = 0;
    for (member, assignment) in assignments.iter().enumerate() {
        let is_local = |partition: &&TopicPartition| replicas[partition].contains(&node(member));
        local += assignment.iter().filter(is_local).count();
    }
    let seconds = elapsed.as_secs_f64();
    Ok(print_targets(&[
        Target {
            description: format!("a balanced group within {TARGET:?}: {seconds:.1} s"),
            is_met: elapsed <= TARGET,
        },
        Target {
            description: format!("95 % of the partitions are local: {local} of {TOTAL}"),
            is_met: 100 * local >= 95 * TOTAL,
        },
    ]))
}

/// The node in whose rack a member is.
const fn node(member: usize) -> i32 {
    (member % NODES) as i32 + 1
}

fn rack(node: i32) -> String {
    format!("r{node}")
}

fn start_kafka() -> Result<Cluster> {
    let mut builder = Cluster::builder()
        .nodes(NODES)
        .jvm_option(FULL_JIT)
        .jvm_option("-Xmx2g")
        .property("log.index.size.max.bytes", "4096")
        // This is Kafka's default, which the harness turns off.
        .property("group.initial.rebalance.delay.ms", "3000");
    for node in (0..NODES).map(node) {
        builder = builder.node_property(node, "broker.rack", &rack(node));
    }
    Ok(builder.start()?)
}

/// Returns the time from the first member's start until each partition has one owner and all
/// members have equally many, and each member's partitions.
#[tokio::main(flavor = "current_thread")]
async fn form_group(servers: &str) -> Result<(Duration, Vec<Vec<TopicPartition>>)> {
    let started = Instant::now();
    let (mut members, mut polling) = (Vec::new(), JoinSet::new());
    for member in 0..MEMBERS {
        let consumer = Consumer::builder()
            .bootstrap_servers(servers)
            .group_id(GROUP)
            .set("group.protocol", "classic")
            .set("partition.assignment.strategy", "cooperative-sticky")
            .set("session.timeout.ms", "6000")
            .set("client.rack", &rack(node(member)))
            .build()
            .await?;
        members.push(consumer.handle());
        polling.spawn(subscribe_and_poll(consumer));
    }
    loop {
        sleep(Duration::from_millis(100)).await;
        if let Some(result) = polling.try_join_next() {
            bail!("a member has stopped: {:?}", result?);
        }
        let assignments = Vec::from_iter(members.iter().map(|member| member.assignment()));
        let is_balanced = assignments.iter().all(|own| own.len() == TOTAL / MEMBERS);
        if is_balanced && BTreeSet::from_iter(assignments.iter().flatten()).len() == TOTAL {
            return Ok((started.elapsed(), assignments));
        }
        ensure!(
            started.elapsed() < TIMEOUT,
            "the group has not formed within {TIMEOUT:?}"
        );
    }
}

async fn subscribe_and_poll(mut consumer: Consumer) -> Result<()> {
    consumer.subscribe((0..TOPICS).map(topic)).await?;
    loop {
        consumer.poll(Duration::from_millis(500)).await?;
    }
}
