//! Runs a member in a child process, and parses its output. A member is the program `member` or a
//! Java client.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::Program;
use crate::kafka::{Cluster, Jars};

/// A limit that only a fault exceeds.
const LIMIT: Duration = Duration::from_secs(60);

/// The client implementation of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// The program `member`.
    Ours,
    /// Kafka's console consumer. It flushes each record to the file before its next poll, and
    /// commits within a poll. Under KIP-848, however, its background thread may commit records that
    /// a poll has yet to return, so the tests with continuous production never kill it.
    Java,
}

/// A member's process. Dropping it kills the process.
#[derive(Debug)]
pub struct Member {
    program: Program,
    client: Client,
    faults: Vec<String>,
    frozen_until: Option<Instant>,
    was_frozen: bool,
}

/// The exit status of a program that SIGTERM ended.
const TERMINATED: i32 = 128 + 15;
/// The exit status of Kafka's console consumer after its poll has thrown an exception.
const POLL_THREW: i32 = 0;

impl Member {
    /// The command of the program `member`, whose further arguments are `KEY=VALUE` settings. Cargo
    /// builds it with the suites, in a folder above theirs.
    pub fn command(servers: &str, topic: &str, group: &str) -> Result<Command> {
        let suite = std::env::current_exe()?;
        let mut programs = suite.ancestors().map(|folder| folder.join("member"));
        let program = programs.find(|program| program.is_file());
        let mut command = Command::new(program.context("the program `member` is not built")?);
        command.args([servers, topic, group]);
        Ok(command)
    }

    /// Starts a member whose topic has the name of its group. Its output and its log go to two
    /// files in `folder`, which are named after it.
    pub fn start(
        kafka: &Cluster,
        group: &str,
        client: Client,
        settings: &[(&str, &str)],
        folder: &Path,
        name: &str,
    ) -> Result<Self> {
        let properties = settings.iter().map(|(key, value)| format!("{key}={value}"));
        let command = match client {
            Client::Ours => {
                let mut command = Self::command(kafka.bootstrap_servers(), group, group)?;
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
    pub fn spawn(command: &Command, client: Client, folder: &Path, name: &str) -> Result<Self> {
        Ok(Self {
            program: Program::start_in(folder, command, name)?,
            client,
            faults: Vec::new(),
            frozen_until: None,
            was_frozen: false,
        })
    }

    /// The member's implementation.
    pub fn client(&self) -> Client {
        self.client
    }

    /// Returns the faults that our member has printed.
    pub fn faults(&self) -> impl Iterator<Item = String> {
        let faults = self.faults.iter();
        faults.map(|fault| format!("{}: {fault}", self.name()))
    }

    /// Returns the partition and offset of each record printed since the last call.
    pub fn records(&mut self) -> Result<Vec<(i32, i64)>> {
        let lines = self.lines()?;
        let records = lines.iter().map(|line| record(line));
        records
            .collect::<Result<_>>()
            .with_context(|| self.name().to_owned())
    }

    /// The lines printed since the last call, except faults.
    pub fn lines(&mut self) -> Result<Vec<String>> {
        let mut lines = self.program.lines()?;
        let faults = lines.extract_if(.., |line| line.starts_with("fault "));
        self.faults
            .extend(faults.map(|line| line.replacen("fault ", "", 1)));
        Ok(lines)
    }

    /// Sends SIGTERM, and requires a successful exit within `limit`.
    pub fn stop(&mut self, limit: Duration) -> Result<()> {
        self.terminate()?;
        self.await_exit(limit, &[0])
    }

    /// Waits for the exit that [`terminate`](Program::terminate) requested, and checks its status.
    pub fn left(&mut self) -> Result<()> {
        self.program.await_exit(
            LIMIT,
            match self.client {
                // The signal terminates our member if it arrives before the handler is installed.
                Client::Ours => &[0, TERMINATED],
                Client::Java if self.was_frozen => &[TERMINATED, POLL_THREW],
                Client::Java => &[TERMINATED],
            },
        )
    }

    /// Whether a Java member has exited after it was frozen. Under KIP-848 its poll may then throw
    /// `UnknownMemberIdException` or `IllegalStateException` ("No current assignment for
    /// partition"), which ends the console consumer.
    pub fn has_exited_after_freeze(&mut self) -> Result<bool> {
        let may_exit = self.client == Client::Java && self.was_frozen;
        if !may_exit || self.check().is_ok() {
            return Ok(false);
        }
        self.await_exit(LIMIT, &[POLL_THREW])?;
        Ok(true)
    }

    /// Sends SIGSTOP. The member stays frozen until [`thaw`](Self::thaw) is called for a time at or
    /// after `until`.
    pub fn freeze(&mut self, until: Instant) -> Result<()> {
        self.signal("STOP")?;
        self.frozen_until = Some(until);
        self.was_frozen = true;
        Ok(())
    }

    /// Whether the member is frozen.
    pub fn is_frozen(&self) -> bool {
        self.frozen_until.is_some()
    }

    /// Sends SIGCONT if the freeze has expired by `now`.
    pub fn thaw(&mut self, now: Instant) -> Result<()> {
        if self.frozen_until.take_if(|until| *until <= now).is_some() {
            self.signal("CONT")?;
        }
        Ok(())
    }
}

impl Deref for Member {
    type Target = Program;

    fn deref(&self) -> &Program {
        &self.program
    }
}

impl DerefMut for Member {
    fn deref_mut(&mut self) -> &mut Program {
        &mut self.program
    }
}

fn record(line: &str) -> Result<(i32, i64)> {
    let fields = line
        .strip_prefix("Partition:")
        .and_then(|line| line.split_once("\tOffset:"));
    let (partition, offset) = fields.with_context(|| format!("no record: {line}"))?;
    Ok((partition.parse()?, offset.parse()?))
}
