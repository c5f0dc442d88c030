//! A flow network that moves units from the nodes with a supply to the nodes with a demand at the
//! lowest cost.
//!
//! It uses the primal-dual method. Each node has a *price*, and an edge is *free* if its cost
//! equals the rise in price along it. [`Network::drain`] moves as much as the free edges allow
//! (Dinic's algorithm), and [`Network::reprice`] makes the cheapest remaining paths free
//! (Dijkstra's). The number of such rounds depends on how many different costs the paths have, and
//! not on the number of units.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// The capacity of an edge that can carry all units.
pub(super) const UNLIMITED: usize = usize::MAX;

/// Counts the work, as visits of nodes and edges.
#[derive(Debug)]
pub(super) struct Steps {
    taken: usize,
    allowance: usize,
    limit: usize,
}

impl Steps {
    pub(super) const fn new(allowance: usize) -> Self {
        Self {
            taken: 0,
            allowance,
            limit: allowance,
        }
    }

    pub(super) const fn take(&mut self, steps: usize) {
        self.taken = self.taken.saturating_add(steps);
    }

    #[cfg(test)]
    pub(super) const fn taken(&self) -> usize {
        self.taken
    }

    /// Grants the whole allowance again.
    pub(super) const fn renew(&mut self) {
        self.limit = self.taken.saturating_add(self.allowance);
    }

    pub(super) const fn are_used_up(&self) -> bool {
        self.taken >= self.limit
    }
}

/// How many units take a path before the next path has its turn.
#[derive(Debug, Clone, Copy)]
pub(super) enum Portion {
    /// One unit, so that a node spreads its units over its edges. This lasts only until the steps
    /// are used up.
    One,
    All,
}

/// The index of an edge. The edge at `index ^ 1` is its reverse, whose room is the flow that can be
/// taken back.
#[derive(Debug, Clone, Copy)]
pub(super) struct EdgeId(usize);

#[derive(Debug)]
struct Edge {
    to: usize,
    room: usize,
    cost: i64,
}

#[derive(Debug, Clone, Default)]
struct Node {
    /// The indices of the edges that start here.
    edges: Vec<usize>,
    /// The units that must still leave the node. At most one of `supply` and `demand` is above 0.
    supply: usize,
    demand: usize,
    price: i64,
}

#[derive(Debug)]
pub(super) struct Network {
    nodes: Vec<Node>,
    edges: Vec<Edge>,
}

