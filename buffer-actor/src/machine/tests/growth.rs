//! Tests that an event visits the partitions that it changes, and that idle nodes leave their
//! memory to busy ones.

use std::cell::Cell;

use super::*;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(in crate::machine) fn count_visits(partitions: usize) {
    VISITS.set(VISITS.get() + partitions);
}

type Call = fn(&mut World, i32);

fn set_paused(world: &mut World, partition: i32, paused: bool) {
    world.run(|machine, _, out| machine.pause([&tp(partition)], paused, out).unwrap());
}

fn pause(world: &mut World, partition: i32) {
    set_paused(world, partition, true);
}

fn pause_and_resume(world: &mut World, partition: i32) {
    set_paused(world, partition, true);
    set_paused(world, partition, false);
}

fn rewind(world: &mut World, partition: i32) {
    let (name, to) = (tp(partition), ResetTo::Earliest);
    world.run(|machine, now, out| machine.seek_to(now, &name, to, out).unwrap());
}

fn assert_linear(start: fn(i32) -> World, call: Call) {
    for count in [50, 500] {
        let mut world = start(count);
        VISITS.set(0);
        (0..count).for_each(|partition| call(&mut world, partition));
        let visits = VISITS.get();
        assert!(visits <= 4 * count as usize, "{visits} visits of {count}");
    }
}

#[test]
fn single_calls_during_a_long_poll_visit_only_their_partitions() {
    let polling = |count| {
        let mut world = World::new(config(), count);
        let candidates = world.candidates();
        for lane in Lane::ALL {
            let candidates = Arc::clone(&candidates);
            world.run(|machine, _, out| machine.reserve(NODE, lane, 1, candidates, false, out));
        }
        world
    };
    for call in [pause, pause_and_resume, rewind] {
        assert_linear(polling, call);
    }
}

#[test]
fn single_calls_during_a_backlog_visit_only_their_partitions() {
    let at_credit = |count| {
        let mut config = config();
        config.max_partition_fetch_bytes = 100;
        let mut world = World::new(config, count);
        while let Some(grant) = world.reserve(Lane::Session) {
            let replies = grant.asks.iter().map(|ask| data(ask, 1, 100));
            world.done(&grant, replies.collect());
        }
        assert_eq!(world.reserve(Lane::Quick), None);
        world
    };
    for call in [pause, pause_and_resume, rewind] {
        assert_linear(at_credit, call);
    }
}

#[test]
fn a_lease_that_continues_is_no_change_of_the_next_request() {
    let mut world = World::new(config(), 50);
    let candidates = world.candidates();
    let reserve =
        |world: &mut World| {
            let candidates = Arc::clone(&candidates);
            grant(world.run(|machine, _, out| {
                machine.reserve(NODE, Lane::Session, 1, candidates, false, out)
            }))
            .unwrap()
        };
    for _ in 0..2 {
        let grant = reserve(&mut world);
        let replies = grant.asks.iter().map(|ask| data(ask, 1, 100));
        world.done(&grant, replies.collect());
    }
    assert_eq!(world.take().len(), 50);
    let poll = reserve(&mut world);
    let holding = poll.asks[1..].iter().map(|ask| ask.partition).collect();
    let leased = answer(world.request(holding, Vec::new(), None));
    assert_eq!(leased.unwrap().len(), 1);
    world.done(&poll, Vec::new());
    let changes = reserve(&mut world).changes.0.unwrap();
    assert_eq!(changes.asks, poll.asks[..1]);
}

/// A machine whose nodes have 20 partitions each, and all wait in a long poll.
struct Cluster {
    world: World,
    polls: Vec<Grant>,
}

impl Cluster {
    fn new(nodes: usize) -> Self {
        let mut world = World::new(config(), 20 * nodes as i32);
        // The first requests are sized before all nodes are known, so they must be small.
        world.machine.config.fetch_max_bytes = 1;
        let polls = Vec::new();
        let mut cluster = Self { world, polls };
        cluster.polls = (0..nodes).map(|node| cluster.offer(node)).collect();
        cluster.world.machine.config = config();
        (0..nodes).for_each(|node| _ = cluster.respond(node, 0));
        cluster
    }

    fn offer(&mut self, node: usize) -> Grant {
        let candidates = self.world.candidates()[20 * node..][..20].into();
        let node = NodeId(node as i32);
        let effects = (self.world)
            .run(|machine, _, out| machine.reserve(node, Lane::Session, 1, candidates, false, out));
        grant(effects).expect("no request waits for memory")
    }

    /// The node returns `bytes`, which the application consumes. Returns the limit of the node's
    /// next request.
    fn respond(&mut self, node: usize, bytes: u32) -> u32 {
        let poll = &self.polls[node];
        let replies = (bytes > 0).then(|| data(&poll.asks[0], 1, bytes.min(1000)));
        let (ticket, outcome) = (poll.ticket, Outcome::Reply(Vec::from_iter(replies)));
        (self.world).run(|machine, now, out| machine.done(now, ticket, outcome, bytes.into(), out));
        self.world.take();
        self.world.take();
        self.world.release(bytes.into());
        self.polls[node] = self.offer(node);
        assert!(self.world.machine.memory_used() <= config().buffer_memory);
        self.polls[node].max_bytes
    }
}

#[test]
fn idle_nodes_do_not_shrink_the_requests_to_a_busy_one() {
    for nodes in [10, 100] {
        let mut cluster = Cluster::new(nodes);
        let equal_share = cluster.polls[0].max_bytes;
        assert_eq!(equal_share, 32 * MIB / nodes as u32);
        assert_eq!(cluster.respond(1, 100), equal_share);
        assert_eq!(cluster.respond(0, equal_share), 8 * MIB);
        assert_eq!(cluster.respond(1, 0), equal_share);
        assert_eq!(cluster.respond(0, 0), equal_share);
    }
}

#[test]
fn long_polls_after_a_burst_on_every_node_leave_a_fifth_of_the_budget_free() {
    let mut cluster = Cluster::new(100);
    let equal_share = cluster.polls[0].max_bytes;
    for node in 0..100 {
        assert!(cluster.respond(node, equal_share) >= equal_share);
    }
    assert!(cluster.world.machine.memory_used() <= config().buffer_memory / 5 * 4);
}
