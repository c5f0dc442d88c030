//! The results of a check.

use std::fmt::{self, Display};

use kafka_types::Peer;

/// All findings, in this order: configuration, bootstrap servers, brokers, topics, group,
/// transactions, registry. Steps that a failure prevented are omitted.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Report {
    /// One finding for each step of each subject, and one for each configuration warning.
    pub findings: Vec<Finding>,
}

impl Report {
    /// The report for a configuration that could not be loaded or is invalid.
    pub fn invalid_config(error: impl Display) -> Self {
        let text = error.to_string();
        let lines: Vec<_> = text.lines().map(str::trim).collect();
        Self {
            findings: vec![Subject::Client.failed(Step::Config, lines.join(" | "))],
        }
    }

    /// The failure to fix first; `None` if the check passed.
    pub fn first_failure(&self) -> Option<&Finding> {
        self.findings
            .iter()
            .find(|finding| finding.status == Status::Failed)
    }
}

/// The result of one step. `Display` produces one line that is safe to print on a terminal.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Finding {
    /// The client, broker, topic, group or registry that was checked.
    pub subject: Subject,
    /// The step.
    pub step: Step,
    /// Whether the step succeeded.
    pub status: Status,
    /// The details of the result; for a problem, the cause and the remedy. Control characters are
    /// escaped.
    pub detail: String,
}

impl Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            subject,
            step,
            status,
            detail,
        } = self;
        write!(f, "{subject}: {step} {status}: {detail}")
    }
}

/// The object of a finding. `Display` escapes control characters.
#[cfg_attr(
    feature = "schema-registry",
    doc = "A subject of the schema registry is a [`schema::Subject`](crate::schema::Subject)."
)]
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// This client.
    Client,
    /// A bootstrap server, or an advertised broker, which has a node id.
    Broker(Peer),
    /// A topic.
    Topic(String),
    /// A consumer group.
    Group(String),
    /// A schema registry, by the origin of its URL.
    Registry(String),
    /// The transactions of an exactly-once processor.
    Transactions,
}

impl Subject {
    pub(super) fn passed(&self, step: Step, detail: impl Display) -> Finding {
        self.finding(step, Status::Passed, detail)
    }

    pub(super) fn failed(&self, step: Step, detail: impl Display) -> Finding {
        self.finding(step, Status::Failed, detail)
    }

    pub(super) fn finding(&self, step: Step, status: Status, detail: impl Display) -> Finding {
        Finding {
            subject: self.clone(),
            step,
            status,
            detail: printable(&detail.to_string()),
        }
    }
}

impl Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&printable(&match self {
            Self::Client => "client".to_owned(),
            Self::Broker(peer) => peer.to_string(),
            Self::Topic(topic) => format!("topic {topic}"),
            Self::Group(group) => format!("group {group}"),
            Self::Transactions => "transactions".to_owned(),
            Self::Registry(origin) => format!("registry {origin}"),
        }))
    }
}

/// A step of the check, in the order of execution.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Step {
    /// The settings are valid, and the files that they name are usable.
    Config,
    /// The host name resolves.
    Dns,
    /// The port accepts a connection.
    Tcp,
    /// The TLS handshake succeeds.
    Tls,
    /// The broker supports the APIs that the consumer needs.
    Versions,
    /// The broker accepts the credentials.
    Sasl,
    /// The broker returns the cluster's metadata.
    Metadata,
    /// The topic, group or registry is available, and the ACLs allow reading it, or writing to an
    /// output topic.
    Access,
}

impl Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Config => "config",
            Self::Dns => "DNS",
            Self::Tcp => "TCP",
            Self::Tls => "TLS",
            Self::Versions => "versions",
            Self::Sasl => "SASL",
            Self::Metadata => "metadata",
            Self::Access => "access",
        })
    }
}

/// The outcome of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// The step succeeded.
    Passed,
    /// The result is inconclusive, or a consumer can work despite the problem.
    Warning,
    /// The step failed.
    Failed,
}

impl Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Passed => "ok",
            Self::Warning => "warning",
            Self::Failed => "failed",
        })
    }
}

/// Escapes control and formatting characters: host names, cluster ids and certificates come from
/// the network.
fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '"' | '\'' | '\\' => escaped.push(character),
            _ => escaped.extend(character.escape_debug()),
        }
    }
    escaped
}
