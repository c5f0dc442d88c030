//! Tests of how the assignment and the leaders determine the offers to the buffer.

use super::*;

#[test]
fn idle_lanes_are_offered_with_their_nodes_partitions_without_being_opened() {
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
fn partitions_assigned_before_metadata_are_offered_when_it_arrives() {
    let mut world = World::new(&[ONE]);
    assert_eq!(all(&world.assign([0])), ["refresh"]);
    assert_eq!(
        all(&world.snapshot()),
        ["reserve 1/1 [0]", "reserve 1/2 [0]"]
    );
}

#[test]
fn single_lane_policy_offers_only_lane_1() {
    let mut world = World::new(&[ONE]);
    world.machine = PlannerMachine::new(false);
    world.snapshot();
    assert_eq!(all(&world.assign([0])), ["reserve 1/1 [0]"]);
    world.busy(ONE, Lane::Session);
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [0]"]);
}

#[test]
fn change_of_a_nodes_partitions_renews_the_offers_of_its_idle_lanes() {
    let mut world = World::assigned(&[ONE, ONE]);
    world.busy(ONE, Lane::Session);
    let effects = world.unassign(0);
    assert_eq!(
        all(&effects),
        ["reserve 1/2 [1]"],
        "lane 1 is busy: it is offered again when it is idle"
    );
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [1]"]);
    // A partition that is assigned again has a new id.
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
fn i3_leader_change_is_reported_before_the_new_leader_is_offered() {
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
fn new_epoch_of_the_same_leader_is_offered_without_a_leader_change() {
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
    // A request cannot identify the topic, and a request without partitions returns at once, which would cause a tight loop.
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
fn a_leader_without_an_address_is_offered_once_it_has_one() {
    let mut world = World::new(&[ONE]);
    world.cluster.brokers.remove(&ONE);
    world.snapshot();
    assert_eq!(all(&world.assign([0])), ["refresh"]);
    world.cluster.brokers.insert(ONE, address(9001));
    assert_eq!(
        all(&world.snapshot()),
        ["reserve 1/1 [0]", "reserve 1/2 [0]"]
    );
    // A snapshot that lacks the broker does not withdraw the offers.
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
fn offers_report_whether_the_node_has_refused_a_session() {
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
    // A lost lane reports nothing about a session, and its offer remains.
    world.busy(ONE, Lane::Session);
    world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    let effects = world.idle_in(ONE, Lane::Session, SessionState::None);
    assert!(effects.is_empty(), "its offer stands");
}
