//! Tests of custody, which allows one request per partition and epoch, and of stale responses (I1,
//! I3, I4, I6).

use super::*;

#[test]
fn partition_in_flight_gets_no_second_request_and_is_next_fetched_after_its_buffered_records() {
    let (mut world, first) = World::fetching(2);
    assert_eq!(offsets(&first), [(0, false), (0, false)]);
    assert_eq!(first.asks[0].leader_epoch, 5);
    // Both partitions are in flight, so neither lane gets a grant.
    assert_eq!(world.reserve(Lane::Session), None);
    assert_eq!(world.reserve(Lane::Quick), None);
    let replies = vec![data(&first.asks[0], 10, 100), data(&first.asks[1], 0, 0)];
    // The next Fetch request is granted before the application has taken any records of the
    // previous response.
    let second = grant(world.done(&first, replies)).unwrap();
    assert_eq!(offsets(&second), [(10, false), (0, false)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 10)]);
}

#[test]
fn unassigning_a_partition_discards_its_buffered_records_and_keeps_those_of_others() {
    let (mut world, first) = World::fetching(2);
    let replies = vec![data(&first.asks[0], 3, 30), data(&first.asks[1], 3, 30)];
    world.done(&first, replies);
    world.run(|machine, now, effects| {
        machine.assign(now, [(tp(1), Start::Offset(99))], effects);
    });
    let items = world.take();
    assert_eq!(spans(&world, &items), [(1, 0, 3)]);
}

#[test]
fn recreated_topic_discards_buffered_records_and_restarts_by_auto_offset_reset() {
    let (mut world, first) = World::fetching(2);
    let replies = vec![data(&first.asks[0], 10, 100), data(&first.asks[1], 10, 100)];
    world.done(&first, replies);
    // The first response is buffered and the second request is in flight.
    let second = world.reserve(Lane::Session).unwrap();
    let recreated = world.ids[0];
    world.run(|machine, now, effects| machine.topics_recreated(now, [recreated], effects));
    let replies = vec![data(&second.asks[0], 5, 50), data(&second.asks[1], 5, 50)];
    world.done(&second, replies);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(1, 0, 10)]);
    let lookup = world.lookups.pop().unwrap();
    assert_eq!(
        (lookup.partition, lookup.sought),
        (recreated, Sought::End(ResetTo::Earliest))
    );
    // The partition that was not recreated is still fetched while the other one's position is being
    // looked up.
    assert_eq!(
        offsets(&world.reserve(Lane::Session).unwrap()),
        [(15, false)]
    );
    assert_eq!(world.reserve(Lane::Quick), None);
    let found = [(lookup.partition, lookup.epoch, 3)];
    let effects = world.run(|machine, _, effects| machine.position_found(found, effects));
    assert_eq!(offsets(&grant(effects).unwrap()), [(3, false)]);
}

#[test]
fn records_that_arrive_after_their_partition_was_unassigned_are_not_delivered() {
    let (mut world, first) = World::fetching(1);
    world.assign(0);
    assert_eq!(world.done(&first, vec![data(&first.asks[0], 3, 30)]), []);
    assert_eq!(world.take(), []);
}

#[test]
fn records_of_a_fetch_in_flight_are_kept_in_a_cooperative_rebalance_and_discarded_in_an_eager_one()
{
    let mut eager = World::new(config(), 1);
    let first = eager.reserve(Lane::Session).unwrap();
    eager.assign(0);
    eager.assign(1);
    eager.done(&first, vec![data(&first.asks[0], 3, 30)]);
    assert_eq!(eager.take(), []);

    let mut cooperative = World::new(config(), 1);
    let first = cooperative.reserve(Lane::Session).unwrap();
    cooperative.assign(2);
    cooperative.done(&first, vec![data(&first.asks[0], 3, 30)]);
    let items = cooperative.take();
    assert_eq!(spans(&cooperative, &items), [(0, 0, 3)]);
}

#[test]
fn old_leader_is_not_fetched_from_after_a_leader_change() {
    let (mut world, first) = World::fetching(2);
    assert_eq!(world.reserve(Lane::Quick), None);
    // The leader changes while the old leader's lane 2 is idle and still offered with a list that
    // contains the partition.
    let moved = world.ids[0];
    let effects = world.run(|machine, _, effects| machine.leaders_changed([moved], effects));
    assert_eq!(
        grants(effects),
        [],
        "the old leader gets no further request"
    );
    let candidates = [Candidate {
        partition: moved,
        leader_epoch: 6,
    }];
    let effects = world.run(|machine, _, effects| {
        machine.reserve(
            NodeId(2),
            Lane::Session,
            2,
            candidates.into(),
            false,
            effects,
        );
    });
    assert_eq!(offsets(&grant(effects).unwrap()), [(0, false)]);
    // After the old node's request has ended, its next request omits the partition.
    world.done(&first, Vec::new());
    let next = world.reserve(Lane::Session).unwrap();
    assert_eq!(next.asks.len(), 1);
}

