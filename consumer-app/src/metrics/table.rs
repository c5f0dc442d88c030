//! The table that defines each metric's name, description and source. The documentation, the
//! iterator and the export are derived from it.

use std::sync::Arc;
use std::time::Duration;

use actor_kit::Sampled;
use buffer_actor::ConsumedCounts;
use coordinator_actor::GroupCounts;
use kafka_types::TopicPartition;

use super::snapshot::{Metrics, PartitionMetrics};
use crate::counters::network::NetworkMetrics;

/// A metric's name, type, unit and description.
#[derive(Debug, Clone, Copy)]
pub struct MetricDefinition {
    name: &'static str,
    group: &'static str,
    kind: MetricKind,
    unit: &'static str,
    is_java: bool,
    meaning: &'static str,
    read: Read,
}

/// The metric type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// A total that starts at 0 and never decreases.
    Counter,
    /// A value that can rise and fall.
    Gauge,
}

/// A metric's scope, which determines its tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricScope {
    /// `client-id`. The [metrics of nodes](node_definitions) also have `node-id`.
    Client,
    /// `client-id`, `topic`.
    Topic,
    /// `client-id`, `topic`, `partition`.
    Partition,
}

#[derive(Debug, Clone, Copy)]
enum Read {
    Client(fn(&Metrics) -> Option<f64>),
    Group(fn(&GroupCounts) -> Option<f64>),
    Node(fn(&NetworkMetrics) -> Option<f64>),
    Topic(fn(&ConsumedCounts) -> Option<f64>),
    Partition(fn(&PartitionMetrics) -> Option<f64>),
}

impl MetricDefinition {
    /// The name, which is the Java client's where one exists.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// The metric group, as in Java.
    pub const fn group(&self) -> &'static str {
        self.group
    }

    /// Counter or gauge.
    pub const fn kind(&self) -> MetricKind {
        self.kind
    }

    /// The unit.
    pub const fn unit(&self) -> &'static str {
        self.unit
    }

    /// Whether the Java client has it too, under this name and in this group.
    pub const fn is_java(&self) -> bool {
        self.is_java
    }

    /// The description.
    pub const fn meaning(&self) -> &'static str {
        self.meaning
    }

    /// The scope.
    pub const fn scope(&self) -> MetricScope {
        match self.read {
            Read::Client(_) | Read::Group(_) | Read::Node(_) => MetricScope::Client,
            Read::Topic(_) => MetricScope::Topic,
            Read::Partition(_) => MetricScope::Partition,
        }
    }

    /// The names of its tags.
    pub const fn tags(&self) -> &'static [&'static str] {
        match self.read {
            Read::Client(_) | Read::Group(_) => &["client-id"],
            Read::Node(_) => &["client-id", "node-id"],
            Read::Topic(_) => &["client-id", "topic"],
            Read::Partition(_) => &["client-id", "topic", "partition"],
        }
    }
}

/// A metric's value for one consumer, node, topic or partition.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct MetricValue<'a> {
    /// The metric's definition.
    pub definition: &'static MetricDefinition,
    /// `client.id`, which may be empty.
    pub client_id: &'a str,
    /// The node id of the broker, if the metric has one.
    pub node: Option<i32>,
    /// The topic, if the metric has one.
    pub topic: Option<&'a str>,
    /// The partition, if the metric has one.
    pub partition: Option<i32>,
    /// A finite number. Unknown values are omitted.
    pub value: f64,
}

impl MetricValue<'_> {
    /// The value of the tag `node-id`, in Java's form.
    pub(crate) fn node_tag(&self) -> Option<String> {
        self.node.map(|node| format!("node-{node}"))
    }
}

/// The metrics of [`Metrics::iter`], in the order of the documentation.
pub const fn definitions() -> &'static [MetricDefinition] {
    DEFINITIONS
}

/// The metrics of [`Metrics::iter_nodes`].
pub const fn node_definitions() -> &'static [MetricDefinition] {
    NODE_DEFINITIONS
}

