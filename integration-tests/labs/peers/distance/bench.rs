//! Runs one client in one row, and verifies what it read, wrote and committed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, hint, thread};

use anyhow::{Context, Result, ensure};
use integration_tests::kafka::{Cluster, Key, ProduceSpec, Value};
use integration_tests::{Line, Tally};

use super::entrant::Entrant;
use super::report::Run;
use super::row::{KEY_BYTES, Link, Row, Workload};
use super::{rate, storage};
use crate::pass::Pass;
use crate::peers::programs::Programs;
use crate::peers::run;
use crate::peers::{broker, writes};

/// The interval at which the size of a written log is sampled.
const SAMPLING: Duration = Duration::from_millis(20);
/// The time limit of a run, with its start and its last flush.
const LIMIT: Duration = Duration::from_secs(60);
const DISTINCT_KEYS: u64 = 10_007;

pub(super) struct Bench {
    kafka: Cluster,
    lines: BTreeMap<Link, Line>,
    programs: Programs,
    /// The file with the producers' records.
    input: PathBuf,
    /// The divisor of each workload's duration and records.
    shortening: u64,
    runs: usize,
}

impl Bench {
    /// Starts the broker behind each link, and fills the topics that `rows` read.
    pub(super) fn start(programs: Programs, rows: &[Row], short: bool) -> Result<Self> {
        keep_freed_memory();
        let mut lines = BTreeMap::new();
        for link in Link::ALL {
            lines.insert(link, Line::with_delay(link.round_trip() / 2)?);
        }
        let (kafka, listeners) = broker::start_behind(&Vec::from_iter(lines.values()))?;
        for ((link, line), listener) in lines.iter().zip(listeners) {
            if let Some(delay) = link.storage_delay() {
                line.connect_to(storage::before(listener, delay)?);
            }
        }
        let bench = Self {
            input: kafka.log(1)?.with_file_name("input"),
            kafka,
            lines,
            programs,
            shortening: if short { 2 } else { 1 },
            runs: 0,
        };
        for workload in workloads(rows) {
            bench.fill(workload)?;
        }
        Ok(bench)
    }

    fn fill(&self, workload: Workload) -> Result<()> {
        let (kafka, topic, size) = (&self.kafka, workload.name(), workload.value_bytes());
        let Some(partitioning) = workload.filling() else {
            return Ok(fs::write(&self.input, writes::input(kafka, topic, size)?)?);
        };
        let records = workload.records() / self.shortening;
        kafka.create_topic(topic, workload.partitions(), 1, &[])?;
        kafka.produce(ProduceSpec {
            keys: vec![Key::Numbered {
                distinct: DISTINCT_KEYS,
                size: KEY_BYTES,
            }],
            // Nothing is compressed, so the cheapest value will do.
            values: vec![Value::Bytes(vec![b'v'; size as usize])],
            partitioning,
            batch_size: 65_536,
            linger_ms: 500,
            ..ProduceSpec::new(topic, records)
        })?;
        eprintln!("{topic}: {records} records");
        Ok(())
    }

    /// Runs each workload once, or the first client would meet a broker whose code for it is not
    /// compiled yet.
    pub(super) fn warm_up(&mut self, entrant: Entrant, rows: &[Row]) -> Result<()> {
        for workload in workloads(rows).into_iter().filter(|it| entrant.runs(*it)) {
            let row = Row::new(workload, Link::Zone);
            self.run(entrant, row)
                .with_context(|| format!("warm up with {row}"))?;
        }
        Ok(())
    }

    pub(super) fn run(&mut self, entrant: Entrant, row: Row) -> Result<Run> {
        self.runs += 1;
        let name = format!("{row}-{}", self.runs);
        let command = self.command(entrant, row, &name)?;
        let (pass, rate) = match row.workload {
            Workload::Read(_) => self.read(&command, &name)?,
            _ => self.write(&command, &name, row.workload)?,
        };
        if row.workload != Workload::Produce {
            verify_reading(&pass, row.workload)?;
        }
        if matches!(row.workload, Workload::Pipeline | Workload::ExactlyOnce) {
            self.verify_commits(&pass, &name)?;
        }
        Ok(Run {
            row,
            column: entrant.column(),
            client: pass.client,
            records_per_s: rate.context("all its records arrived at once")?,
            max_rss: pass.max_rss,
        })
    }

    fn command(&self, entrant: Entrant, row: Row, output: &str) -> Result<Command> {
        let (workload, address) = (row.workload, self.lines[&row.link].address());
        let shortened = |amount: u64| (amount / self.shortening).to_string();
        let mut command = self.programs.launcher(entrant.peer, 1)?;
        command.args(["--bootstrap-server", &address.to_string()]);
        command.args(["--timed", workload.task()]);
        command.args(["--topic", workload.name(), "--output", output]);
        command.args(["--partitions", &workload.partitions().to_string()]);
        command.args(["--records", &shortened(workload.records())]);
        command.args(["--seconds", &shortened(workload.seconds())]);
        command.args(["--size", &workload.value_bytes().to_string()]);
        command.args(["--work-ns", &workload.work().as_nanos().to_string()]);
        command.arg("--input").arg(&self.input);
        command.args(entrant.arguments(workload));
        Ok(command)
    }

