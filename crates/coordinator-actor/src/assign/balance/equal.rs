//! The sticky assignment of a group whose members subscribe to the same topics, and in which racks
//! do not matter. Members keep their partitions up to a fair share, and the rest go to the least
//! loaded members.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use kafka_types::TopicPartition;

use super::subscribed_owner;
use crate::assign::owners::Owners;
use crate::assign::subscribers::Subscribers;

/// Returns the partitions of each member, indexed by rank.
pub(super) fn assign(group: &Subscribers<'_>, owners: &Owners<'_>) -> Vec<Vec<TopicPartition>> {
    let mut assigned = vec![Vec::new(); group.members.len()];
    let Some(subscribers) = group.topics.first().map(|topic| &topic.subscribers) else {
        return assigned;
    };
    let kept = keep(group, owners, subscribers.len());
    let mut loads = vec![0_usize; group.members.len()];
    for rank in kept.iter().flatten().flatten() {
        loads[*rank] += 1;
    }
    let by_load = subscribers.iter().map(|&rank| Reverse((loads[rank], rank)));
    let mut by_load: BinaryHeap<_> = by_load.collect();
    for (topic, kept) in group.topics.iter().zip(kept) {
        let mut free = Vec::new();
        let mut takers = Vec::new();
        for (index, keeper) in kept.into_iter().enumerate() {
            if let Some(rank) = keeper {
                assigned[rank].push(topic.partition(index));
            } else if let Some(mut least) = by_load.peek_mut() {
                let Reverse((load, rank)) = &mut *least;
                *load += 1;
                free.push(index);
                takers.push(*rank);
            }
        }
        // Each member gets consecutive partitions of the topic's free ones.
        takers.sort_unstable();
        for (rank, index) in takers.into_iter().zip(free) {
            assigned[rank].push(topic.partition(index));
        }
    }
    assigned
}

/// Lets each member keep its previous partitions, up to the partition count divided by the member
/// count. If that division leaves a remainder, the members that owned the most partitions keep one
/// more each, so that fewer partitions move. Returns, for each topic and partition, the rank of the
/// member that keeps it.
fn keep(
    group: &Subscribers<'_>,
    owners: &Owners<'_>,
    subscribers: usize,
) -> Vec<Vec<Option<usize>>> {
    let mut owned: Vec<Vec<(usize, usize)>> = vec![Vec::new(); group.members.len()];
    let mut kept = Vec::with_capacity(group.topics.len());
    for (place, topic) in group.topics.iter().enumerate() {
        kept.push(vec![None; topic.partitions.len()]);
        for index in 0..topic.partitions.len() {
            if let Some(rank) = subscribed_owner(owners, topic, index) {
                owned[rank].push((index, place));
            }
        }
    }
    let partitions: usize = kept.iter().map(Vec::len).sum();
    let share = partitions / subscribers;
    let mut larger = partitions % subscribers;

    let mut order: Vec<usize> = (0..owned.len()).collect();
    order.sort_by_key(|rank| Reverse(owned[*rank].len()));
    for rank in order {
        let owned = &mut owned[rank];
        let mut count = share;
        if larger > 0 && owned.len() > share {
            larger -= 1;
            count += 1;
        }
        // A member that must give up partitions keeps those with the lowest partition numbers,
        // whatever their topic. The kept partitions are thus spread over its topics.
        owned.sort_unstable();
        for &(index, place) in owned.iter().take(count) {
            kept[place][index] = Some(rank);
        }
    }
    kept
}
