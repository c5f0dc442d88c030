//! The `roundrobin` assignor.

use kafka_types::TopicPartition;

use super::subscribers::Subscribers;
use super::{Assignor, Member, TopicsMetadata};

/// `roundrobin`: assigns the partitions of all topics to the members in turn, skipping those not
/// subscribed to the topic.
///
/// The result is balanced if all subscriptions are equal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RoundRobin;

impl Assignor for RoundRobin {
    fn name(&self) -> &str {
        "roundrobin"
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        let group = Subscribers::new(cluster, group);
        let mut assigned = vec![Vec::new(); group.members.len()];
        // `turn` is the position, in the sorted member list, of the member that gets the next
        // partition. After the last member, the rotation wraps to the first.
        let mut turn = 0;
        for topic in &group.topics {
            let first = topic.subscribers.partition_point(|rank| *rank < turn);
            let in_turn = topic.subscribers.iter().cycle().skip(first);
            for (index, &rank) in (0..topic.partitions.len()).zip(in_turn) {
                if let Some(partitions) = assigned.get_mut(rank) {
                    partitions.push(topic.partition(index));
                }
                turn = rank + 1;
            }
        }
        group.in_place(assigned)
    }
}
