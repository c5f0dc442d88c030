//! Compares the clients' producers. Each run writes a topic of its own, whose end offsets must then
//! match the records.

mod report;

use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use integration_tests::Line;
use integration_tests::kafka::{Cluster, Codec, Key, ProduceSpec, Value};
use integration_tests::lab::percentile;

use crate::pass::Pass;
use crate::peers::figures::median;
use crate::peers::peer::{Passes, Peer, Program};
use crate::peers::programs::Programs;
use crate::peers::run;
use crate::peers::setup::Setup;
use crate::peers::{Arguments, broker, output};

/// This client's target for its peak memory, in MB: the default `buffer.memory`, plus 30 MB.
pub(crate) const MOST_MEMORY: f64 = (64 << 20) as f64 / 1e6 + 30.0;

const ROUND_TRIP: Duration = Duration::from_millis(100);
const OUTAGE: Duration = Duration::from_secs(5);
/// Far more than lz4's window, and little beside a client's memory.
const INPUT_BYTES: u32 = 2_000_000;

/// What a workload does, which also determines its figures and their targets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Enqueue,
    Concurrent,
    Single,
    DistantSingle,
    Distant,
    /// The broker refuses connections for a time, once the first records are written.
    Outage,
    /// Three brokers have four partitions each, so a client can compress several batches at once.
    Cluster,
}

/// A figure that a pass yields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    /// In ns per record.
    Cpu,
    /// The median latency, in µs.
    Median,
    /// The 99th percentile of the latency, in µs.
    Tail,
    /// The median latency, in ms.
    DistantMedian,
    /// In MB/s.
    Rate,
    /// The peak resident memory, in MB.
    Memory,
}