#[cfg(any(test, feature = "metrics"))]
pub(super) fn all_definitions() -> impl Iterator<Item = &'static MetricDefinition> {
    DEFINITIONS.iter().chain(NODE_DEFINITIONS)
}

impl Metrics {
    /// Iterates over all known values of the fields except [`nodes`](Self::nodes), under the Java
    /// client's names where they exist.
    ///
    /// ```no_run
    /// # async fn example(consumer: consumer_app::Consumer) -> consumer_app::Result<()> {
    /// for metric in consumer.metrics().await?.iter() {
    ///     println!("{}/{} {:?} = {}", metric.definition.group(), metric.definition.name(), metric.topic, metric.value);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn iter(&self) -> impl Iterator<Item = MetricValue<'_>> {
        definitions()
            .iter()
            .flat_map(move |definition| self.values_of(definition))
    }

    /// Iterates over the known values of each broker, under the Java client's names.
    pub fn iter_nodes(&self) -> impl Iterator<Item = MetricValue<'_>> {
        NODE_DEFINITIONS.iter().flat_map(move |definition| {
            self.nodes.iter().filter_map(move |(node, metrics)| {
                let Read::Node(read) = definition.read else {
                    return None;
                };
                Some(MetricValue {
                    definition,
                    client_id: &self.client_id,
                    node: Some(*node),
                    topic: None,
                    partition: None,
                    value: read(metrics)?,
                })
            })
        })
    }

    /// Iterates over all known values. Those of one definition are adjacent.
    pub(crate) fn iter_all(&self) -> impl Iterator<Item = MetricValue<'_>> {
        self.iter().chain(self.iter_nodes())
    }

    /// The value of a consumer-level metric; `None` if the name does not exist or the value is
    /// unknown.
    pub fn get(&self, group: &str, name: &str) -> Option<f64> {
        let named = |known: &&MetricDefinition| {
            known.name == name && known.group == group && known.scope() == MetricScope::Client
        };
        let definition = definitions().iter().find(named)?;
        self.values_of(definition).next().map(|value| value.value)
    }

    fn values_of(
        &self,
        definition: &'static MetricDefinition,
    ) -> impl Iterator<Item = MetricValue<'_>> {
        let client = match definition.read {
            Read::Client(read) => read(self).map(|value| (None, None, value)),
            Read::Group(read) => {
                let value = self.group.as_ref().and_then(read);
                value.map(|value| (None, None, value))
            }
            Read::Node(_) | Read::Topic(_) | Read::Partition(_) => None,
        };
        let topics = match definition.read {
            Read::Topic(read) => Some(self.topics.iter().filter_map(
                move |(topic, counts): (&Arc<str>, &ConsumedCounts)| {
                    Some((Some(&**topic), None, read(counts)?))
                },
            )),
            _ => None,
        };
        let partitions = match definition.read {
            Read::Partition(read) => Some(self.partitions.iter().filter_map(
                move |(name, metrics): (&TopicPartition, &PartitionMetrics)| {
                    Some((Some(name.topic()), Some(name.partition()), read(metrics)?))
                },
            )),
            _ => None,
        };
        let values = client
            .into_iter()
            .chain(topics.into_iter().flatten())
            .chain(partitions.into_iter().flatten());
        values.map(move |(topic, partition, value)| MetricValue {
            definition,
            client_id: &self.client_id,
            node: None,
            topic,
            partition,
            value,
        })
    }
}

const FETCH: &str = "consumer-fetch-manager-metrics";
const COORDINATOR: &str = "consumer-coordinator-metrics";
const CONSUMER: &str = "consumer-metrics";
const NODE: &str = "consumer-node-metrics";

const fn java(
    group: &'static str,
    name: &'static str,
    kind: MetricKind,
    unit: &'static str,
    meaning: &'static str,
    read: Read,
) -> MetricDefinition {
    MetricDefinition {
        name,
        group,
        kind,
        unit,
        is_java: true,
        meaning,
        read,
    }
}

