//! Tests a leader whose assignment is computed outside the machine, and so can take any time.

use super::*;

/// A custom assignor, although it has the name of a built-in one.
#[derive(Debug)]
struct Custom;

impl Assignor for Custom {
    fn name(&self) -> &str {
        "range"
    }

    fn assign(&self, cluster: &TopicsMetadata, group: &[Member]) -> Vec<Vec<TopicPartition>> {
        Range.assign(cluster, group)
    }
}

/// Responds to JoinGroup with the leadership of this many members, all with this member's
/// subscription.
fn elect(world: &mut World, generation: i32, members: usize) {
    let own = world.join_request().protocols[0].1.clone();
    let Response::JoinGroup(Ok(mut response)) = joined(generation) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.is_leader = true;
    let member = |number| (format!("m-{number}").into(), None, own.clone());
    response.members = (1..=members).map(member).collect();
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
}

fn leader(config: GroupConfig, members: usize) -> World {
    let mut world = World::new(config);
    world.cluster(&["t"]);
    world.subscribe(&["t", "u"]);
    world.cluster(&["t", "u"]);
    world.find();
    elect(&mut world, 1, members);
    world
}

fn synced_members(world: &World) -> usize {
    match world.last("SyncGroup") {
        Request::SyncGroup(sync) => sync.assignments.len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_leader_sends_heartbeats_while_a_custom_or_large_assignment_is_computed() {
    for (config, members) in [(classic(Custom), 1), (eager(), 1_000)] {
        let mut world = leader(config, members);
        for _ in 0..2 * SESSION.as_secs() / HEARTBEAT.as_secs() {
            world.pass(HEARTBEAT);
            world.respond_code("Heartbeat", ErrorCode::NONE);
        }
        assert_eq!((world.jobs.len(), world.count("SyncGroup")), (1, 0));
        world.compute();
        assert_eq!(synced_members(&world), members);
        assert_eq!((world.count("JoinGroup"), world.disconnects), (1, 0));
    }
}

#[test]
fn an_assignment_for_an_earlier_join_is_discarded() {
    let mut world = leader(classic(Custom), 2);
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    elect(&mut world, 2, 3);
    world.compute();
    assert_eq!(world.count("SyncGroup"), 0);
    world.compute();
    assert_eq!(synced_members(&world), 3);
}

#[test]
fn a_change_of_partitions_during_the_computation_causes_another_rebalance() {
    let mut world = leader(classic(Custom), 1);
    world.cluster(&["t"]);
    world.compute();
    world.respond("SyncGroup", synced(&[]));
    world.confirm();
    assert_eq!(world.count("JoinGroup"), 2);
}

#[test]
fn an_assignment_that_ends_while_the_coordinator_is_unknown_is_sent_afterwards() {
    let mut world = leader(classic(Custom), 2);
    world.pass(HEARTBEAT);
    world.lose("Heartbeat");
    world.compute();
    world.pass(HEARTBEAT);
    world.find();
    assert_eq!((synced_members(&world), world.jobs.len()), (2, 0));
}

#[test]
fn a_close_does_not_wait_for_the_assignor() {
    let mut world = leader(classic(Custom), 2);
    world.close(LeaveOption::Default, SESSION);
    world.pass(HEARTBEAT);
    world.find();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    assert_eq!(world.closed, 1);
    world.compute();
    assert_eq!(world.count("SyncGroup"), 0);
}
