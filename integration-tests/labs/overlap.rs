//! Measures whether fetching overlaps with the application's work. The broker is behind a proxy that adds latency, and
//! the work on a buffer takes as long as fetching it.
//!
//! Each client first reads without work, which yields the fetch time per record. Then the clients take turns reading
//! with that much work per record. With `--far`, the lab measures throughput over a high-latency link instead. It
//! prints a Markdown table and the targets, and fails if one is missed.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use integration_tests::kafka::{Cluster, Jars, Partitioning, ProduceSpec, Value};
use integration_tests::lab::{FULL_JIT, Target, print_targets};
use integration_tests::{Line, Program};

mod client;
mod far;
mod ours;
mod report;

use client::{Client, Measured, Run};

const TOPIC: &str = "overlap";
const PARTITIONS: i32 = 8;
const RECORD_BYTES: u32 = 200;
/// The settings of all clients. With them, a response is 1 MiB and takes ten polls to consume.
const PROPERTIES: [(&str, &str); 3] = [
    ("max.partition.fetch.bytes", "131072"),
    ("max.poll.records", "500"),
    ("enable.auto.commit", "false"),
];

/// Compares how consumers overlap fetching and work, on a real broker behind a proxy that adds latency.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Uses a delay of 50 ms each way, and reads one partition, then eight without and with work.
    #[arg(long)]
    far: bool,
    /// The proxy's delay in milliseconds, each way.
    #[arg(long, default_value_t = 10)]
    delay: u64,
    /// The number of runs per client, without work and with it; their medians are compared.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Records that are measured.
    #[arg(long, default_value_t = 600_000)]
    records: u64,
    /// Unmeasured records at the start, which warm up caches and the JIT compiler.
    #[arg(long, default_value_t = 300_000)]
    skip: u64,
}

/// The parameters that all clients share, apart from the work per record.
struct Workload {
    servers: String,
    topic: &'static str,
    partitions: i32,
    properties: &'static [(&'static str, &'static str)],
    skip: u64,
    records: u64,
}

impl Workload {
    /// Creates and fills the topic.
    fn fill(&self, kafka: &Cluster, record_bytes: u32) -> Result<()> {
        kafka.create_topic(self.topic, self.partitions, 1, &[])?;
        kafka.produce(ProduceSpec {
            values: vec![Value::Random(record_bytes)],
            partitioning: Partitioning::RoundRobin,
            linger_ms: 5,
            // Five percent more records keep the last, smaller responses out of the measurement.
            ..ProduceSpec::new(self.topic, (self.skip + self.records) * 21 / 20)
        })?;
        Ok(())
    }

    fn read_with_java(&self, protocol: &str, work: Duration) -> Result<Measured> {
        let mut java = Jars::fetch()?.java();
        java.args([
            FULL_JIT,
            "OverlapLab",
            self.topic,
            &self.partitions.to_string(),
        ])
        .args([self.skip, self.records, work.as_nanos() as u64].map(|n| n.to_string()))
        .arg(format!("bootstrap.servers={}", self.servers))
        .arg(format!("group.protocol={protocol}"))
        .args(["auto.offset.reset=earliest", "enable.metrics.push=false"])
        .args(
            self.properties
                .iter()
                .map(|(key, value)| format!("{key}={value}")),
        );
        let mut java = Program::start(&java, "java")?;
        java.close(Duration::MAX)?;
        java.receive()
    }
}

/// Starts a broker behind a proxy that adds `delay` each way. The proxy runs until it is dropped.
fn start_with_latency(delay: Duration) -> Result<(Cluster, Line)> {
    let proxy = Line::with_delay(delay)?;
    let kafka = Cluster::builder()
        .listener("FAR", "PLAINTEXT")
        .advertised(1, "FAR", &proxy.address().to_string())
        .jvm_option(FULL_JIT)
        .start()?;
    proxy.connect_to(kafka.listener_address(1, "FAR")?.context("it was added")?);
    Ok((kafka, proxy))
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let targets = if arguments.far {
        far::run(arguments.rounds)?
    } else {
        overlap(&arguments)?
    };
    Ok(print_targets(&targets))
}

fn overlap(arguments: &Arguments) -> Result<Vec<Target>> {
    let (kafka, proxy) = start_with_latency(Duration::from_millis(arguments.delay))?;
    let workload = Workload {
        servers: proxy.address().to_string(),
        topic: TOPIC,
        partitions: PARTITIONS,
        properties: &PROPERTIES,
        skip: arguments.skip,
        records: arguments.records,
    };
    workload.fill(&kafka, RECORD_BYTES)?;

    let free = rounds(&Client::ALL, arguments.rounds, &workload, Duration::ZERO)?;
    let work = report::fetch_time_per_record(&free);
    let working = rounds(&Client::ALL, arguments.rounds, &workload, work)?;
    println!(
        "{} ms each way, {PARTITIONS} partitions, records of {RECORD_BYTES} bytes, {PROPERTIES:?}; {} records after {}, medians of {}\n",
        arguments.delay, arguments.records, arguments.skip, arguments.rounds,
    );
    println!("{}", report::table(&free, &working, work));
    Ok(vec![report::target(&working)])
}

/// Runs the clients in turn for each round, so that background load affects them equally.
fn rounds(
    clients: &[Client],
    rounds: u32,
    workload: &Workload,
    work: Duration,
) -> Result<Vec<Run>> {
    let mut runs = Vec::new();
    for _ in 0..rounds {
        for &client in clients {
            let run = match client {
                Client::Ours(policy) => ours::read(policy, workload, work),
                Client::Java(protocol) => workload.read_with_java(protocol, work),
            };
            let measured = run.with_context(|| client.to_string())?;
            runs.push(Run { client, measured });
        }
    }
    Ok(runs)
}
