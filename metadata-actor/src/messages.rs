//! The messages that the metadata actor exchanges with the actors above it.

use std::collections::BTreeSet;
use std::sync::Arc;

use actix::Message;
use buffer_actor::PartitionId;
use kafka_types::{Address, ClusterSnapshot, NodeId};
use uuid::Uuid;

/// The new leader of a partition, as reported by a former leader (KIP-951).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewLeader {
    /// The partition whose leader changed.
    pub partition: PartitionId,
    /// The new leader.
    pub node: NodeId,
    /// The new leader epoch.
    pub epoch: i32,
    /// The new leader's address, if the response included it.
    pub address: Option<Address>,
}

/// Metadata -> Fetch, Coordinator: the cluster snapshot has changed.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct SnapshotChanged(pub Arc<ClusterSnapshot>);

/// Coordinator -> Metadata: the topics that a group needs metadata for, even if none of their partitions is assigned. The message
/// replaces the previous set.
///
/// Every later refresh includes these topics. Missing ones are requested again, with exponential backoff up to
/// `retry.backoff.max.ms`. A missing topic causes no error for the application: each topic is in the [`ClusterSnapshot`], is
/// listed in its [`missing`](ClusterSnapshot::missing), or has not been requested yet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Message)]
#[rtype(result = "()")]
pub struct WatchTopics {
    /// The topics to watch by name.
    pub names: BTreeSet<Arc<str>>,
    /// The topics known only by id, as in a KIP-848 assignment. Each is requested by name once its name is known. An id that
    /// belongs to no topic is absent from the snapshot, and is requested for as long as it is watched.
    pub ids: BTreeSet<Uuid>,
    /// Whether to list all topics, for patterns that the client matches. They are listed at once and every `metadata.max.age.ms`,
    /// as in the Java client. A topic that a listing omits is dropped immediately, unless it is watched by name or assigned.
    pub all: bool,
}

/// Session -> Metadata: leaders, addresses or topic ids may have changed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct RefreshMetadata {
    /// The node whose lane noticed it. That node may be down, so the refresh tries the others first.
    pub node: NodeId,
}

/// Session -> Metadata: a broker rejected partitions and reported their new leaders (KIP-951).
#[doc(alias = "NewLeaders")]
#[doc(alias = "CurrentLeader")]
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeadersTold(pub Vec<NewLeader>);

/// Session -> Metadata: a node responded, was unreachable, or sent an invalid response.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct NodeReached {
    /// The node.
    pub node: NodeId,
    /// Why the node was unreachable or unusable; `None` after a success.
    pub failure: Option<kafka_wire::WireError>,
    /// The number of consecutive failures since the node's last usable response, including this one.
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

/// Fetch -> Metadata: an assigned partition has no leader, or the leader's address is unknown.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeaderUnknown;