impl Measure {
    fn of(self, pass: &Pass) -> f64 {
        let mut latencies = pass.latencies_s.clone();
        latencies.sort_by(f64::total_cmp);
        match self {
            Self::Cpu => pass.cpu_s * 1e9 / pass.records as f64,
            Self::Median => percentile(&latencies, 0.5) * 1e6,
            Self::Tail => percentile(&latencies, 0.99) * 1e6,
            Self::DistantMedian => percentile(&latencies, 0.5) * 1e3,
            Self::Rate => pass.bytes as f64 / 1e6 / pass.wall_s,
            Self::Memory => pass.max_rss as f64 / 1e6,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Workload {
    name: &'static str,
    kind: Kind,
    size: u32,
    codec: Codec,
    records: u64,
}

static WORKLOADS: [Workload; 10] = [
    Workload::new("100B-none", Kind::Enqueue, 100, Codec::None, 1_000_000),
    Workload::new("100B-lz4", Kind::Enqueue, 100, Codec::Lz4, 500_000),
    Workload::new("1KiB-none", Kind::Enqueue, 1024, Codec::None, 200_000),
    Workload::new("1KiB-lz4", Kind::Enqueue, 1024, Codec::Lz4, 100_000),
    Workload::new("concurrent", Kind::Concurrent, 100, Codec::None, 1_000_000),
    Workload::new("single", Kind::Single, 100, Codec::None, 3_000),
    Workload::new("single-distant", Kind::DistantSingle, 100, Codec::None, 20),
    Workload::new("distant", Kind::Distant, 10_000, Codec::None, 16_000),
    Workload::new("outage", Kind::Outage, 1024, Codec::None, 150_000),
    Workload::new("1KiB-zstd", Kind::Cluster, 1024, Codec::Zstd, 200_000),
];

pub(crate) fn workload(name: &str) -> Result<&'static Workload> {
    let found = WORKLOADS.iter().find(|workload| workload.name == name);
    found.ok_or_else(|| {
        crate::peers::unknown(
            "workload",
            name,
            WORKLOADS.iter().map(|workload| workload.name),
        )
    })
}

impl Workload {
    const fn new(name: &'static str, kind: Kind, size: u32, codec: Codec, records: u64) -> Self {
        Self {
            name,
            kind,
            size,
            codec,
            records,
        }
    }

    /// The value of the peers' `--codec`.
    fn codec_name(&self) -> String {
        format!("{:?}", self.codec).to_lowercase()
    }

    fn includes(&self, program: Program) -> bool {
        match (program, self.kind) {
            (Program::Ours, _) => true,
            // kacrab 0.4.0 writes many records twice to three brokers, which would fail the run.
            (Program::Kacrab, Kind::Cluster) => false,
            _ => self.kind.is_compared() && program.supports(self.codec),
        }
    }
}

/// The keys and values, from the generator that fills the consumers' topics.
pub(crate) fn input(kafka: &Cluster, topic: &str, size: u32) -> Result<Vec<u8>> {
    let records = u64::from(INPUT_BYTES / size);
    kafka.create_topic(topic, 1, 1, &[])?;
    kafka.produce(ProduceSpec {
        keys: vec![Key::Numbered {
            distinct: records,
            size: 10,
        }],
        values: vec![Value::Text(size)],
        ..ProduceSpec::new(topic, records)
    })?;
    let fields = kafka
        .java_records(topic)?
        .into_iter()
        .flat_map(|record| [record.key, record.value]);
    Ok(fields.flatten().flatten().collect())
}

impl Kind {
    /// The value of the peers' `--write`.
    const fn style(self) -> &'static str {
        match self {
            Self::Enqueue | Self::Distant | Self::Outage | Self::Cluster => "enqueue",
            Self::Single | Self::DistantSingle => "single",
            Self::Concurrent => "concurrent",
        }
    }

    /// The targets of the other kinds do not depend on other clients.
    const fn is_compared(self) -> bool {
        matches!(
            self,
            Self::Enqueue | Self::Single | Self::Distant | Self::Cluster
        )
    }

    const fn partitions(self) -> i32 {
        match self {
            Self::Cluster => 12,
            _ => 4,
        }
    }

    fn passes(self, program: Program, short: bool) -> Passes {
        match self {
            Self::Enqueue | Self::Concurrent | Self::Cluster => program.passes(short),
            // Latencies include the broker's own warm-up, so every client gets as many passes as
            // Java.
            Self::Single => Program::Java.passes(short),
            Self::Distant => Passes { all: 2, counted: 1 },
            Self::DistantSingle | Self::Outage => Passes { all: 1, counted: 1 },
        }
    }

    const fn measures(self) -> &'static [Measure] {
        match self {
            Self::Enqueue | Self::Concurrent => &[Measure::Cpu],
            Self::Single => &[Measure::Median, Measure::Tail],
            Self::DistantSingle => &[Measure::DistantMedian],
            Self::Distant => &[Measure::Rate, Measure::Memory],
            Self::Outage => &[Measure::Memory],
            Self::Cluster => &[Measure::Rate, Measure::Cpu, Measure::Memory],
        }
    }
}

struct Bench {
    kafka: Cluster,
    line: Line,
    programs: Programs,
    short: bool,
}

