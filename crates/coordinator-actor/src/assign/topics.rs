//! The topics, partitions and racks that an assignor sees.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Cluster metadata for assignors: topics and replica racks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicsMetadata {
    topics: BTreeMap<Arc<str>, Vec<PartitionMetadata>>,
}

/// Partition metadata for assignors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionMetadata {
    /// The racks (`broker.rack`) of the partition's replicas. Replicas on brokers without a rack
    /// are left out.
    pub racks: Vec<Arc<str>>,
}

impl PartitionMetadata {
    /// A partition with replicas in these racks.
    pub fn on_racks<R: Into<Arc<str>>>(racks: impl IntoIterator<Item = R>) -> Self {
        Self {
            racks: racks.into_iter().map(Into::into).collect(),
        }
    }
}

impl TopicsMetadata {
    /// Adds or replaces a topic, with its partitions indexed from 0.
    pub fn insert(&mut self, topic: impl Into<Arc<str>>, partitions: Vec<PartitionMetadata>) {
        self.topics.insert(topic.into(), partitions);
    }

    /// A topic's partitions, indexed from 0; empty for an unknown topic.
    pub fn partitions(&self, topic: &str) -> &[PartitionMetadata] {
        self.topics.get(topic).map_or(&[], Vec::as_slice)
    }

    /// Iterates over the topics and their partitions, sorted by topic name.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &[PartitionMetadata])> {
        self.topics
            .iter()
            .map(|(name, partitions)| (name, partitions.as_slice()))
    }
}
