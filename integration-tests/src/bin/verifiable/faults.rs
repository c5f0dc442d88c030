//! Deliberate bugs, which show that the scenarios can fail.

use std::collections::BTreeMap;

use clap::ValueEnum;
use consumer_app::{Record, TopicPartition};

/// A bug of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fault {
    /// Loses the first record of each poll.
    SkipsRecords,
    /// Commits one offset past its position.
    CommitsAhead,
    /// Never commits.
    DoesNotCommit,
    /// Does not report revocations, so its application keeps the partitions.
    KeepsRevoked,
    /// Ignores its group.instance.id.
    DropsInstanceId,
    /// Starts a rebalance when a partition's leader has changed.
    RejoinsOnFailover,
    /// Repeats a poll when a partition's leader has changed.
    ReplaysOnFailover,
    /// Stops when a partition's leader has changed.
    StopsOnFailover,
}

/// A bug of a share consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ShareFault {
    /// Accepts the first record of each poll without delivering it.
    SkipsRecords,
    /// Never acknowledges.
    DoesNotAcknowledge,
    /// Accepts a poll's records before it delivers them, so a shutdown or crash loses the last
    /// poll.
    AcceptsEarly,
    /// Accepts a poll's records without delivering them when a partition's leader has changed.
    SkipsOnFailover,
}

/// A bug of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ProducerFault {
    /// Reports one record as written without sending it.
    AcknowledgesUnsent,
    /// Sends one record twice.
    SendsTwice,
}

/// A bug of a copier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CopierFault {
    /// Loses the last record of each transaction.
    SkipsRecords,
    /// Writes the records of each transaction in reverse order.
    ReversesRecords,
    /// Commits the records of a transaction that it should abort, but not their offsets.
    CommitsInsteadOfAborting,
}

/// Detects leader changes by the leader epochs of records. A new topic has epoch 0.
#[derive(Debug, Default)]
pub(crate) struct Failovers(BTreeMap<TopicPartition, i32>);

impl Failovers {
    /// Whether one of `records` is the first from a new leader.
    pub(crate) fn detect<'a>(&mut self, records: impl Iterator<Item = Record<'a>>) -> bool {
        let mut has_changed = false;
        for record in records {
            let known = self.0.entry(record.topic_partition().clone()).or_default();
            if let Some(epoch) = record.leader_epoch().filter(|epoch| epoch > known) {
                (*known, has_changed) = (epoch, true);
            }
        }
        has_changed
    }
}