/// Prints the table, and publishes it after a complete run. Returns whether every target was met,
/// which a short run does not require.
pub(crate) fn compare(arguments: &Arguments, only: &[&Workload]) -> Result<bool> {
    let peers = Vec::from_iter(arguments.peers().into_iter().filter(|peer| peer.writes()));
    let (programs, line) = (Programs::build(&peers)?, Line::with_delay(ROUND_TRIP / 2)?);
    let is_cluster = |workload: &&Workload| workload.kind == Kind::Cluster;
    let on_three = only.iter().any(is_cluster);
    ensure!(
        !on_three || only.iter().all(is_cluster),
        "a workload for three brokers cannot run together with those for one"
    );
    let bench = Bench {
        kafka: match on_three {
            true => broker::start_three()?,
            false => broker::start_behind(&[&line])?.0,
        },
        line,
        programs,
        short: arguments.short,
    };
    let mut report = report::Report::default();
    for workload in WORKLOADS.iter().filter(|workload| {
        is_cluster(workload) == on_three
            && (only.is_empty() || only.iter().any(|chosen| chosen.name == workload.name))
    }) {
        let input = input(&bench.kafka, workload.name, workload.size)?;
        for round in 0..=arguments.rounds() {
            let entrants = peers.iter().filter(|peer| workload.includes(peer.program));
            // In round 0, one client warms up the broker.
            for peer in entrants.take(if round == 0 {
                workload.kind.is_compared().into()
            } else {
                peers.len()
            }) {
                let name = format!("{}-{}-{round}", workload.name, peer.name);
                let (client, figures) = bench
                    .run(peer, workload, &input, &name)
                    .with_context(|| name.clone())?;
                eprintln!("{name}: {figures:.1?}");
                if round > 0 {
                    report.add(workload, peer.program, client, &figures);
                }
            }
        }
    }
    let comparison = report.comparison();
    let footer = report.footer(&Setup::now(bench.short)?);
    print!("{}{footer}", comparison.whole());
    if arguments.is_whole() && (on_three || only.is_empty()) {
        let flag = if on_three {
            " --write 1KiB-zstd"
        } else {
            " --write"
        };
        output::publish_block(flag, &(comparison.figures() + &footer))?;
        output::publish_targets(flag, &comparison.targets())?;
    }
    Ok(bench.short || report.meets_targets())
}

impl Bench {
    /// Returns the client's version, and its figure for each of the workload's measures.
    fn run(
        &self,
        peer: &Peer,
        workload: &Workload,
        input: &[u8],
        topic: &str,
    ) -> Result<(String, Vec<f64>)> {
        let (kafka, kind) = (&self.kafka, workload.kind);
        let (folder, file) = (
            kafka.log(1)?.with_file_name(topic),
            kafka.log(1)?.with_file_name("input"),
        );
        let (passes, records) = (
            kind.passes(peer.program, self.short),
            workload.records / if self.short { 4 } else { 1 },
        );
        let address = match kind {
            Kind::Enqueue | Kind::Concurrent | Kind::Single | Kind::Cluster => kafka.address(1)?,
            Kind::DistantSingle | Kind::Distant | Kind::Outage => self.line.address(),
        };
        fs::write(&file, input)?;
        kafka.create_topic(topic, kind.partitions(), 1, &[])?;
        let mut command = self.programs.launcher(peer, passes.all)?;
        command.args(["--bootstrap-server", &address.to_string(), "--topic", topic]);
        command.args(["--partitions", &kind.partitions().to_string()]);
        command.args(["--records", &records.to_string()]);
        command.args(["--write", kind.style(), "--codec", &workload.codec_name()]);
        command
            .args(["--size", &workload.size.to_string(), "--input"])
            .arg(file);

        let written = || broker::log_records(kafka, topic);
        let mut process = run::spawn(&command, &folder)?;
        if kind == Kind::Outage {
            while written()? == 0 && process.ended()?.is_none() {
                thread::sleep(ROUND_TRIP / 10);
            }
            self.line.refuse();
            thread::sleep(OUTAGE);
            ensure!(
                self.short || written()? < records / 2,
                "the outage began too late to fill the memory"
            );
            self.line.mend();
        }
        let results = run::collect(process, &folder, passes.all)?;
        let (found, sent) = (written()?, records * passes.all as u64);
        ensure!(found == sent, "the log has {found} records of {sent}");
        kafka.delete_topic(topic)?;
        let counted = &results[passes.all - passes.counted..];
        let figure = |measure: &Measure| median(counted.iter().map(|pass| measure.of(pass)));
        Ok((
            counted[0].client.clone(),
            kind.measures().iter().map(figure).collect(),
        ))
    }
}
