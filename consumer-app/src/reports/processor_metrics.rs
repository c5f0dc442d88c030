//! The snapshot of a processor.

use std::time::Duration;

pub use processor_machine::HandlerTime;
use processor_machine::{Finish, Floor, Report};

use crate::{Error, TopicPartition};

/// A snapshot of a processor.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProcessorMetrics {
    /// Records in a handler, or being written as dead letters.
    pub in_flight: usize,
    /// Records that wait for a free handler or for an earlier record.
    pub waiting: usize,
    /// Records in retry backoff.
    pub retrying: usize,
    /// The memory of all those records, including bookkeeping.
    pub held_bytes: u64,
    /// Total records handled successfully.
    pub succeeded: u64,
    /// Total failed handler calls for which a retry was scheduled.
    pub retries: u64,
    /// Total records skipped after their last attempt.
    pub skipped: u64,
    /// Total dead letters written.
    pub dead_letters: u64,
    /// Total poll and commit errors that did not stop the processor.
    pub consumer_errors: u64,
    /// The most recent of those errors. It remains after recovery.
    pub last_consumer_error: Option<Error>,
    /// The lowest unfinished record of each partition that has one. Commits cannot pass it.
    pub oldest_unfinished: Vec<UnfinishedRecord>,
    /// The durations of the handler calls.
    pub handler_time: HandlerTime,
    /// Whether the processor or one of its routes is
    /// [paused](crate::processor::ProcessorHandle::pause).
    pub is_paused: bool,
    /// Whether the [circuit breaker](crate::processor::Processor::circuit_breaker) of the processor
    /// or of a route is open.
    pub is_breaker_open: bool,
    /// The keys whose latest call returned an [`Outage`](crate::processor::Outage), or failed while
    /// the breaker was open.
    pub failing_keys: usize,
    /// The state of each [route](crate::processor::Route). A processor without routes has one, with
    /// an empty name.
    pub routes: Vec<RouteMetrics>,
    /// Set with [`exactly_once`](crate::processor::Processor::exactly_once). The totals of records
    /// then count only committed ones.
    pub transactions: Option<TransactionMetrics>,
}

impl ProcessorMetrics {
    pub(crate) const fn count(&mut self, how: Finish, records: usize) {
        let total = match how {
            Finish::Skipped => &mut self.skipped,
            Finish::DeadLettered => &mut self.dead_letters,
            _ => &mut self.succeeded,
        };
        *total += records as u64;
    }

    /// Adds the scheduler's gauges to the totals. `names` are those of the routes.
    pub(crate) fn with_gauges(self, report: Report, names: impl Iterator<Item = String>) -> Self {
        let oldest = report.oldest.into_iter().map(|record| UnfinishedRecord {
            partition: record.partition,
            offset: record.offset,
            age: record.age,
            is_partition_full: record.is_partition_full,
            last_error: record.last_error,
        });
        let routes = report
            .routes
            .iter()
            .zip(names)
            .map(|(route, name)| RouteMetrics {
                name,
                concurrency: route.concurrency,
                max_concurrency: route.max_concurrency,
                floor: route.floor,
                crowded_since: route.crowded_since,
                next_due: route.next_due,
                running: route.running,
                is_paused: route.is_paused,
                is_breaker_open: route.is_breaker_open,
            });
        Self {
            in_flight: report.running,
            waiting: report.waiting,
            retrying: report.retrying,
            held_bytes: report.held_bytes,
            oldest_unfinished: oldest.collect(),
            handler_time: report.handler_time,
            is_paused: report.routes.iter().any(|route| route.is_paused),
            is_breaker_open: report.routes.iter().any(|route| route.is_breaker_open),
            failing_keys: report.failing_keys,
            routes: routes.collect(),
            transactions: self.transactions.map(|totals| TransactionMetrics {
                uncommitted: report.staged,
                ..totals
            }),
            ..self
        }
    }
}

/// A snapshot of an exactly-once processor's transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct TransactionMetrics {
    /// Finished records whose outputs wait for a commit.
    pub uncommitted: usize,
    /// Total committed transactions.
    pub commits: u64,
    /// Total transactions that did not commit. Their records are retried without a handler call.
    pub aborts: u64,
    /// The aborts since the latest commit.
    pub consecutive_aborts: u64,
    /// The aborts in which the group coordinator fenced this member's generation, as it may during
    /// a rebalance.
    pub fenced: u64,
    /// The cause of the latest abort. It remains after recovery.
    pub last_abort: Option<String>,
    /// An output or dead-letter partition for which records wait while the others commit, with its
    /// error.
    pub unavailable_output: Option<String>,
    /// Total milliseconds for which brokers have throttled the transactions' Produce requests, to
    /// enforce a quota.
    pub throttle_time_ms: u64,
}

/// A snapshot of one handler's slots and controls.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteMetrics {
    /// The route's topic or pattern.
    pub name: String,
    /// Its slots. With [`adaptive_concurrency`](crate::processor::Processor::adaptive_concurrency),
    /// that is the current limit.
    pub concurrency: usize,
    /// The maximum of an adaptive limit, or else the same.
    pub max_concurrency: usize,
    pub(crate) floor: Option<Floor>,
    pub(crate) crowded_since: Option<std::time::Instant>,
    /// With a [delay](crate::processor::Processor::delay), the time until the next record is due;
    /// `None` if none is waiting.
    pub next_due: Option<Duration>,
    /// The slots in use.
    pub running: usize,
    /// Whether it is paused.
    pub is_paused: bool,
    /// Whether its circuit breaker is open.
    pub is_breaker_open: bool,
}

/// The record at which a partition's commits stop.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnfinishedRecord {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its offset.
    pub offset: i64,
    /// The time since the processor received it.
    pub age: Duration,
    /// Whether the partition takes no more records, because its unfinished ones fill its memory or
    /// the processor has paused it.
    pub is_partition_full: bool,
    /// The text of its latest failure, cut at 1,024 bytes. It may quote the record. One error is
    /// kept per partition, so a record that has just become the lowest has none until it fails
    /// again.
    pub last_error: Option<String>,
}
