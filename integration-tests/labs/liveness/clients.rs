//! Starts the lab's producer and consumer processes and parses their output.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
use integration_tests::Program;
use integration_tests::kafka::Jars;

use super::setting::Setting;

/// The consumer under test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mode {
    Ours,
    /// The reader of another build of this lab.
    Earlier(PathBuf),
    JavaClassic,
    JavaAsync,
}

impl Mode {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Earlier(_) => "ours (earlier build)",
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
    /// Two times for each record, in ns since the Unix epoch. A producer prints when the record was sent and acknowledged.
    /// A consumer prints when a poll returned it, and when its partition was last resumed, or 0.
    pub(crate) records: BTreeMap<RecordId, [i128; 2]>,
    /// The number of fetch requests so far, which a consumer reports once per second.
    pub(crate) requests: Option<f64>,
}

impl Client {
    pub(crate) fn read(mode: &Mode, setting: Setting, servers: &str) -> Result<Self> {
        let mut command = match mode {
            Mode::Ours => Command::new(std::env::current_exe()?),
            Mode::Earlier(program) => Command::new(program),
            Mode::JavaClassic | Mode::JavaAsync => java()?,
        };
        let pattern = setting.pattern().to_possible_value();
        let pattern = pattern.context("every poll pattern has a name")?;
        command.args(["read", setting.name(), &setting.partitions().to_string()]);
        command.arg(pattern.get_name());
        command.args(setting.properties(servers));
        command.args::<&[&str], _>(match mode {
            Mode::Ours | Mode::Earlier(_) => &[],
            Mode::JavaClassic => &["group.protocol=classic", "enable.metrics.push=false"],
            Mode::JavaAsync => &["group.protocol=consumer", "enable.metrics.push=false"],
        });
        Self::start(&command, mode.name())
    }

    /// Runs a producer until it has written `records` records. It may take `slack` longer than their periods.
    pub(crate) fn write(
        setting: Setting,
        records: usize,
        servers: &str,
        slack: Duration,
    ) -> Result<Self> {
        let mut command = java()?;
        let live: Vec<String> = setting.live().iter().map(i32::to_string).collect();
        command.args(["write", setting.name(), &live.join(",")]);
        command.arg(records.to_string());
        command.arg(setting.period().as_millis().to_string());
        let mut writer = Self::start(command.arg(servers), "writer")?;
        writer
            .program
            .close(setting.period() * records as u32 + slack)?;
        writer.refresh()?;
        Ok(writer)
    }

    fn start(command: &Command, name: &str) -> Result<Self> {
        Ok(Self {
            program: Program::start(command, name)?,
            records: BTreeMap::new(),
            requests: None,
        })
    }

    /// Reads the new lines.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        for line in self.program.lines()? {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["requests", count] => self.requests = Some(count.parse()?),
                ["record", partition, offset, first, second] => {
                    let times = [first.parse()?, second.parse()?];
                    self.records
                        .insert((partition.parse()?, offset.parse()?), times);
                }
                _ => bail!("{} printed {line:?}", self.program.name()),
            }
        }
        Ok(())
    }
}

fn java() -> Result<Command> {
    let mut command = Jars::fetch()?.java();
    command.arg("LivenessLab");
    Ok(command)
}
