//! The cluster metadata that the actors share.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use crate::{Address, ErrorCode};

/// A broker, by its `node.id`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub i32);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A topic's name and id.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Topic {
    /// The topic name.
    pub name: Arc<str>,
    /// The topic id, which Fetch uses since v13 (KIP-516); nil if the broker does not support ids.
    pub id: Uuid,
}

/// A partition's leader and leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PartitionLeader {
    /// The leader; `None` during an election.
    pub node: Option<NodeId>,
    /// The leader epoch, or -1 if the broker does not report it (KIP-320).
    pub epoch: i32,
}

/// A topic as metadata describes it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TopicMetadata {
    /// The topic's name and id.
    pub topic: Arc<Topic>,
    /// The leaders, by partition index.
    pub partitions: Vec<PartitionLeader>,
    /// The replicas of each partition. Rack-aware assignors combine them with
    /// [`racks`](ClusterSnapshot::racks) (KIP-881).
    pub replicas: Arc<Replicas>,
    /// Whether the topic is internal to Kafka, such as `__consumer_offsets`.
    pub internal: bool,
}

impl TopicMetadata {
    /// A partition's leader and leader epoch, if it has a leader.
    pub fn leader(&self, partition: i32) -> Option<(NodeId, i32)> {
        let leader = self.partitions.get(usize::try_from(partition).ok()?)?;
        Some((leader.node?, leader.epoch))
    }
}

/// The replica lists of all partitions of a topic, concatenated in one allocation.
///
/// ```
/// use kafka_types::{NodeId, Replicas};
///
/// let replicas: Replicas = [vec![NodeId(1), NodeId(2)], vec![NodeId(2)]].into_iter().collect();
/// assert_eq!(replicas.of(0), [NodeId(1), NodeId(2)]);
/// assert_eq!(replicas.of(1), [NodeId(2)]);
/// assert_eq!(replicas.of(2), []);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Replicas {
    nodes: Box<[NodeId]>,
    /// The end of each partition's list in `nodes`.
    ends: Box<[usize]>,
}

impl Replicas {
    /// A partition's replicas, with the preferred leader first; empty if the partition does not
    /// exist.
    pub fn of(&self, partition: i32) -> &[NodeId] {
        let find = || {
            let index = usize::try_from(partition).ok()?;
            let end = *self.ends.get(index)?;
            let begin = match index.checked_sub(1) {
                Some(before) => *self.ends.get(before)?,
                None => 0,
            };
            self.nodes.get(begin..end)
        };
        find().unwrap_or_default()
    }
}

/// Collects the partitions' replica lists, in partition order.
impl<L: AsRef<[NodeId]>> FromIterator<L> for Replicas {
    fn from_iter<I: IntoIterator<Item = L>>(partitions: I) -> Self {
        let mut nodes = Vec::new();
        let ends = partitions
            .into_iter()
            .map(|replicas| {
                nodes.extend_from_slice(replicas.as_ref());
                nodes.len()
            })
            .collect();
        Self {
            nodes: nodes.into(),
            ends,
        }
    }
}

/// The known brokers, topics and leaders. Each snapshot replaces the previous one entirely.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ClusterSnapshot {
    /// The cluster's id, which changes at a failover to another cluster. Some Kafka-compatible
    /// services have none.
    pub cluster_id: Option<Arc<str>>,
    /// The address of each broker.
    pub brokers: BTreeMap<NodeId, Address>,
    /// The `broker.rack` of each broker that has one.
    pub racks: BTreeMap<NodeId, Arc<str>>,
    /// The topics by name. If a topic was recreated under the same name, this holds the newer one
    /// (KIP-516).
    pub topics: BTreeMap<Arc<str>, TopicMetadata>,
    /// The watched topics that metadata responses did not return, with their error codes. A known
    /// topic stays in `topics` for a few more seconds, so that a broker with stale metadata does
    /// not make it disappear.
    pub missing: BTreeMap<Arc<str>, ErrorCode>,
}

impl ClusterSnapshot {
    /// A partition's leader and leader epoch; `None` if no leader is known.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<(NodeId, i32)> {
        self.topics.get(topic)?.leader(partition)
    }

    /// Finds a topic by its id (KIP-516), with a linear search.
    pub fn topic_with_id(&self, id: Uuid) -> Option<&TopicMetadata> {
        self.topics.values().find(|known| known.topic.id == id)
    }
}
