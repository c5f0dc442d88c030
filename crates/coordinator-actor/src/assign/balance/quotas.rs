//! Finds how many partitions each member has in the best-balanced assignments.
//!
//! If partitions could be divided, the best balance would give each member one definite load. A
//! member's *quota* is that load, rounded up, and an audience's quota is the lowest among its
//! members. An assignment has the best balance exactly if each member gets its quota or one
//! partition fewer, all from audiences with the same quota as its own.
//!
//! The search keeps a range of possible quotas for each member and audience, and splits each range
//! at a limit. A maximum flow gives no member more than the limit. The members that the remaining
//! partitions could still reach, also by displacing others, have a quota above the limit, and the
//! other members do not.

use std::collections::BTreeMap;

use super::network::{Network, Portion, Steps, UNLIMITED};
use super::pools::Pools;

#[derive(Debug)]
pub(super) struct Quotas {
    /// The quota of each member, indexed by rank. It is 0 for a member without topics.
    pub(super) members: Vec<usize>,
    pub(super) audiences: Vec<usize>,
}

/// The lowest and the highest quota that is still possible. Two ranges are either equal or
/// disjoint.
type QuotaRange = (usize, usize);

impl Quotas {
    pub(super) fn new(pools: &Pools<'_>, steps: &mut Steps) -> Self {
        let members = pools.members();
        let partitions = pools.audiences.iter().map(|one| one.partitions).sum();
        // The members come first and the audiences follow, here and as the nodes of the network.
        let mut ranges: Vec<QuotaRange> = vec![(0, 0); members];
        for rank in pools.audiences.iter().flat_map(|one| one.ranks) {
            ranges[*rank] = (1, partitions);
        }
        ranges.resize(members + pools.audiences.len(), (1, partitions));
        while ranges.iter().any(|(lowest, highest)| lowest < highest) {
            split(&mut ranges, pools, steps);
        }
        let mut members: Vec<usize> = ranges.into_iter().map(|(quota, _)| quota).collect();
        let audiences = members.split_off(pools.members());
        Self { members, audiences }
    }
}

/// Splits each range that has more than one quota left.
fn split(ranges: &mut [QuotaRange], pools: &Pools<'_>, steps: &mut Steps) {
    let members = pools.members();
    let limits = limits(ranges, pools);
    let mut network = Network::new(ranges.len());
    for (rank, range) in ranges[..members].iter().enumerate() {
        network.demand(rank, limits.get(range).copied().unwrap_or(0));
    }
    for (node, audience) in (members..).zip(&pools.audiences) {
        if limits.contains_key(&ranges[node]) {
            network.supply(node, audience.partitions);
            steps.take(audience.ranks.len());
            for &rank in audience.ranks {
                if ranges[rank] == ranges[node] {
                    network.connect(node, rank, UNLIMITED, 0);
                }
            }
        }
    }
    let overloaded = network.drain(Portion::All, steps);
    for (range, is_overloaded) in ranges.iter_mut().zip(overloaded) {
        match limits.get(range) {
            Some(limit) if is_overloaded => range.0 = limit + 1,
            Some(limit) => range.1 = *limit,
            None => {}
        }
    }
}

/// Chooses where to split each range that has more than one quota left. The average load of its
/// members settles an even group in two rounds.
fn limits(ranges: &[QuotaRange], pools: &Pools<'_>) -> BTreeMap<QuotaRange, usize> {
    let (members, audiences) = ranges.split_at(pools.members());
    let mut totals: BTreeMap<QuotaRange, (usize, usize)> = BTreeMap::new();
    for range in members.iter().filter(|(lowest, highest)| lowest < highest) {
        totals.entry(*range).or_default().0 += 1;
    }
    for (range, audience) in audiences.iter().zip(&pools.audiences) {
        if let Some((_, partitions)) = totals.get_mut(range) {
            *partitions += audience.partitions;
        }
    }
    let limit = |(range, (members, partitions)): (QuotaRange, (usize, usize))| {
        (
            range,
            partitions.div_ceil(members).clamp(range.0, range.1 - 1),
        )
    };
    totals.into_iter().map(limit).collect()
}
