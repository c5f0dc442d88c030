//! Starts the lab's producer and consumer processes and parses their output.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail};
use integration_tests::Program;
use integration_tests::kafka::Jars;

use super::{PARTITIONS, PERIOD, TOPIC};
use crate::Child;

/// The consumer under test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mode {
    Ours,
    JavaClassic,
    JavaAsync,
}

impl Mode {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::JavaClassic => "Java classic 4.4.0",
            Self::JavaAsync => "Java async 4.4.0",
        }
    }
}

/// A partition and an offset.
pub(crate) type RecordId = (i32, i64);

/// A producer or consumer process, and what it has printed.
pub(crate) struct Client {
    pub(crate) program: Program,
    /// When each record was acknowledged to a producer or delivered to a consumer, in ns since the
    /// Unix epoch.
    pub(crate) records: BTreeMap<RecordId, i128>,
    /// A producer's times from each send to its acknowledgement, in ns.
    pub(crate) round_trips: Vec<i128>,
    /// The number of fetch requests so far, which a consumer reports once per second.
    pub(crate) requests: Option<f64>,
}

impl Client {
    pub(crate) fn read(mode: &Mode, servers: &str) -> Result<Self> {
        let command = match mode {
            Mode::Ours => Child::Liveness(servers.to_owned()).command()?,
            Mode::JavaClassic => java_reader("classic", servers)?,
            Mode::JavaAsync => java_reader("consumer", servers)?,
        };
        Self::start(&command, mode.name())
    }

    /// Runs a producer until it has written `records` records. It may take `slack` longer than
    /// their periods.
    pub(crate) fn write(records: usize, servers: &str, slack: Duration) -> Result<Self> {
        let mut command = java("write", servers)?;
        command.arg(records.to_string());
        command.arg(PERIOD.as_millis().to_string());
        let mut writer = Self::start(&command, "writer")?;
        writer.program.close(PERIOD * records as u32 + slack)?;
        writer.refresh()?;
        Ok(writer)
    }

    fn start(command: &Command, name: &str) -> Result<Self> {
        Ok(Self {
            program: Program::start(command, name)?,
            records: BTreeMap::new(),
            round_trips: Vec::new(),
            requests: None,
        })
    }

    /// Reads the new lines.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        for line in self.program.lines()? {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["requests", count] => self.requests = Some(count.parse()?),
                ["round-trip", nanos] => self.round_trips.push(nanos.parse()?),
                ["record", partition, offset, time] => {
                    let id = (partition.parse()?, offset.parse()?);
                    self.records.insert(id, time.parse()?);
                }
                _ => bail!("{} printed {line:?}", self.program.name()),
            }
        }
        Ok(())
    }
}

fn java(task: &str, servers: &str) -> Result<Command> {
    let mut command = Jars::fetch()?.java();
    command.args(["LivenessLab", task, servers, TOPIC, &PARTITIONS.to_string()]);
    Ok(command)
}

fn java_reader(group_protocol: &str, servers: &str) -> Result<Command> {
    let mut command = java("read", servers)?;
    command.arg(group_protocol);
    Ok(command)
}
