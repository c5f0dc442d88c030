//! Reads through leader elections, reassignments and log truncation, and from a follower in the
//! consumer's rack.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec, Production, Value};

use super::reader_process::ReaderProcess;

/// The number of leader changes, half of them to each node.
const MOVES: usize = 50;

fn spec(topic: &str, records: u64) -> ProduceSpec {
    ProduceSpec {
        values: vec![Value::Random(200)],
        partitioning: Partitioning::Fixed(0),
        linger_ms: 5,
        ..ProduceSpec::new(topic, records)
    }
}

/// Produces to partition 0, and returns its new end offset.
fn end(kafka: &Cluster, spec: ProduceSpec) -> Result<i64> {
    let produced = kafka.produce(spec)?;
    let partition = produced.partitions.get(&0).context("nothing was written")?;
    Ok(partition.last_offset + 1)
}

/// Each move is a preferred leader election. The new leader has the whole log, so validating the
/// position finds no truncation.
#[test]
fn repeated_leader_elections_lose_and_duplicate_nothing() -> Result<()> {
    const TOPIC: &str = "to-and-fro";
    let kafka = Cluster::builder().nodes(2).start()?;
    kafka.create_topic_on(TOPIC, &[&[1, 2]], &[])?;
    let servers = kafka.bootstrap_servers();
    let mut reader = ReaderProcess::start(servers, TOPIC, 1, Duration::ZERO, &[])?;
    let ends = thread::scope(|scope| -> Result<BTreeMap<i32, i64>> {
        let producer = scope.spawn(|| end(&kafka, spec(TOPIC, 400_000)));
        reader.wait("some of it read", |seen| seen.records() > 100)?;
        for to in [2, 1].into_iter().cycle().take(MOVES) {
            kafka.move_leader(TOPIC, 0, to)?;
        }
        let produced = producer
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        // The last leader also receives some records.
        let last = end(&kafka, spec(TOPIC, 1_000))?;
        ensure!(last == produced + 1_000);
        Ok([(0, last)].into())
    })?;
    reader.wait_for_ends(&ends)?;
    let seen = reader.seen();
    println!(
        "elections: {} records read once and in order while their leader moved {MOVES} times; {} warnings",
        seen.records(),
        seen.warnings().count()
    );
    ensure!(seen.errors.is_empty(), "{:?}", seen.errors);
    let truncated = seen.warnings().any(|line| line.contains("truncated"));
    ensure!(
        !truncated,
        "a truncation was reported, but no record was lost"
    );
    Ok(())
}

/// Each move is a reassignment, as by `kafka-reassign-partitions`. The only replica moves to the
/// other broker, which leads as soon as it has the whole log, without a preferred leader election.
/// The old log is deleted.
#[test]
fn repeated_reassignments_lose_and_duplicate_nothing() -> Result<()> {
    const TOPIC: &str = "reassigned";
    let kafka = Arc::new(Cluster::builder().nodes(2).start()?);
    kafka.create_topic_on(TOPIC, &[&[1]], &[])?;
    let servers = kafka.bootstrap_servers();
    let mut reader = ReaderProcess::start(servers, TOPIC, 1, Duration::ZERO, &[])?;
    let production = Production::start(Arc::clone(&kafka), spec(TOPIC, 100), Duration::ZERO);
    for to in [2, 1].into_iter().cycle().take(MOVES) {
        // The consumer must read from every leader.
        let before = reader.seen().records();
        reader.wait("some of it read", |seen| seen.records() > before)?;
        kafka.move_leader(TOPIC, 0, to)?;
        let described = kafka.describe_topic(TOPIC)?;
        let moved = &described.partitions[&0];
        ensure!(moved.leader == Some(to), "{moved:?} in place of {to}");
        ensure!(moved.replicas == [to], "{moved:?} in place of {to} alone");
    }
    let written = production.end()?;
    let last = written.get(&0).context("nothing was written")?.end;
    reader.wait_for_ends(&[(0, last)].into())?;
    let seen = reader.seen();
    println!(
        "elections: {} records read once and in order while their only replica moved {MOVES} times; {} warnings",
        seen.records(),
        seen.warnings().count()
    );
    ensure!(seen.errors.is_empty(), "{:?}", seen.errors);
    let truncated = seen.warnings().any(|line| line.contains("truncated"));
    ensure!(
        !truncated,
        "a truncation was reported, but no record was lost"
    );
    Ok(())
}

