//! Controls the consumer process: the lab writes a command line, and the process responds with the command's cost.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// The resources that the consumer used for one phase.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) wall: Duration,
    /// The CPU time of all its threads, in user and kernel mode.
    pub(crate) cpu: Duration,
    pub(crate) fetches: u64,
    pub(crate) records: u64,
}

impl Cost {
    /// The CPU use, as a fraction of one core.
    pub(crate) fn share(&self) -> f64 {
        self.cpu.as_secs_f64() / self.wall.as_secs_f64()
    }
}

/// The consumer process, which is killed on drop.
pub(crate) struct Consumer {
    process: Child,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
}

impl Consumer {
    pub(crate) fn start(bootstrap_servers: &str, partitions: i32) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["read", bootstrap_servers, &partitions.to_string()]);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self {
            to: process.stdin.take().context("its input")?,
            from: BufReader::new(process.stdout.take().context("its output")?),
            process,
        })
    }

    /// Waits until every partition has been fetched.
    pub(crate) fn begin(&mut self) -> Result<Cost> {
        self.read_cost()
    }

    /// Polls for `time` while no records arrive.
    pub(crate) fn idle(&mut self, time: Duration) -> Result<Cost> {
        self.send(&format!("idle {}", time.as_millis()))?;
        self.read_cost()
    }

    /// Polls until `records` records have arrived, while `produce` writes them.
    pub(crate) fn read(
        &mut self,
        records: u64,
        produce: impl FnOnce() -> Result<()>,
    ) -> Result<Cost> {
        self.send(&format!("read {records}"))?;
        produce()?;
        let cost = self.read_cost()?;
        ensure!(
            cost.records == records,
            "{} records of {records}",
            cost.records
        );
        Ok(cost)
    }

    pub(crate) fn end(mut self) -> Result<()> {
        self.send("end")?;
        let status = self.process.wait()?;
        ensure!(status.success(), "the consumer ended: {status}");
        Ok(())
    }

    fn send(&mut self, what: &str) -> Result<()> {
        writeln!(self.to, "{what}")?;
        Ok(self.to.flush()?)
    }

    fn read_cost(&mut self) -> Result<Cost> {
        let mut line = String::new();
        self.from.read_line(&mut line)?;
        let numbers: Vec<u64> = line
            .split_whitespace()
            .map(str::parse)
            .collect::<Result<_, _>>()?;
        let [wall, cpu, fetches, records] = numbers[..] else {
            bail!("the consumer printed {line:?}");
        };
        Ok(Cost {
            wall: Duration::from_nanos(wall),
            cpu: Duration::from_nanos(cpu),
            fetches,
            records,
        })
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // Errors are ignored, because the process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
