//! The `range` assignor, with rack awareness (KIP-881).

use std::collections::{BTreeSet, HashMap};

use kafka_types::TopicPartition;

use super::racks::{self, Rack, Racks};
use super::subscribers::{SubscribedTopic, Subscribers};
use super::{Assignor, Member, TopicsMetadata};

/// `range`: splits each topic into consecutive ranges, one per subscriber. With equal partition
/// counts and subscribers, a member gets the same partitions of each topic (*co-partitioning*).
///
/// With `client.rack`, it prefers members in a replica's rack, while preserving range sizes and
/// co-partitioning (KIP-881).
///
/// The first members get one extra partition of each topic that does not divide evenly, so many
/// topics can unbalance a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Range;

impl Assignor for Range {
    fn name(&self) -> &str {
        "range"
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        let group = Subscribers::new(cluster, group);
        let mut racks = Racks::default();
        let member_racks: Vec<_> = group
            .members
            .iter()
            .map(|member| racks.of_member(member))
            .collect();
        let mut topics: Vec<TopicSplit> = group
            .topics
            .iter()
            .map(|topic| TopicSplit::new(topic, &member_racks, &mut racks))
            .collect();
        if topics.iter().any(|topic| topic.racks_matter) {
            assign_near(&mut topics);
        }
        let mut assigned = vec![Vec::new(); group.members.len()];
        for topic in &mut topics {
            topic.assign_ranges(|_, _, _| true);
            for (index, owner) in topic.owners.iter().enumerate() {
                let rank = owner.and_then(|subscriber| topic.topic.subscribers.get(subscriber));
                if let Some(partitions) = rank.and_then(|rank| assigned.get_mut(*rank)) {
                    partitions.push(topic.topic.partition(index));
                }
            }
        }
        group.in_place(assigned)
    }
}

/// Assigns partitions to members in a replica's rack. Topics with the same subscribers and
/// partition count are assigned together.
fn assign_near(topics: &mut [TopicSplit<'_>]) {
    let mut alike: HashMap<(&[usize], usize), Vec<usize>> = HashMap::new();
    for (place, split) in topics.iter().enumerate() {
        // A topic whose subscribers have no racks is left out of the rack-aware pass, and is split
        // into plain ranges afterwards.
        if !split.partition_racks.is_empty() {
            let key = (&*split.topic.subscribers, split.partition_racks.len());
            alike.entry(key).or_default().push(place);
        }
    }
    for places in alike.values() {
        if let [place] = places[..] {
            let split = &mut topics[place];
            if split.racks_matter {
                split.assign_ranges(TopicSplit::is_near);
            }
        } else {
            assign_alike(topics, places);
        }
    }
}

/// Assigns topics with the same subscribers and partition count by rack, keeping them
/// co-partitioned. Partition N of all these topics goes to one member. That member's rack must hold
/// a replica of each of those partitions, and the member must not yet have its full share of any of
/// the topics.
fn assign_alike(topics: &mut [TopicSplit<'_>], places: &[usize]) {
    let Some(&first) = places.first() else { return };
    let mut remaining: Vec<usize> = (0..topics[first].counts.len()).collect();
    for partition in 0..topics[first].owners.len() {
        let taker = remaining.iter().position(|&subscriber| {
            places.iter().all(|&place| {
                topics[place].room(subscriber) > 0 && topics[place].is_near(subscriber, partition)
            })
        });
        let Some(taker) = taker else { continue };
        let subscriber = remaining[taker];
        for &place in places {
            topics[place].assign(subscriber, partition);
        }
        if places
            .iter()
            .all(|&place| topics[place].room(subscriber) == 0)
        {
            remaining.remove(taker);
        }
    }
}

/// The `range` assignor's working state for one topic. Partitions are identified by their number,
/// and subscribers by their position in the topic's subscriber list.
#[derive(Debug)]
struct TopicSplit<'a> {
    topic: &'a SubscribedTopic<'a>,
    /// The subscriber to which each partition is assigned so far.
    owners: Vec<Option<usize>>,
    /// How many partitions each subscriber has.
    counts: Vec<usize>,
    /// The minimum number of partitions per subscriber: the topic's partition count divided by its
    /// subscriber count, rounded down.
    length: usize,
    /// How many more subscribers may get one partition above the minimum share. It starts as the
    /// remainder of the topic's partition count divided by its subscriber count.
    longer: usize,
    /// The rack of each subscriber.
    subscriber_racks: Vec<Option<Rack>>,
    /// The replica racks of each partition; empty if no subscriber has a rack.
    partition_racks: Vec<BTreeSet<Rack>>,
    racks_matter: bool,
}

impl<'a> TopicSplit<'a> {
    fn new(
        topic: &'a SubscribedTopic<'a>,
        member_racks: &[Option<Rack>],
        racks: &mut Racks<'a>,
    ) -> Self {
        let partitions = topic.partitions.len();
        let subscribers = topic.subscribers.len();
        let subscriber_racks: Vec<_> = topic
            .subscribers
            .iter()
            .map(|rank| member_racks[*rank])
            .collect();
        let mut partition_racks = Vec::new();
        if subscriber_racks.iter().any(Option::is_some) {
            partition_racks.extend(topic.partitions.iter().map(|one| racks.of_partition(one)));
        }
        let racks_matter = racks::matter(subscriber_racks.iter().copied(), partition_racks.iter());
        Self {
            topic,
            owners: vec![None; partitions],
            counts: vec![0; subscribers],
            length: partitions / subscribers,
            longer: partitions % subscribers,
            subscriber_racks,
            partition_racks,
            racks_matter,
        }
    }

    /// How many more partitions of this topic the subscriber may get before it has its full share.
    fn room(&self, subscriber: usize) -> usize {
        let most = if self.longer > 0 {
            self.length + 1
        } else {
            self.length
        };
        most.saturating_sub(self.counts[subscriber])
    }

    fn is_near(&self, subscriber: usize, partition: usize) -> bool {
        !racks::mismatch(
            self.subscriber_racks[subscriber],
            &self.partition_racks[partition],
        )
    }

    fn assign(&mut self, subscriber: usize, partition: usize) {
        self.owners[partition] = Some(subscriber);
        self.counts[subscriber] += 1;
        if self.counts[subscriber] > self.length {
            self.longer -= 1;
        }
    }

    /// Goes through the subscribers in order, and assigns each the lowest unassigned partitions
    /// until it has its full share. The predicate `may_have` decides whether a subscriber may get a
    /// partition.
    fn assign_ranges(&mut self, may_have: impl Fn(&Self, usize, usize) -> bool) {
        let mut free: Vec<usize> = (0..self.owners.len())
            .filter(|partition| self.owners[*partition].is_none())
            .collect();
        for subscriber in 0..self.counts.len() {
            if free.is_empty() {
                break;
            }
            let mut room = self.room(subscriber);
            free.retain(|&partition| {
                let taken = room > 0 && may_have(self, subscriber, partition);
                if taken {
                    room -= 1;
                    self.assign(subscriber, partition);
                }
                !taken
            });
        }
    }
}