/// A follower that was down becomes the leader without the records that the consumer read meanwhile
/// (KIP-320).
#[test]
fn an_unclean_election_is_logged_and_reading_resumes_at_the_divergence_offset() -> Result<()> {
    const TOPIC: &str = "unclean";
    let kafka = Cluster::builder()
        .nodes(3)
        .property("broker.session.timeout.ms", "3000")
        .property("broker.heartbeat.interval.ms", "300")
        .start()?;
    let unclean = [("unclean.leader.election.enable", "true")];
    kafka.create_topic_on(TOPIC, &[&[2, 3]], &unclean)?;
    let mut reader =
        ReaderProcess::start(kafka.bootstrap_servers(), TOPIC, 1, Duration::ZERO, &[])?;
    let common = end(&kafka, spec(TOPIC, 1_000))?;
    reader.wait_for_ends(&[(0, common)].into())?;

    // The consumer reads the next records, which node 3 misses.
    kafka.kill(3)?;
    let lost = end(&kafka, spec(TOPIC, 500))?;
    reader.wait("what only node 2 has", |seen| seen.next[&0] == lost)?;
    kafka.kill(2)?;
    kafka.start_node(3)?;

    // These are fewer than the lost records, so the old position is out of range. With more, it
    // would point at different records.
    let replaced = end(&kafka, spec(TOPIC, 100))?;
    ensure!(replaced == common + 100, "node 3 had {}", replaced - 100);
    reader.wait("what took their place", |seen| {
        seen.next[&0] == replaced && !seen.wrong.is_empty()
    })?;
    let seen = reader.seen();
    ensure!(
        seen.wrong == [format!("partition 0: {common} in place of {lost}")],
        "{:?}",
        seen.wrong
    );
    let warnings = seen.warnings().filter(|line| line.contains("truncated"));
    let warnings: Vec<&str> = warnings.collect();
    ensure!(warnings.len() == 1, "{warnings:?}");
    for part in [format!("position={lost}"), format!("common_end={common}")] {
        ensure!(
            warnings[0].contains(&part),
            "{part} is not in {}",
            warnings[0]
        );
    }
    println!(
        "elections: {} of {lost} records lost, logged: {}",
        lost - common,
        warnings[0]
    );
    Ok(())
}

/// A consumer with `client.rack` reads from the follower in its rack (KIP-392), according to the
/// brokers' byte counters.
#[test]
fn a_consumer_reads_from_the_follower_in_its_rack() -> Result<()> {
    const TOPIC: &str = "racks";
    let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let kafka = Cluster::builder()
        .nodes(2)
        .property("replica.selector.class", selector)
        .node_property(1, "broker.rack", "a")
        .node_property(2, "broker.rack", "b")
        .start()?;
    kafka.create_topic_on(TOPIC, &[&[1, 2]], &[])?;
    let properties = ["client.rack=b"];
    let servers = kafka.bootstrap_servers();
    let mut reader = ReaderProcess::start(servers, TOPIC, 1, Duration::ZERO, &properties)?;
    let mut last = 0;
    for _ in 0..20 {
        last = end(&kafka, spec(TOPIC, 1_000))?;
        reader.wait("a thousand records", |seen| {
            seen.next.get(&0).is_some_and(|next| *next >= last)
        })?;
    }
    reader.wait_for_ends(&[(0, last)].into())?;
    let bean = format!("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec,topic={TOPIC}");
    let bytes = |node| kafka.metric_sum(node, &bean, "Count");
    let (leader, near) = (bytes(1)?, bytes(2)?);
    println!("elections: {near} bytes from the follower, {leader} from the leader");
    ensure!(near >= 20_000.0 * 200.0, "{near} bytes");
    ensure!(leader == 0.0, "the leader sent {leader} bytes");
    let seen = reader.seen();
    ensure!(seen.errors.is_empty(), "{:?}", seen.errors);
    Ok(())
}
