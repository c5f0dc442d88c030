//! Which partitions each member of a share group reads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Member;
use crate::cluster::{PartitionId, Topics};

/// How share groups assign partitions, for
/// [`Builder::share_assignor`](crate::Builder::share_assignor).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ShareAssignor {
    /// Every member reads all partitions of its topics.
    #[default]
    AllPartitions,
    /// Like Kafka's assignor `simple`: a partition has several members only if there are more
    /// members than partitions. The counts are Kafka's, but the chosen partitions may differ.
    Simple,
}

impl ShareAssignor {
    /// Returns the new target assignment of each member, in their order.
    pub(super) fn assign(self, members: &[Member], topics: &Topics) -> Vec<BTreeSet<PartitionId>> {
        match self {
            Self::AllPartitions => members
                .iter()
                .map(|member| partitions_of(&member.topics, topics))
                .collect(),
            Self::Simple => assign_simple(members, topics),
        }
    }
}

pub(super) fn partitions_of<'a>(
    names: impl IntoIterator<Item = &'a String>,
    topics: &Topics,
) -> BTreeSet<PartitionId> {
    let mut partitions = BTreeSet::new();
    for topic in names.into_iter().filter_map(|name| topics.get(name)) {
        let indexes = (0..).take(topic.partitions.len());
        partitions.extend(indexes.map(|index| (topic.id, index)));
    }
    partitions
}

/// Kafka balances across topics only if all members have the same subscription. Otherwise it
/// spreads each topic over its subscribers.
fn assign_simple(members: &[Member], topics: &Topics) -> Vec<BTreeSet<PartitionId>> {
    let names: BTreeSet<_> = members.iter().flat_map(|member| &member.topics).collect();
    if members.iter().all(|it| it.topics.len() == names.len()) {
        let previous: Vec<_> = members.iter().map(|member| &member.target).collect();
        return spread(&partitions_of(names, topics), &previous);
    }
    let mut targets = vec![BTreeSet::new(); members.len()];
    for name in names {
        let subscribers = members.iter().zip(&mut targets);
        let (previous, targets): (Vec<_>, Vec<_>) = subscribers
            .filter(|(member, _)| member.topics.contains(name))
            .map(|(member, target)| (&member.target, target))
            .unzip();
        let shares = spread(&partitions_of([name], topics), &previous);
        for (target, share) in targets.into_iter().zip(shares) {
            target.extend(share);
        }
    }
    targets
}

/// Gives every partition the same number of members: the fewest that leave no member without a
/// partition. Members keep as many of their `previous` partitions as that permits.
fn spread(
    partitions: &BTreeSet<PartitionId>,
    previous: &[&BTreeSet<PartitionId>],
) -> Vec<BTreeSet<PartitionId>> {
    let members = previous.len();
    let mut shares = vec![BTreeSet::new(); members];
    if partitions.is_empty() {
        return shares;
    }
    let members_per_partition = members.div_ceil(partitions.len());
    let total = members_per_partition * partitions.len();
    let total_before = |member: usize| (total * member).div_ceil(members);
    let quota = |member: usize| total_before(member + 1) - total_before(member);

    let mut vacancies: BTreeMap<_, _> = partitions
        .iter()
        .map(|partition| (*partition, members_per_partition))
        .collect();
    for (member, share) in shares.iter_mut().enumerate() {
        for partition in previous[member] {
            if share.len() < quota(member)
                && let Some(vacant @ 1..) = vacancies.get_mut(partition)
            {
                *vacant -= 1;
                share.insert(*partition);
            }
        }
    }

    let mut below_quota: VecDeque<_> = (0..members)
        .filter(|member| shares[*member].len() < quota(*member))
        .collect();
    for (partition, vacant) in vacancies {
        for _ in 0..vacant {
            let lacks_it = |member: &usize| !shares[*member].contains(&partition);
            let position = below_quota.iter().position(lacks_it);
            // As in Kafka, a vacancy remains if all members with room already have the partition.
            let Some(member) = position.and_then(|position| below_quota.remove(position)) else {
                break;
            };
            shares[member].insert(partition);
            if shares[member].len() < quota(member) {
                below_quota.push_back(member);
            }
        }
    }
    shares
}