const fn own(
    name: &'static str,
    kind: MetricKind,
    unit: &'static str,
    meaning: &'static str,
    read: Read,
) -> MetricDefinition {
    MetricDefinition {
        name,
        group: FETCH,
        kind,
        unit,
        is_java: false,
        meaning,
        read,
    }
}

fn seconds(time: Duration) -> Option<f64> {
    Some(time.as_secs_f64())
}

fn per_hour(sampled: &Sampled) -> Option<f64> {
    Some(sampled.frequency() * 3600.0)
}

use MetricKind::{Counter, Gauge};
use Read::{Client, Group, Node, Partition, Topic};

#[rustfmt::skip]
static DEFINITIONS: &[MetricDefinition] = &[
    java(FETCH, "records-consumed-total", Counter, "records", "Records delivered by `poll` or decoded from `poll_batches`.", Client(|m| Some(m.records_consumed() as f64))),
    java(FETCH, "records-consumed-rate", Gauge, "records/s", "Rate per second.", Client(|m| Some(m.records_consumed_rate()))),
    java(FETCH, "bytes-consumed-total", Counter, "bytes", "Decompressed size of delivered records.", Client(|m| Some(m.bytes_consumed() as f64))),
    java(FETCH, "bytes-consumed-rate", Gauge, "bytes/s", "Rate per second.", Client(|m| Some(m.bytes_consumed_rate()))),
    java(FETCH, "records-per-request-avg", Gauge, "records", "Records delivered per non-empty response.", Client(Metrics::records_per_request)),
    java(FETCH, "fetch-total", Counter, "requests", "Completed Fetch requests, including session keep-alives.", Client(|m| Some(m.fetch_responses as f64))),
    java(FETCH, "fetch-rate", Gauge, "requests/s", "Rate per second.", Client(|m| Some(m.fetch.latency.frequency()))),
    java(FETCH, "fetch-latency-avg", Gauge, "ms", "Time from a request to the last byte of its response, including the wait at the broker.", Client(|m| m.fetch.latency.avg())),
    java(FETCH, "fetch-latency-max", Gauge, "ms", "Maximum time.", Client(|m| m.fetch.latency.max)),
    java(FETCH, "fetch-size-avg", Gauge, "bytes", "Record bytes on the wire per non-empty response. Java counts delivered, decompressed bytes.", Client(|m| m.fetch.size.avg())),
    java(FETCH, "fetch-size-max", Gauge, "bytes", "Maximum size.", Client(|m| m.fetch.size.max)),
    java(FETCH, "fetch-throttle-time-avg", Gauge, "ms", "Throttle time reported by brokers (KIP-219).", Client(|m| m.fetch.throttle.avg())),
    java(FETCH, "fetch-throttle-time-max", Gauge, "ms", "Maximum time.", Client(|m| m.fetch.throttle.max)),
    java(FETCH, "records-lag-max", Gauge, "records", "Maximum lag of any assigned partition, including the current lag.", Client(Metrics::lag_max)),
    java(FETCH, "records-lead-min", Gauge, "records", "Minimum lead of any assigned partition, including the current lead.", Client(Metrics::lead_min)),

    java(FETCH, "records-consumed-total", Counter, "records", "As above, by topic.", Topic(|t| Some(t.total.records as f64))),
    java(FETCH, "records-consumed-rate", Gauge, "records/s", "As above, by topic.", Topic(|t| Some(t.recent_records.rate()))),
    java(FETCH, "bytes-consumed-total", Counter, "bytes", "As above, by topic.", Topic(|t| Some(t.total.bytes as f64))),
    java(FETCH, "bytes-consumed-rate", Gauge, "bytes/s", "As above, by topic.", Topic(|t| Some(t.recent_bytes.rate()))),

    java(FETCH, "records-lag", Gauge, "records", "High watermark minus the position. Never negative; absent while either is unknown.", Partition(|p| p.lag.map(|lag| lag as f64))),
    java(FETCH, "records-lag-max", Gauge, "records", "Maximum over recent polls and the current lag.", Partition(PartitionMetrics::lag_max)),
    java(FETCH, "records-lag-avg", Gauge, "records", "Mean over recent polls that delivered from the partition.", Partition(|p| p.recent_lag.avg())),
    java(FETCH, "records-lead", Gauge, "records", "Position minus the log start offset.", Partition(|p| p.lead.map(|lead| lead as f64))),
    java(FETCH, "records-lead-min", Gauge, "records", "Minimum over recent polls, responses and the current lead.", Partition(PartitionMetrics::lead_min)),
    java(FETCH, "records-lead-avg", Gauge, "records", "Mean over recent polls and responses.", Partition(|p| p.recent_lead.avg())),
    java(FETCH, "preferred-read-replica", Gauge, "node id", "The follower being fetched from (KIP-392); -1 for the leader.", Partition(|p| Some(f64::from(p.preferred_read_replica.unwrap_or(-1))))),

    java(COORDINATOR, "assigned-partitions", Gauge, "partitions", "Number of assigned partitions.", Client(|m| m.group.map(|_| m.partitions.len() as f64))),
    java(COORDINATOR, "commit-total", Counter, "requests", "OffsetCommit responses.", Group(|g| Some(g.commits.total as f64))),
    java(COORDINATOR, "commit-rate", Gauge, "requests/s", "Rate per second.", Group(|g| Some(g.commits.recent.frequency()))),
    java(COORDINATOR, "commit-latency-avg", Gauge, "ms", "OffsetCommit latency.", Group(|g| g.commits.recent.avg())),
    java(COORDINATOR, "commit-latency-max", Gauge, "ms", "Maximum time.", Group(|g| g.commits.recent.max)),
    java(COORDINATOR, "heartbeat-total", Counter, "requests", "Heartbeat responses, in either group protocol.", Group(|g| Some(g.heartbeats.total as f64))),
    java(COORDINATOR, "heartbeat-rate", Gauge, "requests/s", "Rate per second.", Group(|g| Some(g.heartbeats.recent.frequency()))),
    java(COORDINATOR, "heartbeat-response-time-max", Gauge, "ms", "Maximum heartbeat latency.", Group(|g| g.heartbeats.recent.max)),
    java(COORDINATOR, "last-heartbeat-seconds-ago", Gauge, "s", "Time since the last heartbeat; absent before the first (Java: -1).", Group(|g| g.since_heartbeat.and_then(seconds))),
    java(COORDINATOR, "join-total", Counter, "requests", "Successful joins (classic protocol).", Group(|g| Some(g.joins.total as f64))),
    java(COORDINATOR, "join-rate", Gauge, "requests/s", "Rate per second.", Group(|g| Some(g.joins.recent.frequency()))),
    java(COORDINATOR, "join-time-avg", Gauge, "ms", "JoinGroup latency, including the wait for other members.", Group(|g| g.joins.recent.avg())),
    java(COORDINATOR, "join-time-max", Gauge, "ms", "Maximum time.", Group(|g| g.joins.recent.max)),
    java(COORDINATOR, "sync-total", Counter, "requests", "Assignments received (classic protocol).", Group(|g| Some(g.syncs.total as f64))),
    java(COORDINATOR, "sync-rate", Gauge, "requests/s", "Rate per second.", Group(|g| Some(g.syncs.recent.frequency()))),
    java(COORDINATOR, "sync-time-avg", Gauge, "ms", "SyncGroup latency, including the wait for the leader.", Group(|g| g.syncs.recent.avg())),
    java(COORDINATOR, "sync-time-max", Gauge, "ms", "Maximum time.", Group(|g| g.syncs.recent.max)),
    java(COORDINATOR, "rebalance-total", Counter, "rebalances", "Rebalances that ended with an assignment.", Group(|g| Some(g.rebalances.total as f64))),
    java(COORDINATOR, "rebalance-rate-per-hour", Gauge, "rebalances/h", "Rate per hour.", Group(|g| per_hour(&g.rebalances.recent))),
    java(COORDINATOR, "rebalance-latency-avg", Gauge, "ms", "Time from the first JoinGroup to the assignment (classic), or from a new target until the application acknowledges it (KIP-848).", Group(|g| g.rebalances.recent.avg())),
    java(COORDINATOR, "rebalance-latency-max", Gauge, "ms", "Maximum time.", Group(|g| g.rebalances.recent.max)),
    java(COORDINATOR, "rebalance-latency-total", Counter, "ms", "Total rebalance time.", Group(|g| Some(g.rebalance_time.as_secs_f64() * 1000.0))),
    java(COORDINATOR, "last-rebalance-seconds-ago", Gauge, "s", "Time since the last rebalance; absent before the first (Java: -1).", Group(|g| g.since_rebalance.and_then(seconds))),
    java(COORDINATOR, "failed-rebalance-total", Counter, "rebalances", "Attempts that were rejected or got no response. Java also counts a classic member's first join (`MEMBER_ID_REQUIRED`, KIP-394).", Group(|g| Some(g.failed_rebalances as f64))),
    java(COORDINATOR, "failed-rebalance-rate-per-hour", Gauge, "rebalances/h", "Rate per hour.", Group(|g| per_hour(&g.recent_failed_rebalances))),
    java(COORDINATOR, "partition-assigned-latency-avg", Gauge, "ms", "Duration of the listener's `assigned`.", Client(|m| m.listener.assigned.avg())),
    java(COORDINATOR, "partition-assigned-latency-max", Gauge, "ms", "Maximum time.", Client(|m| m.listener.assigned.max)),
    java(COORDINATOR, "partition-revoked-latency-avg", Gauge, "ms", "Duration of the listener's `revoked`.", Client(|m| m.listener.revoked.avg())),
    java(COORDINATOR, "partition-revoked-latency-max", Gauge, "ms", "Maximum time.", Client(|m| m.listener.revoked.max)),
    java(COORDINATOR, "partition-lost-latency-avg", Gauge, "ms", "Duration of the listener's `lost`.", Client(|m| m.listener.lost.avg())),
    java(COORDINATOR, "partition-lost-latency-max", Gauge, "ms", "Maximum time.", Client(|m| m.listener.lost.max)),

    java(CONSUMER, "last-poll-seconds-ago", Gauge, "s", "Time since the last poll began; absent before the first (Java: -1).", Client(|m| m.polls.since_last.and_then(seconds))),
    java(CONSUMER, "time-between-poll-avg", Gauge, "ms", "Time between the starts of consecutive polls.", Client(|m| m.polls.time_between.avg())),
    java(CONSUMER, "time-between-poll-max", Gauge, "ms", "Maximum time; the limit is `max.poll.interval.ms`.", Client(|m| m.polls.time_between.max)),
    java(CONSUMER, "poll-idle-ratio-avg", Gauge, "0 to 1", "Fraction of time spent in `poll`. Java divides a poll's duration by that duration plus the time since the previous poll began.", Client(|m| m.polls.idle_ratio.avg())),
    java(CONSUMER, "connection-count", Gauge, "connections", "Open connections, for any purpose.", Client(|m| Some(m.network.connections() as f64))),
    java(CONSUMER, "connection-creation-total", Counter, "connections", "Connections opened.", Client(|m| Some(m.network.connections_opened as f64))),
    java(CONSUMER, "connection-creation-rate", Gauge, "connections/s", "Rate per second.", Client(|m| Some(m.network.recently_opened.rate()))),
    java(CONSUMER, "connection-close-total", Counter, "connections", "Connections closed, by either side.", Client(|m| Some(m.network.connections_closed as f64))),
    java(CONSUMER, "connection-close-rate", Gauge, "connections/s", "Rate per second.", Client(|m| Some(m.network.recently_closed.rate()))),
    java(CONSUMER, "request-total", Counter, "requests", "Requests of all kinds.", Client(|m| Some(m.network.requests as f64))),
    java(CONSUMER, "request-rate", Gauge, "requests/s", "Rate per second.", Client(|m| Some(m.network.request_size.frequency()))),
    java(CONSUMER, "request-size-avg", Gauge, "bytes", "Size of a request.", Client(|m| m.network.request_size.avg())),
    java(CONSUMER, "request-size-max", Gauge, "bytes", "Maximum size.", Client(|m| m.network.request_size.max)),
    java(CONSUMER, "response-total", Counter, "responses", "Responses of all kinds.", Client(|m| Some(m.network.responses as f64))),
    java(CONSUMER, "response-rate", Gauge, "responses/s", "Rate per second.", Client(|m| Some(m.network.response_size.frequency()))),
    java(CONSUMER, "outgoing-byte-total", Counter, "bytes", "Bytes of all requests, without the overhead of TLS.", Client(|m| Some(m.network.bytes_sent as f64))),
    java(CONSUMER, "outgoing-byte-rate", Gauge, "bytes/s", "Rate per second.", Client(|m| Some(m.network.request_size.rate()))),
    java(CONSUMER, "incoming-byte-total", Counter, "bytes", "Bytes of all responses, without the overhead of TLS.", Client(|m| Some(m.network.bytes_received as f64))),
    java(CONSUMER, "incoming-byte-rate", Gauge, "bytes/s", "Rate per second.", Client(|m| Some(m.network.response_size.rate()))),
    java(CONSUMER, "network-io-total", Counter, "messages", "Requests plus responses.", Client(|m| Some((m.network.requests + m.network.responses) as f64))),
    java(CONSUMER, "network-io-rate", Gauge, "messages/s", "Rate per second.", Client(|m| Some(m.network.request_size.frequency() + m.network.response_size.frequency()))),

    own("records-lag-seconds", Gauge, "seconds", "The age of the next unprocessed record; 0 when there is none.", Partition(|p| p.lag_seconds)),
    own("records-committed-lag", Gauge, "records", "High watermark minus the group's committed offset, so it includes the records being processed. Absent without a group.", Partition(|p| p.committed_lag.map(|lag| lag as f64))),
    own("fetch-requests-total", Counter, "requests", "Fetch requests sent.", Client(|m| Some(m.fetch_requests as f64))),
    own("session-touches-total", Counter, "requests", "Requests that only kept a fetch session alive.", Client(|m| Some(m.session_touches as f64))),
    own("sessions-lost-total", Counter, "sessions", "Fetch sessions evicted by the broker or lost with their connection (KAFKA-17182).", Client(|m| Some(m.sessions_lost as f64))),
    own("fetch-connections-total", Counter, "connections", "Fetch connections opened.", Client(|m| Some(m.fetch_connections as f64))),
    own("bytes-received-total", Counter, "bytes", "Bytes of all Fetch responses on the wire.", Client(|m| Some(m.bytes_received as f64))),
    own("bytes-fetched-per-byte-consumed", Gauge, "ratio", "Bytes fetched (including buffered) per byte consumed, both as on the wire; 1 means nothing was refetched or discarded.", Client(Metrics::fetched_per_byte_consumed)),
    own("messages-per-response", Gauge, "ratio", "Actor messages per non-empty response.", Client(Metrics::messages_per_response)),
    own("buffer-memory-used", Gauge, "bytes", "Part of `buffer.memory` that is reserved, buffered or held by the application.", Client(|m| Some(m.memory_used as f64))),
    own("buffer-memory-free", Gauge, "bytes", "Unused part of `buffer.memory`.", Client(|m| Some(m.memory_limit.saturating_sub(m.memory_used) as f64))),
    own("buffer-memory-kept", Gauge, "bytes", "Memory held by the application; an uncompressed record holds its whole response.", Client(|m| Some(m.memory_kept as f64))),
    own("buffer-memory-depleted-seconds-total", Counter, "s", "Time that requests and responses waited for memory.", Client(|m| seconds(m.budget_depleted))),
    own("read-ahead-depleted-seconds-total", Counter, "s", "Time that fetch sessions were idle because a partition reached its prefetch limit: the application is slower than the brokers.", Client(|m| seconds(m.credit_depleted))),
    own("unasked-partitions", Gauge, "partitions", "Fetchable partitions without a request for at least `2 * fetch.max.wait.ms + request.timeout.ms`. Above 0 is a bug in this client, and logs a warning.", Client(|m| Some(m.unasked_partitions as f64))),
    own("offsets-deleted-unread-total", Counter, "records", "Offsets that were skipped, because retention or DeleteRecords had passed the position. The log names them.", Client(|m| Some(m.offsets_deleted_unread as f64))),
    own("replies-discarded-total", Counter, "responses", "Responses discarded after waiting too long for memory.", Client(|m| Some(m.discarded_replies as f64))),
    own("paused-fetches-dropped-total", Counter, "fetches", "Buffered fetches of paused partitions evicted under memory pressure; they are refetched.", Client(|m| Some(m.paused_fetches_dropped as f64))),
    own("replies-overdrawn-total", Counter, "responses", "Responses read although `buffer.memory` was full.", Client(|m| Some(m.overdrawn_replies as f64))),

    own("share-locks-held", Gauge, "records", "Share groups: acquired offsets without an acknowledgement.", Client(|m| Some(m.share?.locks_held as f64))),
    own("share-locks-lost-total", Counter, "records", "Share groups: locks that expired or ended with their connection.", Client(|m| Some(m.share?.locks_lost as f64))),
    own("share-redelivered-total", Counter, "records", "Share groups: offsets acquired with a delivery count above 1.", Client(|m| Some(m.share?.redelivered as f64))),
    own("share-accepted-total", Counter, "records", "Share groups: confirmed accepts.", Client(|m| Some(m.share?.accepted as f64))),
    own("share-released-total", Counter, "records", "Share groups: confirmed releases.", Client(|m| Some(m.share?.released as f64))),
    own("share-rejected-total", Counter, "records", "Share groups: confirmed rejects.", Client(|m| Some(m.share?.rejected as f64))),
    own("share-renewed-total", Counter, "records", "Share groups: confirmed renewals.", Client(|m| Some(m.share?.renewed as f64))),
    own("share-acknowledgement-errors-total", Counter, "records", "Share groups: records whose acknowledgement failed.", Client(|m| Some(m.share?.acknowledgement_errors as f64))),
    own("share-fetches-throttled-total", Counter, "responses", "Share groups: throttled ShareFetch responses, whose records the broker discards.", Client(|m| Some(m.share?.throttled_fetches as f64))),
];

