//! What metadata tells of a cluster, as everyone shares it.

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

/// A topic's two names.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Topic {
    /// What users call it.
    pub name: Arc<str>,
    /// What the protocol calls it since Fetch v13 (KIP-516); nil if the broker is older.
    pub id: Uuid,
}

/// One partition as metadata describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PartitionLeader {
    /// Who leads it; `None` during an election.
    pub node: Option<NodeId>,
    /// Since when, -1 if the broker does not say (KIP-320).
    pub epoch: i32,
}

/// A topic as metadata describes it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TopicMetadata {
    /// Name and id.
    pub topic: Arc<Topic>,
    /// By partition index.
    pub partitions: Vec<PartitionLeader>,
    /// Who has copies of them: with [`racks`](ClusterSnapshot::racks), what rack-aware assignors need (KIP-881).
    pub replicas: Arc<Replicas>,
    /// Whether it is one of Kafka's own (`__consumer_offsets`).
    pub internal: bool,
}

/// The brokers that have copies of each partition of a topic, one list behind the other in one piece of memory.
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
    /// Where the list of each partition ends in `nodes`.
    ends: Box<[usize]>,
}

impl Replicas {
    /// Those of a partition, the preferred leader first; none if there is no such partition.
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

/// From the replicas of each partition, by index.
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

/// Brokers, topics, leaders. A new one replaces the old as a whole.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct ClusterSnapshot {
    /// Where each node listens.
    pub brokers: BTreeMap<NodeId, Address>,
    /// In which rack (`broker.rack`) each node is that has one.
    pub racks: BTreeMap<NodeId, Arc<str>>,
    /// By name. Of two topics that had a name one after the other (KIP-516), the later.
    pub topics: BTreeMap<Arc<str>, TopicMetadata>,
    /// Watched topics that are not in `topics` although the brokers were asked, and what they said. A topic that
    /// was there is believed to be there for some seconds more: a broker that lags behind does not make it vanish.
    pub missing: BTreeMap<Arc<str>, ErrorCode>,
}

impl ClusterSnapshot {
    /// Who leads a partition, if anybody does as far as is known.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<(NodeId, i32)> {
        let index = usize::try_from(partition).ok()?;
        let leader = self.topics.get(topic)?.partitions.get(index)?;
        Some((leader.node?, leader.epoch))
    }

    /// The topic that has this id (KIP-516). Looks at all topics.
    pub fn topic_with_id(&self, id: Uuid) -> Option<&TopicMetadata> {
        self.topics.values().find(|known| known.topic.id == id)
    }
}
