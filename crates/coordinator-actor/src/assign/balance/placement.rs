//! Chooses the most local and sticky among the best-balanced assignments, as a minimum-cost flow of
//! partitions.
//!
//! ```text
//!        ┌────────── stays with its owner: -1 ──────────┐
//! pool ──┼────────── near: 0 ──────────┐                ▼
//!        └── far ──► any rack ───────► hub ─────────► member ── one partition ──► remainder
//! ```
//!
//! A *hub* stands for an audience's members in one rack, so that a pool needs no edge to each of
//! them. A member demands one partition fewer than its quota, and the *remainder* demands the rest,
//! at most one through each member.

use std::collections::BTreeMap;

use kafka_types::TopicPartition;

use super::network::{EdgeId, Network, Portion, Steps, UNLIMITED};
use super::pools::{Partition, Pool, Pools};
use super::quotas::Quotas;
use crate::assign::racks::{self, Rack};
use crate::assign::subscribers::Subscribers;

/// What a placement optimizes, after the balance.
#[derive(Debug, Clone, Copy)]
pub(super) enum Goal {
    LocalThenSticky,
    /// No partition moves for the sake of its rack. One that moves anyway still tends to go to a
    /// near member, because that path is shorter.
    Sticky,
}

/// A node that passes partitions on.
#[derive(Debug)]
struct Junction {
    node: usize,
    /// The edges on which partitions leave, each with the node at its end.
    exits: Vec<(EdgeId, usize)>,
}

impl Junction {
    fn new(network: &mut Network) -> Self {
        Self {
            node: network.add_node(),
            exits: Vec::new(),
        }
    }

    fn connect(&mut self, network: &mut Network, to: usize, cost: i64) {
        let edge = network.connect(self.node, to, UNLIMITED, cost);
        self.exits.push((edge, to));
    }
}

/// The ways from a pool to the members of its audience.
#[derive(Debug)]
struct Hubs {
    /// The hub for `None` has the members without a rack, which are near to every partition.
    by_rack: BTreeMap<Option<Rack>, Junction>,
    any_rack: Junction,
}

#[derive(Debug)]
struct Source<'a> {
    pool: &'a Pool,
    junction: Junction,
    /// The edge to each previous owner, in the order of [`Pool::owned`], unless the balance rules
    /// that member out.
    stays: Vec<Option<EdgeId>>,
}

#[derive(Debug)]
pub(super) struct Placement<'a> {
    /// The first nodes are the members, by rank.
    network: Network,
    sources: Vec<Source<'a>>,
    hubs: Vec<Hubs>,
}

impl<'a> Placement<'a> {
    pub(super) fn new(pools: &'a Pools<'_>, quotas: &Quotas, goal: Goal) -> Self {
        // An exchange of partitions moves at most one per member, so one far partition outweighs
        // all its moves.
        let far = match goal {
            Goal::LocalThenSticky => {
                i64::from(u32::try_from(pools.members()).unwrap_or(u32::MAX)) + 1
            }
            Goal::Sticky => 0,
        };
        let mut network = Network::new(pools.members());
        let remainder = network.add_node();
        let mut remaining: usize = pools.audiences.iter().map(|one| one.partitions).sum();
        for (rank, quota) in quotas.members.iter().enumerate() {
            if let Some(least) = quota.checked_sub(1) {
                network.demand(rank, least);
                network.connect(rank, remainder, 1, 0);
                remaining -= least;
            }
        }
        network.demand(remainder, remaining);

        let may_take =
            |rank: usize, audience: usize| quotas.members[rank] == quotas.audiences[audience];
        let mut hubs = Vec::with_capacity(pools.audiences.len());
        for (place, audience) in pools.audiences.iter().enumerate() {
            let mut by_rack = BTreeMap::new();
            let mut any_rack = Junction::new(&mut network);
            for &rank in audience.ranks.iter().filter(|rank| may_take(**rank, place)) {
                let hub = by_rack.entry(pools.racks[rank]).or_insert_with(|| {
                    let hub = Junction::new(&mut network);
                    any_rack.connect(&mut network, hub.node, 0);
                    hub
                });
                hub.connect(&mut network, rank, 0);
            }
            hubs.push(Hubs { by_rack, any_rack });
        }

        let mut sources = Vec::with_capacity(pools.pools.len());
        for ((audience, replica_racks), pool) in &pools.pools {
            let mut junction = Junction::new(&mut network);
            network.supply(junction.node, pool.unowned.len());
            let mut stays = Vec::with_capacity(pool.owned.len());
            for (&rank, owned) in &pool.owned {
                network.supply(junction.node, owned.len());
                let is_far = racks::mismatch(pools.racks[rank], replica_racks);
                let cost = if is_far { far - 1 } else { -1 };
                let stay = || network.connect(junction.node, rank, owned.len(), cost);
                stays.push(may_take(rank, *audience).then(stay));
            }
            let Hubs { by_rack, any_rack } = &hubs[*audience];
            let near = replica_racks.iter().copied().map(Some).chain([None]);
            for hub in near.filter_map(|rack| by_rack.get(&rack)) {
                junction.connect(&mut network, hub.node, 0);
            }
            if junction.exits.len() < by_rack.len() {
                junction.connect(&mut network, any_rack.node, far);
            }
            sources.push(Source {
                pool,
                junction,
                stays,
            });
        }
        Self {
            network,
            sources,
            hubs,
        }
    }

