//! Compares this client's share processor with franz-go's share consumer on three brokers: how long
//! a record waits at the log end, and how many bytes a member downloads for a backlog.

use std::collections::BTreeMap;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use consumer_app::producer::{Output, Producer};
use integration_tests::kafka::{Cluster, Key, Partitioning, ProduceSpec};
use integration_tests::lab::{outcome_cell, percentile};
use tokio::runtime::Runtime;

use crate::pass::Pass;
use crate::peers::comparison::{Comparison, Line};
use crate::peers::figures::{median, rounded};
use crate::peers::peer::{self, FRANZ, OURS, Peer};
use crate::peers::programs::Programs;
use crate::peers::setup::Setup;
use crate::peers::{Arguments, broker, output, run};

const PARTITIONS: i32 = 6;
const BACKLOG: &str = "backlog";
const BACKLOG_RECORDS: u64 = 30_000;
/// The measured records at the log end.
const SENDS: usize = 200;
const JOIN_LIMIT: Duration = Duration::from_secs(60);

/// This client's median latency may exceed franz-go's by this many ms.
const LATENCY_MARGIN: f64 = 5.0;
/// The most bytes that it may download with `batch_optimized`, per byte of the log.
const MOST_BYTES: f64 = 1.5;

/// A column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Member {
    Processor,
    WholeBatches,
    Franz,
}

impl Member {
    const ALL: [Self; 3] = [Self::Processor, Self::WholeBatches, Self::Franz];

    const fn label(self) -> &'static str {
        match self {
            Self::Processor => "this client's processor",
            Self::WholeBatches => "the same with `batch_optimized`",
            Self::Franz => "franz-go",
        }
    }

    fn peer(self) -> Result<&'static Peer> {
        let name = match self {
            Self::Processor | Self::WholeBatches => OURS,
            Self::Franz => FRANZ,
        };
        peer::named(name).context(name)
    }
}

/// A row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Median,
    Tail,
    Bytes,
}

impl Measure {
    const ALL: [Self; 3] = [Self::Median, Self::Tail, Self::Bytes];

    const fn label(self) -> &'static str {
        match self {
            Self::Median => "median latency, ms",
            Self::Tail => "p99 latency, ms",
            Self::Bytes => "bytes downloaded per byte of the log",
        }
    }
}

/// The figure of each round.
#[derive(Default)]
struct Report(BTreeMap<(Measure, Member), Vec<f64>>);

impl Report {
    fn add(&mut self, measure: Measure, member: Member, figure: f64) {
        self.0.entry((measure, member)).or_default().push(figure);
    }

    fn figure(&self, measure: Measure, member: Member) -> f64 {
        median(
            self.0
                .get(&(measure, member))
                .into_iter()
                .flatten()
                .copied(),
        )
    }

    /// This client's bound, and whether it holds.
    fn target(&self, measure: Measure) -> Option<(f64, bool)> {
        let (member, most) = match measure {
            Measure::Median => {
                let franz = self.figure(measure, Member::Franz);
                (Member::Processor, franz + LATENCY_MARGIN)
            }
            Measure::Bytes => (Member::WholeBatches, MOST_BYTES),
            Measure::Tail => return None,
        };
        Some((most, self.figure(measure, member) <= most))
    }

    fn meets_targets(&self) -> bool {
        let mut targets = Measure::ALL.into_iter().filter_map(|it| self.target(it));
        targets.all(|(_, is_met)| is_met)
    }

    fn table(&self) -> String {
        self.comparison().whole()
    }

    fn comparison(&self) -> Comparison {
        Comparison {
            headings: vec!["figure"],
            clients: Member::ALL.map(|member| member.label().to_owned()).into(),
            lines: Measure::ALL.map(|measure| self.line(measure)).into(),
        }
    }

    fn line(&self, measure: Measure) -> Line {
        let figures = Member::ALL.map(|member| rounded(self.figure(measure, member)));
        let describe = |(bound, is_met)| format!("{}: {}", rounded(bound), outcome_cell(is_met));
        Line {
            labels: vec![measure.label().to_owned()],
            figures: figures.into(),
            target: self.target(measure).map(describe),
        }
    }
}

/// Prints the table, and publishes it after a complete run. Returns whether the targets were met,
/// which a short run does not require.
pub(crate) fn compare(arguments: &Arguments) -> Result<bool> {
    let peers = [Member::Processor.peer()?, Member::Franz.peer()?];
    let bench = Bench::start(Programs::build(&peers)?)?;
    let (mut report, mut clients) = (Report::default(), BTreeMap::new());
    // Round 0 warms up the brokers.
    for round in 0..=arguments.rounds() {
        for member in Member::ALL {
            let name = format!("{member:?}-{round}");
            let bytes = (bench.download(member, &name)).with_context(|| name.clone())?;
            let mut pass = (bench.follow(member, &format!("{name}-end"))).context(name.clone())?;
            pass.latencies_s.sort_by(f64::total_cmp);
            let [median, tail] = [0.5, 0.99].map(|it| percentile(&pass.latencies_s, it) * 1e3);
            eprintln!("{name}: {median:.1} ms, p99 {tail:.1} ms; {bytes:.2} times the log");
            if round > 0 {
                report.add(Measure::Median, member, median);
                report.add(Measure::Tail, member, tail);
                report.add(Measure::Bytes, member, bytes);
            }
            clients.insert(member.peer()?.program, pass.client);
        }
    }
    let footer = Setup::now(arguments.short)?.footer(clients.values().map(String::as_str));
    print!("{}{footer}", report.table());
    if arguments.is_whole() {
        let comparison = report.comparison();
        output::publish_block(" --share", &(comparison.figures() + &footer))?;
        output::publish_targets(" --share", &comparison.targets())?;
    }
    Ok(arguments.short || report.meets_targets())
}

