//! Starts, samples and stops the members' processes.

#![expect(
    clippy::disallowed_methods,
    reason = "waits for processes, by the wall clock"
)]

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{self, Child, ChildStdin, ChildStdout, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::member::{Command, Group, Protocol};
use crate::sample::Sample;

/// The timeout for a member to close. It covers a processor's drain and final commit during a broker's restart.
const CLOSE: Duration = Duration::from_secs(60);

/// The settings that all members share.
pub(crate) struct Launcher {
    pub(crate) servers: String,
    pub(crate) protocol: Protocol,
    pub(crate) folder: PathBuf,
}

impl Launcher {
    pub(crate) fn start(&self, name: &'static str, group: Group, more: &[&str]) -> Result<Member> {
        let protocol = match group {
            Group::Processor => self.protocol.other(),
            Group::Consumers | Group::Pipeline => self.protocol,
        };
        let log = self.folder.join(format!("{group}-{name}.log"));
        let mut process = process::Command::new(std::env::current_exe()?)
            .args(["member", &self.servers, &group.to_string(), protocol.name()])
            .arg(&self.folder)
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(&log)?)
            .spawn()
            .context("start a member")?;
        Ok(Member {
            name,
            log,
            commands: process.stdin.take().context("stdin")?,
            responses: BufReader::new(process.stdout.take().context("stdout")?),
            process,
        })
    }
}

/// A member's process. It exits when its stdin closes, so it outlives neither this value nor the lab.
pub(crate) struct Member {
    name: &'static str,
    log: PathBuf,
    process: Child,
    commands: ChildStdin,
    responses: BufReader<ChildStdout>,
}

impl Member {
    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn send(&mut self, command: Command) -> Result<()> {
        let line = serde_json::to_string(&command)?;
        writeln!(self.commands, "{line}").with_context(|| self.stopped())
    }

    pub(crate) fn sample(&mut self, at: f64) -> Result<Sample> {
        self.send(Command::Sample)?;
        let mut line = String::new();
        self.responses.read_line(&mut line)?;
        ensure!(!line.is_empty(), self.stopped());
        Ok(Sample {
            at,
            ..serde_json::from_str(&line)?
        })
    }

    /// Sends SIGKILL to a member that must still be running.
    pub(crate) fn kill(mut self) -> Result<()> {
        ensure!(self.process.try_wait()?.is_none(), self.stopped());
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Closes the member, and requires a successful exit.
    pub(crate) fn close(mut self) -> Result<()> {
        drop(self.commands);
        let (begin, log) = (Instant::now(), self.log.display());
        while begin.elapsed() < CLOSE {
            match self.process.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => bail!("a member ended with {status}; see {log}"),
                None => thread::sleep(Duration::from_millis(50)),
            }
        }
        self.process.kill()?;
        bail!("a member does not close within {CLOSE:?}; see {log}")
    }

    fn stopped(&self) -> String {
        format!("a member has stopped; see {}", self.log.display())
    }
}
