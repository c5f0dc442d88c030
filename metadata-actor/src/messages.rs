//! The messages that the metadata actor exchanges with the planner, the session actors and the coordinator.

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

/// The metadata actor sends this to the planner, the coordinator and the buffer when the cluster snapshot has changed.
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
    /// The names of the topics whose metadata the group needs.
    pub names: BTreeSet<Arc<str>>,
    /// The topics known only by id, as in a KIP-848 assignment. Each is requested by name once its name is known. An id that
    /// belongs to no topic is absent from the snapshot, and is requested for as long as it is watched.
    pub ids: BTreeSet<Uuid>,
    /// Whether to request all topics of the cluster, for subscription patterns that the client matches. The list is
    /// requested at once and every `metadata.max.age.ms`, as in the Java client. A topic that the list omits is dropped
    /// from the snapshot immediately, unless it is in `names` or assigned.
    pub all: bool,
}

/// Session -> Metadata: leaders, addresses or topic ids may have changed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct RefreshMetadata {
    /// The broker whose fetch connection prompted the refresh. That broker may be down, so the refresh tries the others
    /// first.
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
    /// The broker that this report is about.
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
    /// Connections or whole Fetch requests to a broker keep failing. The value is the latest error.
    Broker(kafka_wire::WireError),
    /// A request to this broker succeeded after failures, so an earlier `Broker` report about it no longer applies.
    Recovered(kafka_wire::Peer),
    /// These partitions fail, each with its last error code.
    Partitions(Vec<(buffer_actor::PartitionId, kafka_wire::ErrorCode)>),
}

/// The planner sends this to the metadata actor when an assigned partition has no leader, or the leader's address is
/// unknown.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeaderUnknown;
