//! Errors from downloading, starting and driving Kafka, with their remedies.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

/// The result of everything in this module.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a command to the cluster failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A program that the suites against Apache Kafka need is not installed.
    #[error(
        "`{tool}` was not found: install {install} and have it on the PATH; the suites under the feature `real-kafka` cannot run without it"
    )]
    MissingTool {
        /// Name of the program.
        tool: &'static str,
        /// The package that provides it.
        install: &'static str,
    },
    /// Maven could not fetch the jars of Apache Kafka.
    #[error(
        "maven could not fetch the jars of Apache Kafka ({status}); it needs to reach Maven Central or a mirror of it (~/.m2/settings.xml). Its output:\n{output}"
    )]
    Fetch {
        /// Maven's exit status.
        status: ExitStatus,
        /// The end of its output.
        output: String,
    },
    /// The Java helper does not compile.
    #[error(
        "javac could not compile the helper ({status}); a JDK of version 25 or newer is needed. Its output:\n{output}"
    )]
    Compile {
        /// The exit status of javac.
        status: ExitStatus,
        /// Its output.
        output: String,
    },
    /// A file, folder, port or process could not be used.
    #[error("{what}: {source}")]
    Io {
        /// The operation, with its path or address.
        what: String,
        /// Why it failed.
        source: io::Error,
    },
    /// A setting or command named a node that the cluster does not have.
    #[error("there is no node {node}: the cluster has the nodes 1 to {nodes}")]
    UnknownNode {
        /// The requested node id.
        node: i32,
        /// Number of nodes.
        nodes: usize,
    },
    /// An advertised address was set for a listener that the cluster does not have.
    #[error("there is no listener {name}: the cluster has {}", known.join(", "))]
    UnknownListener {
        /// The requested listener name.
        name: String,
        /// The names of the cluster's listeners.
        known: Vec<String>,
    },
    /// A node is not in the state that the command needs.
    #[error("cannot {action} node {node}: it is {state}")]
    NodeState {
        /// The node's id.
        node: i32,
        /// The attempted action.
        action: &'static str,
        /// The node's actual state.
        state: &'static str,
    },
    /// A node's process exited unexpectedly.
    #[error("node {node} ended by itself ({status}); the end of {}:\n{tail}", log.display())]
    NodeExited {
        /// The node's id.
        node: i32,
        /// The exit status.
        status: ExitStatus,
        /// Its log.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// A node is running but did not become ready, or did not stop.
    #[error("node {node} did not {wanted} within {limit:?}: {state}; the end of {}:\n{tail}", log.display())]
    NodeTimeout {
        /// The node's id.
        node: i32,
        /// The awaited action, such as "become ready".
        wanted: &'static str,
        /// The timeout.
        limit: Duration,
        /// The last observed state.
        state: String,
        /// Its log.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// Kafka or the Java client rejected a command.
    #[error("{command} failed with {kind}: {message}")]
    Command {
        /// The command and its subject, such as a topic name.
        command: String,
        /// The class of the Java exception, such as `TopicExistsException`.
        kind: String,
        /// Its message, and those of its causes.
        message: String,
    },
    /// A command timed out.
    #[error("{command} was not answered within {limit:?}; the end of {}:\n{tail}", log.display())]
    CommandTimeout {
        /// The command and its subject, such as a topic name.
        command: String,
        /// The timeout.
        limit: Duration,
        /// The helper's log.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// The Java helper exited before it responded to a command.
    #[error("{command} was not answered: the Java helper has ended; the end of {}:\n{tail}", log.display())]
    HelperGone {
        /// The command and its subject, such as a topic name.
        command: String,
        /// The helper's log.
        log: PathBuf,
        /// The last lines of the log.
        tail: String,
    },
    /// The helper's response could not be deserialized.
    #[error("the Java helper answered {command} with something unexpected ({source}): {answer}")]
    Answer {
        /// The command and its subject, such as a topic name.
        command: String,
        /// The response, as JSON.
        answer: String,
        /// The deserialization error.
        source: serde_json::Error,
    },
    /// A tool of Apache Kafka, or another program, failed.
    #[error("{tool} failed ({status}):\n{stderr}")]
    Tool {
        /// The tool's class or name, and its arguments.
        tool: String,
        /// The exit status.
        status: ExitStatus,
        /// The last lines of its stderr.
        stderr: String,
    },
    /// A topic was not compacted.
    #[error(
        "{topic} was not compacted within {limit:?}: {state}. A topic that is to be compacted soon needs cleanup.policy=compact, min.cleanable.dirty.ratio=0.01, max.compaction.lag.ms=1000, segment.ms=1000 and brokers with log.cleaner.backoff.ms=500"
    )]
    NotCompacted {
        /// The topic.
        topic: String,
        /// The timeout.
        limit: Duration,
        /// The unmet precondition, or the partitions that are not compacted yet.
        state: String,
    },
}

/// Adds a description of the operation to an I/O error.
pub(crate) trait Context<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T> {
        self.map_err(|source| Error::Io {
            what: what(),
            source,
        })
    }
}

/// The last lines of a log file, for an error message.
pub(crate) fn tail(log: &Path) -> String {
    match std::fs::read(log) {
        Ok(bytes) => last_lines(&bytes),
        Err(error) => format!("(not readable: {error})"),
    }
}

/// The last lines of a program's output, for an error message.
pub(crate) fn last_lines(output: &[u8]) -> String {
    const LINES: usize = 40;
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::last_lines;

    #[test]
    fn last_lines_keeps_at_most_40_lines() {
        let text: String = (0..100).map(|line| format!("{line}\n")).collect();
        let tail = last_lines(text.as_bytes());
        assert!(tail.starts_with("60\n") && tail.ends_with("\n99"), "{tail}");
        assert_eq!(last_lines(b"one"), "one");
        assert_eq!(last_lines(b""), "");
    }
}
