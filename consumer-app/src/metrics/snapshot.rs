//! A snapshot of all metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actor_kit::Sampled;
use buffer_actor::messages::{BufferStatus, GetStatus};
use buffer_actor::{ConsumedCounts, PartitionState, Portion, SharedState};
use coordinator_actor::GroupCounts;
use coordinator_actor::messages::GetGroupCounts;
use kafka_types::TopicPartition;
use session_actor::{FetchSamples, FetchStats};
use share_actor::{ShareMetrics, ShareReport};

use crate::config::ConsumerConfig;
use crate::counters::application::{ApplicationStats, ListenerMetrics, PollMetrics};
use crate::counters::network::{NetworkMetrics, NetworkStats};
use crate::error::Result;
use crate::facade::Ports;
use crate::health::Ages;
use crate::reports::Registry;

/// A snapshot of a consumer's metrics; [`iter`](Self::iter) yields them under the Java client's
/// names. Totals cover the consumer's lifetime, and *recent* values the last 30 to 60 s, as in
/// Java.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Metrics {
    /// `client.id`, configured or generated.
    pub client_id: Arc<str>,
    /// Fetch requests sent, including session keep-alives.
    pub fetch_requests: u64,
    /// Requests that only kept a session alive.
    pub session_touches: u64,
    /// Fetch responses that were read.
    pub fetch_responses: u64,
    /// Responses with records.
    pub data_bearing_responses: u64,
    /// Wire bytes of all Fetch responses.
    pub bytes_received: u64,
    /// Statistics of recent responses.
    pub fetch: FetchSamples,
    /// Fetch sessions evicted by the broker or lost with their connection.
    pub sessions_lost: u64,
    /// Connections made for fetching.
    pub fetch_connections: u64,
    /// Bytes of `buffer.memory` that are reserved, buffered or held by the application.
    pub memory_used: u64,
    /// Bytes of `buffer.memory`.
    pub memory_limit: u64,
    /// Bytes held by the application. An uncompressed record retains its whole response.
    pub memory_kept: u64,
    /// Time that requests or responses waited because `buffer.memory` was full.
    pub budget_depleted: Duration,
    /// Time that a fetch session was idle because a partition had reached its prefetch limit.
    pub credit_depleted: Duration,
    /// Fetchable partitions without a request for `2 * fetch.max.wait.ms + request.timeout.ms`. Any
    /// value but 0 is a client bug, and logs a warning.
    pub unasked_partitions: usize,
    /// Messages delivered to the buffer, planner and session actors.
    pub messages: u64,
    /// Responses discarded after waiting too long for memory.
    pub discarded_replies: u64,
    /// Completed fetches of paused partitions dropped to free memory.
    pub paused_fetches_dropped: u64,
    /// Responses read although `buffer.memory` was full.
    pub overdrawn_replies: u64,
    /// Offsets that were skipped, because the broker had deleted them before they were read.
    pub offsets_deleted_unread: u64,
    /// The delivered records and bytes, by topic. A topic is removed one minute after its last
    /// partition is unassigned; it still counts in the consumer's totals.
    pub topics: BTreeMap<Arc<str>, ConsumedCounts>,
    /// Progress in each assigned partition.
    pub partitions: BTreeMap<TopicPartition, PartitionMetrics>,
    /// The connections and the traffic to all brokers and bootstrap addresses.
    pub network: NetworkMetrics,
    /// The connections and the traffic to each broker that the consumer has connected to, by node
    /// id.
    pub nodes: BTreeMap<i32, NetworkMetrics>,
    /// Poll timing.
    pub polls: PollMetrics,
    /// Rebalance listener latency.
    pub listener: ListenerMetrics,
    /// Group metrics; `None` outside a consumer group.
    pub group: Option<GroupCounts>,
    /// Acknowledgements and locks; `None` outside a share group. In one, the fetch metrics count
    /// ShareFetch requests.
    pub share: Option<ShareMetrics>,
    /// The sum over the topics that were removed from `topics`.
    expired: Portion,
}

