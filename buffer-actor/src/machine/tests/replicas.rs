//! Tests of fetching from followers (KIP-392).

use std::sync::Arc;

use super::*;

const FOLLOWER: NodeId = NodeId(7);
const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The replica changes that were sent to the planner. `None` stands for the leader.
fn replica_changes(effects: &[Effect<u32>]) -> Vec<Option<NodeId>> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::ReadFrom(_, replica) => Some(*replica),
            _ => None,
        })
        .collect()
}

fn redirect(ask: &Ask, to: NodeId) -> PartitionReply<u32> {
    PartitionReply {
        preferred_replica: Some(to),
        ..data(ask, 0, 0)
    }
}

/// Makes the leader redirect the partition to a follower, offers that follower's lane 1, and
/// returns the request granted for it.
fn following() -> (World, Grant) {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    world.take();
    let second = world.reserve(Lane::Session).unwrap();
    let effects = world.done(&second, vec![redirect(&second.asks[0], FOLLOWER)]);
    assert_eq!(replica_changes(&effects), [Some(FOLLOWER)]);
    let grant = grant(world.reserve_at(FOLLOWER, 5)).unwrap();
    (world, grant)
}

#[test]
fn redirect_to_a_preferred_replica_fetches_the_same_offset_from_that_replica() {
    let (_, grant) = following();
    assert_eq!((grant.node, offsets(&grant)), (FOLLOWER, vec![(10, false)]));
}

/// After the leader has named a preferred read replica, the partition is not requested from the
/// leader again, although the planner's partition list for the leader still contains it.
#[test]
fn partition_redirected_to_a_follower_is_not_fetched_from_the_leader_again() {
    let (mut world, first) = World::fetching(1);
    // Both lanes are offered with the same partition list, as they would be before the planner has
    // learned of the redirect.
    let candidates = world.candidates();
    world.run(|machine, _, effects| {
        machine.reserve(
            NODE,
            Lane::Quick,
            1,
            Arc::clone(&candidates),
            false,
            effects,
        );
    });
    world.done(&first, vec![redirect(&first.asks[0], FOLLOWER)]);
    let effects = world.run(|machine, _, effects| {
        machine.reserve(
            NODE,
            Lane::Session,
            1,
            Arc::clone(&candidates),
            false,
            effects,
        );
    });
    assert_eq!(grant(effects), None);
    assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::NoNode));
}