#[rustfmt::skip]
static NODE_DEFINITIONS: &[MetricDefinition] = &[
    java(NODE, "request-latency-avg", Gauge, "ms", "Time from a request to the start of its response. It includes the wait of a Fetch or JoinGroup request at the broker.", Node(|n| n.latency.avg())),
    java(NODE, "request-latency-max", Gauge, "ms", "Maximum time.", Node(|n| n.latency.max)),
    java(NODE, "request-total", Counter, "requests", "Requests of all kinds.", Node(|n| Some(n.requests as f64))),
    java(NODE, "request-rate", Gauge, "requests/s", "Rate per second.", Node(|n| Some(n.request_size.frequency()))),
    java(NODE, "request-size-avg", Gauge, "bytes", "Size of a request.", Node(|n| n.request_size.avg())),
    java(NODE, "request-size-max", Gauge, "bytes", "Maximum size.", Node(|n| n.request_size.max)),
    java(NODE, "response-total", Counter, "responses", "Responses of all kinds.", Node(|n| Some(n.responses as f64))),
    java(NODE, "response-rate", Gauge, "responses/s", "Rate per second.", Node(|n| Some(n.response_size.frequency()))),
    java(NODE, "outgoing-byte-total", Counter, "bytes", "Bytes of all requests, without the overhead of TLS.", Node(|n| Some(n.bytes_sent as f64))),
    java(NODE, "outgoing-byte-rate", Gauge, "bytes/s", "Rate per second.", Node(|n| Some(n.request_size.rate()))),
    java(NODE, "incoming-byte-total", Counter, "bytes", "Bytes of all responses, without the overhead of TLS.", Node(|n| Some(n.bytes_received as f64))),
    java(NODE, "incoming-byte-rate", Gauge, "bytes/s", "Rate per second.", Node(|n| Some(n.response_size.rate()))),
];
