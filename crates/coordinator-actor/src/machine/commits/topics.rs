//! Recognises offsets whose topic has been deleted or recreated.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_types::{ClusterSnapshot, ErrorCode, TopicPartition};
use uuid::Uuid;

use super::codes::commit_error;
use crate::error::GroupError;
use crate::machine::context::Context;

/// How long a commit is retried for a partition that the coordinator reports as unknown. This
/// allows time for a new topic to reach the coordinator, or for a metadata refresh to reveal that
/// the topic was recreated. Afterwards the partition's commit fails.
const GRACE: Duration = Duration::from_secs(2);
/// How long the client remembers when the coordinator first rejected a partition's commit as an
/// unknown topic or partition. Such commits are retried only briefly after that first rejection.
/// Once the rejection is forgotten, they are briefly retried again.
const RETENTION: Duration = Duration::from_secs(300);

const DELETED: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;

/// For each partition, the time at which the coordinator first rejected its commit as an unknown
/// topic or partition. Such commits are retried only for `GRACE` after that time. Later commits of
/// a deleted topic thus fail on their first rejection, instead of each being retried.
#[derive(Debug, Default)]
pub(super) struct MissingPartitions(BTreeMap<TopicPartition, Instant>);

impl MissingPartitions {
    /// Records that the coordinator rejected this partition's commit as an unknown topic or
    /// partition, and returns whether to retry the commit. Retries stop 2 seconds (`GRACE`) after
    /// the first such rejection, or when metadata shows that the topic is deleted.
    pub(super) fn is_retried(&mut self, name: &TopicPartition, context: &Context<'_>) -> bool {
        let since = *self.0.entry(name.clone()).or_insert(context.now);
        context.now < since + GRACE && !is_deleted(name, context.cluster)
    }

    pub(super) fn found(&mut self, name: &TopicPartition) {
        self.0.remove(name);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, since| now < *since + RETENTION);
    }
}

/// Returns the error for an offset that was read from the topic `topic_id`, if current metadata
/// shows that this topic has been deleted or recreated.
pub(super) fn obsolete(
    name: &TopicPartition,
    topic_id: Option<Uuid>,
    context: &Context<'_>,
) -> Option<GroupError> {
    if is_replaced(name.topic(), topic_id?, context.cluster) {
        return Some(GroupError::TopicRecreated {
            group: context.group(),
            partition: name.clone(),
        });
    }
    is_deleted(name, context.cluster).then(|| commit_error(name, DELETED, context))
}

/// Returns the error for an offset without a topic id, if its topic exists in the earlier metadata
/// snapshot `before` and has been deleted or recreated in the current snapshot.
pub(super) fn deleted_since(
    name: &TopicPartition,
    before: &ClusterSnapshot,
    context: &Context<'_>,
) -> Option<GroupError> {
    let id = before.topics.get(name.topic())?.topic.id;
    (is_replaced(name.topic(), id, context.cluster) || is_deleted(name, context.cluster))
        .then(|| commit_error(name, DELETED, context))
}

/// Whether the client has seen the partition. Before Kafka 2.8 there are no topic ids, but the
/// metadata keeps the partitions of a deleted topic while they are assigned.
pub(super) fn has_existed(
    name: &TopicPartition,
    topic_id: Option<Uuid>,
    cluster: &ClusterSnapshot,
) -> bool {
    topic_id.is_some() || cluster.leader(name.topic(), name.partition()).is_some()
}

/// Whether the name `topic` now belongs to another topic than `id`.
pub(in crate::machine) fn is_replaced(topic: &str, id: Uuid, cluster: &ClusterSnapshot) -> bool {
    let current = cluster.topics.get(topic).map(|known| known.topic.id);
    !id.is_nil() && current.is_some_and(|current| !current.is_nil() && current != id)
}

pub(in crate::machine) fn is_deleted(name: &TopicPartition, cluster: &ClusterSnapshot) -> bool {
    cluster.missing.get(name.topic()) == Some(&DELETED)
}
