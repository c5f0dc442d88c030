//! The serialisable state of a consumer.

use std::time::{Duration, Instant};

use buffer_actor::Lane;
use coordinator_actor::{AssignmentChange, GroupReport, RebalanceEvent};
use kafka_types::{Address, NodeId};
use serde::{Serialize, Serializer};

use super::assess::assess;
use super::reports::Reports;
use super::{ErrorText, Health, History, PartitionSnapshot, ProcessorSnapshot, share};
use crate::config::ConsumerConfig;
use crate::facade::Ports;

/// The state of a consumer at one moment. It contains no credentials and no record contents.
/// Durations are serialised in milliseconds, under the field's name plus `_ms`.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Snapshot {
    /// `client.id`, configured or generated.
    pub client_id: String,
    /// Liveness and readiness.
    pub health: Health,
    /// Total records delivered.
    pub records_consumed: u64,
    /// Total decompressed bytes delivered.
    pub bytes_consumed: u64,
    /// The sum of the known lags of the partitions.
    pub lag: i64,
    /// The sum of their committed lags. Without a group, a partition counts from its first
    /// unprocessed record.
    pub committed_lag: i64,
    /// The time that the application has gone without polling; zero during a poll.
    #[serde(rename = "poll_idle_ms", serialize_with = "millis")]
    pub poll_idle: Duration,
    /// The use of `buffer.memory`. With a processor, this covers only the consumer's half.
    pub memory: MemorySnapshot,
    /// `None` without `group.id`.
    pub group: Option<GroupSnapshot>,
    /// All known brokers, by id.
    pub brokers: Vec<BrokerSnapshot>,
    /// The assignment, by topic and index.
    pub partitions: Vec<PartitionSnapshot>,
    /// `None` unless a processor owns the consumer.
    pub processor: Option<ProcessorSnapshot>,
}

/// The consumer's memory budget, in bytes.
#[derive(Debug, Clone, Copy, Serialize)]
#[non_exhaustive]
pub struct MemorySnapshot {
    /// `buffer.memory`, or half of it under a processor.
    pub limit: u64,
    /// Reserved, buffered or held.
    pub used: u64,
    /// Reserved for requests in flight.
    pub reserved: u64,
    /// Held by the application through delivered records.
    pub held: u64,
}

/// A broker, and the state of fetching from it.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct BrokerSnapshot {
    /// Its `node.id`.
    pub id: i32,
    /// Its advertised host and port.
    pub address: String,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Open fetch connections.
    pub connections: usize,
    /// The incremental fetch session, if there is one.
    pub session: Option<FetchSessionSnapshot>,
    /// The broker's session cache is full, so every request lists all partitions.
    pub is_session_refused: bool,
    /// The rest of the throttle time, usually zero.
    #[serde(rename = "throttle_ms", serialize_with = "millis")]
    pub throttle: Duration,
    /// Why Fetch requests keep failing.
    pub error: Option<String>,
}

/// An incremental fetch session (KIP-227).
#[derive(Debug, Clone, Copy, Serialize)]
#[non_exhaustive]
pub struct FetchSessionSnapshot {
    /// The id that the broker chose; 0 for a share session.
    pub id: i32,
    /// It increases with each response.
    pub epoch: i32,
    /// The number of partitions in the session.
    pub partitions: usize,
}

/// The consumer's group membership.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct GroupSnapshot {
    /// `group.id`.
    pub id: String,
    /// `None` outside the group.
    pub member_id: Option<String>,
    /// The generation, or the member epoch (KIP-848); `None` outside the group.
    pub generation: Option<i32>,
    /// The coordinator's broker id, if it is known.
    pub coordinator: Option<i32>,
    /// Whether the member is joining or handing over partitions.
    pub is_rebalancing: bool,
    /// The last 32 changes of the assignment, newest first.
    pub rebalances: Vec<Rebalance>,
}

/// A change of the assignment.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Rebalance {
    /// The time since the change.
    #[serde(rename = "age_ms", serialize_with = "millis")]
    pub age: Duration,
    /// The kind of change.
    pub kind: RebalanceKind,
    /// Their number; zero for a rebalance that added none.
    pub count: usize,
    /// The first 16 of them, as `topic-index`.
    pub partitions: Vec<String>,
}

/// The [`RebalanceListener`](crate::RebalanceListener) method that a change corresponds to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RebalanceKind {
    /// Partitions were added.
    Assigned,
    /// Partitions were handed over, with a chance to commit.
    Revoked,
    /// Partitions were removed without a chance to commit.
    Lost,
}

