//! Runs the program as a child process, and captures its output and exit code.

use std::io::Read;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::broker::Broker;

/// A wait that exceeds this limit fails the test.
const LIMIT: Duration = Duration::from_secs(60);

/// The exit code and output of a finished program.
#[derive(Debug)]
pub(crate) struct Ended {
    /// The exit code, or `None` if a signal killed the program.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: Vec<u8>,
    /// The text on stderr without the lines that [report a delay](reports_a_delay).
    pub(crate) stderr: String,
}

impl Ended {
    /// Asserts exit code 0 and an empty stderr, and returns stdout.
    pub(crate) fn quiet(self) -> Vec<u8> {
        assert_eq!((self.code, self.stderr.as_str()), (Some(0), ""));
        self.stdout
    }

    /// Returns stdout as text.
    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.stdout).expect("text")
    }

    /// Returns the lines of stdout, and asserts that the last one is complete.
    pub(crate) fn lines(&self) -> Vec<&str> {
        let text = self.text();
        assert!(
            text.is_empty() || text.ends_with('\n'),
            "the last line is incomplete: {text:?}"
        );
        text.lines().collect()
    }

    /// Parses each line of stdout as JSON.
    pub(crate) fn json(&self) -> Vec<Value> {
        let parse = |line: &&str| serde_json::from_str(line).expect("JSON");
        self.lines().iter().map(parse).collect()
    }
}

/// Whether this line of stderr is one that any run may print on a busy machine.
pub(crate) fn reports_a_delay(line: &str) -> bool {
    line.starts_with("consumer-app: waiting") || line.contains("no Metadata response yet")
}

/// A running program; killed when dropped.
pub(crate) struct Program {
    child: Child,
    stdout: Stream,
    stderr: Stream,
}

/// Runs the program to its end.
pub(crate) fn run(arguments: &[&str]) -> Ended {
    Program::start(arguments).ended()
}

impl Program {
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::start_with(arguments, &[])
    }

    /// Starts the program with additional environment variables.
    pub(crate) fn start_with(arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        let (mut program, stdout) = Self::start_unread(arguments, environment);
        program.stdout = Stream::read(stdout);
        program
    }

    /// Starts the program, and leaves reading its stdout to the caller.
    pub(crate) fn start_unread(
        arguments: &[&str],
        environment: &[(&str, &str)],
    ) -> (Self, ChildStdout) {
        Self::spawn(arguments, environment, Stdio::null())
    }

    /// Starts the program with a pipe as its stdin.
    pub(crate) fn start_piped(arguments: &[&str]) -> (Self, ChildStdin) {
        let (mut program, stdout) = Self::spawn(arguments, &[], Stdio::piped());
        program.stdout = Stream::read(stdout);
        let stdin = program.child.stdin.take().expect("piped");
        (program, stdin)
    }

    fn spawn(
        arguments: &[&str],
        environment: &[(&str, &str)],
        stdin: Stdio,
    ) -> (Self, ChildStdout) {
        let mut child = Command::new(env!("CARGO_BIN_EXE_consumer-app"))
            .args(arguments)
            .env_remove("RUST_LOG")
            .envs(environment.iter().copied())
            .stdin(stdin)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        let stdout = child.stdout.take().expect("piped");
        let stderr = Stream::read(child.stderr.take().expect("piped"));
        let program = Self {
            child,
            stdout: Stream::default(),
            stderr,
        };
        (program, stdout)
    }

    /// Waits until stdout has at least `count` complete lines, and returns all lines so far.
    pub(crate) fn wait_for_lines(&self, count: usize) -> Vec<String> {
        let is_done = |bytes: &[u8]| bytes.iter().filter(|&&byte| byte == b'\n').count() >= count;
        let text = self.stdout.wait_until(is_done, || self.stderr_text());
        text.lines().map(str::to_owned).collect()
    }

    /// Waits until a line on stderr contains `part`, and returns that line.
    pub(crate) fn wait_for_stderr(&self, part: &str) -> String {
        let line_of = |text: &str| {
            let mut lines = text.split_inclusive('\n');
            let line = lines.find(|line| line.contains(part) && line.ends_with('\n'));
            line.map(|line| line.trim_end().to_owned())
        };
        let text = self.stderr.wait_until(
            |bytes| line_of(&String::from_utf8_lossy(bytes)).is_some(),
            || format!("{part:?} is not on stderr"),
        );
        line_of(&text).expect("waited for")
    }

    fn stderr_text(&self) -> String {
        String::from_utf8_lossy(&self.stderr.shared.state().bytes).into_owned()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).expect("a process id");
        kill(Pid::from_raw(pid), signal).expect("it runs");
    }

    /// Waits for the program to exit.
    pub(crate) fn ended(mut self) -> Ended {
        let stderr = self.stderr.whole();
        let stdout = self.stdout.whole();
        let status = self.child.wait().expect("it was started");
        let stderr = String::from_utf8(stderr).expect("text");
        let lines = stderr.split_inclusive('\n');
        Ended {
            code: status.code(),
            stdout,
            stderr: lines.filter(|line| !reports_a_delay(line)).collect(),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Killing fails harmlessly if the program has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A pipe that is read to its end by a thread.
#[derive(Default)]
struct Stream {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    bytes: Vec<u8>,
    is_read: bool,
    has_ended: bool,
}

impl Shared {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("the mutex is not poisoned")
    }
}

impl Stream {
    fn read(mut pipe: impl Read + Send + 'static) -> Self {
        let shared = Arc::<Shared>::default();
        shared.state().is_read = true;
        let writer = Arc::clone(&shared);
        thread::spawn(move || {
            let mut piece = vec![0; 64 * 1024];
            loop {
                let read = pipe.read(&mut piece).expect("a pipe");
                let mut state = writer.state();
                state.bytes.extend_from_slice(&piece[..read]);
                state.has_ended = read == 0;
                writer.changed.notify_all();
                if state.has_ended {
                    return;
                }
            }
        });
        Self { shared }
    }

    /// Waits until the bytes read so far match the predicate, and returns them as text.
    fn wait_until(&self, is_done: impl Fn(&[u8]) -> bool, context: impl Fn() -> String) -> String {
        let waits = |state: &mut State| !is_done(&state.bytes) && !state.has_ended;
        let (state, _) = self
            .shared
            .changed
            .wait_timeout_while(self.shared.state(), LIMIT, waits)
            .expect("the mutex is not poisoned");
        let text = String::from_utf8_lossy(&state.bytes).into_owned();
        let is_done = is_done(&state.bytes);
        drop(state);
        assert!(
            is_done,
            "the expected output did not arrive: {}\n{text}",
            context()
        );
        text
    }

    /// Waits for the end of the pipe, and returns all bytes read.
    fn whole(&self) -> Vec<u8> {
        if !self.shared.state().is_read {
            return Vec::new();
        }
        let (mut state, _) = self
            .shared
            .changed
            .wait_timeout_while(self.shared.state(), LIMIT, |state| !state.has_ended)
            .expect("the mutex is not poisoned");
        assert!(
            state.has_ended,
            "the program did not exit: {}",
            String::from_utf8_lossy(&state.bytes)
        );
        std::mem::take(&mut state.bytes)
    }
}

/// The words of `line`, and the option that selects `broker`.
pub(crate) fn words<'a>(broker: &'a Broker, line: &'a str) -> Vec<&'a str> {
    line.split(' ').chain(["-b", &broker.address]).collect()
}

/// The stdout of a successful run against `broker`.
pub(crate) fn output(broker: &Broker, line: &str) -> String {
    let ended = run(&words(broker, line));
    assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
    ended.text().to_owned()
}
