//! Runs a case's consumer process and parses its measurements.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use integration_tests::Program;
use integration_tests::kafka::Jars;

use super::case::{Application, Case, Client, Extent, NODES, PARTITIONS};
use super::reading::Task;
use crate::Child;

/// The measurements that a consumer process printed, by name. `idle`, `stopped` and `end` are the
/// resident bytes at those moments.
pub(crate) struct Measured(pub(crate) BTreeMap<String, u64>);

impl Measured {
    /// A measurement, or 0 if the client does not report it.
    pub(crate) fn get(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// The connections beyond two per node. The second one is lane 2, which opens on demand.
    pub(crate) fn reconnects(&self) -> u64 {
        self.get("connections").saturating_sub(2 * NODES as u64)
    }
}

/// How many records the application reads.
pub(crate) fn records(case: &Case) -> u32 {
    match case.application {
        Application::Stop | Application::Keep => case.load.records,
        Application::One => case.load.records_of(0),
    }
}

/// Runs one case to its end.
pub(crate) fn measure(case: &Case, extent: Extent, servers: &str) -> Result<Measured> {
    let (topic, records, stop) = (case.load.topic, records(case), extent.stop());
    let command = match case.client {
        Client::Ours(memory) => Child::Memory(Task {
            servers: servers.to_owned(),
            topic: topic.to_owned(),
            records: records.into(),
            memory,
            application: case.application,
            stop,
        })
        .command()?,
        Client::Java => {
            let mut command = Jars::fetch()?.java();
            command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
            command.args(["MemoryLab", servers, topic, &PARTITIONS.to_string()]);
            command.args([records.to_string(), stop.as_millis().to_string()]);
            command
        }
    };
    let lines: Vec<BTreeMap<_, _>> = Program::run(&command, "consumer", Duration::MAX)?;
    Ok(Measured(lines.into_iter().flatten().collect()))
}
