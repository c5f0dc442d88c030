//! Benchmarks share consumers on one Apache Kafka broker. In each pass a new group accepts the whole topic, and the clients take
//! turns. Prints a Markdown table, and fails if a target is missed.

mod clients;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;
use integration_tests::kafka::{Cluster, Key, Partitioning, ProduceSpec};
use integration_tests::lab::{FULL_JIT, median, outcome_cell};

use self::clients::{Client, Clients};
use crate::pass::Pass;

const TOPIC: &str = "jobs";
/// Our default, then that of Java and franz-go.
const MODES: [&str; 2] = ["record_limit", "batch_optimized"];
/// The processor's default, then as many calls as a poll has records.
const CONCURRENCIES: [u16; 2] = [16, 500];

/// Measures the share consumer's CPU time, throughput and memory, beside Java and franz-go.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// An optimized build of the command line.
    #[arg(long, default_value = "target/dist/consumer-app")]
    binary: PathBuf,
    /// The 100-byte records in the topic.
    #[arg(long, default_value_t = 1_000_000)]
    records: u64,
    /// The producer's batch.size. With the default, each batch has more records than a poll may return.
    #[arg(long, default_value_t = 65_536)]
    batch_size: u32,
    /// max.poll.records of every client.
    #[arg(long, default_value_t = 500)]
    max_records: u32,
    /// Our buffer.memory.
    #[arg(long, default_value_t = 64)]
    budget_mib: u32,
    /// Java's unmeasured passes per mode, which also warm up the broker.
    #[arg(long, default_value_t = 4)]
    warmup: u32,
    /// Measured passes per client and mode.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

impl Arguments {
    fn budget(&self) -> u64 {
        u64::from(self.budget_mib) << 20
    }
}

/// The medians and the peak memory of one client's passes in one mode.
struct Summary {
    cpu_ns: f64,
    records_per_s: f64,
    rss_mb: f64,
}

impl Summary {
    fn of(passes: &[Pass]) -> Self {
        let values = |field: fn(&Pass) -> f64| passes.iter().map(field);
        Self {
            cpu_ns: median(values(Pass::cpu_ns)),
            records_per_s: median(values(Pass::rate)),
            rss_mb: values(|pass| pass.max_rss as f64).fold(0.0, f64::max) / 1e6,
        }
    }
}

/// The results of one mode, in the order of [`Client::ALL`].
type Summaries = [Summary; Client::ALL.len()];

/// Returns whether all targets are met.
fn report(mode: &str, summaries: &Summaries, rss_limit_mb: f64) -> bool {
    println!("\n| `{mode}` | CPU ns per record | records/s | peak RSS, MB |\n|---|---|---|---|");
    for (client, summary) in Client::ALL.iter().zip(summaries) {
        let Summary {
            cpu_ns,
            records_per_s,
            rss_mb,
        } = summary;
        println!(
            "| {} | {cpu_ns:.0} | {records_per_s:.0} | {rss_mb:.1} |",
            client.name()
        );
    }
    let [ours, others @ ..] = summaries;
    let cpu = others
        .iter()
        .map(|other| ours.cpu_ns / other.cpu_ns)
        .fold(0.0, f64::max);
    let rate = others
        .iter()
        .map(|other| ours.records_per_s / other.records_per_s)
        .fold(f64::MAX, f64::min);
    let met = [cpu <= 0.5, rate >= 1.0, ours.rss_mb <= rss_limit_mb];
    let [cpu_verdict, rate_verdict, rss_verdict] = met.map(outcome_cell);
    println!(
        "| target | {cpu:.2} of the best, at most 0.5: {cpu_verdict} | {rate:.2} of the best, at least 1: {rate_verdict} | at most {rss_limit_mb:.1}: {rss_verdict} |"
    );
    !met.contains(&false)
}

/// Compares our poll loop's default mode and our processor with the fastest other client in its default mode. Returns whether the
/// targets are met.
fn report_defaults(
    [record_limit, batch_optimized]: &[Summaries; MODES.len()],
    processors: [(u16, f64); CONCURRENCIES.len()],
) -> bool {
    let ([ours, ..], [_, others @ ..]) = (record_limit, batch_optimized);
    let best = others
        .iter()
        .map(|other| other.records_per_s)
        .fold(0.0, f64::max);
    println!("\n| records/s | ours | best other client | target |\n|---|---|---|---|");
    let polling = ("poll loop".to_owned(), ours.records_per_s);
    let processors = processors
        .map(|(concurrency, rate)| (format!("processor, concurrency {concurrency}"), rate));
    let mut all_met = true;
    for (name, ours) in std::iter::once(polling).chain(processors) {
        let (rate, is_met) = (ours / best, ours >= best);
        let outcome = outcome_cell(is_met);
        println!(
            "| {name} | {ours:.0} | {best:.0} | {rate:.2} of the best, at least 1: {outcome} |"
        );
        all_met &= is_met;
    }
    all_met
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let records = arguments.records;
    ensure!(
        arguments.binary.is_file(),
        "{} does not exist; run `cargo build -p consumer-app --profile dist`, or pass --binary",
        arguments.binary.display()
    );
    let kafka = Cluster::builder()
        .short_share_timeouts()
        .jvm_option(FULL_JIT)
        .jvm_option("-Xmx1g")
        .start()?;
    kafka.create_topic(TOPIC, 4, 1, &[])?;
    let produced = kafka.produce(ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: records,
            size: 10,
        }],
        partitioning: Partitioning::RoundRobin,
        batch_size: arguments.batch_size,
        linger_ms: 50,
        ..ProduceSpec::new(TOPIC, records)
    })?;
    let mut clients = Clients::start(&kafka, &arguments)?;
    let idle = clients.read(Client::Ours, MODES[0], 1)?.max_rss;
    println!("Our RSS after one record: {:.1} MB", idle as f64 / 1e6);
    let rss_limit_mb = 1.1 * (idle + arguments.budget()) as f64 / 1e6;

    let mut read = |client: Client, mode| {
        let (name, pass) = (client.name(), clients.read(client, mode, records)?);
        eprintln!(
            "{mode}, {name}: {:.3} s, {:.3} s of CPU",
            pass.wall_s, pass.cpu_s
        );
        pass.verify(records, produced.all.checksum())
            .context(name)?;
        anyhow::Ok(pass)
    };
    for mode in (0..arguments.warmup).flat_map(|_| MODES) {
        read(Client::Java, mode)?;
    }
    let mut is_met = true;
    let mut measure = |mode| -> Result<Summaries> {
        let mut passes = Client::ALL.map(|_| Vec::new());
        for _ in 0..arguments.rounds {
            for (client, passes) in Client::ALL.into_iter().zip(&mut passes) {
                passes.push(read(client, mode)?);
            }
        }
        let summaries = passes.map(|passes| Summary::of(&passes));
        is_met &= report(mode, &summaries, rss_limit_mb);
        Ok(summaries)
    };
    let summaries = [measure(MODES[0])?, measure(MODES[1])?];
    let mut processors = CONCURRENCIES.map(|concurrency| (concurrency, 0.0));
    for (concurrency, rate) in &mut processors {
        let passes = (0..arguments.rounds).map(|_| Ok(clients.process(*concurrency)?.rate()));
        *rate = median(passes.collect::<Result<Vec<_>>>()?);
    }
    is_met &= report_defaults(&summaries, processors);
    Ok(is_met)
}
