//! The messages that the metadata actor exchanges with the actors above it.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::Message;
use buffer_actor::PartitionId;
use kafka_types::{Address, ClusterSnapshot, NodeId};
use uuid::Uuid;

/// A leader as a broker named it that leads the partition no more (KIP-951).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewLeader {
    /// Of which partition.
    pub partition: PartitionId,
    /// Who leads it.
    pub node: NodeId,
    /// Since when.
    pub epoch: i32,
    /// Where that node listens, if the broker said so.
    pub address: Option<Address>,
}

/// Metadata -> Fetch, Coordinator: what the cluster looks like now.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct SnapshotChanged(pub Arc<ClusterSnapshot>);

/// Coordinator -> Metadata: topics that a group needs to know although nothing of them is assigned. Replaces the former watch.
///
/// They are part of every refresh from then on, and what is not there is asked for again, with growing pauses up to
/// `retry.backoff.max.ms`. No error about them reaches the application this way: they are in the
/// [`ClusterSnapshot`], or in its [`missing`](ClusterSnapshot::missing), or not asked for yet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Message)]
#[rtype(result = "()")]
pub struct WatchTopics {
    /// By name.
    pub names: BTreeSet<Arc<str>>,
    /// By id alone, as a KIP-848 assignment names them; they are asked for by name as well once that is known. One that belongs
    /// to no topic is absent from the snapshot, and asked for until it is not watched any more.
    pub ids: BTreeSet<Uuid>,
    /// All that there are, for patterns that the client matches: listed now and every `metadata.max.age.ms`, as in the Java
    /// client. What a list does not have any more is gone at once, unless it is watched by name or assigned.
    pub all: bool,
}

/// Session -> Metadata: leaders, addresses or topic ids may have changed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct RefreshMetadata {
    /// Where that showed: a node that may not answer, so that others are asked first.
    pub node: NodeId,
}

/// Session -> Metadata: a broker refused partitions and said who leads them now (KIP-951).
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeadersTold(pub Vec<NewLeader>);

/// Session -> Metadata: a node responded, was unreachable, or sent an invalid response.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct NodeReached {
    /// The node.
    pub node: NodeId,
    /// What kept it from being reached or used.
    pub failure: Option<kafka_wire::WireError>,
    /// How often that was so since its last answer of use, this time included.
    pub failures: u32,
}

/// Session -> Metadata: Fetch requests keep failing. The lane continues to retry.
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub enum FetchStalled {
    /// Connections or whole requests fail; this is the last cause.
    Broker(kafka_wire::WireError),
    /// A request to this broker succeeded after failures, so a report about it is stale.
    Recovered(kafka_wire::Peer),
    /// These partitions fail, each with its last error code.
    Partitions(Vec<(buffer_actor::PartitionId, kafka_wire::ErrorCode)>),
}

/// Fetch -> Metadata: an assigned partition has no leader, or its leader no address.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeaderUnknown;