#[test]
fn i8_fetch_from_the_new_leader_starts_when_the_request_to_the_old_leader_ends() {
    // The planner offers a lane of the new leader while a request granted for the old leader still
    // has custody of the partition. That happens if the planner's partition lists change just after
    // a grant.
    let (mut world, first) = World::fetching(1);
    let candidates = world.candidates();
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NodeId(2), Lane::Session, 2, candidates, false, effects);
    });
    assert_eq!(grants(effects), [], "held by the first node's request");
    assert_eq!(grants(world.fail(&first)).len(), 1);
}

#[test]
fn seek_to_the_same_offset_invalidates_the_request_in_flight() {
    let mut world = World::new(config(), 1);
    world.reserve(Lane::Quick);
    let first = world.reserve(Lane::Session).unwrap();
    // Lane 1 is busy, so lane 2 immediately fetches from the seek's target offset.
    let effects = world.seek_to(0, 0);
    let second = grant(effects).unwrap();
    assert_eq!((second.lane, second.max_wait), (Lane::Quick, MaxWait::Zero));
    assert_ne!(second.asks[0].epoch, first.asks[0].epoch);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    assert_eq!(world.take(), []);
    assert_eq!(world.machine.counters().stale_replies, 1);
    world.done(&second, vec![data(&second.asks[0], 5, 50)]);
    let items = world.take();
    assert_eq!(spans(&world, &items), [(0, 0, 5)]);
}

#[test]
fn seeking_one_partition_keeps_the_buffered_records_of_the_others() {
    let (mut world, first) = World::fetching(2);
    let replies = vec![data(&first.asks[0], 10, 10), data(&first.asks[1], 10, 10)];
    world.done(&first, replies);
    for _ in 0..100 {
        world.seek_to(0, 3);
    }
    let items = world.take();
    assert_eq!(spans(&world, &items), [(1, 0, 10)]);
}

#[test]
fn leader_change_invalidates_the_fetch_in_flight_but_keeps_buffered_records() {
    let (mut world, first) = World::fetching(1);
    world.done(&first, vec![data(&first.asks[0], 10, 100)]);
    let second = world.reserve(Lane::Session).unwrap();
    let moved = world.ids.clone();
    world.run(|machine, _, effects| machine.leaders_changed(moved, effects));
    // The new leader is fetched from without waiting for the old leader's response.
    let candidates = world.candidates();
    let effects = world.run(|machine, _, effects| {
        machine.reserve(NodeId(2), Lane::Session, 1, candidates, false, effects);
    });
    let third = grant(effects).unwrap();
    assert_eq!(offsets(&third), [(10, false)]);
    world.done(&second, vec![data(&second.asks[0], 10, 100)]);
    world.done(&third, vec![data(&third.asks[0], 5, 50)]);
    let mut read = world.take();
    read.extend(world.take());
    assert_eq!(spans(&world, &read), [(0, 0, 10), (0, 10, 15)]);
}

#[test]
fn partition_is_requested_again_at_the_same_offset_after_its_request_fails() {
    let (mut world, first) = World::fetching(1);
    world.reserve(Lane::Session);
    let again = grant(world.fail(&first)).unwrap();
    assert_eq!(offsets(&again), [(0, false)]);
    assert_eq!(again.asks[0].epoch, first.asks[0].epoch);
    // A second `done` call for a request that has already ended has no effect.
    assert_eq!(world.done(&first, vec![data(&first.asks[0], 3, 30)]), []);
}

#[test]
fn empty_response_does_not_advance_the_fetch_position_even_below_the_high_watermark() {
    let (mut world, first) = World::fetching(1);
    let mut empty = data(&first.asks[0], 0, 0);
    empty.high_watermark = 1000;
    world.reserve(Lane::Session);
    let second = grant(world.done(&first, vec![empty])).unwrap();
    assert_eq!(offsets(&second), [(0, false)]);
}

#[test]
fn duplicate_and_unrequested_partitions_in_a_response_are_ignored() {
    let (mut world, first) = World::fetching(2);
    let mut unknown = data(&first.asks[0], 3, 30);
    unknown.partition = PartitionId::new(77, 1);
    let replies = vec![
        data(&first.asks[0], 3, 30),
        data(&first.asks[0], 3, 30),
        unknown,
    ];
    world.done(&first, replies);
    let mut items = world.take();
    items.extend(world.take());
    assert_eq!(spans(&world, &items), [(0, 0, 3)]);
}

#[test]
fn id_of_an_unassigned_partition_never_refers_to_a_partition_assigned_later() {
    let mut world = World::new(config(), 1);
    let old = world.ids[0];
    world.assign(0);
    world.run(|machine, now, effects| {
        machine.assign(now, [(tp(9), Start::Offset(4))], effects);
    });
    assert_eq!(world.ids[0].slot(), old.slot());
    assert_eq!(world.machine.name(old), None);
    assert_eq!(world.machine.name(world.ids[0]), Some(&tp(9)));
}
