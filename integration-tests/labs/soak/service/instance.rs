//! Starts, measures and stops a process of the service.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fmt, fs, thread};

use anyhow::{Context, Result, ensure};
use integration_tests::Program;
use integration_tests::lab::process_status_of;

use super::clients::http;
use crate::soak::brokers::CA_FILE;
use crate::soak::member::Protocol;

/// The timeout of a start or a stop. It is long, so that a busy machine does not fail the run.
const START_STOP: Duration = Duration::from_secs(120);

pub(super) struct Launcher {
    command: Command,
    folder: PathBuf,
}

impl Launcher {
    pub(super) fn new(
        program: &Path,
        servers: &str,
        protocol: Protocol,
        folder: &Path,
    ) -> Result<Self> {
        // A build during the run must not change the guests' code.
        let copy = folder.join("order-service");
        fs::copy(program, &copy)?;
        // `Program` ignores the environment of a command.
        let mut command = Command::new("env");
        command
            .args([
                "-i",
                "HTTP_ADDRESS=127.0.0.1:0",
                "INSPECTOR_ADDRESS=127.0.0.1:0",
            ])
            .arg(format!("DATABASE_URL={}", env::var("DATABASE_URL")?))
            .arg(format!("KAFKA_BOOTSTRAP_SERVERS={servers}"))
            .arg("KAFKA_SECURITY_PROTOCOL=SSL")
            .arg(format!(
                "KAFKA_SSL_CA_LOCATION={}",
                folder.join(CA_FILE).display()
            ))
            .arg(format!("KAFKA_GROUP_PROTOCOL={}", protocol.name()));
        if matches!(protocol, Protocol::Classic) {
            command.arg("KAFKA_SESSION_TIMEOUT_MS=10000");
        }
        command.arg(copy);
        Ok(Self {
            command,
            folder: folder.to_owned(),
        })
    }

    /// Starts an instance, and waits until it has printed its two URLs.
    pub(super) fn start(&self, name: &str) -> Result<Instance> {
        let mut program = Program::start_in(&self.folder, &self.command, name)?;
        let (begin, mut addresses) = (Instant::now(), Vec::new());
        loop {
            for line in program.lines()? {
                addresses.push(line.split('/').nth(2).context("no URL")?.parse()?);
            }
            if let [orders, inspector] = addresses[..] {
                return Ok(Instance {
                    program,
                    orders,
                    inspector,
                });
            }
            program.check()?;
            ensure!(begin.elapsed() < START_STOP, "{name} does not listen");
            thread::sleep(Duration::from_millis(50));
        }
    }
}

pub(super) struct Instance {
    program: Program,
    pub(super) orders: SocketAddr,
    inspector: SocketAddr,
}

impl Instance {
    pub(super) fn name(&self) -> &str {
        self.program.name()
    }

    pub(super) fn kill(&mut self) -> Result<()> {
        self.program.kill()
    }

    /// Sends SIGTERM, and requires a successful exit.
    pub(super) fn stop(&mut self) -> Result<()> {
        self.program.check()?;
        self.program.terminate()?;
        self.program.await_exit(START_STOP, &[0])
    }

    /// Like [`stop`](Self::stop), but returns false if the final commit has failed, as it must
    /// while the coordinator is down.
    pub(super) fn stop_during_faults(&mut self) -> Result<bool> {
        self.program.check()?;
        let Err(error) = self.stop() else {
            return Ok(true);
        };
        self.program.await_exit(Duration::ZERO, &[1])?;
        // The error ends with the service's log.
        if names_final_commit(&error.to_string()) {
            Ok(false)
        } else {
            Err(error)
        }
    }

    pub(super) fn usage(&mut self) -> Result<Usage> {
        self.program.check()?;
        let pid = self.program.pid();
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64;
        let (_, metrics) =
            http(self.inspector, "GET /metrics", "").context("scrape the service")?;
        // A processor has no series before its start.
        let total = |name: &str| {
            let series = format!("kafka_processor_metrics_{name}_total{{");
            let line = metrics.lines().find(|line| line.starts_with(&series));
            line.and_then(|line| line.rsplit(' ').next())
                .map_or(Ok(0), str::parse)
        };
        Ok(Usage {
            memory: process_status_of(pid, "RssAnon")? + process_status_of(pid, "VmSwap")?,
            descriptors,
            succeeded: total("succeeded")?,
            retries: total("retries")?,
        })
    }
}

/// Whether the service's log ends with the error of a failed final commit.
fn names_final_commit(log: &str) -> bool {
    let Some((_, cause)) = log.rsplit_once("the processor has failed") else {
        return false;
    };
    let messages = [
        "the final commit",
        // This message replaces the first if the processor knows why its transactions fail.
        "the final transaction timed out",
        // The member's session has expired during the outage.
        "offsets were not committed",
    ];
    messages.iter().any(|message| cause.contains(message))
}

/// One sample of an instance's resource use and progress.
pub(super) struct Usage {
    /// Anonymous memory in KiB. It omits the executable's pages, which the kernel loads and evicts
    /// at any time.
    pub(super) memory: u64,
    pub(super) descriptors: u64,
    pub(super) succeeded: u64,
    pub(super) retries: u64,
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} KiB, {} descriptors, {} orders, {} retries",
            self.memory, self.descriptors, self.succeeded, self.retries
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_final_commit_can_excuse_a_failed_stop() {
        for (cause, is_excused) in [
            ("the final commit of orders-2 failed", true),
            ("group order-service: offsets were not committed", true),
            (
                "cannot write the outputs: the final transaction timed out",
                true,
            ),
            ("cannot write the outputs: PRODUCER_FENCED (90)", false),
        ] {
            let log = format!("WARN the final commit\nError: the processor has failed\n{cause}");
            assert_eq!(names_final_commit(&log), is_excused, "{cause}");
        }
    }
}
