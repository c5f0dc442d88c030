//! The Java helper: one JVM per cluster that executes commands with the Java client.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::error::{Context, Error, Result, tail};
use super::jars::{JDK, Jars, not_started};

/// The timeout for administrative commands.
pub(crate) const QUICK: Duration = Duration::from_secs(60);
/// The timeout for commands that transfer a lot of data.
pub(crate) const LONG: Duration = Duration::from_secs(300);
/// The helper enforces the timeout itself and reports what it was waiting for. The harness waits
/// this much longer for that report.
const GRACE: Duration = Duration::from_secs(10);

/// The commands that await a response, by id. `None` once the helper has exited.
type Pending = Arc<Mutex<Option<HashMap<u64, mpsc::Sender<Value>>>>>;

/// The running helper. It executes commands from different threads concurrently.
#[derive(Debug)]
pub(crate) struct Helper {
    process: Child,
    requests: Mutex<Requests>,
    pending: Pending,
    log: PathBuf,
}

#[derive(Debug)]
struct Requests {
    pipe: ChildStdin,
    last_id: u64,
}

impl Helper {
    pub(crate) fn start(jars: &Jars, bootstrap_servers: &str, log: &Path) -> Result<Self> {
        let stderr = File::create(log).context(|| format!("create {}", log.display()))?;
        let mut process = jars
            .java()
            .args([
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "Helper",
                bootstrap_servers,
            ])
            // The helper exits when its stdin closes, which also happens when the test process is
            // killed.
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .process_group(0)
            .spawn()
            .map_err(|source| not_started(source, "java", JDK))?;
        let (Some(pipe), Some(responses)) = (process.stdin.take(), process.stdout.take()) else {
            unreachable!("stdin and stdout are piped");
        };
        let pending: Pending = Arc::new(Mutex::new(Some(HashMap::new())));
        let dispatched = Arc::clone(&pending);
        thread::spawn(move || dispatch(responses, &dispatched));
        let requests = Mutex::new(Requests { pipe, last_id: 0 });
        Ok(Self {
            process,
            requests,
            pending,
            log: log.to_owned(),
        })
    }

    /// Executes a command. Errors include `subject`, such as the topic's name.
    pub(crate) fn call<T: DeserializeOwned>(
        &self,
        command: &str,
        subject: &str,
        arguments: Value,
        limit: Duration,
    ) -> Result<T> {
        let name = || format!("{command} {subject}");
        let gone = || Error::HelperGone {
            command: name(),
            log: self.log.clone(),
            tail: tail(&self.log),
        };
        let (sender, receiver) = mpsc::channel();
        let id = {
            let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
            requests.last_id += 1;
            let id = requests.last_id;
            match &mut *self.pending.lock().unwrap_or_else(PoisonError::into_inner) {
                Some(pending) => pending.insert(id, sender),
                None => return Err(gone()),
            };
            let limit_ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
            let line =
                json!({"id": id, "command": command, "limit_ms": limit_ms, "arguments": arguments});
            // A write error means that the helper has exited, which `dispatch` also detects.
            let _ = requests.pipe.write_all(format!("{line}\n").as_bytes());
            id
        };
        let mut response = match receiver.recv_timeout(limit + GRACE) {
            Ok(response) => response,
            Err(RecvTimeoutError::Disconnected) => return Err(gone()),
            Err(RecvTimeoutError::Timeout) => {
                if let Some(pending) =
                    &mut *self.pending.lock().unwrap_or_else(PoisonError::into_inner)
                {
                    pending.remove(&id);
                }
                return Err(Error::CommandTimeout {
                    command: name(),
                    limit: limit + GRACE,
                    log: self.log.clone(),
                    tail: tail(&self.log),
                });
            }
        };
        if let Some(error) = response.get("error") {
            let text = |field| {
                error
                    .get(field)
                    .and_then(Value::as_str)
                    .unwrap_or_default()
                    .to_owned()
            };
            return Err(Error::Command {
                command: name(),
                kind: text("kind"),
                message: text("message"),
            });
        }
        let ok = response.get_mut("ok").map(Value::take).unwrap_or_default();
        T::deserialize(&ok).map_err(|source| Error::Answer {
            command: name(),
            answer: ok.to_string(),
            source,
        })
    }

    /// The helper's process id.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!(
                "the Java helper, process {}, may be left over: {error}",
                self.pid()
            );
        }
    }
}

/// Routes each response to the waiting command, until the helper exits.
fn dispatch(responses: ChildStdout, pending: &Mutex<Option<HashMap<u64, mpsc::Sender<Value>>>>) {
    for line in BufReader::new(responses).lines().map_while(Result::ok) {
        match serde_json::from_str::<Value>(&line) {
            Ok(response) => {
                let id = response.get("id").and_then(Value::as_u64);
                let waiting = pending.lock().unwrap_or_else(PoisonError::into_inner);
                let waiting = waiting
                    .as_ref()
                    .zip(id)
                    .and_then(|(waiting, id)| waiting.get(&id));
                // The send fails if the command has timed out.
                let _ = waiting.map(|waiting| waiting.send(response));
            }
            Err(error) => {
                eprintln!("the Java helper wrote a line that is not a response ({error}): {line}")
            }
        }
    }
    *pending.lock().unwrap_or_else(PoisonError::into_inner) = None;
}
