//! Starts the broker and reads its counters.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context, Result};
use integration_tests::Line;
use integration_tests::kafka::{Builder, Cluster};
use test_broker::tls::{Authority, Validity};

/// USER_HZ, which is 100 wherever Linux runs.
const TICKS: f64 = 100.0;

const TLS_LISTENER: &str = "TLS";

pub(crate) fn start() -> Result<Cluster> {
    start_from(Cluster::builder())
}

pub(crate) fn start_three() -> Result<Cluster> {
    start_from(Cluster::builder().nodes(3).short_share_timeouts())
}

/// Starts a broker that serves all connections on one thread. With several threads, the order of a
/// client's connections selects the one that sends the records, and the client's CPU time depends
/// on the core on which that thread runs.
pub(crate) fn start_with_one_network_thread() -> Result<Cluster> {
    start_from(Cluster::builder().property("num.network.threads", "1"))
}

/// Starts the broker with a further listener for each line, through which clients reach it. Also
/// returns those listeners' addresses.
pub(crate) fn start_behind(lines: &[&Line]) -> Result<(Cluster, Vec<SocketAddr>)> {
    let named = || (0..).map(|index| format!("FAR{index}")).zip(lines);
    // A distant broker needs the kernel's tuning instead of its fixed buffers of 100 KiB.
    let mut builder = Cluster::builder()
        .property("socket.send.buffer.bytes", "-1")
        .property("socket.receive.buffer.bytes", "-1");
    for (name, line) in named() {
        builder = builder.listener(&name, "PLAINTEXT");
        builder = builder.advertised(1, &name, &line.address().to_string());
    }
    let (kafka, mut listeners) = (start_from(builder)?, Vec::new());
    for (name, line) in named() {
        let listener = kafka
            .listener_address(1, &name)?
            .context("the broker has no distant listener")?;
        line.connect_to(listener);
        listeners.push(listener);
    }
    Ok((kafka, listeners))
}

fn start_from(builder: Builder) -> Result<Cluster> {
    let ca = Authority::new("peers")?;
    let identity = ca.issue(&["127.0.0.1"], Validity::Now)?;
    let kafka = builder
        // As in production, the broker has the optimizing JIT compiler and ample heap.
        .jvm_option("-XX:TieredStopAtLevel=4")
        .jvm_option("-Xmx1g")
        .property("log.segment.delete.delay.ms", "1000")
        .property("log.initial.task.delay.ms", "0")
        .listener(TLS_LISTENER, "SSL")
        .property("ssl.keystore.type", "PEM")
        .property("ssl.keystore.key", &identity.key)
        .property("ssl.keystore.certificate.chain", &identity.certificate)
        .start()?;
    fs::write(tls(&kafka)?.1, ca.pem())?;
    // This creates the offsets topic, because the baseline reader commits without sending
    // FindCoordinator.
    kafka.committed("peers")?;
    Ok(kafka)
}

/// The address of the TLS listener, and the file with its CA certificate.
pub(crate) fn tls(kafka: &Cluster) -> Result<(String, PathBuf)> {
    let address = kafka
        .listener_address(1, TLS_LISTENER)?
        .context("the broker has no TLS listener")?;
    Ok((address.to_string(), kafka.log(1)?.with_file_name("ca.pem")))
}

/// The number of records in a topic's log.
pub(crate) fn log_records(kafka: &Cluster, topic: &str) -> Result<u64> {
    Ok(kafka.end_offsets(topic)?.values().sum::<i64>().try_into()?)
}

/// The size of a topic's segment files. Unlike a request, reading it costs the broker nothing.
pub(crate) fn log_bytes(kafka: &Cluster, topic: &str, partitions: i32) -> Result<u64> {
    let mut bytes = 0;
    for partition in 0..partitions {
        for file in fs::read_dir(kafka.data(1)?.join(format!("{topic}-{partition}")))? {
            let file = file?;
            if file.file_name().as_encoded_bytes().ends_with(b".log") {
                bytes += file.metadata()?.len();
            }
        }
    }
    Ok(bytes)
}

/// The cumulative counters of the broker and the machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counters {
    /// Fetch requests from all clients.
    pub(crate) fetches: f64,
    /// The bytes of one topic's records that the broker has sent.
    pub(crate) bytes_out: f64,
    /// The broker's CPU time, in seconds.
    pub(crate) broker_cpu: f64,
    /// The CPU time of the whole machine, in seconds.
    pub(crate) machine_cpu: f64,
}

impl Counters {
    pub(crate) fn read(kafka: &Cluster, topic: &str) -> Result<Self> {
        let fetches =
            "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=Fetch,version=*";
        let bytes =
            format!("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec,topic={topic}");
        // `pids` lists the nodes first.
        let broker = *kafka.pids().first().context("there is no broker")?;
        Ok(Self {
            fetches: kafka.metric_sum(1, fetches, "Count")?,
            bytes_out: kafka.metric_sum(1, &bytes, "Count")?,
            broker_cpu: process_cpu(broker)?,
            machine_cpu: machine_cpu()?,
        })
    }
}

fn process_cpu(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).context("the broker has ended")?;
    // The process name, in parentheses, may contain spaces.
    let (_, fields) = stat.rsplit_once(')').context("/proc/PID/stat")?;
    let fields: Vec<&str> = fields.split_whitespace().collect();
    let ticks =
        |at: usize| -> Result<f64> { Ok(fields.get(at).context("/proc/PID/stat")?.parse()?) };
    Ok((ticks(11)? + ticks(12)?) / TICKS)
}

/// The CPU seconds used on this machine, excluding idle time, I/O wait and time stolen by a
/// hypervisor.
fn machine_cpu() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let fields = stat.lines().next().context("/proc/stat")?;
    let ticks: Vec<f64> = fields
        .split_whitespace()
        .skip(1)
        .map(str::parse)
        .collect::<Result<_, _>>()?;
    let [
        user,
        nice,
        system,
        _idle,
        _wait,
        interrupt,
        soft_interrupt,
        ..,
    ] = ticks[..]
    else {
        anyhow::bail!("/proc/stat begins with {fields}");
    };
    Ok((user + nice + system + interrupt + soft_interrupt) / TICKS)
}