    /// Returns the pass, and the records per second that reached the application.
    fn read(&self, command: &Command, name: &str) -> Result<(Pass, Option<f64>)> {
        let pass = self.watch(command, name, |_| Ok(()))?;
        let rate = rate::steady(&pass.progress.samples);
        Ok((pass, rate))
    }

    /// Returns the pass, and the records per second that reached the log. The peer's own count
    /// would include its buffer.
    fn write(
        &self,
        command: &Command,
        topic: &str,
        workload: Workload,
    ) -> Result<(Pass, Option<f64>)> {
        let (kafka, partitions) = (&self.kafka, workload.partitions());
        kafka.create_topic(topic, partitions, 1, &[])?;
        let (mut samples, mut size) = (Vec::new(), 0);
        let pass = self.watch(command, topic, |elapsed| {
            let now = broker::log_bytes(kafka, topic, partitions)?;
            if now > size {
                size = now;
                samples.push((elapsed.as_secs_f64(), size));
            }
            Ok(())
        })?;
        let (found, sent) = (broker::log_records(kafka, topic)?, pass.records);
        // Each transaction adds a marker to each partition.
        let markers = u64::from(workload == Workload::ExactlyOnce) * sent / 100;
        ensure!(
            (sent..=sent + markers).contains(&found),
            "the log has {found} records of {sent}"
        );
        ensure!(size > pass.bytes, "the log is smaller than its records");
        kafka.delete_topic(topic)?;
        let rate = rate::steady(&samples).map(|bytes| bytes * sent as f64 / size as f64);
        Ok((pass, rate))
    }

    /// Runs a peer, and calls `sample` with the elapsed time until after its end.
    fn watch(
        &self,
        command: &Command,
        name: &str,
        mut sample: impl FnMut(Duration) -> Result<()>,
    ) -> Result<Pass> {
        let folder = self.kafka.log(1)?.with_file_name(name);
        let (mut process, began) = (run::spawn(command, &folder)?, Instant::now());
        while process.ended()?.is_none() {
            ensure!(began.elapsed() < LIMIT, "it did not end within {LIMIT:?}");
            sample(began.elapsed())?;
            thread::sleep(SAMPLING);
        }
        sample(began.elapsed())?;
        Ok(run::collect(process, &folder, 1)?.remove(0))
    }

    fn verify_commits(&self, pass: &Pass, group: &str) -> Result<()> {
        let commits = self.kafka.committed(group)?;
        let committed: i64 = commits.iter().map(|commit| commit.offset).sum();
        ensure!(
            u64::try_from(committed)? == pass.records,
            "it committed {committed} records of {}",
            pass.records
        );
        Ok(())
    }
}

/// glibc would return the proxy's buffers to the kernel after each large response, and fault them
/// in again for the next. Once a block of up to 32 MiB is freed, it keeps twice that size
/// (`M_MMAP_THRESHOLD` in mallopt(3)).
fn keep_freed_memory() {
    drop(hint::black_box(Vec::<u8>::with_capacity(31 << 20)));
}

fn workloads(rows: &[Row]) -> BTreeSet<Workload> {
    rows.iter().map(|row| row.workload).collect()
}

/// Checks that a pass read the first records of each partition, without a gap or a repeat.
fn verify_reading(pass: &Pass, workload: Workload) -> Result<()> {
    let [key, value] = [KEY_BYTES, workload.value_bytes()].map(|bytes| Some(bytes as usize));
    let mut expected = Tally::default();
    for offset in pass.progress.counts.iter().flat_map(|&count| 0..count) {
        expected.add(offset, key, value);
    }
    pass.verify(expected.records, expected.checksum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::sample;

    #[test]
    fn a_gap_or_a_repeat_fails_the_run() {
        for (offsets, is_valid) in [
            ([0, 1, 2, 0], true),
            ([0, 1, 3, 0], false),
            ([0, 1, 1, 0], false),
        ] {
            let mut read = Tally::default();
            for offset in offsets {
                read.add(offset, Some(10), Some(100));
            }
            let mut pass = sample::run(1, "", "", 1.0, 1.0).passes.remove(0);
            (pass.records, pass.checksum) = (read.records, read.checksum().to_string());
            pass.progress.counts = vec![3, 0, 1];
            assert_eq!(verify_reading(&pass, Workload::Pipeline).is_ok(), is_valid);
        }
    }
}
