//! A process that cannot outlive the test process.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, PipeWriter, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::error::{Context, Result};

/// A shell script that runs the program in its arguments as a child. It reads signal names from
/// stdin, sends each to the program, and responds with a line. When stdin closes, as it does
/// however the test process dies, the script kills the program, even a stopped one. The script
/// exits with the program's status. Since stdin carries the signals, the program's input arrives as
/// the script's stderr.
const GUARD: &str = r#"
exec 3<&0 4<&2 2>/dev/null
out=$1 err=$2
shift 2
"$@" <&4 >>"$out" 2>>"$err" 3<&- 4<&- &
program=$!
exec 4<&-
echo "$program"
{
    while read -r signal <&3; do
        kill -s "$signal" "$program" 2>/dev/null && echo sent || echo gone
    done
    kill -s KILL "$program" 2>/dev/null
} &
guard=$!
exec >/dev/null
wait "$program" 2>/dev/null
status=$?
kill "$guard" 2>/dev/null
exit "$status"
"#;

/// A running program with its output in files; dropping it kills the program and waits until it is
/// gone.
#[derive(Debug)]
pub struct Process {
    shell: Child,
    signals: Option<ChildStdin>,
    responses: BufReader<ChildStdout>,
    pid: u32,
}

impl Process {
    /// Starts a program with its arguments, and appends its output to the two files, which may be
    /// the same. Other settings of the command, such as environment variables, are ignored.
    ///
    /// # Errors
    ///
    /// [`Error::Io`](super::Error::Io) if a file cannot be opened or the shell cannot be started. A
    /// program that does not exist exits with status 127.
    pub fn spawn(program: &Command, out: &Path, err: &Path) -> Result<Self> {
        Self::spawn_with_input(program, out, err).map(|(process, _)| process)
    }

    /// Like [`spawn`](Self::spawn), and also returns the program's stdin.
    pub(crate) fn spawn_with_input(
        program: &Command,
        out: &Path,
        err: &Path,
    ) -> Result<(Self, PipeWriter)> {
        let name = program.get_program().to_string_lossy();
        let (stdin, input) = io::pipe().context(|| format!("start {name}"))?;
        for file in [out, err] {
            File::options()
                .create(true)
                .append(true)
                .open(file)
                .context(|| format!("create {}", file.display()))?;
        }
        let mut shell = Command::new("sh")
            .args(["-c", GUARD, "sh"])
            .args([out, err])
            .arg(program.get_program())
            .args(program.get_args())
            // Ctrl-C must reach only the test process, whose exit then kills this one.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stdin)
            .spawn()
            .context(|| format!("start {name}"))?;
        let (Some(signals), Some(responses)) = (shell.stdin.take(), shell.stdout.take()) else {
            unreachable!("stdin and stdout are piped");
        };
        let mut process = Self {
            shell,
            signals: Some(signals),
            responses: BufReader::new(responses),
            pid: 0,
        };
        let line = process.read_line().context(|| format!("start {name}"))?;
        process.pid = line
            .parse()
            .map_err(io::Error::other)
            .context(|| format!("start {name}: pid {line:?}"))?;
        Ok((process, input))
    }

    /// The program's process id.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Sends a signal by name, such as `TERM`, and waits until it is sent. Returns false if the
    /// program has exited.
    ///
    /// # Errors
    ///
    /// Fails if the pipes to the supervising shell fail.
    pub fn signal(&mut self, name: &str) -> io::Result<bool> {
        let Some(signals) = &mut self.signals else {
            return Ok(false);
        };
        if let Err(error) = writeln!(signals, "{name}") {
            return if error.kind() == io::ErrorKind::BrokenPipe {
                Ok(false)
            } else {
                Err(error)
            };
        }
        Ok(self.read_line()? == "sent")
    }

    /// The exit status, if the program has exited. After a fatal signal it is 128 plus the signal's
    /// number.
    ///
    /// # Errors
    ///
    /// Fails if the operating system cannot report the status.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.shell.try_wait()
    }

    /// Waits until the program exits; `None` if it is still running after `limit`.
    ///
    /// # Errors
    ///
    /// Fails if the operating system cannot report the status.
    pub fn wait(&mut self, limit: Duration) -> io::Result<Option<ExitStatus>> {
        let begin = Instant::now();
        loop {
            let ended = self.ended()?;
            if ended.is_some() || begin.elapsed() >= limit {
                return Ok(ended);
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Waits until the program has written a line to `out`, and returns that line.
    pub(crate) fn first_line(&mut self, out: &Path, limit: Duration) -> io::Result<String> {
        let end = Instant::now() + limit;
        loop {
            if let Some((line, _)) = fs::read_to_string(out)?.split_once('\n') {
                return Ok(line.to_owned());
            }
            if let Some(status) = self.wait(Duration::from_millis(20))? {
                return Err(io::Error::other(status.to_string()));
            }
            if Instant::now() >= end {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    }

    /// Reads the shell's next line, which is empty if the shell has exited.
    fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.responses.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.signals.take());
        // The shell is the program's parent and exits only after it.
        if let Err(error) = self.shell.wait() {
            eprintln!("process {} may be left over: {error}", self.pid);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::cache::RunFolder;
    use super::*;

    /// Whether a process exists and is not a zombie.
    fn lives(pid: u32) -> bool {
        let state = Command::new("ps")
            .args(["-o", "stat=", "-p", &pid.to_string()])
            .output()
            .unwrap();
        let state = String::from_utf8_lossy(&state.stdout).trim().to_owned();
        !state.is_empty() && !state.starts_with('Z')
    }

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn output_and_exit_status_come_from_the_program() {
        let run = RunFolder::create().unwrap();
        let (out, err) = (run.path().join("out file"), run.path().join("err"));
        let mut process = Process::spawn(
            &shell("echo 'to out'; echo 'to err' >&2; exit 7"),
            &out,
            &err,
        )
        .unwrap();
        let status = process.wait(Duration::from_secs(20)).unwrap().unwrap();
        assert_eq!(status.code(), Some(7));
        assert_eq!(fs::read_to_string(out).unwrap(), "to out\n");
        assert_eq!(fs::read_to_string(err).unwrap(), "to err\n");
        assert!(
            !process.signal("TERM").unwrap(),
            "an exited program cannot be signalled"
        );
    }

    #[test]
    fn signals_reach_the_program() {
        let run = RunFolder::create().unwrap();
        let out = run.path().join("out");
        let script = "trap 'echo asked; exit 3' TERM; echo ready; while :; do sleep 0.05; done";
        let mut process = Process::spawn(&shell(script), &out, &out).unwrap();
        while fs::read_to_string(&out).unwrap() != "ready\n" {
            thread::sleep(Duration::from_millis(10));
        }
        assert!(process.signal("TERM").unwrap());
        assert_eq!(
            process
                .wait(Duration::from_secs(20))
                .unwrap()
                .unwrap()
                .code(),
            Some(3)
        );
        assert_eq!(fs::read_to_string(&out).unwrap(), "ready\nasked\n");
    }

    #[test]
    fn drop_kills_a_running_or_stopped_program() {
        let run = RunFolder::create().unwrap();
        let out = run.path().join("out");
        for stopped in [false, true] {
            let mut process = Process::spawn(
                &shell("trap '' TERM; while :; do sleep 0.05; done"),
                &out,
                &out,
            )
            .unwrap();
            let pid = process.pid();
            if stopped {
                assert!(process.signal("STOP").unwrap());
            }
            assert!(lives(pid));
            drop(process);
            assert!(!lives(pid), "stopped: {stopped}");
        }
    }
}
