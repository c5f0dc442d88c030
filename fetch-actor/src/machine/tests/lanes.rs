//! Tests of how grants are handled, and how lanes open, fail and close.

use super::*;

#[test]
fn a_lane_is_opened_by_its_first_grant_and_not_before() {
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
fn job_includes_the_topic_and_index_of_its_partitions() {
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
fn grant_for_an_outdated_plan_is_abandoned_and_the_new_offer_remains() {
    let mut world = World::assigned(&[ONE, ONE]);
    let old = world.grant(ONE, Lane::Session);
    world.unassign(1);
    assert_eq!(all(&world.granted(old)), ["abandon 1"]);
    let new = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(new)), ["open 1/1 9001", "fetch 1/1 2"]);
}

#[test]
fn i4_unusable_grant_is_abandoned() {
    // The grant's node has lost its last partition.
    let mut world = World::assigned(&[ONE]);
    let grant = world.grant(ONE, Lane::Session);
    world.lead(&[TWO]);
    world.snapshot();
    assert_eq!(all(&world.granted(grant)), ["abandon 1"]);
    // The lane's offer was withdrawn.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let crossed = world.grant(ONE, Lane::Quick);
    world.unavailable(ONE, Lane::Session);
    assert_eq!(all(&world.granted(crossed)), ["abandon 2"]);
    // The lane is already busy with another grant.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let second = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(second)), ["abandon 2"]);
}

#[test]
fn failure_of_lane_1_suspends_both_lanes_of_the_node() {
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
    // A failure of lane 2 does not affect lane 1.
    world.busy(ONE, Lane::Quick);
    assert!(world.unavailable(ONE, Lane::Quick).is_empty());
    assert_eq!(all(&world.idle(ONE, Lane::Quick)), ["reserve 1/2 [0]"]);
}

#[test]
fn i8_failure_of_a_closed_lane_does_not_affect_its_replacement() {
    // The old lane's failure arrives after the partition has moved away and back. The new, idle lane has not failed.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.lead(&[TWO]);
    world.snapshot();
    world.lead(&[ONE]);
    world.snapshot();
    assert!(world.unavailable(ONE, Lane::Session).is_empty());
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
    // Reports about a removed node are ignored.
    world.lead(&[TWO]);
    world.snapshot();
    assert!(world.idle(ONE, Lane::Session).is_empty());
    assert!(world.unavailable(ONE, Lane::Session).is_empty());
}

#[test]
fn i4_lost_lane_is_reopened_by_the_next_grant() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    let effects = world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    assert_eq!(all(&effects), ["reserve 1/1 [0]"]);
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
    // The same holds for a lane that was idle when it stopped.
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.idle(ONE, Lane::Session);
    let effects = world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    assert!(effects.is_empty(), "its offer stands: {effects:?}");
    assert_eq!(world.machine.poll_timeout(), None, "nothing to touch");
    let grant = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(grant)), ["open 1/1 9001", "fetch 1/1 2"]);
}
