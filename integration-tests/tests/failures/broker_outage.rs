//! The only broker is killed or frozen in the middle of a read.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::kafka::{Cluster, Codec, Partitioning, ProduceSpec, Value};

use super::reader_process::ReaderProcess;

const TOPIC: &str = "read-on";
const PARTITIONS: i32 = 4;
const RECORDS: u64 = 400_000;
/// The share of a CPU core that the consumer may use during the outage.
const IDLE: f64 = 0.05;

#[test]
fn reading_resumes_after_the_broker_is_killed_and_restarted() -> Result<()> {
    let (kafka, mut reader) = in_the_middle_of_a_read()?;
    kafka.kill(1)?;
    let share = idle_share(&reader, Duration::from_secs(12))?;
    kafka.start_node(1)?;
    let back = Instant::now();
    read_the_rest(&kafka, &mut reader, "killed", share, back)
}

#[test]
fn reading_resumes_after_the_broker_is_frozen_for_20_s() -> Result<()> {
    let (kafka, mut reader) = in_the_middle_of_a_read()?;
    kafka.freeze(1)?;
    let share = idle_share(&reader, Duration::from_secs(20))?;
    kafka.thaw(1)?;
    let back = Instant::now();
    read_the_rest(&kafka, &mut reader, "frozen", share, back)
}

fn in_the_middle_of_a_read() -> Result<(Cluster, ReaderProcess)> {
    let kafka = Cluster::builder()
        .property("broker.session.timeout.ms", "3000")
        .property("broker.heartbeat.interval.ms", "300")
        .start()?;
    kafka.create_topic(TOPIC, PARTITIONS, 1, &[])?;
    kafka.produce(ProduceSpec {
        values: vec![Value::Random(200)],
        partitioning: Partitioning::RoundRobin,
        codec: Codec::None,
        batch_size: 65_536,
        linger_ms: 10,
        ..ProduceSpec::new(TOPIC, RECORDS)
    })?;
    let pause = Duration::from_millis(5);
    let servers = kafka.bootstrap_servers();
    let mut reader = ReaderProcess::start(servers, TOPIC, PARTITIONS, pause, &[])?;
    reader.wait("a quarter read", |seen| {
        seen.records() >= RECORDS as i64 / 4
    })?;
    Ok((kafka, reader))
}

/// Waits for the length of the outage. Returns the share of a core that the consumer used after its
/// buffer had drained.
fn idle_share(reader: &ReaderProcess, outage: Duration) -> Result<f64> {
    let end = Instant::now() + outage;
    let drained = outage / 3;
    thread::sleep(drained);
    let (before, begin, records) = (reader.cpu()?, Instant::now(), reader.seen().records());
    thread::sleep(end.saturating_duration_since(Instant::now()));
    let used = reader.cpu()? - before;
    ensure!(
        reader.seen().records() == records && records < RECORDS as i64,
        "the outage did not stall the read: too few records for this machine"
    );
    Ok(used.as_secs_f64() / begin.elapsed().as_secs_f64())
}

fn read_the_rest(
    kafka: &Cluster,
    reader: &mut ReaderProcess,
    fault: &str,
    share: f64,
    back: Instant,
) -> Result<()> {
    let missed = reader.seen().records();
    reader.wait("a record after the broker's return", |seen| {
        seen.records() > missed
    })?;
    let first = back.elapsed();
    reader.wait_for_ends(&kafka.end_offsets(TOPIC)?)?;
    let address = kafka.address(1)?.to_string();
    let seen = reader.seen();
    let named: Vec<&str> = seen
        .warnings()
        .filter(|line| line.contains(&address))
        .collect();
    println!(
        "broker {fault} at record {missed}: {:.2} % of a core meanwhile, first record {first:?} after its return, {} warnings, \
         {} errors of poll {:?}\n{}",
        share * 100.0,
        seen.warnings().count(),
        seen.errors.len(),
        seen.errors.first(),
        named.join("\n")
    );
    ensure!(share < IDLE, "{share} of a core");
    ensure!(!named.is_empty(), "no warning names {address}");
    ensure!(named.len() < 20, "{} warnings", named.len());
    Ok(())
}
