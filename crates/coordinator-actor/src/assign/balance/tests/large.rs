//! Tests the sticky algorithm on groups that are too large for an exhaustive search: that its
//! result is the best, how its work grows, and what it returns at its limit of work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fastrand::Rng;
use kafka_types::TopicPartition;

use crate::assign::balance::network::Steps;
use crate::assign::balance::{STEP_LIMIT, balance_within};
use crate::assign::cooperative_sticky::claims;
use crate::assign::owners::Owners;
use crate::assign::subscribers::Subscribers;
use crate::assign::{Member, PartitionMetadata, Subscription, TopicsMetadata};

type Assigned = Vec<Vec<TopicPartition>>;

struct Group {
    cluster: TopicsMetadata,
    members: Vec<Member>,
}

impl Group {
    /// Creates a group in which a member subscribes to a topic if `reads(member, topic)`. With
    /// `racks`, the members are in three racks, and each partition has replicas in two of them.
    fn new(
        members: usize,
        partitions: &[usize],
        racks: bool,
        mut reads: impl FnMut(usize, usize) -> bool,
    ) -> Self {
        let rack = |number: usize| format!("r{}", number % 3);
        let mut cluster = TopicsMetadata::default();
        for (topic, count) in partitions.iter().enumerate() {
            let on = |index| PartitionMetadata::on_racks([rack(index), rack(index + 1)]);
            cluster.insert(
                format!("t{topic}"),
                (topic..topic + count).map(on).collect(),
            );
        }
        let member = |number| {
            let topics = (0..partitions.len()).filter(|topic| reads(number, *topic));
            let mut subscription = Subscription::new(topics.map(|topic| format!("t{topic}")));
            subscription.rack_id = racks.then(|| rack(number));
            Member::new(format!("m{number:05}"), subscription)
        };
        let members = (0..members).map(member).collect();
        Self { cluster, members }
    }

    /// A group of up to 30 members with uneven topics, subscriptions, racks and previous owners.
    fn random(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let partitions: Vec<_> = (0..rng.usize(1..8)).map(|_| rng.usize(3..40)).collect();
        let (members, percent) = (rng.usize(2..=30), rng.u8(20..120));
        let mut group = Self::new(members, &partitions, rng.bool(), |_, _| {
            rng.u8(..100) < percent
        });
        for member in &mut group.members {
            let rack = &mut member.subscription.rack_id;
            *rack = rack.take().map(|_| format!("r{}", rng.u8(..3)));
        }
        let owners = rng.usize(1..=members);
        for (topic, partitions) in group.cluster.iter() {
            for index in (0..).take(partitions.len()) {
                if rng.u8(..4) > 0 {
                    let owner = &mut group.members[rng.usize(..owners)].subscription;
                    let partition = TopicPartition::new(Arc::clone(topic), index);
                    owner.owned_partitions.push(partition);
                }
            }
        }
        group
    }

    /// Returns the assignment, which it checks for validity, and the steps taken.
    fn assign(&self, limit: usize) -> (Assigned, usize) {
        let subscribers = Subscribers::new(&self.cluster, &self.members);
        let claims: Vec<_> = self.members.iter().map(claims).collect();
        let mut steps = Steps::new(limit);
        let assigned = balance_within(&subscribers, &Owners::new(&claims), &mut steps);
        for (rank, partitions) in assigned.iter().enumerate() {
            assert!(partitions.iter().all(|one| self.reads(rank, one)));
        }
        let all = subscribers
            .topics
            .iter()
            .map(|topic| topic.partitions.len());
        let distinct: BTreeSet<_> = assigned.iter().flatten().collect();
        assert_eq!(distinct.len(), all.sum::<usize>());
        assert_eq!(distinct.len(), assigned.iter().flatten().count());
        (assigned, steps.taken())
    }

    fn own(&mut self, assigned: Assigned) {
        for (member, owned) in self.members.iter_mut().zip(assigned) {
            member.subscription.owned_partitions = owned;
        }
    }

    fn reads(&self, rank: usize, partition: &TopicPartition) -> bool {
        let topics = &self.members[rank].subscription.topics;
        topics.iter().any(|topic| **topic == *partition.topic())
    }

    fn owned(&self, rank: usize, partition: &TopicPartition) -> bool {
        let subscription = &self.members[rank].subscription;
        subscription.owned_partitions.contains(partition)
    }

    fn is_far(&self, rank: usize, partition: &TopicPartition) -> bool {
        let index = usize::try_from(partition.partition()).unwrap();
        let racks = &self.cluster.partitions(partition.topic())[index].racks;
        let rack = self.members[rank].subscription.rack_id.as_deref();
        rack.is_some_and(|rack| racks.iter().all(|on| **on != *rack))
    }

