//! A producer's health and metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use producer_actor::intake::{Status, TopicTotals};

use super::Producer;
use crate::counters::network::NetworkMetrics;
use crate::health::{Health, ProblemKind};
use crate::{Error, Result};

/// A producer's counters since its start, under the names of Java's metrics where those exist.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerMetrics {
    /// The records that a broker has acknowledged, including those of aborted transactions.
    pub record_send_total: u64,
    /// The records in batches that were retried.
    pub record_retry_total: u64,
    /// The admitted records that have failed, with either outcome.
    pub record_error_total: u64,
    /// Those of them that may be in the log.
    pub record_unknown_total: u64,
    /// The requests of all kinds that were sent to any broker, including retries.
    pub request_total: u64,
    /// The responses to them.
    pub response_total: u64,
    /// The size of all requests in bytes, after compression and without the overhead of TLS.
    pub outgoing_byte_total: u64,
    /// The size of all responses in bytes, without the overhead of TLS.
    pub incoming_byte_total: u64,
    /// `buffer.memory`, which holds each record until its response.
    pub buffer_total_bytes: u64,
    /// How much of that is free.
    pub buffer_available_bytes: u64,
    /// The mean size of a batch in bytes, after compression.
    pub batch_size_avg: u64,
    /// The mean time from a Produce request to its response.
    pub request_latency_avg: Duration,
    /// The mean throttle time in those responses.
    pub produce_throttle_time_avg: Duration,
    /// For how long the oldest record has waited for its result; zero if there is none.
    pub oldest_record_age: Duration,
    /// The admitted records that have no result yet, including those in flight.
    pub queued_records: u64,
    /// The counters of each topic, from its first result or retry on. A topic is removed when it
    /// has had no record for `metadata.max.age.ms`; it still counts in the producer's totals.
    pub topics: BTreeMap<Arc<str>, TopicMetrics>,
    /// The traffic to each broker that the producer has tried to reach, by node id. That to the
    /// bootstrap addresses counts only in the totals.
    pub nodes: BTreeMap<i32, NodeMetrics>,
}

/// A producer's counters for one topic; Java's `producer-topic-metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicMetrics {
    /// The records that a broker has acknowledged, including those of aborted transactions.
    pub record_send_total: u64,
    /// The size of their batches in bytes, after compression.
    pub byte_total: u64,
    /// The records in batches that were retried.
    pub record_retry_total: u64,
    /// The admitted records that have failed, with either outcome.
    pub record_error_total: u64,
}

/// A producer's traffic to one broker; Java's `producer-node-metrics`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeMetrics {
    /// The requests of all kinds, including retries.
    pub request_total: u64,
    /// The responses to them.
    pub response_total: u64,
    /// The size of all requests in bytes, after compression and without the overhead of TLS.
    pub outgoing_byte_total: u64,
    /// The size of all responses in bytes, without the overhead of TLS.
    pub incoming_byte_total: u64,
    /// The mean time from a request to the start of its response, in the last 30 to 60 s. It is
    /// `None` if there was no response.
    pub request_latency_avg: Option<Duration>,
    /// The longest of those times.
    pub request_latency_max: Option<Duration>,
    /// The sum of the throttle times in the broker's Produce responses (KIP-219).
    pub produce_throttle_time_total: Duration,
}

impl TopicMetrics {
    const fn new(totals: TopicTotals) -> Self {
        Self {
            record_send_total: totals.written,
            byte_total: totals.written_bytes,
            record_retry_total: totals.retried,
            record_error_total: totals.failed,
        }
    }
}

impl NodeMetrics {
    fn new(traffic: &NetworkMetrics, throttle_time: Duration) -> Self {
        let from_millis = |millis: f64| Duration::from_secs_f64(millis / 1e3);
        Self {
            request_total: traffic.requests,
            response_total: traffic.responses,
            outgoing_byte_total: traffic.bytes_sent,
            incoming_byte_total: traffic.bytes_received,
            request_latency_avg: traffic.latency.avg().map(from_millis),
            request_latency_max: traffic.latency.max.map(from_millis),
            produce_throttle_time_total: throttle_time,
        }
    }
}

impl Producer {
    /// Names what has kept records from being written for 5 s or more. An idle producer is healthy,
    /// and a closed or fenced one is down.
    ///
    /// A problem ends when a write to its topic or a commit succeeds, or a minute after the last
    /// failure.
    ///
    /// ```
    /// # async fn example(producer: consumer_app::Producer) {
    /// println!("{}", producer.health().await);
    /// # }
    /// ```
    pub fn health(&self) -> impl Future<Output = Health> + Send + 'static + use<> {
        let status = self.sender.status();
        async {
            status.await.map_or_else(
                |_| Health::down(ProblemKind::Closed, Error::ProducerClosed),
                Health::of_producer,
            )
        }
    }

    /// The current metrics.
    ///
    /// ```
    /// # async fn example(producer: consumer_app::Producer) -> consumer_app::Result<()> {
    /// println!("{} records have failed", producer.metrics().await?.record_error_total);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::ProducerClosed`].
    pub fn metrics(
        &self,
    ) -> impl Future<Output = Result<ProducerMetrics>> + Send + 'static + use<> {
        let status = self.sender.status();
        let memory = self.settings.record_memory;
        let network = Arc::clone(&self.network);
        async move {
            let Status {
                totals,
                counts,
                topics,
                held_bytes,
                oldest_record,
                ..
            } = status.await.map_err(|_| Error::ProducerClosed)?;
            let (traffic, nodes) = network.read(actor_kit::now());
            let topics = topics
                .into_iter()
                .map(|(topic, totals)| (topic, TopicMetrics::new(totals)));
            let nodes = nodes.iter().map(|(node, traffic)| {
                let throttle_time = totals.throttle_times.get(node).copied().unwrap_or_default();
                (*node, NodeMetrics::new(traffic, throttle_time))
            });
            let mean = |sum: Duration| sum.div_f64(totals.responses.max(1) as f64);
            Ok(ProducerMetrics {
                record_send_total: counts.written,
                record_retry_total: totals.retried,
                record_error_total: counts.not_written + counts.unknown,
                record_unknown_total: counts.unknown,
                request_total: traffic.requests,
                response_total: traffic.responses,
                outgoing_byte_total: traffic.bytes_sent,
                incoming_byte_total: traffic.bytes_received,
                buffer_total_bytes: memory as u64,
                buffer_available_bytes: memory.saturating_sub(held_bytes) as u64,
                batch_size_avg: totals.batch_bytes / totals.batches.max(1),
                request_latency_avg: mean(totals.latency),
                produce_throttle_time_avg: mean(totals.throttle_times.values().sum()),
                oldest_record_age: oldest_record.unwrap_or_default(),
                queued_records: counts.pending(),
                topics: topics.collect(),
                nodes: nodes.collect(),
            })
        }
    }
}
