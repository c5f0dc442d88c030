//! Tests of which partitions are reported to the watchdog as fetchable but not requested.

use super::*;

/// Runs two watchdog checks, and returns the partitions that the second one finds, each with its
/// reason.
fn second_check(world: &mut World) -> Vec<(i32, Reason)> {
    world.machine.look_for_unasked();
    let found = world.machine.look_for_unasked();
    let named = |unasked: Unasked| {
        assert_eq!(unasked.node, NODE);
        (unasked.name.partition(), unasked.reason)
    };
    found.into_iter().map(named).collect()
}

fn empty(grant: &Grant) -> Vec<PartitionReply<u32>> {
    grant.asks.iter().map(|ask| data(ask, 0, 0)).collect()
}

#[test]
fn watchdog_reports_partitions_as_not_fetched_if_the_planner_stops_offering_lanes() {
    let (mut world, first) = World::fetching(2);
    assert_eq!(second_check(&mut world), []);
    world.done(&first, empty(&first));
    let expected = [(0, Reason::NoNode), (1, Reason::NoNode)];
    assert_eq!(second_check(&mut world), expected);
    assert_eq!(second_check(&mut world), expected);
    world.reserve(Lane::Session).unwrap();
    assert_eq!(second_check(&mut world), []);
}

#[test]
fn watchdog_reports_a_resumed_partition_that_is_not_fetched_because_an_earlier_request_hangs() {
    let mut world = World::new(config(), 2);
    world.run(|machine, _, effects| machine.pause([&tp(1)], true, effects).unwrap());
    world.reserve(Lane::Session).unwrap();
    world.run(|machine, _, effects| machine.pause([&tp(1)], false, effects).unwrap());
    // Lane 2 is not offered, so the resumed partition waits for lane 1.
    assert_eq!(second_check(&mut world), [(1, Reason::NextRequest)]);
    world.machine.look_for_unasked();
    let found = world.machine.look_for_unasked();
    assert_eq!((found[0].offset, found[0].partition), (0, world.ids[1]));
}

#[test]
fn watchdog_ignores_a_partition_requested_since_the_last_check() {
    let mut world = World::new(config(), 1);
    for _ in 0..3 {
        let granted = world.reserve(Lane::Session).unwrap();
        world.done(&granted, empty(&granted));
        assert_eq!(world.machine.look_for_unasked(), []);
    }
    assert_eq!(world.machine.look_for_unasked().len(), 1);
}

/// An incremental Fetch request also fetches the unchanged session partitions that it does not
/// list, so the watchdog must count them as requested.
#[test]
fn watchdog_counts_a_session_partition_as_fetched_even_if_incremental_requests_do_not_list_it() {
    let mut world = World::new(config(), 1);
    let candidates = world.candidates();
    let request = |world: &mut World| {
        let candidates = std::sync::Arc::clone(&candidates);
        let granted = grant(world.run(|machine, _, effects| {
            machine.reserve(NODE, Lane::Session, 1, candidates, false, effects);
        }))
        .unwrap();
        world.done(&granted, Vec::new());
        granted
    };
    request(&mut world);
    for _ in 0..3 {
        assert_eq!(world.machine.look_for_unasked(), []);
        let granted = request(&mut world);
        assert_eq!(granted.changes.as_ref().unwrap().asks, []);
    }
    let seek = |machine: &mut BufferMachine<u32>, now, effects: &mut Effects<u32>| {
        machine.seek(now, &tp(0), 5, effects).unwrap();
    };
    world.run(seek);
    assert_eq!(world.machine.look_for_unasked(), []);
    assert_eq!(world.machine.look_for_unasked().len(), 1);
}

/// Valid reasons include a pause, a backoff, and the lack of a position, of memory or of a leader.
#[test]
fn watchdog_does_not_report_a_partition_that_has_a_valid_reason_not_to_be_fetched() {
    type Make = fn() -> World;
    let table: [(Reason, Make); 8] = [
        (Reason::InFlight, || {
            let mut world = World::new(config(), 1);
            world.reserve(Lane::Session).unwrap();
            world
        }),
        (Reason::Paused, || {
            let mut world = World::new(config(), 1);
            world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        (Reason::NoPosition, || {
            let mut world = World::empty(config());
            world
                .run(|machine, now, effects| machine.assign(now, [(tp(0), Start::Reset)], effects));
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        (Reason::Blocked, || {
            let (mut world, granted) = World::fetching(1);
            let mut reply = data(&granted.asks[0], 1, 10);
            if let Some(fetched) = &mut reply.fetched {
                fetched.flaw = Flaw::Corrupt;
            }
            world.done(&granted, vec![reply]);
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        // The partition backs off after error code 29, TOPIC_AUTHORIZATION_FAILED.
        (Reason::Backoff, || {
            let (mut world, granted) = World::fetching(1);
            world.done(&granted, vec![error(&granted.asks[0], 29)]);
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        (Reason::Credit, || {
            let mut world = World::new(config(), 1);
            for _ in 0..2 {
                let granted = world.reserve(Lane::Session).unwrap();
                world.done(&granted, vec![data(&granted.asks[0], 10, MIB)]);
            }
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        (Reason::Budget, || {
            let mut world = World::new(
                BufferConfig {
                    buffer_memory: 8 << 20,
                    ..config()
                },
                2,
            );
            world.machine.charge(6 << 20);
            let granted = world.reserve(Lane::Session).unwrap();
            let each = granted.max_bytes / 2;
            let replies = granted.asks.iter().map(|ask| data(ask, 10, each));
            world.done(&granted, replies.collect());
            assert_eq!(world.reserve(Lane::Session), None);
            world
        }),
        // The planner has never listed the partition for a node, as when its leader is unknown.
        (Reason::NoNode, || World::new(config(), 1)),
    ];
    for (reason, make) in table {
        let mut world = make();
        assert_eq!(world.machine.reason(world.ids[0]), Some(reason));
        assert_eq!(second_check(&mut world), [], "{reason:?}");
    }
}

#[test]
fn watchdog_does_not_report_a_partition_that_is_moving_to_a_new_leader() {
    let mut world = World::new(config(), 1);
    world.reserve(Lane::Session).unwrap();
    let moved = world.ids.clone();
    world.run(|machine, _, effects| machine.leaders_changed(moved, effects));
    assert_eq!(second_check(&mut world), []);
}

/// Partition 0 reaches its prefetch limit, which stops lane 1. Pausing it should let lane 1
/// continue, but an injected fault prevents that. The watchdog must report partition 1, which is no
/// longer fetched.
#[cfg(feature = "mutants")]
#[test]
fn i8_watchdog_reports_a_partition_that_an_injected_bug_keeps_from_being_fetched() {
    let mut world = World::new(config(), 2);
    world.machine.mutate(Mutant::PauseLooksNotAgain);
    super::lanes::hot_at_credit(&mut world);
    assert_eq!(second_check(&mut world), []);
    world.run(|machine, _, effects| machine.pause([&tp(0)], true, effects).unwrap());
    assert_eq!(second_check(&mut world), [(1, Reason::Credit)]);
}
