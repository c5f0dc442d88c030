//! Tests of fetching from followers (KIP-392).

use super::*;

const THREE: NodeId = NodeId(3);

impl World {
    fn read_from(&mut self, partition: i32, replica: Option<NodeId>) -> Vec<Effect> {
        self.run(|machine, now, effects| {
            machine.read_from(now, &[(id(partition), replica)], effects)
        })
    }
}

#[test]
fn partition_is_fetched_from_its_preferred_replica_instead_of_the_leader() {
    let mut world = World::assigned(&[ONE, ONE]);
    let effects = world.read_from(0, Some(TWO));
    assert_eq!(
        all(&effects),
        [
            "reserve 1/1 [1]",
            "reserve 1/2 [1]",
            "reserve 2/1 [0]",
            "reserve 2/2 [0]"
        ]
    );
    let effects = world.read_from(0, None);
    assert_eq!(
        all(&effects),
        [
            "withdraw 2/1",
            "withdraw 2/2",
            "reserve 1/1 [0, 1]",
            "reserve 1/2 [0, 1]"
        ]
    );
}

/// After a partition is redirected to a read replica, the buffer does not fetch it until the
/// planner offers a lane that lists it. The planner must send that offer even if it does not know
/// the replica's address and keeps the partition on its leader.
#[test]
fn preferred_replica_with_unknown_address_causes_a_metadata_refresh_and_fetching_from_the_leader() {
    let mut world = World::assigned(&[ONE, ONE]);
    let effects = world.read_from(0, Some(THREE));
    let offered = ["reserve 1/1 [0, 1]", "reserve 1/2 [0, 1]"];
    assert_eq!(all(&effects)[..2], offered);
    assert_eq!(all(&effects)[2], "refresh");
    // The preferred replica's address appears in the next snapshot, so the partition moves to that
    // replica.
    world.cluster.brokers.insert(THREE, address(9003));
    let effects = world.snapshot();
    assert!(
        all(&effects).contains(&"reserve 3/1 [0]".to_owned()),
        "{effects:?}"
    );
    // The partition is redirected to the replica that it already uses. The planner must still offer
    // that broker's lanes again, because after any redirect the buffer does not fetch the partition
    // until it receives a new offer.
    let effects = world.read_from(0, Some(THREE));
    assert_eq!(all(&effects), ["reserve 3/1 [0]", "reserve 3/2 [0]"]);
}

/// One Fetch response may name a preferred read replica for each of its partitions. The planner
/// must then offer each of the replica's lanes to the buffer once, not once per partition.
#[test]
fn redirecting_many_partitions_to_one_replica_offers_each_lane_to_the_buffer_only_once() {
    let mut world = World::assigned(&[ONE; 100]);
    let redirected: Vec<_> = (0..100)
        .map(|partition| (id(partition), Some(TWO)))
        .collect();
    let effects = world.run(|machine, now, effects| machine.read_from(now, &redirected, effects));
    let everything = format!("{:?}", (0..100).collect::<Vec<_>>());
    assert_eq!(
        all(&effects),
        [
            "withdraw 1/1".to_owned(),
            "withdraw 1/2".to_owned(),
            format!("reserve 2/1 {everything}"),
            format!("reserve 2/2 {everything}"),
        ]
    );
}

#[test]
fn fetching_returns_to_the_leader_if_the_preferred_replica_leaves_metadata_or_the_leader_changes() {
    let mut world = World::assigned(&[ONE]);
    world.read_from(0, Some(TWO));
    world.cluster.brokers.remove(&TWO);
    let effects = all(&world.snapshot());
    assert_eq!(effects[..2], ["withdraw 2/1", "withdraw 2/2"]);
    assert!(
        effects.contains(&"reserve 1/1 [0]".to_owned()),
        "{effects:?}"
    );

    let mut world = World::assigned(&[ONE]);
    world.cluster.brokers.insert(THREE, address(9003));
    world.read_from(0, Some(TWO));
    world.lead_since(&[(Some(THREE), 6)]);
    let effects = all(&world.snapshot());
    assert_eq!(effects[0], "moved [0]");
    assert!(
        effects.contains(&"reserve 3/1 [0]".to_owned()),
        "{effects:?}"
    );
}

#[test]
fn redirect_to_a_preferred_replica_is_ignored_if_the_partition_is_no_longer_assigned() {
    let mut world = World::assigned(&[ONE]);
    world.unassign(0);
    assert_eq!(world.read_from(0, Some(TWO)), []);
}
