//! Runs an example as a child process, as a container runtime would. A real service needs none of
//! this.

use std::io::{BufRead, BufReader, Lines};
use std::path::Path;
use std::process::{self, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use consumer_app::testing::TestBroker;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

const CONFIG: &str = "consumer.properties";

/// Whether the working directory has a configuration file.
pub(crate) fn is_configured() -> bool {
    Path::new(CONFIG).exists()
}

/// Counts the lines that are neither blank nor comments.
pub(crate) fn code_lines(source: &str) -> usize {
    let lines = source.lines().map(str::trim);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .count()
}

pub(crate) async fn until(condition: impl Fn() -> bool) -> Result<()> {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let result = timeout(Duration::from_secs(60), wait).await;
    result.context("the child process made no progress")
}

/// This program, in a directory whose configuration file names the broker. It is killed when
/// dropped.
pub(crate) struct Child {
    process: process::Child,
    output: Lines<BufReader<ChildStdout>>,
    _directory: TempDir,
}

impl Child {
    pub(crate) fn start(broker: &TestBroker) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let servers = broker.bootstrap_servers();
        let settings =
            format!("bootstrap.servers={servers}\ngroup.id=billing\nclient.id=example\n");
        std::fs::write(directory.path().join(CONFIG), settings)?;
        let mut process = Command::new(std::env::current_exe()?)
            .current_dir(&directory)
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(process.stdout.take().context("no stdout")?).lines();
        Ok(Self {
            process,
            output,
            _directory: directory,
        })
    }

    pub(crate) fn line(&mut self) -> Result<String> {
        Ok(self.output.next().context("the child process ended")??)
    }

    /// Sends SIGTERM, checks that the process ends cleanly, and returns the numbers in the rest of
    /// its output. Windows has no such signal, so there the process is killed.
    pub(crate) fn terminate(mut self) -> Result<Vec<i64>> {
        #[cfg(unix)]
        nix::sys::signal::kill(
            nix::unistd::Pid::from_raw(self.process.id().try_into()?),
            nix::sys::signal::SIGTERM,
        )?;
        #[cfg(not(unix))]
        self.process.kill()?;
        let numbers = self.output.by_ref().map(|line| Ok(line?.parse()?));
        let numbers = numbers.collect();
        let status = self.process.wait()?;
        ensure!(
            status.success() || cfg!(not(unix)),
            "the child process ended with {status}"
        );
        numbers
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
