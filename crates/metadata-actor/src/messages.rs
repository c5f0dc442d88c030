//! The messages that the metadata actor exchanges with the planner, the session actors and the
//! coordinator.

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

/// The metadata actor sends this to the planner, the coordinator and the buffer when the cluster
/// snapshot has changed.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct SnapshotChanged(pub Arc<ClusterSnapshot>);

/// Coordinator -> Metadata: the topics that a group needs metadata for, even if none of their
/// partitions is assigned. The message replaces the previous set.
///
/// Every later metadata refresh includes these topics. Topics that brokers do not return are
/// requested again, with exponential backoff up to `retry.backoff.max.ms`. A nonexistent topic
/// causes no error for the application. It is listed in the [`missing`](ClusterSnapshot::missing)
/// field of the [`ClusterSnapshot`] instead.
#[derive(Debug, Clone, PartialEq, Eq, Default, Message)]
#[rtype(result = "()")]
pub struct WatchTopics {
    /// The names of the topics whose metadata the group needs.
    pub names: BTreeSet<Arc<str>>,
    /// The ids of topics whose names the group does not know, as in a KIP-848 assignment. Once a
    /// Metadata response has revealed a topic's name, the topic is requested by name. An id that
    /// brokers do not know is requested repeatedly, until a later message omits it.
    pub ids: BTreeSet<Uuid>,
    /// Whether to request all topics of the cluster, so that the client can match a subscription
    /// pattern against them. They are requested at once and then every `metadata.max.age.ms`, as in
    /// the Java client. A cached topic that such a response omits is removed from the snapshot
    /// immediately, unless it is in `names` or assigned.
    pub all: bool,
}

/// A session actor sends this to request a metadata refresh, because leaders, broker addresses or
/// topic ids may have changed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct RefreshMetadata {
    /// The broker whose fetch connection prompted the refresh. That broker may be down, so the
    /// refresh tries the others first.
    pub node: NodeId,
}

/// The share actor sends this after a request has failed at a leader. The refresh tries the other
/// brokers first, and its response replaces that leader whatever its epoch is.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeaderFailed(pub NodeId);

/// A session actor sends this when a Fetch response has leader errors for partitions and names
/// their new leaders (KIP-951).
#[doc(alias = "NewLeaders")]
#[doc(alias = "CurrentLeader")]
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeadersTold(pub Vec<NewLeader>);

/// A session actor sends this to the metadata actor when it has connected to its broker, or when a
/// connection or request has failed.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct NodeReached {
    /// The broker that this report is about.
    pub node: NodeId,
    /// Why the node was unreachable or unusable; `None` after a success.
    pub failure: Option<kafka_wire::WireError>,
    /// The number of consecutive failures since the node's last usable response, including this
    /// one.
    pub failures: u32,
}

/// A session actor sends this to the metadata actor when its Fetch requests keep failing, so that
/// the application is notified, and when they recover. The lane continues to retry meanwhile.
#[derive(Debug, Message)]
#[rtype(result = "()")]
#[non_exhaustive]
pub enum FetchStalled {
    /// Connections or whole Fetch requests to a broker keep failing. The value is the latest error.
    Broker(kafka_wire::WireError),
    /// A request to this broker succeeded after failures, so an earlier `Broker` report about it no
    /// longer applies.
    Recovered(kafka_wire::Peer),
    /// Fetch responses keep returning an error for these partitions. Each is listed with its last
    /// error code.
    Partitions(Vec<(buffer_actor::PartitionId, kafka_wire::ErrorCode)>),
}

/// The planner sends this to the metadata actor when an assigned partition has no leader, or the
/// leader's address is unknown. A share consumer does the same, and a transactional processor sends
/// it to detect a recreated topic.
#[derive(Debug, Message)]
#[rtype(result = "()")]
pub struct LeaderUnknown;
