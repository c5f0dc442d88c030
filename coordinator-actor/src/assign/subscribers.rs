//! Members and topics in the order that all assignors use.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use kafka_types::TopicPartition;

use super::{Member, PartitionMetadata, TopicsMetadata};

/// A group's members in Kafka's order, and their topics. A member's *rank* is its index in that order.
#[derive(Debug)]
pub(super) struct Subscribers<'a> {
    /// The members, indexed by rank.
    pub(super) members: Vec<&'a Member>,
    /// The topics that exist and have a subscriber, sorted by name.
    pub(super) topics: Vec<SubscribedTopic<'a>>,
    /// Each member's index in the caller's list, by rank.
    places: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct SubscribedTopic<'a> {
    pub(super) name: &'a Arc<str>,
    /// The topic's partitions; never empty.
    pub(super) partitions: &'a [PartitionMetadata],
    /// The ranks of the subscribers in ascending order; never empty.
    pub(super) subscribers: Vec<usize>,
}

impl SubscribedTopic<'_> {
    /// The partition with this index.
    pub(super) fn partition(&self, index: usize) -> TopicPartition {
        // No response can hold more than `i32::MAX` partitions.
        let partition = i32::try_from(index).unwrap_or(i32::MAX);
        TopicPartition::new(Arc::clone(self.name), partition)
    }
}

impl<'a> Subscribers<'a> {
    pub(super) fn new(cluster: &'a TopicsMetadata, group: &'a [Member]) -> Self {
        let mut order: Vec<(usize, &Member)> = group.iter().enumerate().collect();
        order.sort_by(|(_, one), (_, other)| kafka_order(one, other));

        let mut topics: Vec<_> = cluster
            .iter()
            .filter(|(_, partitions)| !partitions.is_empty())
            .map(|(name, partitions)| SubscribedTopic {
                name,
                partitions,
                subscribers: Vec::new(),
            })
            .collect();
        let by_name: HashMap<&str, usize> = topics
            .iter()
            .enumerate()
            .map(|(index, topic)| (&**topic.name, index))
            .collect();
        for (rank, (_, member)) in order.iter().enumerate() {
            for name in &member.subscription.topics {
                let topic = by_name
                    .get(&**name)
                    .and_then(|index| topics.get_mut(*index));
                let Some(topic) = topic else { continue };
                // A subscription may list a topic twice.
                if topic.subscribers.last() != Some(&rank) {
                    topic.subscribers.push(rank);
                }
            }
        }
        topics.retain(|topic| !topic.subscribers.is_empty());
        let (places, members) = order.into_iter().unzip();
        Self {
            members,
            topics,
            places,
        }
    }

    /// Reorders an assignment from ranks to the caller's order, and sorts each member's partitions.
    pub(super) fn in_place(
        &self,
        mut by_rank: Vec<Vec<TopicPartition>>,
    ) -> Vec<Vec<TopicPartition>> {
        let mut assigned = vec![Vec::new(); by_rank.len()];
        for (partitions, place) in by_rank.iter_mut().zip(&self.places) {
            partitions.sort_unstable();
            if let Some(slot) = assigned.get_mut(*place) {
                *slot = std::mem::take(partitions);
            }
        }
        assigned
    }
}

/// Orders static members first, by instance id, so that a restart under a new member id changes nothing (KIP-345).
/// Dynamic members follow, by member id.
fn kafka_order(one: &Member, other: &Member) -> Ordering {
    match (&one.instance_id, &other.instance_id) {
        (Some(one), Some(other)) => java_order(one, other),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => java_order(&one.id, &other.id),
    }
}

/// Java compares strings by UTF-16 units. A leader in Java and one in Rust must agree.
fn java_order(one: &str, other: &str) -> Ordering {
    one.encode_utf16().cmp(other.encode_utf16())
}
