//! kfake, the in-memory broker of franz-go. It shares no code with Apache Kafka or with our test
//! broker.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::cache;
use super::error::{Context, Result, tail};
use super::jars::{digest, output_of};
use super::node::START_STOP;
use super::process::Process;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/brokers/kfake");

/// The process that runs all brokers.
#[derive(Debug)]
pub(crate) struct Kfake {
    pub(crate) process: Process,
    pub(crate) log: PathBuf,
}

impl Kfake {
    /// Returns once the brokers listen, with their addresses.
    pub(crate) fn start<'a>(
        flags: &[String],
        properties: impl Iterator<Item = (&'a str, &'a str)>,
        run: &Path,
    ) -> Result<(Self, String)> {
        let mut command = Command::new(program()?);
        command.args(flags);
        command.args(properties.map(|(key, value)| format!("-config={key}={value}")));
        let (out, log) = (run.join("kfake.out"), run.join("kfake.log"));
        let mut process = Process::spawn(&command, &out, &log)?;
        let servers = process
            .first_line(&out, START_STOP)
            .context(|| format!("start kfake, whose log ends with:\n{}", tail(&log)))?;
        Ok((Self { process, log }, servers))
    }
}

/// Builds the program, unless the cache has it.
fn program() -> Result<PathBuf> {
    let sources = ["go.mod", "go.sum", "main.go"].map(|name| Path::new(SOURCES).join(name));
    let folder = cache::once(&format!("kfake-{}", digest(&sources)?), |folder| {
        let mut go = Command::new("go");
        go.current_dir(SOURCES).args(["build", "-o"]);
        output_of(go.arg(folder.join("kfake")), "go", "Go 1.27 or newer").map(drop)
    })?;
    Ok(folder.join("kfake"))
}
