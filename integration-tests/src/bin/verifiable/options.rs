//! The command lines, with the options and defaults of the Java tools.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Parser, ValueEnum};
use consumer_app::share::AcknowledgeType;
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig};

use crate::faults::{Fault, ShareFault};

/// A client for Apache Kafka's system tests. It prints its events as JSON.
#[derive(Debug, Parser)]
#[command(name = "verifiable", args_override_self = true)]
pub(crate) enum Tool {
    /// Acts as VerifiableConsumer.
    Consumer(ConsumerOptions),
    /// Acts as VerifiableShareConsumer.
    ShareConsumer(ShareOptions),
}

#[derive(Debug, Args)]
pub(crate) struct CommonOptions {
    /// The brokers, as HOST:PORT,...
    #[arg(long, visible_alias = "broker-list")]
    pub(crate) bootstrap_server: String,
    /// The topic to subscribe to.
    #[arg(long)]
    pub(crate) topic: String,
    /// The group to join.
    #[arg(long)]
    pub(crate) group_id: String,
    /// Stops after this many records, unless it is negative.
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    max_messages: i64,
    /// Prints each record.
    #[arg(long)]
    pub(crate) verbose: bool,
    /// A properties file, which the other options override.
    #[arg(long, visible_alias = "consumer.config")]
    command_config: Option<PathBuf>,
}

impl CommonOptions {
    pub(crate) fn record_limit(&self) -> usize {
        usize::try_from(self.max_messages).unwrap_or(usize::MAX)
    }

    fn builder(&self) -> Result<ConsumerBuilder> {
        let mut builder = Consumer::builder();
        if let Some(path) = &self.command_config {
            builder = builder.config(&ConsumerConfig::from_properties_file(path)?);
        }
        Ok(builder
            .bootstrap_servers(&self.bootstrap_server)
            .group_id(&self.group_id))
    }
}

#[derive(Debug, Args)]
pub(crate) struct ConsumerOptions {
    #[command(flatten)]
    pub(crate) common: CommonOptions,
    /// The group protocol.
    #[arg(long, default_value = "classic", ignore_case = true)]
    group_protocol: GroupProtocol,
    /// The broker's assignor, under the consumer protocol.
    #[arg(long)]
    group_remote_assignor: Option<String>,
    /// The assignors, under the classic protocol.
    #[arg(
        long,
        default_value = "org.apache.kafka.clients.consumer.RangeAssignor"
    )]
    assignment_strategy: String,
    /// Makes the member static.
    #[arg(long)]
    group_instance_id: Option<String>,
    /// The session timeout in milliseconds, under the classic protocol.
    #[arg(long)]
    session_timeout: Option<String>,
    /// Commits automatically and without events, instead of after each poll.
    #[arg(long)]
    pub(crate) enable_autocommit: bool,
    /// The time limit for closing the consumer, in milliseconds.
    #[arg(long, default_value_t = 30_000)]
    pub(crate) close_timeout: u64,
    /// Where to start without a committed offset: earliest, latest or none.
    #[arg(long, default_value = "earliest")]
    reset_policy: String,
    /// Breaks the client deliberately, to check a test.
    #[arg(long)]
    pub(crate) fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum GroupProtocol {
    Classic,
    Consumer,
}

impl ConsumerOptions {
    pub(crate) fn builder(&self) -> Result<ConsumerBuilder> {
        let (protocol, assignor) = match self.group_protocol {
            GroupProtocol::Classic => (
                "classic",
                (
                    "partition.assignment.strategy",
                    Some(&*self.assignment_strategy),
                ),
            ),
            GroupProtocol::Consumer => (
                "consumer",
                (
                    "group.remote.assignor",
                    self.group_remote_assignor.as_deref(),
                ),
            ),
        };
        let instance_id = self.group_instance_id.as_deref();
        let instance_id = instance_id.filter(|_| self.fault != Some(Fault::DropsInstanceId));
        let auto_commit = self.enable_autocommit && self.fault != Some(Fault::DoesNotCommit);
        let optional = [
            assignor,
            ("group.instance.id", instance_id),
            ("session.timeout.ms", self.session_timeout.as_deref()),
        ];
        let mut builder = self.common.builder()?;
        for (key, value) in optional {
            if let Some(value) = value {
                builder = builder.set(key, value);
            }
        }
        Ok(builder
            .set("group.protocol", protocol)
            .set("enable.auto.commit", &auto_commit.to_string())
            .set("auto.offset.reset", &self.reset_policy))
    }
}

#[derive(Debug, Args)]
pub(crate) struct ShareOptions {
    #[command(flatten)]
    pub(crate) common: CommonOptions,
    /// When acknowledgements are sent.
    #[arg(long, default_value = "auto", ignore_case = true)]
    pub(crate) acknowledgement_mode: AcknowledgementMode,
    /// A cycle of acknowledgements, indexed by offset. A renewal is followed by the next entry.
    #[arg(long, value_delimiter = ',', ignore_case = true)]
    pub(crate) ack_pattern: Vec<PatternEntry>,
    /// Sets the group's share.auto.offset.reset; needs a PLAINTEXT listener. Kafka's tests may pass
    /// it without a value.
    #[arg(long, num_args = 0..=1, default_value = "", default_missing_value = "")]
    pub(crate) offset_reset_strategy: String,
    /// Breaks the client deliberately, to check a test.
    #[arg(long)]
    pub(crate) fault: Option<ShareFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum AcknowledgementMode {
    /// With the next poll.
    Auto,
    /// With a commit that is awaited.
    Sync,
    /// With a commit that is not awaited.
    Async,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PatternEntry {
    Accept,
    Release,
    Reject,
    Renew,
}

impl From<PatternEntry> for AcknowledgeType {
    fn from(entry: PatternEntry) -> Self {
        match entry {
            PatternEntry::Accept => Self::Accept,
            PatternEntry::Release => Self::Release,
            PatternEntry::Reject => Self::Reject,
            PatternEntry::Renew => Self::Renew,
        }
    }
}

impl ShareOptions {
    pub(crate) fn builder(&self) -> Result<ConsumerBuilder> {
        let has_pattern = !self.ack_pattern.is_empty();
        if has_pattern {
            ensure!(
                self.acknowledgement_mode != AcknowledgementMode::Auto,
                "--ack-pattern needs --acknowledgement-mode sync or async"
            );
            ensure!(
                self.ack_pattern
                    .iter()
                    .any(|entry| *entry != PatternEntry::Renew),
                "--ack-pattern needs an entry other than renew"
            );
        }
        let mut builder = self.common.builder()?;
        if has_pattern || self.fault == Some(ShareFault::DoesNotAcknowledge) {
            builder = builder.set("share.acknowledgement.mode", "explicit");
        }
        Ok(builder)
    }
}
