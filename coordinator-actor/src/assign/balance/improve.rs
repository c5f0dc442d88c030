//! Optimizes a sticky assignment, modelled as a minimum-cost flow of partitions to members, by cancelling negative
//! cycles. A cheaper assignment exists exactly if moving partitions lowers the cost, either around a ring of members or
//! along a chain from a member with more partitions to a member with fewer.

use std::collections::BTreeSet;

use super::Flow;

/// Moves partitions between members along negative-cost cycles, until no such cycle is left and the assignment is
/// optimal.
pub(super) fn improve(flow: &mut Flow<'_>) {
    let mut passes = Passes::new(flow);
    while let Some(ring) = passes.negative_ring(&flow.loads) {
        let mut changed = BTreeSet::new();
        for (from, to) in ring {
            let class = passes.at(from, to).class;
            flow.unassign(class, from);
            flow.assign(class, to);
            changed.extend([from, to]);
            // Moving a partition also changes the transfer costs of every other member that holds partitions with the
            // same topic and replica racks, so their costs are recomputed too.
            let shares = flow.classes[class].shares.iter();
            changed.extend(
                shares
                    .filter(|share| share.count > 0)
                    .map(|share| share.rank),
            );
        }
        for rank in changed {
            passes.update(flow, rank);
        }
    }
}

/// The cheapest way to transfer one partition from one member to another: its cost, and the class (topic and replica
/// racks) of the partition.
#[derive(Debug, Clone, Copy)]
struct Pass {
    cost: i32,
    class: usize,
}

const NO_PASS: Pass = Pass {
    cost: i32::MAX,
    class: 0,
};

/// For each ordered pair of members, the cheapest way to transfer one partition from the first member to the second.
#[derive(Debug)]
struct Passes {
    members: usize,
    /// The cheapest transfer of one partition between each pair of members, as a matrix with a row per source member
    /// and a column per destination member.
    passes: Vec<Pass>,
    /// The cost of assigning a partition to a member whose rack holds none of its replicas. Moving a partition from its
    /// previous owner costs 1, and this value exceeds the number of members, so rack locality outweighs all moves in a
    /// cycle.
    far: i32,
    /// The weight of imbalance, which is measured as the sum of the members' squared partition counts. It is so large
    /// that balance always outweighs rack locality and the number of moved partitions.
    load: i64,
}

impl Passes {
    fn new(flow: &Flow<'_>) -> Self {
        let members = flow.loads.len();
        let far = i32::try_from(members + 1).unwrap_or(i32::MAX / 4);
        let mut passes = Self {
            members,
            passes: vec![NO_PASS; members * members],
            far,
            load: i64::from(far) * (i64::from(far) + 1),
        };
        for rank in 0..members {
            passes.update(flow, rank);
        }
        passes
    }

    fn at(&self, from: usize, to: usize) -> Pass {
        self.passes[from * self.members + to]
    }

    /// Recomputes the cheapest way to transfer one partition from the member `from` to each other member.
    fn update(&mut self, flow: &Flow<'_>, from: usize) {
        let far = |class, rank| {
            if flow.is_far(class, rank) {
                self.far
            } else {
                0
            }
        };
        let row = &mut self.passes[from * self.members..][..self.members];
        row.fill(NO_PASS);
        for &place in &flow.held[from] {
            let class = &flow.classes[place];
            let moved = class
                .share(from)
                .is_some_and(|share| share.count > share.owned);
            let saved = far(place, from) + i32::from(moved);
            let mut shares = class.shares.iter().peekable();
            for &to in class.subscribers {
                while shares.next_if(|share| share.rank < to).is_some() {}
                let back = shares
                    .peek()
                    .is_some_and(|share| share.rank == to && share.count < share.owned);
                let cost = far(place, to) + i32::from(!back) - saved;
                if to != from && cost < row[to].cost {
                    row[to] = Pass { cost, class: place };
                }
            }
        }
    }

    /// Finds a cycle of partition transfers between members whose total cost is negative, using Bellman-Ford. An extra
    /// node, the hub, accounts for balance: a cycle that goes from the hub to member A and returns from member B leaves
    /// A with one partition fewer and B with one more.
    fn negative_ring(&self, loads: &[usize]) -> Option<Vec<(usize, usize)>> {
        let hub = self.members;
        let mut costs = vec![0; self.members + 1];
        let mut before: Vec<Option<usize>> = vec![None; self.members + 1];
        loop {
            let mut changed = false;
            let mut relax = |costs: &mut [i64], from: usize, to: usize, cost: i64| {
                let cost = costs[from] + cost;
                if cost < costs[to] {
                    costs[to] = cost;
                    before[to] = Some(from);
                    changed = true;
                }
            };
            for (rank, &load) in loads.iter().enumerate() {
                if load > 0 {
                    relax(&mut costs, hub, rank, self.load * (1 - 2 * as_cost(load)));
                }
            }
            for from in 0..self.members {
                let row = &self.passes[from * self.members..][..self.members];
                for (to, pass) in row.iter().enumerate() {
                    if pass.cost != NO_PASS.cost {
                        relax(&mut costs, from, to, pass.cost.into());
                    }
                }
            }
            for (rank, &load) in loads.iter().enumerate() {
                relax(&mut costs, rank, hub, self.load * (1 + 2 * as_cost(load)));
            }
            if !changed {
                return None;
            }
            if let Some(ring) = ring(&before) {
                let passes = ring
                    .into_iter()
                    .filter(|(from, to)| *from != hub && *to != hub);
                return Some(passes.collect());
            }
        }
    }
}

fn as_cost(load: usize) -> i64 {
    i64::try_from(load).unwrap_or(i64::MAX)
}

/// Returns the edges of a cycle in Bellman-Ford's predecessor graph, if it has a cycle. It eventually does if the cost
/// graph has a negative cycle.
fn ring(before: &[Option<usize>]) -> Option<Vec<(usize, usize)>> {
    // The search follows the predecessors from each start node in turn. For each node, `seen` holds 1 plus the start
    // node from which it was first reached, or 0 if it is unvisited.
    let mut seen = vec![0; before.len()];
    for start in 0..before.len() {
        let mut node = start;
        while seen[node] == 0 {
            seen[node] = start + 1;
            match before[node] {
                Some(next) => node = next,
                None => break,
            }
        }
        if seen[node] == start + 1 && before[node].is_some() {
            let mut pairs = Vec::new();
            let last = node;
            while let Some(from) = before[node] {
                pairs.push((from, node));
                node = from;
                if node == last {
                    return Some(pairs);
                }
            }
        }
    }
    None
}
