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

fn lose_join(world: &mut World) {
    world.lose("JoinGroup");
    world.pass(HEARTBEAT);
    world.find();
}

/// Responds to JoinGroup, and returns whether the member has kept its partition.
fn keeps(world: &mut World, group: Group, generation: i32) -> bool {
    let Response::JoinGroup(Ok(mut response)) = joined(generation) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.protocol = world.protocol().into();
    response.has_leader = matches!(group, Group::Classic);
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    let is_lost = world.last_event() == Some(&RebalanceEvent::Lost(parts(&["t-0"])));
    assert_eq!(world.is_in_flight("SyncGroup"), !is_lost);
    !is_lost
}

#[test]
fn only_a_static_member_of_a_classic_group_loses_them_at_a_skipped_generation() {
    for (config, group, generation, is_kept) in [
        (static_member(cooperative()), Group::Classic, 3, false),
        (static_member(cooperative()), Group::Classic, 2, true),
        (static_member(cooperative()), Group::Migrated, 3, true),
        (cooperative(), Group::Classic, 3, true),
    ] {
        assert_eq!(keeps(&mut rejoining(config), group, generation), is_kept);
    }
}

#[test]
fn a_generation_without_an_assignment_counts_only_while_no_request_is_lost() {
    for is_request_lost in [false, true] {
        let mut world = rejoining(static_member(cooperative()));
        assert!(keeps(&mut world, Group::Classic, 2));
        world.respond_code("SyncGroup", ErrorCode::REBALANCE_IN_PROGRESS);
        if is_request_lost {
            lose_join(&mut world);
        }
        assert_eq!(keeps(&mut world, Group::Classic, 3), !is_request_lost);
    }
}

#[test]
fn a_lost_request_loses_them_only_in_a_migrated_group() {
    for config in [cooperative(), static_member(cooperative())] {
        for (group, is_kept) in [(Group::Classic, true), (Group::Migrated, false)] {
            let mut world = rejoining(config.clone());
            lose_join(&mut world);
            assert_eq!(keeps(&mut world, group, 2), is_kept);
        }
    }
}

#[test]
fn an_expired_session_loses_them_in_a_migrated_group_unless_a_heartbeat_succeeds_first() {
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
