//! The algorithm of the sticky assignors. It optimizes for balance, then for rack locality, then
//! for the fewest moved partitions.
//!
//! If all subscriptions are equal and racks do not matter, [`equal`] finds the best assignment
//! greedily. Otherwise:
//!
//! 1. [`pools`] groups the partitions that are interchangeable, so that the next steps only decide
//!    counts.
//! 2. [`quotas`] finds how many partitions each member has in the best-balanced assignments, which
//!    are those with the lowest sum of squared loads.
//! 3. [`placement`] finds, among those assignments, the one with the fewest *far* partitions
//!    (without a replica in their member's rack), and then the fewest moves.
//!
//! The last two steps are flows through a [`network`], whose size is linear in the subscriptions
//! and the partitions.

mod equal;
mod network;
mod placement;
mod pools;
mod quotas;

#[cfg(test)]
mod tests;

use kafka_types::TopicPartition;

use self::network::Steps;
use self::placement::{Goal, Placement};
use self::pools::{Locations, Pools};
use self::quotas::Quotas;
use super::owners::{Owner, Owners};
use super::subscribers::{SubscribedTopic, Subscribers};

/// The steps after which a search for the best placement gives up. The limit is a count and not a
/// time, so that every leader computes the same assignment. A group of 1,000 members with 10,000
/// partitions in three racks needs under 1 % of it.
const STEP_LIMIT: usize = 50_000_000;

/// Computes the sticky assignment. Returns the partitions of each member, indexed by the member's
/// rank, which is its position in the sorted member list of [`Subscribers`].
pub(super) fn balance(group: &Subscribers<'_>, owners: &Owners<'_>) -> Vec<Vec<TopicPartition>> {
    balance_within(group, owners, &mut Steps::new(STEP_LIMIT))
}

fn balance_within(
    group: &Subscribers<'_>,
    owners: &Owners<'_>,
    steps: &mut Steps,
) -> Vec<Vec<TopicPartition>> {
    let locations = Locations::if_relevant(group);
    let mut pairs = group.topics.windows(2);
    if locations.is_none() && pairs.all(|pair| pair[0].subscribers == pair[1].subscribers) {
        return equal::assign(group, owners);
    }
    let pools = Pools::new(group, owners, locations);
    let quotas = Quotas::new(&pools, steps);

    steps.renew();
    let mut placement = Placement::new(&pools, &quotas, Goal::LocalThenSticky);
    if !placement.optimize(steps) {
        // The unfinished placement is discarded, because it may take partitions from a group that
        // is balanced already. A cooperative group rebalances after each revocation, and so might
        // never settle.
        steps.renew();
        placement = Placement::new(&pools, &quotas, Goal::Sticky);
        if !placement.optimize(steps) {
            placement.complete(steps);
        }
    }
    placement.into_assignment(group)
}

/// The rank of a partition's previous owner, if that member still subscribes to the topic.
fn subscribed_owner(
    owners: &Owners<'_>,
    topic: &SubscribedTopic<'_>,
    index: usize,
) -> Option<usize> {
    match owners.of(&topic.partition(index))? {
        Owner::Member(rank) => topic.subscribers.binary_search(&rank).ok().map(|_| rank),
        Owner::Contested => None,
    }
}
