//! Runs one peer process, and collects its output and the broker's counters.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration_tests::kafka::{Cluster, Process};
use nix::time::ClockId;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::pass::Pass;
use crate::peers::broker::Counters;
use crate::peers::peer::{Peer, Program};
use crate::peers::programs::{LIMIT, Programs};
use crate::peers::topic::{Filled, Workload};

/// The wait for the broker's counters, which lag slightly behind its work.
const SETTLE: Duration = Duration::from_millis(300);
/// The interval between records in the log-end workload.
const INTERVAL: Duration = Duration::from_millis(1);

/// The stored result of one peer process.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Run {
    pub(crate) round: usize,
    pub(crate) topic: String,
    pub(crate) peer: String,
    /// Bytes of the topic's log.
    pub(crate) log: f64,
    /// All passes, in order.
    pub(crate) passes: Vec<Pass>,
    /// The number of final passes that are measured; the earlier ones are warm-up.
    pub(crate) counted: usize,
    /// The fetch requests that the broker received, per pass.
    pub(crate) fetches: f64,
    /// The record bytes that the broker sent, per pass.
    pub(crate) bytes_out: f64,
    /// The broker's CPU time per pass, in seconds.
    pub(crate) broker_cpu_s: f64,
    /// The cores used by anything other than the passes and the broker, including the peer's
    /// startup.
    pub(crate) other_load: f64,
}

/// Runs a peer on a topic.
pub(crate) fn run(
    kafka: &Cluster,
    programs: &Programs,
    (peer, filled): (&Peer, &Filled),
    (round, short): (usize, bool),
) -> Result<Run> {
    let name = format!("{}-{}-{round}", peer.name, filled.topic.name);
    let job = Job {
        kafka,
        programs,
        peer,
        filled,
        folder: kafka.log(1)?.with_file_name(&name),
        name,
    };
    let Observed {
        passes,
        before,
        after,
        took,
    } = match filled.topic.workload {
        Workload::LogEnd | Workload::PacedLogEnd => job.follow()?,
        _ => job.read(peer.program.passes(short).all)?,
    };
    let count = passes.len() as f64;
    let own: f64 = passes.iter().map(|pass| pass.cpu_s).sum();
    let broker = after.broker_cpu - before.broker_cpu;
    Ok(Run {
        round,
        topic: filled.topic.name.to_owned(),
        peer: peer.name.to_owned(),
        log: filled.log,
        counted: peer.program.passes(short).counted,
        fetches: (after.fetches - before.fetches) / count,
        bytes_out: (after.bytes_out - before.bytes_out) / count,
        broker_cpu_s: broker / count,
        other_load: (after.machine_cpu - before.machine_cpu - own - broker).max(0.0) / took,
        passes,
    })
}

/// One peer and the topic that it is to read.
struct Job<'a> {
    kafka: &'a Cluster,
    programs: &'a Programs,
    peer: &'a Peer,
    filled: &'a Filled,
    /// The folder for the peer's output.
    folder: PathBuf,
    /// A unique name for the job's own topic or group.
    name: String,
}

/// The passes of a job, and the counters before and after them.
struct Observed {
    passes: Vec<Pass>,
    before: Counters,
    after: Counters,
    /// The elapsed time, in seconds.
    took: f64,
}