/// Progress in an assigned partition.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct PartitionMetrics {
    /// Offsets from the position to the log end for this isolation level, at least 0. `None` while
    /// either is unknown.
    pub lag: Option<i64>,
    /// Offsets from the group's committed offset to that end, at least 0. Until the group has an
    /// offset, and after a seek back, it counts from the first uncommitted record. `None` without a
    /// group, and while either is unknown.
    pub committed_lag: Option<i64>,
    /// The age in seconds of the next unprocessed record, by its timestamp; 0 when there is none.
    pub lag_seconds: Option<f64>,
    /// Offsets from the log start to the position, at least 0. `None` while either is unknown.
    pub lead: Option<i64>,
    /// The id of the follower that serves fetches, if any (KIP-392).
    pub preferred_read_replica: Option<i32>,
    /// The lag after recent non-empty polls.
    pub recent_lag: Sampled,
    /// The lead after recent polls and responses.
    pub recent_lead: Sampled,
}

impl PartitionMetrics {
    fn read(state: &PartitionState, has_group: bool, ages: &Ages, now: Instant) -> Self {
        let committed = if has_group {
            state.backlog_start()
        } else {
            None
        };
        let position = state.offsets().given;
        let start = state.log_start_offset();
        let recent = state.lags(now);
        // The log start offset is negative until a Fetch response has reported it.
        let lead = match position {
            Some(position) if start >= 0 => Some(position.saturating_sub(start).max(0)),
            _ => None,
        };
        Self {
            lag: position.and_then(|offset| state.lag_from(offset)),
            committed_lag: committed.and_then(|offset| state.lag_from(offset)),
            lag_seconds: ages.seconds(state),
            lead,
            preferred_read_replica: state.read_replica().map(|node| node.0),
            recent_lag: recent.lag,
            recent_lead: recent.lead,
        }
    }

    /// The maximum lag of the last minute, including now.
    pub fn lag_max(&self) -> Option<f64> {
        let present = self.lag.map(|lag| lag as f64);
        present
            .into_iter()
            .chain(self.recent_lag.max)
            .reduce(f64::max)
    }

    /// The minimum lead of the last minute, including now.
    pub fn lead_min(&self) -> Option<f64> {
        let present = self.lead.map(|lead| lead as f64);
        present
            .into_iter()
            .chain(self.recent_lead.min)
            .reduce(f64::min)
    }
}

impl Ports {
    /// See [`ConsumerHandle::metrics`](crate::ConsumerHandle::metrics).
    pub(crate) fn metrics(
        &self,
        config: &ConsumerConfig,
    ) -> impl Future<Output = Result<Metrics>> + Send + 'static + use<> {
        let status = self.status.clone();
        let sources = Sources {
            client_id: config.client_id().into(),
            stats: Arc::clone(&self.stats),
            network: Arc::clone(&self.network),
            shared: self.shared.clone(),
            registry: Arc::clone(&self.registry),
            application: self.application.clone(),
        };
        let buffer = self.buffer.send(GetStatus);
        let fetch = self.fetch.send(fetch_actor::CountMessages);
        let coordinator = self.coordinator.as_ref();
        let group = coordinator.map(|coordinator| coordinator.send(GetGroupCounts));
        let share = self.share_report();
        async move {
            let buffer = buffer.await.map_err(|_| status.gone())?;
            let planner_messages = fetch.await.map_err(|_| status.gone())?;
            let group = match group {
                Some(group) => Some(group.await.map_err(|_| status.gone())?),
                None => None,
            };
            let share = share.await?;
            let mut metrics = sources.read(actor_kit::now(), &buffer, planner_messages, group);
            if let Some(report) = share {
                metrics.add_share(&report, actor_kit::now());
            }
            Ok(metrics)
        }
    }
}

/// The shared state from which a snapshot is read.
struct Sources {
    client_id: Arc<str>,
    stats: Arc<FetchStats>,
    network: Arc<NetworkStats>,
    shared: SharedState,
    registry: Arc<Registry>,
    application: ApplicationStats,
}

