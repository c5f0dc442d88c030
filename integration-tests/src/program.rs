//! Runs a client in a child process, and exchanges lines with it. A line that carries a value is
//! JSON.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, PipeWriter, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, ensure};
use serde::de::DeserializeOwned;

use crate::kafka::{Process, RunFolder, last_lines};
use crate::lab::cpu_time_of;

/// The interval at which a wait for a line reads the output.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A running program, which is killed when this is dropped or when the parent process dies.
///
/// Its stdout and stderr are files, so it never waits for the parent. The methods fail on I/O
/// errors and as they describe. An error about the program includes the end of its log.
#[derive(Debug)]
pub struct Program {
    name: String,
    process: Process,
    input: Option<PipeWriter>,
    output: Lines,
    log: PathBuf,
    /// The folder of the two files, unless the caller chose one. It is removed after the process
    /// has ended.
    folder: Option<RunFolder>,
}

impl Program {
    /// Starts a program with its arguments. Its files are temporary.
    pub fn start(command: &Command, name: &str) -> Result<Self> {
        let folder = RunFolder::create()?;
        let mut program = Self::start_in(folder.path(), command, name)?;
        program.folder = Some(folder);
        Ok(program)
    }

    /// Starts a program that appends to the files `NAME` and `NAME.log` in `folder`.
    pub fn start_in(folder: &Path, command: &Command, name: &str) -> Result<Self> {
        let (out, log) = (folder.join(name), folder.join(format!("{name}.log")));
        let output = Lines::follow(&out)?;
        let (process, input) = Process::spawn_with_input(command, &out, &log)?;
        Ok(Self {
            name: name.to_owned(),
            process,
            input: Some(input),
            output,
            log,
            folder: None,
        })
    }

    /// Runs a program that must succeed within `limit`, and returns the values that it printed. Its
    /// log goes to stderr.
    pub fn run<T: DeserializeOwned>(
        command: &Command,
        name: &str,
        limit: Duration,
    ) -> Result<Vec<T>> {
        let mut program = Self::start(command, name)?;
        program.close(limit)?;
        eprint!("{}", fs::read_to_string(&program.log)?);
        let lines = program.lines()?;
        lines.iter().map(|line| program.parse(line)).collect()
    }

    /// Like [`run`](Self::run), for a program that prints one value.
    pub fn measure<T: DeserializeOwned>(
        command: &Command,
        name: &str,
        limit: Duration,
    ) -> Result<T> {
        let mut values = Self::run(command, name, limit)?;
        ensure!(values.len() == 1, "{name} printed {} lines", values.len());
        Ok(values.remove(0))
    }

    /// The name of the program's files.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// The CPU time so far, with a resolution of 10 ms.
    pub fn cpu_time(&self) -> Result<Duration> {
        cpu_time_of(self.pid()).with_context(|| self.failure("has no CPU time"))
    }

    /// Writes a line to the program's stdin. Fails if the program has exited.
    pub fn send(&mut self, line: &str) -> Result<()> {
        let input = self.input.as_mut().context("stdin is closed")?;
        writeln!(input, "{line}").with_context(|| self.failure("has stopped"))
    }

    /// The lines that the program has printed since the last call.
    pub fn lines(&mut self) -> Result<Vec<String>> {
        self.output.by_ref().collect()
    }

    /// Waits for the next line, and parses it. Fails if the program exits without printing one.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        let mut has_ended = false;
        loop {
            if let Some(line) = self.output.next() {
                return self.parse(&line?);
            }
            ensure!(!has_ended, self.failure("has stopped"));
            has_ended = self.process.wait(CHECK_INTERVAL)?.is_some();
        }
    }

    /// Fails if the program has exited.
    pub fn check(&mut self) -> Result<()> {
        match self.process.ended()? {
            Some(status) => Err(self.failure(&format!("has stopped with {status}"))),
            None => Ok(()),
        }
    }

    /// The text that the program has logged so far.
    pub fn log(&self) -> Result<String> {
        Ok(fs::read_to_string(&self.log)?)
    }

    /// Closes the program's stdin, and requires a successful exit within `limit`.
    pub fn close(&mut self, limit: Duration) -> Result<()> {
        self.input = None;
        self.await_exit(limit, &[0])
    }

    /// Sends a signal by name, such as `STOP`. Fails if the program has exited.
    pub fn signal(&mut self, name: &str) -> Result<()> {
        ensure!(self.process.signal(name)?, self.failure("has stopped"));
        Ok(())
    }

    /// Sends SIGTERM, and does not wait. The program may exit before the signal is confirmed, so
    /// that is no error.
    pub fn terminate(&mut self) -> Result<()> {
        self.process.signal("TERM")?;
        Ok(())
    }

    /// Sends SIGKILL, and requires that the program dies of it.
    pub fn kill(&mut self) -> Result<()> {
        self.process.signal("KILL")?;
        self.await_exit(Duration::from_secs(60), &[128 + 9])
    }

    /// Requires an exit within `limit`, with one of these codes. After a fatal signal the code is
    /// 128 plus its number.
    pub fn await_exit(&mut self, limit: Duration, expected: &[i32]) -> Result<()> {
        let what = match self.process.wait(limit)? {
            Some(status) if status.code().is_some_and(|code| expected.contains(&code)) => {
                return Ok(());
            }
            Some(status) => format!("ended with {status} in place of {expected:?}"),
            None => format!("is still running after {limit:?}"),
        };
        Err(self.failure(&what))
    }

    fn parse<T: DeserializeOwned>(&self, line: &str) -> Result<T> {
        serde_json::from_str(line).with_context(|| self.failure(&format!("printed {line:?}")))
    }

    fn failure(&self, what: &str) -> Error {
        let end = last_lines(&fs::read(&self.log).unwrap_or_default());
        anyhow!(
            "{} {what}; {} ends with:\n{end}",
            self.name,
            self.log.display()
        )
    }
}

/// The complete lines of a file that another process appends to. After `None`, the iterator
/// continues when the file grows.
#[derive(Debug)]
pub struct Lines {
    file: BufReader<File>,
    /// The start of a line that was incomplete at the last read.
    rest: Vec<u8>,
}

impl Lines {
    /// Creates the file if it is missing, and starts at its end.
    pub fn follow(path: &Path) -> Result<Self> {
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(path);
        let mut file = file.with_context(|| format!("open {}", path.display()))?;
        file.seek(SeekFrom::End(0))?;
        Ok(Self {
            file: BufReader::new(file),
            rest: Vec::new(),
        })
    }
}

impl Iterator for Lines {
    type Item = Result<String>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.file.read_until(b'\n', &mut self.rest) {
            return Some(Err(error.into()));
        }
        self.rest.pop_if(|last| *last == b'\n')?;
        Some(String::from_utf8(std::mem::take(&mut self.rest)).map_err(Error::from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_responds_in_whole_lines_until_its_stdin_closes() -> Result<()> {
        let script = "while read -r n; do printf $n; sleep 0.1; echo 0; done; echo why >&2; exit 3";
        let mut program = Program::start(Command::new("sh").args(["-c", script]), "tenfold")?;
        program.send("4")?;
        assert_eq!(program.receive::<u8>()?, 40);
        let error = program.close(Duration::from_secs(60)).unwrap_err();
        assert!(error.to_string().ends_with("why"), "{error}");
        assert!(program.receive::<u8>().is_err() && program.check().is_err());
        Ok(())
    }
}
