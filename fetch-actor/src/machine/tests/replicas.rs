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
fn b025_preferred_replica_replaces_the_leader_in_offers() {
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

/// The buffer does not fetch a redirected partition until it is offered again, so an offer must follow even if nothing changed.
#[test]
fn b025_unknown_replica_falls_back_to_the_leader_and_refreshes_metadata() {
    let mut world = World::assigned(&[ONE, ONE]);
    let effects = world.read_from(0, Some(THREE));
    let offered = ["reserve 1/1 [0, 1]", "reserve 1/2 [0, 1]"];
    assert_eq!(all(&effects)[..2], offered);
    assert_eq!(all(&effects)[2], "refresh");
    // The replica appears in the next snapshot.
    world.cluster.brokers.insert(THREE, address(9003));
    let effects = world.snapshot();
    assert!(
        all(&effects).contains(&"reserve 3/1 [0]".to_owned()),
        "{effects:?}"
    );
    // A repeated redirect causes another offer.
    let effects = world.read_from(0, Some(THREE));
    assert_eq!(all(&effects), ["reserve 3/1 [0]", "reserve 3/2 [0]"]);
}

/// One response may name a follower for each of its partitions.
#[test]
fn b025_partitions_that_are_redirected_together_are_offered_once() {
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
fn redirect_of_an_unassigned_partition_is_ignored() {
    let mut world = World::assigned(&[ONE]);
    world.unassign(0);
    assert_eq!(world.read_from(0, Some(TWO)), []);
}
