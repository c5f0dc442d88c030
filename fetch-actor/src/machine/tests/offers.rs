//! Tests of how the assignment and the partition leaders determine which lanes the planner offers to the buffer, and
//! for which partitions.

use super::*;

#[test]
fn lanes_are_offered_to_the_buffer_with_their_brokers_partitions_before_they_connect() {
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
    // An unchanged snapshot has no effects.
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
    // A partition that is unassigned and assigned again has a new `PartitionId`, which the new offer must contain.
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
fn new_leader_epoch_on_the_same_broker_reaches_the_buffer_without_a_leader_change_report() {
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
fn lanes_of_a_node_without_partitions_are_closed() {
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
fn last_leader_is_used_during_an_election() {
    let mut world = World::assigned(&[ONE]);
    world.lead_since(&[(None, -1)]);
    assert_eq!(all(&world.snapshot()), ["refresh"]);
    // The same leader is elected again, which changes nothing.
    world.lead(&[ONE]);
    assert!(world.snapshot().is_empty());
    // Another broker is elected, which is a leader change.
    world.lead_since(&[(None, -1)]);
    world.snapshot();
    world.lead(&[TWO]);
    assert_eq!(all(&world.snapshot())[0], "moved [0]");
}

#[test]
fn topic_missing_from_metadata_is_not_fetched() {
    // Without the topic's metadata, a Fetch request cannot name its partitions. A request without partitions would
    // return at once and cause a tight loop, so the lanes must not be offered.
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
    // Once a broker's address is known, a later snapshot that lacks the broker does not make the planner withdraw the
    // offers of its lanes.
    world.cluster.brokers.remove(&ONE);
    assert!(world.snapshot().is_empty());
}

#[test]
fn lanes_are_reopened_when_a_node_changes_its_address() {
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
fn lane_offers_report_to_the_buffer_whether_the_broker_refused_a_fetch_session() {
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
    // After a lane's actor has stopped, a late idle report from that actor is ignored and causes no new offer.
    world.busy(ONE, Lane::Session);
    world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    let effects = world.idle_in(ONE, Lane::Session, SessionState::None);
    assert!(effects.is_empty(), "its offer stands");
}
