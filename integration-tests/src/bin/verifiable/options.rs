//! The command lines, with the options and defaults of the Java tools.

use std::num::NonZeroU32;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, Parser, ValueEnum};
use consumer_app::producer::{Producer, ProducerBuilder};
use consumer_app::share::AcknowledgeType;
use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig};

use crate::faults::{CopierFault, Fault, ProducerFault, ShareFault};

/// A client for Apache Kafka's system tests. It prints its events as JSON.
#[derive(Debug, Parser)]
#[command(name = "verifiable", args_override_self = true)]
pub(crate) enum Tool {
    /// Acts as VerifiableConsumer.
    Consumer(ConsumerOptions),
    /// Acts as VerifiableShareConsumer.
    ShareConsumer(ShareOptions),
    /// Acts as VerifiableProducer.
    Producer(ProducerOptions),
    /// Acts as TransactionalMessageCopier.
    Copier(CopierOptions),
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

#[derive(Debug, Args)]
pub(crate) struct ProducerOptions {
    /// The brokers, as HOST:PORT,...
    #[arg(long)]
    bootstrap_server: String,
    /// The topic to write to.
    #[arg(long)]
    pub(crate) topic: String,
    /// The number of records per second.
    #[arg(long)]
    pub(crate) throughput: NonZeroU32,
    /// A properties file.
    #[arg(long)]
    command_config: Option<PathBuf>,
    /// Breaks the client deliberately, to check a test.
    #[arg(long)]
    pub(crate) fault: Option<ProducerFault>,
}

impl ProducerOptions {
    pub(crate) fn builder(&self) -> Result<ProducerBuilder> {
        let mut builder = Producer::builder();
        if let Some(path) = &self.command_config {
            builder = builder.config(&ConsumerConfig::from_properties_file(path)?);
        }
        Ok(builder.bootstrap_servers(&self.bootstrap_server))
    }
}

#[derive(Debug, Args)]
pub(crate) struct CopierOptions {
    /// The brokers, as HOST:PORT,...
    #[arg(long)]
    broker_list: String,
    /// The topic to read.
    #[arg(long)]
    pub(crate) input_topic: String,
    /// The partition to read. Its records go to the output partition with the same index.
    #[arg(long)]
    pub(crate) input_partition: i32,
    /// The topic to write to.
    #[arg(long)]
    pub(crate) output_topic: String,
    /// The group that holds the input's offsets.
    #[arg(long)]
    pub(crate) consumer_group: String,
    /// The producer's transactional.id.
    #[arg(long)]
    pub(crate) transactional_id: String,
    /// The most records in a transaction.
    #[arg(long, default_value = "200")]
    transaction_size: String,
    /// The transaction timeout in milliseconds.
    #[arg(long, default_value = "60000")]
    transaction_timeout: String,
    /// Aborts a third of the transactions.
    #[arg(long)]
    pub(crate) enable_random_aborts: bool,
    /// Commits the offsets with the consumer's identity, instead of only the group's id.
    #[arg(long)]
    pub(crate) use_group_metadata: bool,
    /// Breaks the client deliberately, to check a test.
    #[arg(long)]
    pub(crate) fault: Option<CopierFault>,
}

impl CopierOptions {
    pub(crate) fn consumer(&self) -> ConsumerBuilder {
        Consumer::builder()
            .bootstrap_servers(&self.broker_list)
            .group_id(&self.consumer_group)
            .set("isolation.level", "read_committed")
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest")
            .set("max.poll.records", &self.transaction_size)
    }

    /// As in Java, the batches are small, so that a transaction has several in flight.
    pub(crate) fn producer(&self) -> ProducerBuilder {
        Producer::builder()
            .bootstrap_servers(&self.broker_list)
            .set("transactional.id", &self.transactional_id)
            .set("transaction.timeout.ms", &self.transaction_timeout)
            .set("batch.size", "512")
    }
}