impl Snapshot {
    /// Collects the reports of a consumer, and derives its state from them.
    pub(crate) async fn collect(
        ports: &Ports,
        config: &ConsumerConfig,
        history: &History,
        errors: ErrorText,
    ) -> crate::Result<Self> {
        let reports = Reports::collect(ports, config, history).await?;
        Ok(Self::new(ports, config, &reports, errors))
    }

    fn new(ports: &Ports, config: &ConsumerConfig, reports: &Reports, errors: ErrorText) -> Self {
        let now = reports.now;
        let assigned = reports.buffer.partitions.iter();
        let mut partitions: Vec<_> = assigned
            .map(|(state, fetch)| PartitionSnapshot::new(reports, state, fetch))
            .chain(share::partitions(reports))
            .collect();
        partitions.sort_unstable_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let memory = MemorySnapshot {
            limit: config.buffer_memory(),
            used: reports.buffer.memory_used,
            reserved: reports.buffer.memory_reserved,
            held: ports.memory.kept(),
        };
        let (topics, expired) = ports.shared.consumed_at(now);
        let totals = topics
            .iter()
            .map(|(_, counts)| counts.read(now).total)
            .chain([expired]);
        let committed_lag = if reports.group.is_some() {
            let lags = partitions
                .iter()
                .filter_map(|partition| partition.committed_lag);
            lags.fold(0, i64::saturating_add)
        } else {
            let states = reports.buffer.partitions.iter();
            states
                .filter_map(|(state, _)| state.lag_from(state.processed_end()?))
                .fold(0, i64::saturating_add)
        };
        let brokers = reports.metadata.cluster.brokers.iter();
        Self {
            client_id: config.client_id().to_owned(),
            health: assess(reports, &partitions, &memory, config.max_poll_interval()),
            records_consumed: totals.clone().map(|total| total.records).sum(),
            bytes_consumed: totals.map(|total| total.bytes).sum(),
            lag: partitions
                .iter()
                .filter_map(|partition| partition.lag)
                .fold(0, i64::saturating_add),
            committed_lag,
            poll_idle: reports.poll_idle,
            memory,
            group: reports
                .group
                .as_ref()
                .map(|group| GroupSnapshot::new(group, now))
                .or_else(|| reports.share.as_ref().map(share::group)),
            brokers: brokers
                .map(|(node, address)| BrokerSnapshot::new(reports, *node, address))
                .map(|broker| share::with_session(broker, reports))
                .collect(),
            partitions,
            processor: ProcessorSnapshot::new(&reports.handlers, errors),
        }
    }
}

impl BrokerSnapshot {
    fn new(reports: &Reports, node: NodeId, address: &Address) -> Self {
        let lane = reports.lanes.get(&(node, Lane::Session));
        Self {
            id: node.0,
            address: address.to_string(),
            rack: reports
                .metadata
                .cluster
                .racks
                .get(&node)
                .map(ToString::to_string),
            connections: reports
                .lanes_of(node)
                .filter(|lane| lane.is_connected)
                .count(),
            session: lane.and_then(|lane| {
                let (id, epoch) = lane.session?;
                Some(FetchSessionSnapshot {
                    id,
                    epoch,
                    partitions: lane.partitions,
                })
            }),
            is_session_refused: lane.is_some_and(|lane| lane.is_session_refused),
            throttle: reports.throttle(node).unwrap_or_default(),
            error: reports.broker_failure(node).map(ToString::to_string),
        }
    }
}

impl GroupSnapshot {
    fn new(group: &GroupReport, now: Instant) -> Self {
        let member = &group.member;
        let is_member = member.generation_id >= 0;
        Self {
            id: member.group_id.to_string(),
            member_id: is_member.then(|| member.member_id.to_string()),
            generation: is_member.then_some(member.generation_id),
            coordinator: group.coordinator,
            is_rebalancing: group.is_rebalancing,
            rebalances: group
                .changes
                .iter()
                .filter_map(|change| Rebalance::new(change, now))
                .collect(),
        }
    }
}

impl Rebalance {
    fn new(change: &AssignmentChange, now: Instant) -> Option<Self> {
        let (kind, partitions) = match &change.event {
            RebalanceEvent::Checkpoint => return None,
            RebalanceEvent::Assigned(partitions) => (RebalanceKind::Assigned, partitions),
            RebalanceEvent::Revoked(partitions) => (RebalanceKind::Revoked, partitions),
            RebalanceEvent::Lost(partitions) => (RebalanceKind::Lost, partitions),
        };
        Some(Self {
            age: now.saturating_duration_since(change.at),
            kind,
            count: change.count,
            partitions: partitions.iter().map(ToString::to_string).collect(),
        })
    }
}

pub(super) fn millis<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(duration.as_millis().try_into().unwrap_or(u64::MAX))
}
