//! Tests of how grants are handled, and how lanes open, fail and close.

use super::*;

#[test]
fn lane_is_opened_only_when_the_buffer_grants_its_first_fetch_request() {
    let mut world = World::assigned(&[ONE]);
    let first = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(first)), ["open 1/1 9001", "fetch 1/1 1"]);
    assert!(world.machine.is_busy(ONE, Lane::Session));
    assert!(!world.machine.is_busy(ONE, Lane::Quick));
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [0]"]);
    assert!(!world.machine.is_busy(ONE, Lane::Session));
    let second = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(second)), ["fetch 1/1 2"]);
    let quick = world.grant(ONE, Lane::Quick);
    assert_eq!(all(&world.granted(quick)), ["open 1/2 9001", "fetch 1/2 3"]);
}

#[test]
fn granted_fetch_is_passed_to_its_lane_with_the_topic_and_number_of_each_partition() {
    let mut world = World::assigned(&[ONE]);
    let grant = world.grant(ONE, Lane::Session);
    let effects = world.granted(grant);
    let [_, Effect::Start(_, _, _, table)] = &effects[..] else {
        panic!("{effects:?}");
    };
    let located = table.get(id(0)).expect("assigned");
    assert_eq!((&*located.topic.name, located.index), ("t", 0));
    assert_eq!(table.get(PartitionId::new(0, 2)), None);
}

#[test]
fn planner_sends_no_fetch_for_a_grant_that_predates_the_removal_of_a_partition() {
    let mut world = World::assigned(&[ONE, ONE]);
    let old = world.grant(ONE, Lane::Session);
    world.unassign(1);
    assert_eq!(all(&world.granted(old)), ["abandon 1"]);
    let new = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(new)), ["open 1/1 9001", "fetch 1/1 2"]);
}

#[test]
fn i4_planner_returns_a_grant_unused_if_its_lane_can_no_longer_send_the_fetch() {
    // Case 1: the grant arrives after the broker's only partition has moved to another leader, so
    // the planner no longer uses that broker. The grant must be returned unused.
    let mut world = World::assigned(&[ONE]);
    let grant = world.grant(ONE, Lane::Session);
    world.lead(&[TWO]);
    world.snapshot();
    assert_eq!(all(&world.granted(grant)), ["abandon 1"]);
    // Case 2: the grant for lane 2 arrives after the planner has withdrawn its offer of that lane,
    // because lane 1 failed. The grant must be returned unused.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let crossed = world.grant(ONE, Lane::Quick);
    world.unavailable(ONE, Lane::Session);
    assert_eq!(all(&world.granted(crossed)), ["abandon 2"]);
    // Case 3: the grant arrives while the lane has another Fetch request in flight. It must be
    // returned unused.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let second = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(second)), ["abandon 2"]);
}

#[test]
fn broker_is_not_fetched_from_after_its_session_lane_fails_until_that_lane_recovers() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    assert_eq!(
        all(&world.unavailable(ONE, Lane::Session)),
        ["withdraw 1/2"]
    );
    assert!(world.snapshot().is_empty(), "nor by a new snapshot");
    assert_eq!(
        all(&world.idle(ONE, Lane::Session)),
        ["reserve 1/1 [0]", "reserve 1/2 [0]"]
    );
    // When lane 2 fails, the planner does not withdraw its offer of lane 1 from the buffer.
    world.busy(ONE, Lane::Quick);
    assert!(world.unavailable(ONE, Lane::Quick).is_empty());
    assert_eq!(all(&world.idle(ONE, Lane::Quick)), ["reserve 1/2 [0]"]);
}

#[test]
fn i8_late_failure_report_from_a_closed_lane_does_not_block_a_new_lane_to_the_same_broker() {
    // The partition moves to another broker and back, which closes the lane and replaces it. A
    // failure report from the closed lane then arrives, and must not block the new lane.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.lead(&[TWO]);
    world.snapshot();
    world.lead(&[ONE]);
    world.snapshot();
    assert!(world.unavailable(ONE, Lane::Session).is_empty());
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
    // Late reports from the lanes of a broker that has no partitions left are ignored.
    world.lead(&[TWO]);
    world.snapshot();
    assert!(world.idle(ONE, Lane::Session).is_empty());
    assert!(world.unavailable(ONE, Lane::Session).is_empty());
}

#[test]
fn i4_lane_whose_actor_stopped_unexpectedly_is_reopened_for_the_next_granted_fetch() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let effects = world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    assert_eq!(all(&effects), ["reserve 1/1 [0]"]);
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
    // A lane whose actor stopped while it was idle is also reopened by the next grant.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.idle(ONE, Lane::Session);
    let effects = world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    assert!(effects.is_empty(), "its offer stands: {effects:?}");
    assert_eq!(world.machine.poll_timeout(), None, "nothing to touch");
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
}
