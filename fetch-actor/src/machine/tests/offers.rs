//! Tests of how the assignment and the partition leaders determine which lanes the planner offers
//! to the buffer, and for which partitions.

use super::*;

#[test]
fn assignment_offers_the_buffer_both_lanes_of_each_leader_without_opening_a_connection() {
    let mut world = World::new(&[ONE, TWO, ONE]);
    assert!(world.snapshot().is_empty(), "nothing is assigned");
    let effects = world.assign([0, 1, 2]);
    assert_eq!(
        all(&effects),
        [
            "reserve 1/1 [0, 2]",
            "reserve 1/2 [0, 2]",
            "reserve 2/1 [1]",
            "reserve 2/2 [1]"
        ]
    );
    let Effect::Reserve { candidates, .. } = &effects[0] else {
        panic!("{effects:?}");
    };
    assert_eq!(candidates[0].leader_epoch, 5);
    // Passing the planner the same cluster metadata again causes no new offers to the buffer and no
    // other effects.
    assert!(world.snapshot().is_empty());
}

#[test]
fn partitions_assigned_without_metadata_are_offered_to_the_buffer_once_metadata_arrives() {
    let mut world = World::new(&[ONE]);
    assert_eq!(all(&world.assign([0])), ["refresh"]);
    assert_eq!(
        all(&world.snapshot()),
        ["reserve 1/1 [0]", "reserve 1/2 [0]"]
    );
}

#[test]
fn only_the_session_lane_is_offered_to_the_buffer_if_the_quick_lane_is_disabled() {
    let mut world = World::new(&[ONE]);
    world.machine = PlannerMachine::new(false);
    world.snapshot();
    assert_eq!(all(&world.assign([0])), ["reserve 1/1 [0]"]);
    world.busy(ONE, Lane::Session);
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [0]"]);
}

#[test]
fn idle_lanes_are_offered_to_the_buffer_again_when_their_brokers_partitions_change() {
    let mut world = World::assigned(&[ONE, ONE]);
    world.busy(ONE, Lane::Session);
    let effects = world.unassign(0);
    assert_eq!(
        all(&effects),
        ["reserve 1/2 [1]"],
        "lane 1 is busy: it is offered again when it is idle"
    );
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [1]"]);
    // A partition that is unassigned and assigned again gets a new internal `PartitionId`. The
    // planner must offer the lanes to the buffer again, with the new id in their list of
    // partitions.
    let again = (PartitionId::new(0, 2), tp(0));
    let added = vec![again.clone()];
    let effects = world.run(|machine, now, effects| {
        machine.assignment(now, added, &[], effects);
    });
    let [Effect::Reserve { candidates, .. }, _] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert!(candidates.iter().any(|one| one.partition == again.0));
}

#[test]
fn i3_buffer_learns_of_a_leader_change_before_it_is_offered_the_lanes_of_the_new_leader() {
    let mut world = World::assigned(&[ONE, ONE]);
    world.lead(&[TWO, ONE]);
    assert_eq!(
        all(&world.snapshot()),
        [
            "moved [0]",
            "reserve 1/1 [1]",
            "reserve 1/2 [1]",
            "reserve 2/1 [0]",
            "reserve 2/2 [0]"
        ]
    );
}

#[test]
fn higher_leader_epoch_on_the_same_broker_is_passed_to_the_buffer_but_not_as_a_leader_change() {
    let mut world = World::assigned(&[ONE]);
    world.lead_since(&[(Some(ONE), 6)]);
    let effects = world.snapshot();
    assert_eq!(all(&effects), ["reserve 1/1 [0]", "reserve 1/2 [0]"]);
    let Effect::Reserve { candidates, .. } = &effects[0] else {
        panic!("{effects:?}");
    };
    assert_eq!(candidates[0].leader_epoch, 6);
}

