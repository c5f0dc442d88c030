//! Decides whether a partition without a committed offset belongs to a topic that is new to the
//! group. Only then may it start at the log end.
//!
//! A broker does not report when a partition was added. The evidence is therefore an offset of
//! another partition, or a change of the topic that this member has seen itself. What a member has
//! found before it joined takes precedence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use uuid::Uuid;

use crate::model::Fetched;

/// An assignment can precede the topic's metadata. Its index then implies the lower ones, up to
/// this many, since a manual assignment can name any number.
const MAX_IMPLIED_PARTITIONS: i32 = 10_000;

#[derive(Debug, Default)]
pub(super) struct SeenTopics {
    /// Each topic's id and partition count when this member first looked up one of its offsets, or
    /// found it missing.
    first_seen: BTreeMap<Arc<str>, (Uuid, usize)>,
}

impl SeenTopics {
    /// Remembers the topics that do not exist yet. All their records will be newer than this member.
    pub(super) fn note_missing(&mut self, cluster: &ClusterSnapshot) {
        for (name, error) in &cluster.missing {
            if *error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                let entry = self.first_seen.entry(Arc::clone(name));
                entry.or_insert((Uuid::nil(), 0));
            }
        }
    }

    /// Remembers the partition's topic, and returns whether the partition was created after the
    /// topic was first seen.
    pub(super) fn observe(&mut self, name: &TopicPartition, cluster: &ClusterSnapshot) -> bool {
        let Some(now) = cluster.topics.get(name.topic()) else {
            return false;
        };
        let entry = self.first_seen.entry(name.shared_topic());
        let (id, count) = entry.or_insert((now.topic.id, now.partitions.len()));
        let is_recreated = *id != now.topic.id && !id.is_nil() && !now.topic.id.is_nil();
        is_recreated || usize::try_from(name.partition()).is_ok_and(|index| index >= *count)
    }
}

/// All partitions of the topics of `names`.
pub(super) fn siblings<'a>(
    names: impl Iterator<Item = &'a TopicPartition>,
    cluster: &ClusterSnapshot,
) -> impl Iterator<Item = TopicPartition> {
    let mut counts = BTreeMap::new();
    for name in names {
        let known = cluster
            .topics
            .get(name.topic())
            .map_or(0, |topic| topic.partitions.len() as i32);
        let count = counts.entry(name.shared_topic()).or_insert(known);
        *count = name.partition().min(MAX_IMPLIED_PARTITIONS).max(*count);
    }
    counts.into_iter().flat_map(|(topic, count)| {
        (0..count).map(move |index| TopicPartition::new(Arc::clone(&topic), index))
    })
}

/// The topics that may have an offset. An error counts, because an open transaction causes one.
pub(super) fn committed_topics(fetched: &Fetched) -> BTreeSet<&str> {
    let committed = fetched
        .iter()
        .filter(|(_, found)| !matches!(found, Ok(None)));
    committed.map(|(name, _)| name.topic()).collect()
}
