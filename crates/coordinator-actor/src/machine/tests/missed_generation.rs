//! When a JoinGroup response makes a cooperative member of generation 1 lose its partitions.

use super::*;

#[derive(Clone, Copy)]
enum Group {
    Classic,
    Migrated,
}

fn rejoining(config: GroupConfig) -> World {
    let mut world = World::member(config, &["t-0"]);
    world.rebalance();
    world
}

/// Lets the rebalance timeout pass, while heartbeats keep the session.
fn wait_for_timeout(world: &mut World) {
    for _ in 0..MAX_POLL.as_secs() / HEARTBEAT.as_secs() {
        world.pass(HEARTBEAT);
        world.respond_code("Heartbeat", ErrorCode::REBALANCE_IN_PROGRESS);
    }
}

/// Responds to JoinGroup, and returns whether the member has kept its partition.
fn keeps(world: &mut World, group: Group, generation: i32) -> bool {
    let Response::JoinGroup(Ok(mut response)) = joined(generation) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.protocol = world.protocol().into();
    response.is_migrated = matches!(group, Group::Migrated);
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    let is_lost = world.last_event() == Some(&RebalanceEvent::Lost(parts(&["t-0"])));
    assert_eq!(world.is_in_flight("SyncGroup"), !is_lost);
    !is_lost
}

#[test]
fn a_late_member_loses_them_if_the_group_can_have_continued_without_it() {
    for (config, group, generation, is_kept) in [
        (static_member(cooperative()), Group::Classic, 3, false),
        (static_member(cooperative()), Group::Classic, 2, true),
        (cooperative(), Group::Classic, 3, true),
        (static_member(cooperative()), Group::Migrated, 2, false),
        (cooperative(), Group::Migrated, 1, false),
    ] {
        let mut world = rejoining(config);
        wait_for_timeout(&mut world);
        assert_eq!(keeps(&mut world, group, generation), is_kept);
    }
}

#[test]
fn a_member_that_is_in_time_keeps_them_despite_a_lost_request() {
    for config in [cooperative(), static_member(cooperative())] {
        for group in [Group::Classic, Group::Migrated] {
            let mut world = World::member(config.clone(), &["t-0"]);
            for _ in 0..2 * MAX_POLL.as_secs() / HEARTBEAT.as_secs() {
                world.pass(HEARTBEAT);
                world.respond_code("Heartbeat", ErrorCode::NONE);
            }
            world.rebalance();
            world.lose("JoinGroup");
            world.pass(HEARTBEAT);
            world.find();
            assert!(keeps(&mut world, group, 3));
        }
    }
}

#[test]
fn a_generation_without_an_assignment_does_not_count() {
    let mut world = rejoining(static_member(cooperative()));
    assert!(keeps(&mut world, Group::Classic, 2));
    world.respond_code("SyncGroup", ErrorCode::REBALANCE_IN_PROGRESS);
    wait_for_timeout(&mut world);
    assert!(!keeps(&mut world, Group::Classic, 3));
}

#[test]
fn an_ended_session_loses_them_in_a_migrated_group_unless_a_heartbeat_succeeds_first() {
    for is_confirmed in [false, true] {
        let mut world = World::member(cooperative(), &["t-0"]);
        world.pass(SESSION);
        if is_confirmed {
            world.find();
            world.respond_code("Heartbeat", ErrorCode::REBALANCE_IN_PROGRESS);
        } else {
            world.subscribe(&["t"]);
            world.find();
        }
        assert_eq!(keeps(&mut world, Group::Migrated, 2), is_confirmed);
    }
}

#[test]
fn only_in_a_migrated_group_does_the_member_then_join_with_a_new_id() {
    for (config, group, leaves, member_id) in [
        (cooperative(), Group::Migrated, 1, ""),
        (static_member(cooperative()), Group::Migrated, 0, ""),
        (static_member(cooperative()), Group::Classic, 0, MEMBER),
    ] {
        let mut world = rejoining(config);
        wait_for_timeout(&mut world);
        assert!(!keeps(&mut world, group, 3));
        world.confirm();
        assert_eq!(world.count("LeaveGroup"), leaves);
        assert!(world.is_in_flight("JoinGroup"));
        assert_eq!(&*world.join_request().member_id, member_id);
    }
}
