//! Leaders change because their node freezes or dies, or because an operator moves them.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::{Cluster, Partitioning, ProduceSpec, Value};

use super::reader_process::ReaderProcess;

const TOPIC: &str = "moving";
const PARTITIONS: i32 = 3;
/// The longest time until a record is delivered, once it is written and the consumer knows the new
/// leader.
const LIMIT: Duration = Duration::from_secs(1);

/// Node 1 is the controller, so it is never frozen or killed.
#[test]
fn reading_continues_when_leaders_freeze_die_and_move() -> Result<()> {
    let kafka = Cluster::builder()
        .nodes(3)
        .property("broker.session.timeout.ms", "3000")
        .property("broker.heartbeat.interval.ms", "300")
        .start()?;
    // Each node leads one partition, and node 3's partition has no replica on node 2.
    kafka.create_topic_on(TOPIC, &[&[1, 3], &[2, 3], &[3, 1]], &[])?;
    let servers = kafka.bootstrap_servers();
    let mut reader = ReaderProcess::start(servers, TOPIC, PARTITIONS, Duration::ZERO, &[])?;
    let mut ends = BTreeMap::new();
    produce(&kafka, 3_000, Partitioning::RoundRobin, &mut ends)?;
    reader.wait_for_ends(&ends)?;

    a_leader_freezes(&kafka, &mut reader, &mut ends)?;
    a_leader_dies(&kafka, &mut reader, &mut ends)?;
    leaders_are_moved(&kafka, &mut reader, &mut ends)?;
    println!("leaders: {} warnings", reader.seen().warnings().count());
    for warning in reader.seen().warnings() {
        println!("  {warning}");
    }
    ensure!(
        reader.seen().errors.is_empty(),
        "{:?}",
        reader.seen().errors
    );
    Ok(())
}

fn a_leader_freezes(
    kafka: &Cluster,
    reader: &mut ReaderProcess,
    ends: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    kafka.freeze(2)?;
    let frozen = Instant::now();
    // Node 3 must keep delivering while node 2 is frozen.
    let before = reader.seen().next[&2];
    produce(kafka, 1, Partitioning::Fixed(2), ends)?;
    reader.wait("a record of another node", |seen| seen.next[&2] > before)?;
    let other = reader.seen().last[&2];

    let before = reader.seen().next[&1];
    produce(kafka, 1, Partitioning::Fixed(1), ends)?;
    let written = Instant::now();
    reader.wait("a record of the new leader", |seen| seen.next[&1] > before)?;
    let read = reader.seen().last[&1];
    let named = metadata_changed_after(reader, frozen)?;
    println!(
        "leader frozen: a record of another node read after {:?}, its new leader is known to the consumer after {:?}, \
         a record acknowledged after {:?}, read after {:?}",
        other - frozen,
        named - frozen,
        written - frozen,
        read - frozen,
    );
    ensure!(other < named, "one node held up another");
    ensure!(read.saturating_duration_since(named.max(written)) <= LIMIT);
    kafka.thaw(2)?;
    reader.wait_for_ends(ends)
}

/// Returns the first time after `begin` at which the consumer logged a metadata change.
fn metadata_changed_after(reader: &ReaderProcess, begin: Instant) -> Result<Instant> {
    let seen = reader.seen();
    let mut lines = seen.log.iter().filter(|(at, _)| *at > begin);
    let named = lines.find(|(_, line)| line.contains("metadata changed"));
    named
        .map(|(at, _)| *at)
        .ok_or_else(|| anyhow::anyhow!("the consumer logged no metadata change"))
}

fn a_leader_dies(
    kafka: &Cluster,
    reader: &mut ReaderProcess,
    ends: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    let written = &mut *ends;
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(kafka, 150_000, Partitioning::RoundRobin, written));
        let begin = reader.seen().records();
        reader.wait("some of it read", |seen| seen.records() > begin + 10_000)?;
        kafka.kill(3)?;
        producer
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    reader.wait_for_ends(ends)?;
    println!(
        "leader killed under load: all {} records read once and in order",
        reader.seen().records()
    );
    kafka.start_node(3)?;
    Ok(())
}

fn leaders_are_moved(
    kafka: &Cluster,
    reader: &mut ReaderProcess,
    ends: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    let written = &mut *ends;
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(kafka, 150_000, Partitioning::RoundRobin, written));
        for to in [2, 3, 1, 2] {
            for partition in 0..PARTITIONS {
                kafka.move_leader(TOPIC, partition, to)?;
            }
        }
        producer
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    reader.wait_for_ends(ends)?;
    println!(
        "leaders moved 12 times under load: all {} records read once and in order",
        reader.seen().records()
    );
    Ok(())
}

/// Produces, and updates `ends` from the acknowledgements, because a thawed leader may report stale
/// end offsets for a while.
fn produce(
    kafka: &Cluster,
    records: u64,
    partitioning: Partitioning,
    ends: &mut BTreeMap<i32, i64>,
) -> Result<()> {
    // The producer bootstraps from the controller's node, which never fails, and gives up quickly
    // on an unresponsive node.
    let servers = kafka.address(1)?.to_string();
    let properties = [
        ("bootstrap.servers", servers.as_str()),
        ("request.timeout.ms", "1000"),
    ];
    let produced = kafka.produce(ProduceSpec {
        values: vec![Value::Random(200)],
        partitioning,
        linger_ms: 5,
        properties: properties
            .map(|(key, value)| (key.into(), value.into()))
            .into(),
        ..ProduceSpec::new(TOPIC, records)
    })?;
    for (index, partition) in produced.partitions {
        ends.insert(index, partition.last_offset + 1);
    }
    Ok(())
}
