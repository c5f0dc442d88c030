//! What a processor reports to a health check.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use kafka_types::TopicPartition;
use processor_machine::Intent;
use producer_actor::RetriedError;

use super::ProcessorMetrics;

/// A processor, which reports on the records that polls have returned and its handlers have not
/// finished.
pub(crate) trait Handlers: Send + Sync {
    fn report(&self) -> HandlerReport;

    /// The offset and the timestamp of the partition's lowest unfinished record.
    fn next_unfinished(&self, name: &TopicPartition) -> Option<(i64, Option<i64>)>;
}

#[derive(Debug, Default)]
pub(crate) struct HandlerReport {
    pub(crate) unfinished: BTreeMap<TopicPartition, Unfinished>,
    /// The partitions whose next record is not due, each with the time until it is.
    pub(crate) delayed: BTreeMap<TopicPartition, Duration>,
    /// If the calls in all slots of a route have been running for [`STALL`](super::STALL), the
    /// partitions of the other routes. The affected ones cannot be listed, because a share group's
    /// processor knows only the partitions from which it has received records.
    pub(crate) with_slots: Option<BTreeSet<TopicPartition>>,
    /// Whether the processor has no room for more records.
    pub(crate) is_saturated: bool,
    pub(crate) is_stopping: bool,
    /// Since when calls have met an outage, and no record has succeeded.
    pub(crate) outage_since: Option<Instant>,
    /// The name of a route that gives too many records up.
    pub(crate) given_up: Option<(String, GivenUp)>,
    /// `None` without a processor. It holds the handlers' errors, which must not reach a problem's
    /// message.
    pub(crate) metrics: Option<ProcessorMetrics>,
    pub(crate) transaction_wait: Option<TransactionWait>,
    /// The failure that prolongs that wait.
    pub(crate) retried_error: Option<RetriedError>,
}

/// What an exactly-once processor is waiting for, and since when. The producer retries either
/// without a limit.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TransactionWait {
    ProducerId(Instant),
    Outcome(Instant),
}

/// The lowest unfinished record of a partition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unfinished {
    pub(crate) offset: i64,
    pub(crate) age: Duration,
    /// For how long health checks have seen it as the lowest one.
    pub(crate) oldest_for: Duration,
    pub(crate) is_stuck: bool,
    /// Set if it waits for a resume, for its turn or for a sink's batch.
    pub(crate) intent: Option<Intent>,
    /// Whether later records of its partition are finishing.
    pub(crate) is_overtaken: bool,
    /// The processor takes no more of the partition's records, and may have paused it.
    pub(crate) is_partition_full: bool,
    pub(crate) bounds: Bounds,
}

/// The limits of the processor that a partition has reached.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bounds {
    /// Its latest commit could not list all finished records.
    pub(crate) is_commit_incomplete: bool,
    pub(crate) waits_for_metadata: bool,
    /// Records that wait for their keys fill its memory, while slots are free.
    pub(crate) is_blocked_by_keys: bool,
}

/// How many of some finished records were skipped or written as dead letters.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GivenUp {
    pub(crate) records: u64,
    /// Those that had attempts left, but whose partition needed the room.
    pub(crate) early: u64,
    pub(crate) finished: u64,
}
