//! Runs our consumer in a separate process and observes its output.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration_tests::{Client, Lines, Member};
use tempfile::TempDir;

/// A limit that only a hang exceeds.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
/// The interval at which the output is read, and so the resolution of its arrival times.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The program `member` with a manual assignment.
pub(crate) struct ReaderProcess {
    member: Member,
    seen: Arc<Mutex<Seen>>,
    _folder: TempDir,
}

/// The output of the process so far.
#[derive(Default)]
pub(crate) struct Seen {
    /// The next expected offset of each partition.
    pub(crate) next: BTreeMap<i32, i64>,
    /// The time at which each partition's latest records were printed.
    pub(crate) last: BTreeMap<i32, Instant>,
    /// Descriptions of offsets that were out of sequence, and lines that could not be parsed.
    pub(crate) wrong: Vec<String>,
    /// The errors that polls returned.
    pub(crate) errors: Vec<String>,
    /// The log lines, with their arrival times.
    pub(crate) log: Vec<(Instant, String)>,
}

impl Seen {
    /// Returns the sum of the next offsets of all partitions.
    pub(crate) fn records(&self) -> i64 {
        self.next.values().sum()
    }

    /// Returns the log lines that are warnings.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &str> {
        let lines = self.log.iter().map(|(_, line)| line.as_str());
        lines.filter(|line| line.contains(" WARN "))
    }

    fn take(&mut self, line: &str) -> Option<()> {
        if let Some(error) = line.strip_prefix("error ") {
            self.errors.push(error.to_owned());
            return Some(());
        }
        let mut fields = line.strip_prefix("records ")?.split(' ');
        let partition: i32 = fields.next()?.parse().ok()?;
        let first: i64 = fields.next()?.parse().ok()?;
        let last: i64 = fields.next()?.parse().ok()?;
        let next = self.next.entry(partition).or_default();
        if first != *next {
            self.wrong
                .push(format!("partition {partition}: {first} in place of {next}"));
        }
        *next = last + 1;
        self.last.insert(partition, Instant::now());
        Some(())
    }
}

impl ReaderProcess {
    /// Starts reading a topic. The process sleeps for `pause` after each poll.
    pub(crate) fn start(
        servers: &str,
        topic: &str,
        partitions: i32,
        pause: Duration,
        properties: &[&str],
    ) -> Result<Self> {
        let ours = Member::command(servers, topic, "none")?;
        let mut command = Command::new("env");
        command
            .arg("RUST_LOG=warn,consumer_app=debug,session_actor=debug")
            .arg(ours.get_program())
            .args(ours.get_args())
            .arg(format!("follow.partitions={partitions}"))
            .arg(format!("follow.pause.ms={}", pause.as_millis()))
            .args(properties);
        let folder = tempfile::tempdir()?;
        let mut output = Lines::follow(&folder.path().join("reader"))?;
        let mut log = Lines::follow(&folder.path().join("reader.log"))?;
        let seen = Arc::new(Mutex::new(Seen::default()));
        let watched = Arc::downgrade(&seen);
        // The thread records arrival times also while the test waits for a broker.
        thread::spawn(move || {
            while let Some(seen) = watched.upgrade() {
                let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                for line in output.by_ref().map_while(Result::ok) {
                    if seen.take(&line).is_none() {
                        seen.wrong.push(line);
                    }
                }
                let lines = log.by_ref().map_while(Result::ok);
                seen.log.extend(lines.map(|line| (Instant::now(), line)));
                drop(seen);
                thread::sleep(CHECK_INTERVAL);
            }
        });
        Ok(Self {
            member: Member::spawn(&command, Client::Ours, folder.path(), "reader")?,
            seen,
            _folder: folder,
        })
    }

    /// Returns the output so far.
    pub(crate) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the output satisfies a condition.
    pub(crate) fn wait(&mut self, what: &str, mut is_met: impl FnMut(&Seen) -> bool) -> Result<()> {
        let end = Instant::now() + WAIT_LIMIT;
        loop {
            if is_met(&self.seen()) {
                return Ok(());
            }
            self.member.check()?;
            let next = self.seen().next.clone();
            ensure!(
                Instant::now() < end,
                "{what}: not within {WAIT_LIMIT:?}; at {next:?}\n{}",
                self.end_of_log()
            );
            thread::sleep(CHECK_INTERVAL);
        }
    }

    /// Waits until the process has read up to `ends`, and checks that it read each offset once and
    /// in order.
    pub(crate) fn wait_for_ends(&mut self, ends: &BTreeMap<i32, i64>) -> Result<()> {
        self.wait(&format!("reading to {ends:?}"), |seen| {
            let at = |partition| seen.next.get(partition).copied().unwrap_or(0);
            ends.iter().all(|(partition, end)| at(partition) >= *end)
        })?;
        let seen = self.seen();
        ensure!(seen.wrong.is_empty(), "{:?}", seen.wrong);
        ensure!(seen.next == *ends, "{:?} in place of {ends:?}", seen.next);
        Ok(())
    }

    /// Returns the CPU time of the process, in user and kernel mode.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        self.member.cpu_time()
    }

    fn end_of_log(&self) -> String {
        let seen = self.seen();
        let lines = seen.log.iter().rev().take(30).rev();
        lines.map(|(_, line)| format!("{line}\n")).collect()
    }
}
