//! The algorithm of the sticky assignors. It optimizes for balance, then for rack locality, then for the fewest moved
//! partitions.
//!
//! Partitions of one topic with replicas in the same racks are interchangeable and form a [`Class`]. The algorithm
//! decides how many partitions of each class each member gets, which is a minimum-cost flow from classes to members.
//! The cost is lexicographic: the sum of the squares of the members' loads (lowest when they are most even), the number
//! of *far* partitions (without a replica in their member's rack), and the number of moved partitions. [`seed`] builds
//! a good flow, and [`improve`] turns it into the cheapest.

mod improve;
mod seed;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use kafka_types::TopicPartition;

use super::owners::{Owner, Owners};
use super::racks::{self, Rack, Racks};
use super::subscribers::Subscribers;

/// Computes the sticky assignment. Returns the partitions of each member, indexed by the member's rank, which is its
/// position in the sorted member list of [`Subscribers`].
pub(super) fn balance(group: &Subscribers<'_>, owners: &Owners<'_>) -> Vec<Vec<TopicPartition>> {
    let mut flow = Flow::new(group, owners);
    seed::seed(&mut flow);
    if flow.racks_matter || !flow.all_subscriptions_equal() {
        improve::improve(&mut flow);
    }
    flow.into_assignment(group)
}

/// The partitions of one topic whose replicas are in the same racks.
#[derive(Debug)]
struct Class<'a> {
    /// The index of the topic in [`Subscribers::topics`].
    topic: usize,
    subscribers: &'a [usize],
    racks: BTreeSet<Rack>,
    /// For each partition of this class, its number and its previous owner's position in the sorted member list. Sorted
    /// by partition number.
    partitions: Vec<(usize, Option<usize>)>,
    /// For each member that gets or previously owned partitions of this class (same topic and replica racks): how many
    /// it gets, and how many it owned. The entries are ordered like the group's sorted member list.
    shares: Vec<Share>,
}

/// How many partitions one member owned and now gets within one class, which is a set of partitions with the same topic
/// and replica racks.
#[derive(Debug, Clone, Copy)]
struct Share {
    rank: usize,
    /// The number of partitions that the member owned before.
    owned: usize,
    /// The number of partitions that the member gets.
    count: usize,
}

impl Class<'_> {
    fn share(&self, rank: usize) -> Option<&Share> {
        let place = self.place(rank).ok()?;
        self.shares.get(place)
    }

    fn share_mut(&mut self, rank: usize) -> &mut Share {
        let place = self.place(rank).unwrap_or_else(|place| {
            let share = Share {
                rank,
                owned: 0,
                count: 0,
            };
            self.shares.insert(place, share);
            place
        });
        &mut self.shares[place]
    }

    fn place(&self, rank: usize) -> Result<usize, usize> {
        self.shares.binary_search_by_key(&rank, |share| share.rank)
    }

    /// The number of partitions in this class (same topic and replica racks) that are still unassigned.
    fn free(&self) -> usize {
        let total: usize = self.shares.iter().map(|share| share.count).sum();
        self.partitions.len().saturating_sub(total)
    }
}

/// The assignment as counts: how many partitions each member gets from each class, which is a set of partitions with
/// the same topic and replica racks.
#[derive(Debug)]
struct Flow<'a> {
    classes: Vec<Class<'a>>,
    /// How many partitions each member gets, indexed by the member's position in the sorted member list.
    loads: Vec<usize>,
    /// For each member, the indices of the classes (sets of interchangeable partitions) from which it gets at least one
    /// partition.
    held: Vec<BTreeSet<usize>>,
    /// Each member's rack, indexed by the member's position in the sorted member list. All are `None` if racks do not
    /// affect the assignment.
    racks: Vec<Option<Rack>>,
    racks_matter: bool,
}

