//! Observing a processor from other tasks.

#[cfg(feature = "metrics")]
mod export;

use std::sync::Arc;
use std::time::Duration;

use processor_machine::{Finish, Report};
use tokio::sync::watch;

use super::control::EarlyControls;
use super::shared::Shared;
use crate::{ConsumerHandle, Error, TopicPartition};
pub use processor_machine::HandlerTime;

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
    /// Whether the processor or one of its routes is [paused](ProcessorHandle::pause).
    pub is_paused: bool,
    /// Whether the [circuit breaker](super::Processor::circuit_breaker) of the processor or of a route is open.
    pub is_breaker_open: bool,
    /// The keys whose latest call returned an [`Outage`](super::Outage), or failed while the breaker was open.
    pub failing_keys: usize,
    /// The state of each [route](super::Route). A processor without routes has one, with an empty name.
    pub routes: Vec<RouteMetrics>,
    /// Set with [`exactly_once`](super::Processor::exactly_once). The totals of records then count only committed ones.
    pub transactions: Option<TransactionMetrics>,
}

impl ProcessorMetrics {
    pub(super) const fn count(&mut self, how: Finish, records: usize) {
        let total = match how {
            Finish::Skipped => &mut self.skipped,
            Finish::DeadLettered => &mut self.dead_letters,
            _ => &mut self.succeeded,
        };
        *total += records as u64;
    }

    /// Adds the scheduler's gauges to the totals. `names` are those of the routes.
    pub(super) fn with_gauges(self, report: Report, names: impl Iterator<Item = String>) -> Self {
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
    /// The aborts in which the group coordinator fenced this member's generation, as it may during a rebalance.
    pub fenced: u64,
    /// The cause of the latest abort. It remains after recovery.
    pub last_abort: Option<String>,
}

/// A snapshot of one handler's slots and controls.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteMetrics {
    /// The route's topic or pattern.
    pub name: String,
    /// Its slots.
    pub concurrency: usize,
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
    /// Whether the partition takes no more records, because its unfinished ones fill its memory or the processor has paused it.
    pub is_partition_full: bool,
    /// The text of its latest failure, cut at 1,024 bytes. It may quote the record. One error is kept per partition, so a record
    /// that has just become the lowest has none until it fails again.
    pub last_error: Option<String>,
}

/// Observes and controls a processor; see [`Processor::handle`](super::Processor::handle). Cheap to clone.
#[derive(Clone)]
pub struct ProcessorHandle {
    pub(super) started: watch::Receiver<Option<Arc<Shared>>>,
    pub(super) early: EarlyControls,
    /// The route to which its controls are confined.
    pub(super) route: Option<Arc<str>>,
}

impl ProcessorHandle {
    /// Returns a snapshot: all zeros before the processor starts, and the final totals after it stops.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn example(handle: consumer_app::processor::ProcessorHandle) {
    /// for record in handle.metrics().oldest_unfinished {
    ///     if record.age > Duration::from_secs(60) {
    ///         eprintln!("{} is stuck at offset {}", record.partition, record.offset);
    ///     }
    /// }
    /// # }
    /// ```
    pub fn metrics(&self) -> ProcessorMetrics {
        self.shared()
            .map(|shared| shared.metrics())
            .unwrap_or_default()
    }

    /// Waits for the start and returns the underlying consumer, for its metrics, assignment and lag; `None` if the start failed.
    /// Leave commits, seeks, pauses and closing to the processor.
    ///
    /// ```
    /// # async fn example(handle: consumer_app::processor::ProcessorHandle) -> consumer_app::Result<()> {
    /// if let Some(consumer) = handle.consumer().await {
    ///     println!("{}", consumer.health().await);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn consumer(&self) -> Option<ConsumerHandle> {
        self.started.clone().wait_for(Option::is_some).await.ok()?;
        Some(self.shared()?.consumer.clone())
    }

    pub(super) fn shared(&self) -> Option<Arc<Shared>> {
        self.started.borrow().clone()
    }
}

impl std::fmt::Debug for ProcessorHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessorHandle").finish_non_exhaustive()
    }
}
