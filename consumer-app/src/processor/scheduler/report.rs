//! What the scheduler reports to metrics and health checks.

use std::time::Instant;

use kafka_types::TopicPartition;

use super::breaker::Breaker;
use super::{RouteId, Scheduler, Work};
use crate::processor::metrics::{ProcessorMetrics, RouteMetrics, UnfinishedRecord};
use crate::processor::tracker::Tracker;

impl<T> Scheduler<T> {
    /// Keeps the error of each partition's lowest failing record, which is the one that can block its commits.
    pub(in crate::processor) fn note_error(&mut self, work: &Work<T>, error: &str) {
        let others = work
            .others
            .iter()
            .map(|(owner, batch)| (owner, &batch.first));
        for (owner, job) in std::iter::once((&work.owner, &work.first)).chain(others) {
            let (partition, offset) = (&mut self.partitions[owner.partition], job.receipt.offset);
            let is_lowest =
                (partition.last_error.as_ref()).is_none_or(|(other, _)| offset <= *other);
            if is_lowest && partition.revocations == owner.revocations {
                partition.last_error = Some((offset, error.to_owned()));
            }
        }
    }

    pub(in crate::processor) fn last_error(
        &self,
        name: &TopicPartition,
        offset: i64,
    ) -> Option<&str> {
        let (failed, error) = self.get(name)?.last_error.as_ref()?;
        (*failed == offset).then_some(error)
    }

    pub(super) fn is_breaker_open(&self, route: RouteId) -> bool {
        (self.routes[route.0].breaker.as_ref()).is_some_and(Breaker::is_open)
    }

    pub(in crate::processor) fn is_route_paused(&self, name: &TopicPartition) -> bool {
        (self.by_name.get(name)).is_some_and(|&id| self.route_of(id).is_paused)
    }

    /// Whether records after the partition's oldest unfinished one have finished, and others still can.
    pub(in crate::processor) fn is_overtaken(&self, name: &TopicPartition, since: Instant) -> bool {
        self.by_name.get(name).is_some_and(|&id| {
            let partition = &self.partitions[id];
            let oldest = partition.tracker.as_ref().and_then(Tracker::oldest);
            let is_stopped = self.is_full(id) || partition.is_braked();
            partition.last_finish.is_some_and(|(offset, at)| {
                oldest.is_some_and(|(oldest, _)| oldest < offset) && (!is_stopped || at >= since)
            })
        })
    }

    /// Fills in the gauges and the handler time. The routes get no names.
    pub(in crate::processor) fn measure(&self, metrics: &mut ProcessorMetrics, now: Instant) {
        let partitions = || self.by_name.values().map(|id| (*id, &self.partitions[*id]));
        metrics.in_flight = self.running_records;
        metrics.waiting = partitions().map(|(_, found)| found.queue.len()).sum();
        let unfinished: usize = partitions()
            .map(|(_, found)| found.jobs + usize::from(found.deferred.is_some()))
            .sum();
        metrics.retrying = unfinished - metrics.in_flight - metrics.waiting;
        if let Some(transactions) = &mut metrics.transactions {
            transactions.uncommitted = partitions().map(|(_, found)| found.stage.count()).sum();
        }
        metrics.held_bytes = self.budget.used() + self.overdraft.map_or(0, |record| record.bytes);
        let oldest = partitions().filter_map(|(id, partition)| {
            let (offset, since) = partition.tracker.as_ref()?.oldest()?;
            Some(UnfinishedRecord {
                partition: partition.name.clone(),
                offset,
                age: now.saturating_duration_since(since),
                is_partition_full: self.is_full(id) || partition.is_paused,
                last_error: self.last_error(&partition.name, offset).map(str::to_owned),
            })
        });
        metrics.oldest_unfinished = oldest.collect();
        let routes = self
            .routes
            .iter()
            .enumerate()
            .map(|(index, route)| RouteMetrics {
                name: String::new(),
                concurrency: route.concurrency,
                running: route.running,
                is_paused: route.is_paused,
                is_breaker_open: self.is_breaker_open(RouteId(index)),
            });
        metrics.routes = routes.collect();
        metrics.is_paused = metrics.routes.iter().any(|route| route.is_paused);
        metrics.is_breaker_open = metrics.routes.iter().any(|route| route.is_breaker_open);
        metrics.failing_keys = self.failing_keys();
        metrics.handler_time = self.handler_time.clone();
    }
}
