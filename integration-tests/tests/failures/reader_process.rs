//! Runs our consumer in a separate process and observes its output.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use integration_tests::lab::cpu_time_of;

/// A limit that only a hang exceeds.
const WAIT_LIMIT: Duration = Duration::from_secs(90);

/// A running `follow` program. It ends when this value is dropped, or when the test process exits and thereby closes
/// its stdin.
pub(crate) struct ReaderProcess {
    process: Child,
    seen: Arc<Mutex<Seen>>,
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
        let mut process = Command::new(env!("CARGO_BIN_EXE_follow"))
            .args([servers, topic])
            .args([partitions.to_string(), pause.as_millis().to_string()])
            .args(properties)
            .env("RUST_LOG", "warn,consumer_app=debug,session_actor=debug")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("start follow")?;
        let seen = Arc::new(Mutex::new(Seen::default()));
        let (out, err) = (process.stdout.take(), process.stderr.take());
        each_line(out.context("stdout")?, &seen, |seen, line| {
            if seen.take(&line).is_none() {
                seen.wrong.push(line);
            }
        });
        each_line(err.context("stderr")?, &seen, |seen, line| {
            seen.log.push((Instant::now(), line));
        });
        Ok(Self { process, seen })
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
            if let Some(status) = self.process.try_wait()? {
                bail!("follow ended ({status}):\n{}", self.end_of_log());
            }
            ensure!(
                Instant::now() < end,
                "{what}: not within {WAIT_LIMIT:?}; at {:?}\n{}",
                self.seen().next,
                self.end_of_log()
            );
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Waits until the process has read up to `ends`, and checks that it read each offset once and in order.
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
        cpu_time_of(self.process.id())
    }

    fn end_of_log(&self) -> String {
        let seen = self.seen();
        let lines = seen.log.iter().rev().take(30).rev();
        lines.map(|(_, line)| format!("{line}\n")).collect()
    }
}

impl Drop for ReaderProcess {
    fn drop(&mut self) {
        // These calls may fail if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn each_line(
    from: impl Read + Send + 'static,
    seen: &Arc<Mutex<Seen>>,
    take: impl Fn(&mut Seen, String) + Send + 'static,
) {
    let seen = Arc::clone(seen);
    thread::spawn(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            take(
                &mut seen.lock().unwrap_or_else(PoisonError::into_inner),
                line,
            );
        }
    });
}