impl Network {
    /// Creates a network whose nodes are `0..nodes`.
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            nodes: vec![Node::default(); nodes],
            edges: Vec::new(),
        }
    }

    pub(super) const fn nodes(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn add_node(&mut self) -> usize {
        self.nodes.push(Node::default());
        self.nodes.len() - 1
    }

    pub(super) fn supply(&mut self, node: usize, units: usize) {
        let node = &mut self.nodes[node];
        let met = units.min(node.demand);
        node.demand -= met;
        node.supply += units - met;
    }

    pub(super) fn demand(&mut self, node: usize, units: usize) {
        let node = &mut self.nodes[node];
        let met = units.min(node.supply);
        node.supply -= met;
        node.demand += units - met;
    }

    /// Adds an edge. One with a negative cost starts full, because the method needs all edges with
    /// room to cost at least their rise in price.
    pub(super) fn connect(&mut self, from: usize, to: usize, room: usize, cost: i64) -> EdgeId {
        let id = self.edges.len();
        self.edges.push(Edge { to, room, cost });
        self.edges.push(Edge {
            to: from,
            room: 0,
            cost: -cost,
        });
        self.nodes[from].edges.push(id);
        self.nodes[to].edges.push(id ^ 1);
        if cost < 0 {
            self.carry(id, room);
            self.demand(from, room);
            self.supply(to, room);
        }
        EdgeId(id)
    }

    pub(super) fn flow(&self, edge: EdgeId) -> usize {
        self.edges[edge.0 ^ 1].room
    }

    pub(super) fn has_supply(&self) -> bool {
        self.nodes.iter().any(|node| node.supply > 0)
    }

    /// Makes all edges free.
    pub(super) fn ignore_costs(&mut self) {
        for edge in &mut self.edges {
            edge.cost = 0;
        }
        for node in &mut self.nodes {
            node.price = 0;
        }
    }

    /// Moves as many units as possible over free edges. Returns, for each node, whether the
    /// remaining supply can reach it.
    pub(super) fn drain(&mut self, portion: Portion, steps: &mut Steps) -> Vec<bool> {
        let mut onward = vec![VecDeque::new(); self.nodes.len()];
        let mut path = Vec::new();
        loop {
            let reached = self.find_shortest_paths(&mut onward, steps);
            let mut nodes = self.nodes.iter().zip(&reached);
            if !nodes.any(|(node, is_reached)| *is_reached && node.demand > 0) {
                return reached;
            }
            let mut sources: VecDeque<usize> = self.sources().collect();
            while let Some(source) = sources.pop_front() {
                let Some(end) = self.find_path(source, &mut onward, &mut path, steps) else {
                    continue;
                };
                let most = match portion {
                    Portion::One if !steps.are_used_up() => 1,
                    Portion::One | Portion::All => self.nodes[source].supply,
                };
                let rooms = path.iter().map(|edge| self.edges[*edge].room);
                let units = rooms.fold(most.min(self.nodes[end].demand), usize::min);
                for &edge in &path {
                    self.carry(edge, units);
                    onward[self.start(edge)].rotate_left(1);
                }
                self.demand(source, units);
                self.supply(end, units);
                if self.nodes[source].supply > 0 {
                    sources.push_back(source);
                }
            }
        }
    }

    /// Raises each node's price by the cost of the cheapest path to it from any supply, which makes
    /// those paths free.
    pub(super) fn reprice(&mut self, steps: &mut Steps) {
        let mut rises = vec![i64::MAX; self.nodes.len()];
        let mut nearest = BinaryHeap::new();
        for source in self.sources() {
            rises[source] = 0;
            nearest.push(Reverse((0, source)));
        }
        let mut highest = 0;
        while let Some(Reverse((rise, node))) = nearest.pop() {
            if rise > rises[node] {
                continue;
            }
            highest = rise;
            for (_, to, toll) in self.ways_out(node, steps) {
                if rise + toll < rises[to] {
                    rises[to] = rise + toll;
                    nearest.push(Reverse((rise + toll, to)));
                }
            }
        }
        // A node that no supply reaches rises as much as any other, so that no edge from it gets a
        // negative toll.
        for (node, rise) in self.nodes.iter_mut().zip(rises) {
            node.price += rise.min(highest);
        }
    }

    /// Fills `onward` with each node's free edges that lead one step further from the supply.
    /// Returns, for each node, whether the supply can reach it.
    fn find_shortest_paths(&self, onward: &mut [VecDeque<usize>], steps: &mut Steps) -> Vec<bool> {
        steps.take(self.nodes.len());
        let mut depths = vec![None; self.nodes.len()];
        let mut next = VecDeque::new();
        for source in self.sources() {
            depths[source] = Some(0_usize);
            next.push_back((source, 0));
        }
        while let Some((node, depth)) = next.pop_front() {
            onward[node].clear();
            for (edge, to, _) in self.ways_out(node, steps).filter(|(.., toll)| *toll == 0) {
                let found = depths[to].get_or_insert_with(|| {
                    next.push_back((to, depth + 1));
                    depth + 1
                });
                if *found == depth + 1 {
                    onward[node].push_back(edge);
                }
            }
        }
        depths.iter().map(Option::is_some).collect()
    }

    /// Follows the first `onward` edges from `source` to a node with a demand, and returns that
    /// node. It leaves the edges in `path`, and removes from `onward` those that are full or lead
    /// to no demand.
    fn find_path(
        &self,
        source: usize,
        onward: &mut [VecDeque<usize>],
        path: &mut Vec<usize>,
        steps: &mut Steps,
    ) -> Option<usize> {
        path.clear();
        let mut node = source;
        while self.nodes[node].demand == 0 {
            steps.take(1);
            match onward[node].front() {
                Some(&edge) if self.edges[edge].room > 0 => {
                    path.push(edge);
                    node = self.edges[edge].to;
                    continue;
                }
                Some(_) => {}
                None => node = self.start(path.pop()?),
            }
            onward[node].pop_front();
        }
        Some(node)
    }

    /// The edges with room that start at `node`, each with its end and its *toll*: its cost less
    /// the rise in price.
    fn ways_out(
        &self,
        node: usize,
        steps: &mut Steps,
    ) -> impl Iterator<Item = (usize, usize, i64)> + use<'_> {
        let node = &self.nodes[node];
        steps.take(1 + node.edges.len());
        node.edges.iter().filter_map(move |&id| {
            let Edge { to, room, cost } = self.edges[id];
            (room > 0).then(|| (id, to, cost + node.price - self.nodes[to].price))
        })
    }

    fn sources(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].supply > 0)
    }

    fn start(&self, edge: usize) -> usize {
        self.edges[edge ^ 1].to
    }

    fn carry(&mut self, edge: usize, units: usize) {
        self.edges[edge].room -= units;
        self.edges[edge ^ 1].room += units;
    }
}
