//! Java clients, in processes of their own.

use std::time::Duration;

use anyhow::Result;
use integration_tests::Program;
use integration_tests::kafka::{Cluster, Jars};

use super::TOPIC;
use super::mode::{Client, Version};
use super::setting::{Habit, Load, PARTITIONS, PAUSE};

/// A process with Java clients. Dropping it kills it.
pub(crate) struct Clients {
    program: Program,
    records: u64,
}

impl Clients {
    /// Writes to all clusters at the same time.
    pub(crate) fn write(load: &Load, clusters: &[&Cluster]) -> Result<Self> {
        let mut command = Jars::fetch()?.java();
        command.args(["SessionLab", "write", TOPIC]);
        command.arg(PARTITIONS.to_string());
        command.arg(load.records.to_string());
        command.arg(load.record_bytes.to_string());
        command.arg(load.period.as_millis().to_string());
        command.args(clusters.iter().map(|kafka| kafka.bootstrap_servers()));
        let program = Program::start(&command, "writer")?;
        Ok(Self {
            program,
            records: 0,
        })
    }

    /// Starts `load.readers` consumers of one kind, which simulate the load's work after each poll.
    /// If `life` is set, each is closed after the first duration and replaced after the second.
    pub(crate) fn read(
        (client, version): (Client, Version),
        life: Option<(Duration, Duration)>,
        load: &Load,
        servers: &str,
    ) -> Result<Self> {
        let jars = match version {
            Version::V4_4_0 => Jars::fetch()?,
            Version::V3_9_1 => Jars::fetch_client_3_9()?,
        };
        let mut command = jars.java();
        command.args(["SessionLab", "read", TOPIC]);
        command.arg(PARTITIONS.to_string());
        command.arg(load.readers.to_string());
        let (life_span, rest) = life.unwrap_or_default();
        command.arg(life_span.as_millis().to_string());
        command.arg(rest.as_millis().to_string());
        command.arg(match load.habit {
            Habit::Assigned => "assigned".to_owned(),
            Habit::InGroup => "in-group".to_owned(),
            Habit::Pausing => PAUSE.as_millis().to_string(),
        });
        command.arg(load.work.0.as_millis().to_string());
        command.arg(load.work.1.as_millis().to_string());
        let properties = load.properties(servers).into_iter();
        command.args(properties.map(|(key, value)| format!("{key}={value}")));
        command.arg(format!("group.protocol={}", client.group_protocol()));
        // Only Java sends telemetry requests, which would distort the request counts.
        command.arg("enable.metrics.push=false");
        let name = format!("{}-{version:?}", client.group_protocol());
        let program = Program::start(&command, &name)?;
        Ok(Self {
            program,
            records: 0,
        })
    }

    /// The number of records read so far, which the process reports once per second.
    pub(crate) fn records(&mut self) -> Result<u64> {
        if let Some(last) = self.program.lines()?.pop() {
            self.records = last.parse()?;
        }
        Ok(self.records)
    }

    /// Fails if the process has exited, which it does when a client fails.
    pub(crate) fn check(&mut self) -> Result<()> {
        self.program.check()
    }
}
