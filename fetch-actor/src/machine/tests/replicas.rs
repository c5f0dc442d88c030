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
fn b025_partition_is_fetched_from_its_preferred_replica_instead_of_the_leader() {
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

/// The buffer does not fetch a redirected partition until the planner lists it in a new offer. The planner must
/// therefore send an offer even if the partition stays with its leader.
#[test]
fn b025_unknown_replica_falls_back_to_the_leader_and_refreshes_metadata() {
    let mut world = World::assigned(&[ONE, ONE]);
    let effects = world.read_from(0, Some(THREE));
    let offered = ["reserve 1/1 [0, 1]", "reserve 1/2 [0, 1]"];
    assert_eq!(all(&effects)[..2], offered);
    assert_eq!(all(&effects)[2], "refresh");
    // The preferred replica's address appears in the next snapshot, so the partition moves to that replica.
    world.cluster.brokers.insert(THREE, address(9003));
    let effects = world.snapshot();
    assert!(
        all(&effects).contains(&"reserve 3/1 [0]".to_owned()),
        "{effects:?}"
    );
    // A repeated redirect to the same replica causes another offer, because the buffer waits for one.
    let effects = world.read_from(0, Some(THREE));
    assert_eq!(all(&effects), ["reserve 3/1 [0]", "reserve 3/2 [0]"]);
}

/// One Fetch response may name a preferred read replica for each of its partitions. That must cause one offer per lane,
/// not one per partition.
#[test]
fn b025_redirecting_many_partitions_to_a_replica_causes_one_reservation_per_lane() {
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
fn preferred_replica_is_dropped_when_it_leaves_metadata_or_the_leader_changes() {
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
fn preferred_replica_of_an_unassigned_partition_is_ignored() {
    let mut world = World::assigned(&[ONE]);
    world.unassign(0);
    assert_eq!(world.read_from(0, Some(TWO)), []);
}
