//! Runs the clients. Ours is timed from its assignment to its last confirmation, and acknowledges each record explicitly. The others
//! are timed from their first record to their last, and acknowledge implicitly.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration_tests::Program;
use integration_tests::kafka::{Cluster, Jars};
use integration_tests::lab::FULL_JIT;

use super::{Arguments, TOPIC};
use crate::pass::Pass;
use crate::processor::timed::Task;

const PASS_LIMIT: Duration = Duration::from_secs(180);
const PROCESSOR_WINDOW_MS: u64 = 5_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Client {
    Ours,
    Java,
    Franz,
    FranzPools,
}

impl Client {
    pub(crate) const ALL: [Self; 4] = [Self::Ours, Self::Java, Self::Franz, Self::FranzPools];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ours => "ours",
            Self::Java => "Java",
            Self::Franz => "franz-go",
            Self::FranzPools => "franz-go with pools",
        }
    }
}

pub(crate) struct Clients<'a> {
    kafka: &'a Cluster,
    arguments: &'a Arguments,
    franz: PathBuf,
    java: Program,
    passes: u32,
}

impl<'a> Clients<'a> {
    pub(crate) fn start(kafka: &'a Cluster, arguments: &'a Arguments) -> Result<Self> {
        let franz = kafka.log(1)?.with_file_name("franz");
        let built = Command::new("go")
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/peers/franz/share"))
            .args(["build", "-o"])
            .arg(&franz)
            .status()
            .context("franz-go requires Go 1.26 or later")?;
        ensure!(built.success(), "go build failed: {built}");
        let mut java = Jars::fetch()?.java();
        java.args(["-Xmx1g", FULL_JIT])
            .arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
            .args(["ShareLab", kafka.bootstrap_servers(), TOPIC])
            .arg(arguments.max_records.to_string());
        Ok(Self {
            kafka,
            arguments,
            franz,
            java: Program::start(&java, "java")?,
            passes: 0,
        })
    }

    /// Accepts `records` records as the only member of a new group.
    pub(crate) fn read(&mut self, client: Client, mode: &str, records: u64) -> Result<Pass> {
        let (group, max_records) = (self.new_group()?, self.arguments.max_records);
        match client {
            Client::Ours => self.run(
                Command::new(&self.arguments.binary)
                    .args(["perf", "--json"])
                    .arg(format!("-Xshare.acquire.mode={mode}"))
                    .arg(format!("-Xmax.poll.records={max_records}"))
                    .arg(format!("-Xbuffer.memory={}", self.arguments.budget())),
                &group,
                records,
            ),
            Client::Franz | Client::FranzPools => self.run(
                Command::new(&self.franz)
                    .args(["--mode", mode, "--max-records", &max_records.to_string()])
                    .args((client == Client::FranzPools).then_some("--pools")),
                &group,
                records,
            ),
            Client::Java => {
                self.java.send(&format!("{group} {mode} {records}"))?;
                self.java.receive()
            }
        }
    }

    /// Runs our processor with an empty handler, until the topic ends or for [`PROCESSOR_WINDOW_MS`].
    pub(crate) fn process(&mut self, concurrency: u16) -> Result<Pass> {
        let servers = self.kafka.bootstrap_servers();
        let task = Task {
            concurrency,
            window_ms: PROCESSOR_WINDOW_MS,
            share_group: Some(self.new_group()?),
            ..Task::whole(servers, TOPIC.to_owned(), self.arguments.records)
        };
        task.ours()
    }

    fn new_group(&mut self) -> Result<String> {
        self.passes += 1;
        let group = format!("pass-{}", self.passes);
        self.kafka
            .alter_group_configs(&group, &[("share.auto.offset.reset", Some("earliest"))])?;
        Ok(group)
    }

    fn run(&self, command: &mut Command, group: &str, records: u64) -> Result<Pass> {
        command
            .args(["--bootstrap-server", self.kafka.bootstrap_servers()])
            .args(["--topic", TOPIC, "--share-group", group])
            .args(["--records", &records.to_string()]);
        Program::measure(command, group, PASS_LIMIT)
    }
}
