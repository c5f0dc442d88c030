//! Sorts a group's members and subscribed topics into the deterministic order that all assignors
//! use.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use kafka_types::TopicPartition;

use super::{Member, PartitionMetadata, TopicsMetadata};

/// A group's subscribed topics and its members, sorted as in the Java client: static members by
/// instance id, then dynamic members by member id. A member's *rank* is its index in that order.
#[derive(Debug)]
pub(super) struct Subscribers<'a> {
    /// The members in sorted order: static members by instance id, then dynamic members by member
    /// id.
    pub(super) members: Vec<&'a Member>,
    /// The topics that exist and have a subscriber, sorted by name.
    pub(super) topics: Vec<SubscribedTopic<'a>>,
    /// For each member in sorted order, its index in the unsorted list that the assignor was called
    /// with.
    places: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct SubscribedTopic<'a> {
    pub(super) name: &'a Arc<str>,
    /// The topic's partitions; never empty.
    pub(super) partitions: &'a [PartitionMetadata],
    /// The positions, in the sorted member list, of the members that subscribe to this topic.
    /// Ascending and never empty.
    pub(super) subscribers: Vec<usize>,
}

impl SubscribedTopic<'_> {
    /// Returns the `TopicPartition` for this topic's partition number `index`.
    pub(super) fn partition(&self, index: usize) -> TopicPartition {
        // The conversion cannot overflow, because a Metadata response holds at most `i32::MAX`
        // partitions per topic.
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
                // A subscription may list a topic twice, but the member must count only once among
                // the topic's subscribers.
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

    /// Takes each member's partitions in sorted member order, and returns them in the order in
    /// which the members were passed to the assignor. Also sorts each member's partitions.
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

/// Orders static members first, by instance id, so that a restart under a new member id changes
/// nothing (KIP-345). Dynamic members follow, by member id.
fn kafka_order(one: &Member, other: &Member) -> Ordering {
    match (&one.instance_id, &other.instance_id) {
        (Some(one), Some(other)) => java_order(one, other),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => java_order(&one.id, &other.id),
    }
}

/// Compares strings by UTF-16 code units, as Java does, so that a Java group leader and a Rust
/// group leader sort the members identically.
fn java_order(one: &str, other: &str) -> Ordering {
    one.encode_utf16().cmp(other.encode_utf16())
}
