//! The programs that a scenario can run.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Result, anyhow, ensure};
use integration_tests::kafka::{Jars, Process};

use crate::run::{LIMIT, Run};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    Ours,
    Java,
    /// Ours with this `--fault`.
    Broken(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Tool {
    Consumer,
    ShareConsumer,
    Producer,
    Copier,
}

impl Client {
    /// The command without its options.
    pub(crate) fn command(self, tool: Tool) -> Result<Command> {
        if self == Self::Java {
            return java(
                tool,
                &format!("-XX:SharedArchiveFile={}", archive()?.display()),
            );
        }
        let mut ours = Command::new(env!("CARGO_BIN_EXE_verifiable"));
        ours.arg(match tool {
            Tool::Consumer => "consumer",
            Tool::ShareConsumer => "share-consumer",
            Tool::Producer => "producer",
            Tool::Copier => "copier",
        });
        if let Self::Broken(fault) = self {
            ours.args(["--fault", fault]);
        }
        Ok(ours)
    }

    /// The command with the brokers and the topic of `run`.
    pub(crate) fn command_for(self, tool: Tool, run: &Run) -> Result<Command> {
        static ARCHIVED: OnceLock<Result<()>> = OnceLock::new();
        if self == Self::Java
            && let Err(error) = ARCHIVED.get_or_init(|| archive_classes(run))
        {
            return Err(anyhow!("cannot archive the Java classes: {error:#}"));
        }
        let mut command = self.command(tool)?;
        connect(&mut command, tool, run);
        Ok(command)
    }
}

fn connect(command: &mut Command, tool: Tool, run: &Run) {
    let servers = run.kafka().bootstrap_servers();
    command.args(match tool {
        Tool::Copier => ["--broker-list", servers, "--output-topic", &run.name],
        _ => ["--bootstrap-server", servers, "--topic", &run.name],
    });
}

fn java(tool: Tool, archive_option: &str) -> Result<Command> {
    let jars = Jars::fetch()?;
    let mut java = jars.java();
    // An archive cannot cover the helper's class folder.
    java.arg("-cp")
        .arg(jars.folder().join("*"))
        .args([archive_option, "-Xlog:disable"])
        .arg("-Dorg.slf4j.simpleLogger.showDateTime=true")
        .arg("-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS")
        .arg(match tool {
            Tool::Consumer => "org.apache.kafka.tools.VerifiableConsumer",
            Tool::ShareConsumer => "org.apache.kafka.tools.VerifiableShareConsumer",
            Tool::Producer => "org.apache.kafka.tools.VerifiableProducer",
            Tool::Copier => "org.apache.kafka.tools.TransactionalMessageCopier",
        });
    Ok(java)
}

/// The file with the classes of the Java tools in the JVM's own format, which makes their hundreds
/// of starts cheaper. A JVM ignores an archive that is missing or stale.
fn archive() -> Result<PathBuf> {
    Ok(Jars::fetch()?.folder().with_extension("jsa"))
}

/// Records the classes of a consumer that joins a group, and then stops because it has no offset.
fn archive_classes(run: &Run) -> Result<()> {
    let archive = archive()?;
    if archive.exists() {
        return Ok(());
    }
    let partial = archive.with_extension(format!("{}.jsa", std::process::id()));
    let mut command = java(
        Tool::Consumer,
        &format!("-XX:ArchiveClassesAtExit={}", partial.display()),
    )?;
    connect(&mut command, Tool::Consumer, run);
    command.args(["--group-id", "archive", "--group-protocol", "consumer"]);
    command.args(["--reset-policy", "none"]);
    let log = run.folder.join("archive.log");
    let status = Process::spawn(&command, &log, &log)?.wait(LIMIT)?;
    ensure!(status.is_some(), "the tool did not exit");
    Ok(fs::rename(partial, archive)?)
}