impl Job<'_> {
    /// The peer reads the filled topic `passes` times.
    fn read(&self, passes: usize) -> Result<Observed> {
        let Filled {
            topic,
            records,
            checksum,
            ..
        } = *self.filled;
        thread::sleep(SETTLE);
        let before = Counters::read(self.kafka, topic.name)?;
        let began = Instant::now();
        let process = self.start(topic.name, records, passes)?;
        let passes = self.finish(process, passes, records, checksum)?;
        let took = began.elapsed().as_secs_f64();
        thread::sleep(SETTLE);
        let after = Counters::read(self.kafka, topic.name)?;
        Ok(Observed {
            passes,
            before,
            after,
            took,
        })
    }

    /// The peer follows a new topic through a warm-up, the measured records, and a last one that
    /// ends its pass. Its CPU clock is read from here, to exclude startup and warm-up.
    fn follow(&self) -> Result<Observed> {
        let Filled { topic, records, .. } = *self.filled;
        let produce = |records, interval| {
            self.kafka
                .produce_paced(topic.spec(&self.name, records), interval)
        };
        // Java's CPU time includes its JIT compiler, which must finish during the warm-up. On a
        // slow machine, the compiler otherwise takes more time than the client.
        let warm_up = if self.peer.program == Program::Java {
            150 * records
        } else {
            3 * records
        };
        topic.create(self.kafka, &self.name)?;
        let process = self.start(&self.name, warm_up + records + 1, 1)?;
        let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(process.pid().try_into()?))?;
        let mut written = produce(warm_up, INTERVAL / 5)?.all;
        thread::sleep(SETTLE);
        let before = Counters::read(self.kafka, &self.name)?;
        let (began, used) = (Instant::now(), clock.now()?);
        let measured = produce(records, INTERVAL)?.all;
        let cpu_s = Duration::from(clock.now()? - used).as_secs_f64();
        let took = began.elapsed().as_secs_f64();
        let after = Counters::read(self.kafka, &self.name)?;
        written.merge(&measured);
        written.merge(&produce(1, INTERVAL)?.all);
        let whole = self.finish(process, 1, written.records, written.checksum())?;
        let bytes = measured.key_bytes + measured.value_bytes;
        let part = |pass| Pass {
            records,
            bytes,
            wall_s: took,
            cpu_s,
            ..pass
        };
        Ok(Observed {
            passes: whole.into_iter().map(part).collect(),
            before,
            after,
            took,
        })
    }

    fn start(&self, name: &str, records: u64, passes: usize) -> Result<Process> {
        let topic = &self.filled.topic;
        let mut command =
            self.programs
                .command(self.peer, self.kafka, topic, (name, records), passes)?;
        if topic.workload == Workload::Commits {
            command.args(["--group", &self.name]);
        }
        spawn(&command, &self.folder)
    }

    /// Waits for the peer, and checks that each of its `expected` passes read the right records.
    fn finish(
        &self,
        process: Process,
        expected: usize,
        records: u64,
        checksum: u64,
    ) -> Result<Vec<Pass>> {
        let passes = collect(process, &self.folder, expected)?;
        for pass in &passes {
            pass.verify(records, checksum)?;
        }
        Ok(passes)
    }
}

/// Starts a peer, with its output in `folder`.
pub(crate) fn spawn(command: &Command, folder: &Path) -> Result<Process> {
    fs::create_dir_all(folder)?;
    Ok(Process::spawn(
        command,
        &folder.join("out"),
        &folder.join("err"),
    )?)
}

/// Waits for a peer, and returns its passes.
pub(crate) fn collect(mut process: Process, folder: &Path, expected: usize) -> Result<Vec<Pass>> {
    let limit = Duration::from_secs(LIMIT) * u32::try_from(expected)?;
    let Some(status) = process.wait(limit)? else {
        bail!("it did not end within {} s", limit.as_secs());
    };
    let output = |name| fs::read_to_string(folder.join(name));
    ensure!(status.success(), "{status}: {}", output("err")?.trim());
    let passes: Vec<Pass> = output("out")?
        .lines()
        .map(|line| serde_json::from_str(line).with_context(|| line.to_owned()))
        .collect::<Result<_>>()?;
    ensure!(
        passes.len() == expected,
        "{} passes of {expected}",
        passes.len()
    );
    Ok(passes)
}

impl Run {
    fn counted(&self) -> &[Pass] {
        &self.passes[self.passes.len().saturating_sub(self.counted)..]
    }

    /// The median of a metric over the measured passes.
    fn median(&self, figure: impl Fn(&Pass) -> f64) -> f64 {
        crate::peers::figures::median(self.counted().iter().map(figure))
    }

    /// The process's CPU time per record, in nanoseconds.
    pub(crate) fn cpu_ns(&self) -> f64 {
        self.median(Pass::cpu_ns)
    }

    /// The same for the first pass, which includes connecting.
    pub(crate) fn first_cpu_ns(&self) -> f64 {
        self.passes.first().map_or(f64::NAN, Pass::cpu_ns)
    }

    /// Megabytes of keys and values per second.
    pub(crate) fn mb_per_s(&self) -> f64 {
        self.median(|pass| pass.bytes as f64 / 1e6 / pass.wall_s)
    }

    /// The number of records per pass.
    pub(crate) fn records(&self) -> f64 {
        self.median(|pass| pass.records as f64)
    }

    /// The peak resident memory, in megabytes.
    pub(crate) fn max_rss(&self) -> f64 {
        self.passes
            .iter()
            .map(|pass| pass.max_rss)
            .max()
            .unwrap_or(0) as f64
            / 1e6
    }

    /// The process's CPU time per fetch request, in microseconds.
    pub(crate) fn cpu_us_per_fetch(&self) -> f64 {
        self.median(|pass| pass.cpu_s * 1e6) / self.fetches
    }
}