    /// Whether passing partitions around a ring of members, or along a chain, gives a better
    /// assignment. That is a negative cycle, which Bellman-Ford finds. The last node closes the
    /// chains, and charges for the changed loads.
    fn can_improve(&self, assigned: &Assigned) -> bool {
        const FAR: i64 = 1_000;
        const LOAD: i64 = FAR * FAR;
        let cost = |rank, partition| {
            FAR * i64::from(self.is_far(rank, partition)) - i64::from(self.owned(rank, partition))
        };
        let last = assigned.len();
        let mut edges = Vec::new();
        for (from, partitions) in assigned.iter().enumerate() {
            let load = i64::try_from(partitions.len()).unwrap();
            edges.push((last, from, LOAD * (1 - 2 * load)));
            edges.push((from, last, LOAD * (1 + 2 * load)));
            for to in 0..last {
                let passable = partitions.iter().filter(|one| self.reads(to, one));
                let cheapest = passable.map(|one| cost(to, one) - cost(from, one)).min();
                edges.extend(cheapest.map(|cost| (from, to, cost)));
            }
        }
        let mut costs = vec![0; last + 1];
        (0..=last).all(|_| {
            let before = costs.clone();
            for &(from, to, cost) in &edges {
                costs[to] = costs[to].min(costs[from] + cost);
            }
            costs != before
        })
    }
}

fn sorted_loads(assigned: &Assigned) -> Vec<usize> {
    let mut loads: Vec<_> = assigned.iter().map(Vec::len).collect();
    loads.sort_unstable();
    loads
}

#[test]
fn no_exchange_of_partitions_improves_balance_locality_or_stickiness() {
    for seed in 0..300 {
        let group = Group::random(seed);
        let (assigned, _) = group.assign(STEP_LIMIT);
        assert!(!group.can_improve(&assigned), "seed {seed}");
    }
}

#[test]
fn at_its_limit_of_work_the_assignment_is_valid_and_as_balanced() {
    let mut worse = 0;
    for seed in 0..150 {
        let group = Group::random(seed);
        let (best, steps) = group.assign(STEP_LIMIT);
        for limit in [0, steps / 4] {
            let (limited, _) = group.assign(limit);
            assert_eq!(sorted_loads(&limited), sorted_loads(&best), "seed {seed}");
            worse += usize::from(group.can_improve(&limited));
        }
    }
    assert!(worse > 30, "the limit had an effect only {worse} times");
}

/// Each revocation causes another rebalance, so the one that assigns the revoked partitions must
/// revoke none.
#[test]
fn at_its_limit_of_work_a_cooperative_group_still_settles() {
    for seed in 0..150 {
        let mut group = Group::random(seed);
        let (mut kept, _) = group.assign(0);
        for (rank, partitions) in kept.iter_mut().enumerate() {
            partitions.retain(|one| group.owned(rank, one));
        }
        group.own(kept.clone());
        let (second, _) = group.assign(0);
        let keeps_all =
            (kept.iter().zip(&second)).all(|(kept, now)| kept.iter().all(|one| now.contains(one)));
        // The first round of the search can find the best assignment, and that one is final.
        assert!(keeps_all || !group.can_improve(&second), "seed {seed}");
    }
}

fn with_racks(members: usize) -> Group {
    Group::new(members, &[members; 10], true, |_, _| true)
}

fn with_racks_and_topics(topics: usize) -> Group {
    Group::new(100, &vec![100; topics], true, |_, _| true)
}

/// Every second member begins to read a tenth topic.
fn in_a_rolling_deployment(members: usize) -> Group {
    let before = Group::new(members - 1, &[members; 10], false, |_, topic| topic < 9);
    let reads = |member: usize, topic| topic < 9 || member.is_multiple_of(2);
    let mut group = Group::new(members, &[members; 10], false, reads);
    group.own(before.assign(STEP_LIMIT).0);
    group
}

fn with_random_subscriptions(members: usize) -> Group {
    let mut rng = Rng::with_seed(1);
    Group::new(members, &[members; 10], false, |_, _| rng.bool())
}

fn with_racks_and_twice_the_members(members: usize) -> Group {
    let before = Group::new(members / 2, &[members; 10], true, |_, _| true);
    let mut group = with_racks(members);
    group.own(before.assign(STEP_LIMIT).0);
    group
}

#[test]
fn a_group_of_ten_times_the_size_takes_at_most_twenty_times_the_steps() {
    let cases = [
        (with_racks as fn(usize) -> Group, 100),
        (with_racks_and_topics, 10),
        (in_a_rolling_deployment, 100),
        (with_random_subscriptions, 100),
        (with_racks_and_twice_the_members, 100),
    ];
    for (case, (group, size)) in cases.into_iter().enumerate() {
        let [small, large] = [size, 10 * size].map(|size| group(size).assign(STEP_LIMIT).1);
        assert!(
            small > 0 && large <= 20 * small && large < STEP_LIMIT / 100,
            "case {case}: {small} and {large} steps"
        );
    }
}

#[test]
fn with_racks_each_topic_is_spread_over_the_members() {
    let (assigned, _) = with_racks(90).assign(STEP_LIMIT);
    for partitions in assigned {
        let mut by_topic: BTreeMap<&str, usize> = BTreeMap::new();
        for partition in &partitions {
            *by_topic.entry(partition.topic()).or_default() += 1;
        }
        assert!(by_topic.values().all(|count| *count <= 2), "{by_topic:?}");
    }
}