impl<'a> Flow<'a> {
    /// Groups the subscribed partitions by topic and replica racks, and records their previous owners. No partition is
    /// assigned yet.
    fn new(group: &'a Subscribers<'a>, owners: &Owners<'_>) -> Self {
        let mut numbers = Racks::default();
        let mut racks: Vec<Option<Rack>> = group
            .members
            .iter()
            .map(|member| numbers.of_member(member))
            .collect();
        let mut partition_racks: Vec<Vec<BTreeSet<Rack>>> = Vec::new();
        if racks.iter().any(Option::is_some) {
            partition_racks.extend(group.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                partitions.map(|one| numbers.of_partition(one)).collect()
            }));
        }
        let racks_matter = racks::matter(racks.iter().copied(), partition_racks.iter().flatten());
        if !racks_matter {
            partition_racks.clear();
            racks.fill(None);
        }

        let mut classes = Vec::with_capacity(group.topics.len());
        for (place, topic) in group.topics.iter().enumerate() {
            let mut alike: BTreeMap<BTreeSet<Rack>, Class> = BTreeMap::new();
            for index in 0..topic.partitions.len() {
                let racks = partition_racks
                    .get(place)
                    .and_then(|topic| topic.get(index).cloned())
                    .unwrap_or_default();
                let class = alike.entry(racks).or_insert_with_key(|racks| Class {
                    topic: place,
                    subscribers: &topic.subscribers,
                    racks: racks.clone(),
                    partitions: Vec::new(),
                    shares: Vec::new(),
                });
                let owner = match owners.of(&topic.partition(index)) {
                    Some(Owner::Member(rank)) => Some(rank),
                    Some(Owner::Contested) | None => None,
                };
                let owner = owner.filter(|rank| topic.subscribers.binary_search(rank).is_ok());
                if let Some(rank) = owner {
                    class.share_mut(rank).owned += 1;
                }
                class.partitions.push((index, owner));
            }
            classes.extend(alike.into_values());
        }
        let members = group.members.len();
        Self {
            classes,
            loads: vec![0; members],
            held: vec![BTreeSet::new(); members],
            racks,
            racks_matter,
        }
    }

    /// Whether all topics have the same subscribers.
    fn all_subscriptions_equal(&self) -> bool {
        self.classes
            .windows(2)
            .all(|pair| pair[0].subscribers == pair[1].subscribers)
    }

    fn is_far(&self, class: usize, rank: usize) -> bool {
        racks::mismatch(self.racks[rank], &self.classes[class].racks)
    }

    fn assign(&mut self, class: usize, rank: usize) {
        self.classes[class].share_mut(rank).count += 1;
        self.loads[rank] += 1;
        self.held[rank].insert(class);
    }

    fn unassign(&mut self, class: usize, rank: usize) {
        let share = self.classes[class].share_mut(rank);
        share.count -= 1;
        if share.count == 0 {
            self.held[rank].remove(&class);
        }
        self.loads[rank] -= 1;
    }

    /// Chooses the actual partitions of each member, once it is decided how many the member gets. A member first keeps
    /// as many of its previous partitions as that count allows, starting at the lowest partition number. The remaining
    /// partitions go to the members that get more than they owned.
    fn into_assignment(self, group: &Subscribers<'_>) -> Vec<Vec<TopicPartition>> {
        let mut assigned = vec![Vec::new(); self.loads.len()];
        for mut class in self.classes {
            let topic = &group.topics[class.topic];
            let mut others = Vec::new();
            for (index, owner) in std::mem::take(&mut class.partitions) {
                match owner.map(|rank| class.share_mut(rank)) {
                    Some(share) if share.count > 0 => {
                        share.count -= 1;
                        assigned[share.rank].push(topic.partition(index));
                    }
                    _ => others.push(index),
                }
            }
            let takers = class
                .shares
                .iter()
                .flat_map(|share| std::iter::repeat_n(share.rank, share.count));
            for (rank, index) in takers.zip(others) {
                assigned[rank].push(topic.partition(index));
            }
        }
        assigned
    }
}