struct Bench {
    kafka: Cluster,
    programs: Programs,
    runtime: Runtime,
    producer: Producer,
    /// The checksum of the backlog.
    checksum: u64,
}

impl Bench {
    fn start(programs: Programs) -> Result<Self> {
        let kafka = broker::start_three()?;
        kafka.create_topic(BACKLOG, PARTITIONS, 1, &[])?;
        let backlog = ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: BACKLOG_RECORDS,
                size: 10,
            }],
            partitioning: Partitioning::RoundRobin,
            linger_ms: 500,
            ..ProduceSpec::new(BACKLOG, BACKLOG_RECORDS)
        };
        let checksum = (kafka.produce(backlog.surviving_new_leaders())?.all).checksum();
        let (runtime, servers) = (Runtime::new()?, kafka.bootstrap_servers());
        let producer = runtime.block_on(Producer::builder().bootstrap_servers(servers).build())?;
        Ok(Self {
            kafka,
            programs,
            runtime,
            producer,
            checksum,
        })
    }

    /// The command with which `member` accepts `records` records in a new group.
    fn command(&self, member: Member, topic: &str, group: &str, records: u64) -> Result<Command> {
        let earliest = [("share.auto.offset.reset", Some("earliest"))];
        self.kafka.alter_group_configs(group, &earliest)?;
        let mut command = self.programs.launcher(member.peer()?, 1)?;
        command.args(["--bootstrap-server", &self.kafka.address(1)?.to_string()]);
        command.args(["--topic", topic, "--share-group", group]);
        command.args(["--partitions", &PARTITIONS.to_string()]);
        command.args(["--records", &records.to_string()]);
        if member == Member::WholeBatches {
            command.args(["--set", "share.acquire.mode=batch_optimized"]);
        }
        Ok(command)
    }

    /// Returns the bytes that the brokers send for the backlog, per byte of its log.
    fn download(&self, member: Member, group: &str) -> Result<f64> {
        let command = self.command(member, BACKLOG, group, BACKLOG_RECORDS)?;
        let folder = self.kafka.log(1)?.with_file_name(group);
        let sent =
            format!("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec,topic={BACKLOG}");
        let before = self.sum(&sent, "Count")?;
        let pass = run::collect(run::spawn(&command, &folder)?, &folder, 1)?.remove(0);
        pass.verify(BACKLOG_RECORDS, self.checksum)?;
        let log = format!("kafka.log:type=Log,name=Size,topic={BACKLOG},partition=*");
        let ratio = (self.sum(&sent, "Count")? - before) / self.sum(&log, "Value")?;
        ensure!(ratio >= 1.0, "the brokers have counted less than the log");
        Ok(ratio)
    }

    fn sum(&self, metric: &str, attribute: &str) -> Result<f64> {
        let of_node = |node| Ok(self.kafka.metric_sum(node, metric, attribute)?);
        (1..=3).map(of_node).sum()
    }

    /// Returns a pass with the latencies of single records, which are sent to random partitions at
    /// random times.
    fn follow(&self, member: Member, name: &str) -> Result<Pass> {
        self.kafka.create_topic(name, PARTITIONS, 1, &[])?;
        let first = usize::try_from(PARTITIONS)?;
        let mut command = self.command(member, name, name, (first + SENDS) as u64)?;
        let folder = self.kafka.log(1)?.with_file_name(name);
        let process = run::spawn(command.arg("--stamped"), &folder)?;
        (0..PARTITIONS).try_for_each(|partition| self.send(name, partition))?;
        self.await_acceptance(name)?;
        for _ in 0..SENDS {
            thread::sleep(Duration::from_millis(fastrand::u64(5..35)));
            self.send(name, fastrand::i32(0..PARTITIONS))?;
        }
        let mut pass = run::collect(process, &folder, 1)?.remove(0);
        ensure!(
            pass.latencies_s.len() == first + SENDS,
            "a record is missing"
        );
        pass.latencies_s.drain(..first);
        Ok(pass)
    }

    fn send(&self, topic: &str, partition: i32) -> Result<()> {
        let now = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros())?;
        let output = Output::to(topic).partition(partition);
        let sent = self.producer.send(output.value_copied(now.to_be_bytes()));
        self.runtime.block_on(sent)?;
        Ok(())
    }

    /// Waits until the group has accepted the records of every partition, which shows that its
    /// member is at each log end.
    fn await_acceptance(&self, group: &str) -> Result<()> {
        let (began, partitions) = (Instant::now(), usize::try_from(PARTITIONS)?);
        loop {
            // The request fails until the member has created the group.
            let lag = self.kafka.share_lag(group);
            let is_accepted = |lag: &BTreeMap<String, Option<i64>>| {
                lag.len() == partitions && lag.values().all(|lag| *lag == Some(0))
            };
            if lag.as_ref().is_ok_and(is_accepted) {
                return Ok(());
            }
            ensure!(began.elapsed() < JOIN_LIMIT, "the lag stays at {lag:?}");
            thread::sleep(Duration::from_millis(200));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_can_be_met_and_missed() {
        for (latency, bytes, is_met) in [(10.9, 1.4, true), (11.1, 1.4, false), (10.9, 1.6, false)]
        {
            let mut report = Report::default();
            report.add(Measure::Median, Member::Franz, 6.0);
            report.add(Measure::Median, Member::Processor, latency);
            report.add(Measure::Bytes, Member::Processor, 100.0);
            report.add(Measure::Bytes, Member::WholeBatches, bytes);
            assert_eq!(report.meets_targets(), is_met);
            assert_eq!(report.table().contains("missed"), !is_met);
        }
    }
}