#[test]
fn preferred_replica_expires_after_metadata_max_age_even_if_a_later_response_names_it_again() {
    let max_age = Duration::from_millis(10);
    let mut config = config();
    config.metadata_max_age = max_age;
    let mut world = World::new(config, 1);
    let first = world.reserve(Lane::Session).unwrap();
    world.done(&first, vec![redirect(&first.asks[0], FOLLOWER)]);
    let mut granted = grant(world.reserve_at(FOLLOWER, 5)).unwrap();
    let begun = world.now;
    for _ in 0..2 {
        world.now += max_age / 2;
        world.run(|machine, now, effects| machine.timeout(now, effects));
        world.done(&granted, vec![redirect(&granted.asks[0], FOLLOWER)]);
        granted = grant(world.reserve_at(FOLLOWER, 5)).expect("still read from the follower");
    }
    assert_eq!(world.now, begun + max_age);
    let effects = world.wait_for_deadline(Duration::from_millis(1));
    assert_eq!(world.now, begun + max_age + Duration::from_millis(1));
    assert_eq!(replica_changes(&effects), [None]);
    // The follower's response to the request in flight is still accepted.
    world.done(&granted, vec![data(&granted.asks[0], 3, 30)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
    assert_eq!(
        offsets(&grant(world.reserve_at(NODE, 5)).unwrap()),
        [(3, false)]
    );
}

/// Only the leader decides whether an offset is out of range, so a follower's OFFSET_OUT_OF_RANGE
/// does not reset the position.
#[test]
fn out_of_range_at_a_follower_retries_the_offset_at_the_leader() {
    let (mut world, granted) = following();
    let out_of_range = vec![error(&granted.asks[0], OFFSET_OUT_OF_RANGE)];
    let effects = world.done(&granted, out_of_range);
    assert_eq!(replica_changes(&effects), [None]);
    assert_eq!(world.lookups, []);
    assert!(errors(&world.take()).is_empty());
    let again = grant(world.reserve_at(NODE, 5)).unwrap();
    assert_eq!(offsets(&again), [(10, false)]);
    // The same error from the leader does reset the position.
    world.done(&again, vec![error(&again.asks[0], OFFSET_OUT_OF_RANGE)]);
    assert_eq!(world.lookups.len(), 1);
}

/// The preferred replica expires while its request is in flight. The response still counts as a
/// follower's.
#[test]
fn out_of_range_from_a_replica_that_is_no_longer_preferred_does_not_reset_the_position() {
    let (mut world, granted) = following();
    world.now += config().metadata_max_age + Duration::from_millis(1);
    let effects = world.run(|machine, now, effects| machine.timeout(now, effects));
    assert_eq!(replica_changes(&effects), [None]);
    world.done(&granted, vec![error(&granted.asks[0], OFFSET_OUT_OF_RANGE)]);
    assert_eq!(world.lookups, []);
    let again = grant(world.reserve_at(NODE, 5)).or_else(|| world.reserve(Lane::Quick));
    assert_eq!(
        offsets(&again.expect("a request to the leader")),
        [(10, false)]
    );
}

/// The leader repeatedly names a follower that lacks the offset. Each time, the next request must
/// go to the leader.
#[test]
fn repeated_out_of_range_at_a_follower_always_returns_to_the_leader() {
    let (mut world, mut granted) = following();
    for round in 0..3 {
        let out_of_range = vec![error(&granted.asks[0], OFFSET_OUT_OF_RANGE)];
        let effects = world.done(&granted, out_of_range);
        assert_eq!(replica_changes(&effects), [None]);
        let again = grant(world.reserve_at(NODE, 5)).or_else(|| world.reserve(Lane::Quick));
        let again = again.unwrap_or_else(|| panic!("no request in round {round}"));
        assert_eq!((again.node, offsets(&again)), (NODE, vec![(10, false)]));
        world.done(&again, vec![redirect(&again.asks[0], FOLLOWER)]);
        world.wait_for_deadline(Duration::from_millis(1200));
        world.reserve_at(FOLLOWER, 5);
        let candidates = world.candidates();
        let effects = world.run(|machine, _, effects| {
            machine.reserve(FOLLOWER, Lane::Quick, 2, candidates, false, effects);
        });
        granted = grant(effects).unwrap();
    }
}

#[test]
fn partition_returns_to_its_leader_after_an_error_or_a_failed_request_at_the_follower() {
    const OFFSET_NOT_AVAILABLE: i16 = 78;
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    const UNKNOWN_TOPIC_ID: i16 = 100;
    for code in [
        OFFSET_NOT_AVAILABLE,
        NOT_LEADER_OR_FOLLOWER,
        UNKNOWN_TOPIC_ID,
    ] {
        let (mut world, granted) = following();
        let effects = world.done(&granted, vec![error(&granted.asks[0], code)]);
        assert_eq!(replica_changes(&effects), [None], "{code}");
    }
    let (mut world, granted) = following();
    assert_eq!(replica_changes(&world.fail(&granted)), [None]);
    // A request that was never sent is no evidence that the follower has failed.
    let (mut world, granted) = following();
    let ticket = granted.ticket;
    let effects = world.run(|machine, now, effects| {
        machine.done(now, ticket, Outcome::Abandoned, 0, effects);
    });
    assert_eq!(replica_changes(&effects), []);
}

#[test]
fn leader_change_or_new_leader_epoch_clears_the_preferred_replica() {
    let (mut world, _) = following();
    assert_eq!(replica_changes(&world.move_leaders()), [None]);
    let (mut world, _) = following();
    assert_eq!(replica_changes(&world.reserve_at(FOLLOWER, 6)), [None]);
    assert_eq!(
        world.machine.poll_timeout(),
        None,
        "no preferred replica is left"
    );
    let (mut world, _) = following();
    world.assign(0);
    assert_eq!(
        world.machine.poll_timeout(),
        None,
        "no preferred replica is left"
    );
}

/// A leader keeps naming a preferred read replica whose address is unknown or whose requests fail.
/// The partition must back off between attempts, instead of looping between the two brokers.
#[test]
fn fetching_backs_off_if_the_leader_redirects_to_an_unknown_or_failing_replica() {
    // The planner does not know the follower, and offers the leader again.
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![redirect(&first.asks[0], FOLLOWER)]);
    for _ in 0..3 {
        let again = grant(world.reserve_at(NODE, 5)).or_else(|| {
            world.wait_for_deadline(Duration::from_millis(1200));
            world.reserve(Lane::Quick)
        });
        let again = again.unwrap();
        let effects = world.done(&again, vec![redirect(&again.asks[0], FOLLOWER)]);
        assert_eq!(replica_changes(&effects), []);
        assert!(effects.contains(&Effect::RefreshMetadata(tp(0), None)));
        assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Backoff));
    }

    // The follower does not respond, but the leader keeps naming it.
    let (mut world, mut granted) = following();
    for _ in 0..3 {
        world.fail(&granted);
        let again = grant(world.reserve_at(NODE, 5)).or_else(|| world.reserve(Lane::Quick));
        let again = again.unwrap();
        world.done(&again, vec![redirect(&again.asks[0], FOLLOWER)]);
        assert_eq!(world.machine.reason(world.ids[0]), Some(Reason::Backoff));
        world.wait_for_deadline(Duration::from_millis(1200));
        world.reserve_at(FOLLOWER, 5);
        let candidates = world.candidates();
        let effects = world.run(|machine, _, effects| {
            machine.reserve(FOLLOWER, Lane::Quick, 2, candidates, false, effects);
        });
        granted = grant(effects).unwrap();
    }
}

/// A leader that redirects to a follower returns no records. Its watermarks are not published,
/// because they could trigger an end-of-partition signal before the follower has been read.
#[test]
fn watermarks_are_not_published_after_a_redirect_to_a_follower_until_the_follower_responds() {
    let has_watermarks = |effects: &[Effect<u32>]| {
        let mut effects = effects.iter();
        effects.any(|effect| matches!(effect, Effect::Watermarks { .. }))
    };
    let (mut world, first) = World::fetching(1);
    let effects = world.done(&first, vec![redirect(&first.asks[0], FOLLOWER)]);
    assert!(!has_watermarks(&effects));
    let second = grant(world.reserve_at(FOLLOWER, 5)).unwrap();
    assert!(has_watermarks(
        &world.done(&second, vec![data(&second.asks[0], 0, 0)])
    ));
}
