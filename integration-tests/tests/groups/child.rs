//! Runs group members in separate processes, and parses their output. A member is our program or Kafka's console
//! consumer.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use integration_tests::kafka::{Cluster, Jars, Process};

use super::member::LIMIT;

/// The client implementation of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    /// The program `member`.
    Ours,
    /// Kafka's console consumer. It flushes each record to the file before its next poll, and commits within a poll.
    /// Under KIP-848, however, its background thread may commit records that a poll has yet to return, so the tests
    /// with continuous production never kill it.
    Java,
}

/// A member process whose topic has the name of its group. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Child {
    name: String,
    client: Client,
    process: Process,
    lines: BufReader<File>,
    /// The start of a line that was incomplete at the last read.
    rest: Vec<u8>,
    faults: Vec<String>,
    frozen_until: Option<Instant>,
    was_frozen: bool,
    log: PathBuf,
}

/// Returns the exit status of a program that `signal` ended.
const fn by_signal(signal: i32) -> i32 {
    128 + signal
}

const KILLED: i32 = by_signal(9);
const TERMINATED: i32 = by_signal(15);
/// The exit status of Kafka's console consumer after its poll has thrown an exception.
const POLL_THREW: i32 = 0;

impl Child {
    /// Starts a member. Its output and its log go to two files in `folder`, which are named after it.
    pub(crate) fn start(
        kafka: &Cluster,
        group: &str,
        client: Client,
        settings: &[(&str, &str)],
        folder: &Path,
        name: String,
    ) -> Result<Self> {
        let properties = settings.iter().map(|(key, value)| format!("{key}={value}"));
        let command = match client {
            Client::Ours => {
                let mut command = Command::new(env!("CARGO_BIN_EXE_member"));
                command.args([kafka.bootstrap_servers(), group, group]);
                command.args(properties);
                command
            }
            Client::Java => {
                let mut command = Jars::fetch()?.java();
                command
                    .arg("-Dorg.slf4j.simpleLogger.showDateTime=true")
                    .arg("-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS")
                    .arg("org.apache.kafka.tools.consumer.ConsoleConsumer")
                    .args(["--bootstrap-server", kafka.bootstrap_servers()])
                    .args(["--topic", group, "--group", group])
                    .args(["--command-property", "auto.offset.reset=earliest"])
                    .args(["--formatter-property", "print.partition=true"])
                    .args(["--formatter-property", "print.offset=true"])
                    .args(["--formatter-property", "print.value=false"]);
                for property in properties {
                    command.args(["--command-property", &property]);
                }
                command
            }
        };
        Self::spawn(&command, client, folder, name)
    }

    /// Like [`start`](Self::start), for an arbitrary command.
    pub(crate) fn spawn(
        command: &Command,
        client: Client,
        folder: &Path,
        name: String,
    ) -> Result<Self> {
        let (out, log) = (folder.join(&name), folder.join(format!("{name}.log")));
        let process = Process::spawn(command, &out, &log)?;
        Ok(Self {
            name,
            client,
            process,
            lines: BufReader::new(File::open(out)?),
            rest: Vec::new(),
            faults: Vec::new(),
            frozen_until: None,
            was_frozen: false,
            log,
        })
    }

    pub(crate) fn client(&self) -> Client {
        self.client
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the faults that our member has printed.
    pub(crate) fn faults(&self) -> impl Iterator<Item = String> {
        let faults = self.faults.iter();
        faults.map(|fault| format!("{}: {fault}", self.name))
    }

    /// Returns the partition and offset of each record printed since the last call.
    pub(crate) fn records(&mut self) -> Result<Vec<(i32, i64)>> {
        let lines = self.lines()?;
        let records = lines.iter().map(|line| record(line));
        records
            .collect::<Result<_>>()
            .with_context(|| self.name.clone())
    }

    /// The lines printed since the last call, except faults.
    pub(crate) fn lines(&mut self) -> Result<Vec<String>> {
        let mut records = Vec::new();
        while self.lines.read_until(b'\n', &mut self.rest)? > 0 {
            if self.rest.pop_if(|last| *last == b'\n').is_none() {
                break;
            }
            let line = std::mem::take(&mut self.rest);
            let line = std::str::from_utf8(&line)?;
            match line.strip_prefix("fault ") {
                Some(fault) => self.faults.push(fault.to_owned()),
                None => records.push(line.to_owned()),
            }
        }
        Ok(records)
    }

    /// Sends SIGTERM, which makes the member commit, leave and exit. Does not wait.
    pub(crate) fn leave(&mut self) -> Result<()> {
        // The process may exit before the signal is confirmed, so only its exit status is checked, in `left`.
        self.process.signal("TERM")?;
        Ok(())
    }

    /// Waits for the exit that [`leave`](Self::leave) requested, and checks its status.
    pub(crate) fn left(&mut self) -> Result<()> {
        self.ended(match self.client {
            // The signal terminates our member if it arrives before the handler is installed.
            Client::Ours => &[0, TERMINATED],
            Client::Java if self.was_frozen => &[TERMINATED, POLL_THREW],
            Client::Java => &[TERMINATED],
        })
    }

    /// Whether a Java member has exited after it was frozen. Under KIP-848 its poll may then throw
    /// `UnknownMemberIdException` or `IllegalStateException` ("No current assignment for partition"), which ends the
    /// console consumer.
    pub(crate) fn has_exited_after_freeze(&mut self) -> Result<bool> {
        let may_exit = self.client == Client::Java && self.was_frozen;
        if !may_exit || self.process.ended()?.is_none() {
            return Ok(false);
        }
        self.ended(&[POLL_THREW])?;
        Ok(true)
    }

    /// Sends SIGKILL, and waits for the exit.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process.signal("KILL")?;
        self.ended(&[KILLED])
    }

    fn ended(&mut self, expected: &[i32]) -> Result<()> {
        let status = self.process.wait(LIMIT)?;
        match status.and_then(|status| status.code()) {
            Some(code) if expected.contains(&code) => Ok(()),
            code => bail!(
                "{} ended with {code:?} in place of {expected:?}; {}",
                self.name,
                self.log.display()
            ),
        }
    }

    /// Sends SIGSTOP. The member stays frozen until [`thaw`](Self::thaw) is called for a time at or after `until`.
    pub(crate) fn freeze(&mut self, until: Instant) -> Result<()> {
        self.signal("STOP")?;
        self.frozen_until = Some(until);
        self.was_frozen = true;
        Ok(())
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen_until.is_some()
    }

    /// Sends SIGCONT if the freeze has expired by `now`.
    pub(crate) fn thaw(&mut self, now: Instant) -> Result<()> {
        if self.frozen_until.take_if(|until| *until <= now).is_some() {
            self.signal("CONT")?;
        }
        Ok(())
    }

    fn signal(&mut self, signal: &str) -> Result<()> {
        ensure!(
            self.process.signal(signal)?,
            "{} has ended by itself; {}",
            self.name,
            self.log.display()
        );
        Ok(())
    }
}

fn record(line: &str) -> Result<(i32, i64)> {
    let fields = line
        .strip_prefix("Partition:")
        .and_then(|line| line.split_once("\tOffset:"));
    let (partition, offset) = fields.with_context(|| format!("no record: {line}"))?;
    Ok((partition.parse()?, offset.parse()?))
}