#[test]
fn lanes_of_a_broker_are_closed_when_its_last_partition_moves_to_another_leader() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.busy(ONE, Lane::Quick);
    world.idle(ONE, Lane::Quick);
    world.lead(&[TWO]);
    assert_eq!(
        all(&world.snapshot()),
        [
            "moved [0]",
            "close 1/1",
            "withdraw 1/2",
            "close 1/2",
            "reserve 2/1 [0]",
            "reserve 2/2 [0]"
        ]
    );
    assert_eq!(all(&world.unassign(0)), ["withdraw 2/1", "withdraw 2/2"]);
    assert!(world.machine.nodes.is_empty());
}

#[test]
fn partition_without_a_leader_is_fetched_from_its_previous_leader_until_a_new_one_is_elected() {
    let mut world = World::assigned(&[ONE]);
    world.lead_since(&[(None, -1)]);
    assert_eq!(all(&world.snapshot()), ["refresh"]);
    // The election ends with the same broker as leader, so the planner reports no leader change and
    // has no other effects.
    world.lead(&[ONE]);
    assert!(world.snapshot().is_empty());
    // A second election makes another broker the leader, so the planner reports a leader change to
    // the buffer.
    world.lead_since(&[(None, -1)]);
    world.snapshot();
    world.lead(&[TWO]);
    assert_eq!(all(&world.snapshot())[0], "moved [0]");
}

#[test]
fn topic_that_disappears_from_metadata_is_not_fetched_until_it_reappears() {
    // Without the topic's metadata, a Fetch request cannot name its partitions. A request without
    // partitions would return at once and cause a tight loop, so the planner must not offer the
    // broker's lanes to the buffer.
    let mut world = World::assigned(&[ONE]);
    world.cluster.topics.clear();
    assert_eq!(
        all(&world.snapshot()),
        ["withdraw 1/1", "withdraw 1/2", "refresh"]
    );
    world.lead(&[TWO]);
    assert_eq!(
        all(&world.snapshot()),
        ["moved [0]", "reserve 2/1 [0]", "reserve 2/2 [0]"]
    );
}

#[test]
fn lanes_of_a_leader_are_offered_to_the_buffer_only_once_its_address_is_known() {
    let mut world = World::new(&[ONE]);
    world.cluster.brokers.remove(&ONE);
    world.snapshot();
    assert_eq!(all(&world.assign([0])), ["refresh"]);
    world.cluster.brokers.insert(ONE, address(9001));
    assert_eq!(
        all(&world.snapshot()),
        ["reserve 1/1 [0]", "reserve 1/2 [0]"]
    );
    // The broker disappears from the metadata but still leads the partition. The planner keeps
    // using its last known address, so its lanes stay available to the buffer.
    world.cluster.brokers.remove(&ONE);
    assert!(world.snapshot().is_empty());
}

#[test]
fn broker_address_change_closes_its_lanes_and_the_next_fetch_connects_to_the_new_address() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.cluster.brokers.insert(ONE, address(9101));
    assert_eq!(
        all(&world.snapshot()),
        [
            "close 1/1",
            "withdraw 1/2",
            "reserve 1/1 [0]",
            "reserve 1/2 [0]"
        ]
    );
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant))[0], "open 1/1 9101");
}

#[test]
fn planner_reports_to_the_buffer_whether_the_broker_declined_to_create_a_fetch_session() {
    let mut world = World::assigned(&[ONE]);
    for (session, expected) in [
        (SessionState::Refused, true),
        (SessionState::Refused, true),
        (SessionState::Live, false),
        (SessionState::None, false),
        (SessionState::Refused, true),
    ] {
        world.busy(ONE, Lane::Session);
        let effects = world.idle_in(ONE, Lane::Session, session);
        assert!(
            matches!(effects[..], [Effect::Reserve { refused, .. }] if refused == expected),
            "{effects:?}"
        );
    }
    // A lane's actor stops, and an idle report that it had sent arrives late. The planner ignores
    // the report: it already offered the lane to the buffer when the actor stopped.
    world.busy(ONE, Lane::Session);
    world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    let effects = world.idle_in(ONE, Lane::Session, SessionState::None);
    assert!(effects.is_empty(), "its offer stands");
}