    /// Places all partitions in the best way, or returns false if the steps are used up first. The
    /// first round always runs. With [`Goal::Sticky`], it suffices if no partition needs to leave
    /// its owner.
    pub(super) fn optimize(&mut self, steps: &mut Steps) -> bool {
        loop {
            self.network.drain(Portion::One, steps);
            if !self.network.has_supply() {
                return true;
            }
            if steps.are_used_up() {
                return false;
            }
            self.network.reprice(steps);
        }
    }

    /// Places the remaining partitions along the shortest paths, whatever they cost.
    pub(super) fn complete(&mut self, steps: &mut Steps) {
        self.network.ignore_costs();
        self.network.drain(Portion::All, steps);
    }

    /// Chooses the actual partitions by following the flow. Returns those of each member, indexed
    /// by rank.
    pub(super) fn into_assignment(self, group: &Subscribers<'_>) -> Vec<Vec<TopicPartition>> {
        let mut arrived = vec![Vec::new(); self.network.nodes()];
        for source in &self.sources {
            let mut leaving = source.pool.unowned.clone();
            for ((&rank, owned), stay) in source.pool.owned.iter().zip(&source.stays) {
                // A member that must give up partitions keeps those with the lowest partition
                // numbers, whatever their topic. The kept partitions are thus spread over its
                // topics.
                let mut owned = owned.clone();
                owned.sort_unstable_by_key(|partition| (partition.index, partition.topic));
                let (kept, rest) = owned.split_at(stay.map_or(0, |edge| self.network.flow(edge)));
                arrived[rank].extend(kept);
                leaving.extend(rest);
            }
            arrived[source.junction.node] = leaving;
            self.deal(&source.junction, &mut arrived);
        }
        for Hubs { by_rack, any_rack } in &self.hubs {
            for junction in [any_rack].into_iter().chain(by_rack.values()) {
                self.deal(junction, &mut arrived);
            }
        }
        let named = |one: &Partition| group.topics[one.topic].partition(one.index);
        let members = arrived.iter().take(group.members.len());
        members.map(|own| own.iter().map(named).collect()).collect()
    }

    /// Passes on the partitions that have arrived at a junction. Each exit takes its partitions at
    /// even distances through the sorted list, so that a busy topic does not end up on a few
    /// members.
    fn deal(&self, junction: &Junction, arrived: &mut [Vec<Partition>]) {
        let mut partitions = std::mem::take(&mut arrived[junction.node]);
        partitions.sort_unstable();
        let total = partitions.len() as u128;
        let exits = junction.exits.len() as u128;
        let mut turns = Vec::with_capacity(partitions.len());
        for (place, &(edge, to)) in (0..).zip(&junction.exits) {
            let count = self.network.flow(edge) as u128;
            turns.extend((0..count).map(|turn| ((turn * exits + place) * total / count, to)));
        }
        turns.sort_unstable();
        for ((_, to), partition) in turns.into_iter().zip(partitions) {
            arrived[to].push(partition);
        }
    }
}
