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

fn respond_to_join(world: &mut World, group: Group, generation: i32) {
    let Response::JoinGroup(Ok(mut response)) = joined(generation) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.protocol = world.protocol().into();
    response.is_migrated = matches!(group, Group::Migrated);
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
}

/// Responds to JoinGroup, and returns whether the member has kept its partition.
fn keeps(world: &mut World, group: Group, generation: i32) -> bool {
    respond_to_join(world, group, generation);
    let is_lost = world.last_event() == Some(&RebalanceEvent::Lost(parts(&["t-0"])));
    assert_eq!(world.is_in_flight("SyncGroup"), !is_lost);
    !is_lost
}

#[test]
fn a_late_member_loses_them_if_the_group_can_have_continued_without_it() {
    for (config, group, generation, is_kept) in [
        (static_member(cooperative()), Group::Classic, 3, false),
        (static_member(cooperative()), Group::Classic, 2, true),
        (cooperative(), Group::Classic, 3, false),
        (cooperative(), Group::Classic, 2, true),
        (static_member(cooperative()), Group::Migrated, 2, false),
        (cooperative(), Group::Migrated, 1, false),
        (auto_commit(cooperative()), Group::Migrated, 3, true),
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
fn a_generation_without_an_assignment_counts_only_for_a_dynamic_member() {
    for (config, is_kept) in [(cooperative(), true), (static_member(cooperative()), false)] {
        let mut world = rejoining(config);
        assert!(keeps(&mut world, Group::Classic, 2));
        world.respond_code("SyncGroup", ErrorCode::REBALANCE_IN_PROGRESS);
        wait_for_timeout(&mut world);
        assert_eq!(keeps(&mut world, Group::Classic, 3), is_kept);
    }
}

/// The member rejoins after it has had no response for [`SESSION`].
fn rejoining_after_silence(config: GroupConfig) -> World {
    let mut world = World::member(config, &["t-0"]);
    world.pass(SESSION);
    if world.is_in_flight("Heartbeat") {
        world.lose("Heartbeat");
    }
    world.subscribe(&["t"]);
    world.find();
    world
}

#[test]
fn an_ended_session_makes_only_a_dynamic_member_late() {
    for (config, group, generation, is_kept) in [
        (cooperative(), Group::Migrated, 2, false),
        (static_member(cooperative()), Group::Migrated, 2, true),
        // The group has readmitted the member, and has then returned to the classic protocol.
        (cooperative(), Group::Classic, 3, false),
        (cooperative(), Group::Classic, 2, true),
    ] {
        let mut world = rejoining_after_silence(config);
        assert_eq!(keeps(&mut world, group, generation), is_kept);
    }
}

#[test]
fn a_session_counts_only_as_long_as_a_reloaded_group_keeps_it() {
    let mut config = cooperative();
    if let GroupProtocol::Classic {
        session_timeout, ..
    } = &mut config.protocol
    {
        *session_timeout = 2 * SESSION;
    }
    let mut world = rejoining_after_silence(config);
    assert!(!keeps(&mut world, Group::Migrated, 2));
}

#[test]
fn a_heartbeat_that_succeeds_after_the_session_confirms_the_member() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.pass(SESSION);
    world.find();
    world.respond_code("Heartbeat", ErrorCode::REBALANCE_IN_PROGRESS);
    assert!(keeps(&mut world, Group::Migrated, 2));
}

#[test]
fn a_late_member_joins_with_a_new_id_only_in_a_migrated_group() {
    for (config, group, leaves, member_id) in [
        (cooperative(), Group::Migrated, 1, ""),
        (static_member(cooperative()), Group::Migrated, 0, ""),
        (static_member(cooperative()), Group::Classic, 0, MEMBER),
    ] {
        let mut world = rejoining(config);
        wait_for_timeout(&mut world);
        assert!(!keeps(&mut world, group, 3));
        world.confirm();
        assert_eq!(&*world.join_request().member_id, MEMBER);
        respond_to_join(&mut world, group, 4);
        assert_eq!(world.count("LeaveGroup"), leaves);
        assert_eq!(&*world.join_request().member_id, member_id);
    }
}

fn lose_by_heartbeat(world: &mut World) {
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::ILLEGAL_GENERATION);
    world.confirm();
}

fn lose_by_late_poll(world: &mut World) {
    world.last_poll = LastPoll::At(world.now);
    for _ in 1..MAX_POLL.as_secs() / HEARTBEAT.as_secs() {
        world.pass(HEARTBEAT);
        world.respond_code("Heartbeat", ErrorCode::NONE);
    }
    world.pass(2 * HEARTBEAT);
    world.last_poll = in_a_poll(world.now);
    world.confirm();
}

#[test]
fn after_any_loss_a_static_member_restarts_once_it_finds_the_group_migrated() {
    for lose in [lose_by_heartbeat, lose_by_late_poll] {
        let mut world = World::member(static_member(cooperative()), &["t-0"]);
        let descriptions = world.descriptions;
        lose(&mut world);
        // The coordinator rejects this id if a successor has the instance id by now.
        assert_eq!(&*world.join_request().member_id, MEMBER);
        respond_to_join(&mut world, Group::Migrated, 2);
        assert_eq!(world.descriptions, descriptions + 1);
        assert!(world.is_in_flight("JoinGroup"));
        assert_eq!(&*world.join_request().member_id, "");
    }
}

#[test]
fn after_illegal_generation_a_dynamic_member_leaves_only_a_migrated_group() {
    for (group, leaves) in [(Group::Migrated, true), (Group::Classic, false)] {
        let mut world = World::member(cooperative(), &["t-0"]);
        lose_by_heartbeat(&mut world);
        respond_to_join(&mut world, group, 2);
        assert_eq!(world.is_in_flight("LeaveGroup"), leaves);
        assert_eq!(world.is_in_flight("SyncGroup"), !leaves);
    }
}