impl Sources {
    fn read(
        self,
        now: Instant,
        buffer: &BufferStatus,
        planner_messages: u64,
        group: Option<GroupCounts>,
    ) -> Metrics {
        let fetch = self.stats.counts();
        let (topics, expired) = self.shared.consumed_at(now);
        let (network, nodes) = self.network.read(now);
        let ages = Ages::new(&self.registry);
        let partitions = self.shared.all().into_iter();
        Metrics {
            client_id: self.client_id,
            fetch_requests: fetch.requests,
            session_touches: fetch.touches,
            fetch_responses: fetch.responses,
            data_bearing_responses: fetch.responses_with_data,
            bytes_received: fetch.bytes_received,
            fetch: self.stats.recent(now),
            sessions_lost: fetch.sessions_lost,
            fetch_connections: fetch.connections,
            memory_used: buffer.memory_used,
            memory_limit: buffer.memory_limit,
            memory_kept: buffer.memory_kept,
            budget_depleted: buffer.budget_depleted,
            credit_depleted: buffer.credit_depleted,
            unasked_partitions: buffer.unasked,
            messages: buffer.messages + planner_messages + fetch.messages,
            discarded_replies: buffer.counters.discarded_replies,
            paused_fetches_dropped: buffer.counters.dropped_paused,
            overdrawn_replies: buffer.counters.overdrawn_replies,
            offsets_deleted_unread: buffer.counters.deleted_offsets,
            expired,
            topics: topics
                .into_iter()
                .map(|(topic, counts)| (topic, counts.read(now)))
                .collect(),
            partitions: partitions
                .map(|state| {
                    let metrics = PartitionMetrics::read(&state, group.is_some(), &ages, now);
                    (state.name().clone(), metrics)
                })
                .collect(),
            network,
            nodes,
            polls: self.application.polls(now),
            listener: self.application.listener(now),
            group,
            share: None,
        }
    }
}

impl Metrics {
    fn add_share(&mut self, report: &ShareReport, now: Instant) {
        let traffic = &report.traffic;
        self.share = Some(report.metrics);
        self.fetch_requests = traffic.fetch_requests;
        self.fetch_responses = traffic.fetch_responses;
        self.data_bearing_responses = traffic.responses_with_records;
        self.bytes_received = traffic.bytes_received;
        self.fetch = FetchSamples {
            latency: traffic.latency.read(now),
            size: traffic.size.read(now),
            throttle: traffic.throttle.read(now),
        };
        self.sessions_lost = traffic.sessions_lost;
        self.fetch_connections = traffic.connections;
        self.messages = traffic.messages;
    }

    fn sum(&self, of: impl Fn(&ConsumedCounts) -> f64) -> f64 {
        self.topics.values().map(of).sum()
    }

    fn total(&self, of: impl Fn(&Portion) -> u64) -> u64 {
        let totals = self.topics.values().map(|topic| &topic.total);
        totals.chain([&self.expired]).map(of).sum()
    }

    /// Records delivered.
    pub fn records_consumed(&self) -> u64 {
        self.total(|total| total.records)
    }

    /// Decompressed bytes delivered.
    pub fn bytes_consumed(&self) -> u64 {
        self.total(|total| total.bytes)
    }

    /// Bytes received, including those still buffered, per byte of batches consumed, both before
    /// decompression. A ratio of 1 means no wasted fetches. `None` until a batch is consumed.
    pub fn fetched_per_byte_consumed(&self) -> Option<f64> {
        let used = self.total(|total| total.fetched_bytes) as f64;
        (used > 0.0).then(|| self.bytes_received as f64 / used)
    }

    /// Actor messages per response with records; `None` before the first.
    pub fn messages_per_response(&self) -> Option<f64> {
        let responses = self.data_bearing_responses;
        (responses > 0).then(|| self.messages as f64 / responses as f64)
    }

    pub(super) fn records_consumed_rate(&self) -> f64 {
        self.sum(|topic| topic.recent_records.rate())
    }

    pub(super) fn bytes_consumed_rate(&self) -> f64 {
        self.sum(|topic| topic.recent_bytes.rate())
    }

    /// The records delivered in the last minute, divided by the number of responses with records.
    pub(super) fn records_per_request(&self) -> Option<f64> {
        let records = self.sum(|topic| topic.recent_records.sum);
        let responses = self.fetch.size.count;
        (responses > 0).then(|| records / responses as f64)
    }

    pub(super) fn lag_max(&self) -> Option<f64> {
        let partitions = self.partitions.values();
        partitions
            .filter_map(PartitionMetrics::lag_max)
            .reduce(f64::max)
    }

    pub(super) fn lead_min(&self) -> Option<f64> {
        let partitions = self.partitions.values();
        partitions
            .filter_map(PartitionMetrics::lead_min)
            .reduce(f64::min)
    }
}
