//! Tests of OffsetForLeaderEpoch lookups (KIP-320) and of new leaders from Fetch responses (KIP-951).

use buffer_actor::{EpochAnswer, EpochEnd};

use super::super::lookups::PartitionLookup;
use super::super::machine::End;
use super::*;
use crate::messages::NewLeader;

fn validate(world: &mut World, partition: i32, epoch: u64, leader_epoch: i32) -> Vec<Effect> {
    let lookup = Lookup {
        partition: id(partition),
        name: tp(partition),
        epoch: FetchEpoch(epoch),
        sought: Sought::EpochEnd(leader_epoch),
    };
    world.run(|machine, now, effects| machine.look_up(now, vec![lookup], effects))
}

/// Returns the node, the partitions and the current leader epochs of each OffsetForLeaderEpoch request.
fn epoch_requests(effects: &[Effect]) -> Vec<(i32, Vec<i32>, Vec<i32>)> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::RequestEpochs { peer, requested } => {
                let slots = requested.iter().map(|one| one.name.partition());
                let epochs = requested.iter().map(|one| one.leader_epoch);
                Some((peer.node?, slots.collect(), epochs.collect()))
            }
            _ => None,
        })
        .collect()
}

fn first_request(effects: Vec<Effect>) -> Vec<PartitionLookup> {
    let mut all = effects.into_iter();
    let requested = all.find_map(|effect| match effect {
        Effect::RequestEpochs { requested, .. } => Some(requested),
        _ => None,
    });
    requested.expect("a request")
}

fn respond_with(
    world: &mut World,
    requested: &[PartitionLookup],
    results: Vec<End>,
) -> Vec<Effect> {
    world.run(|machine, now, effects| machine.epochs(now, requested, Ok(results), effects))
}

const fn ends(leader_epoch: i32, offset: i64) -> EpochAnswer {
    EpochAnswer::Ends(EpochEnd {
        leader_epoch,
        offset,
    })
}

#[test]
fn b118_epoch_lookups_are_batched_per_leader_and_separate_from_list_offsets() {
    let mut world = World::assigned(4);
    for partition in [0, 1, 2] {
        validate(&mut world, partition, 1, 3);
    }
    world.look_up(3, 1);
    let effects = world.respond(view(&[(1, 4), (2, 5), (1, 6), (1, 7)]));
    assert_eq!(
        epoch_requests(&effects),
        [(1, vec![0, 2], vec![4, 6]), (2, vec![1], vec![5])]
    );
    assert_eq!(offset_requests(&effects), [(1, vec![3])]);
    let effects = respond_with(
        &mut world,
        &first_request(effects),
        vec![Ok(ends(3, 9)), Ok(EpochAnswer::Undefined)],
    );
    let expected = vec![
        (id(0), FetchEpoch(1), ends(3, 9)),
        (id(2), FetchEpoch(1), EpochAnswer::Undefined),
    ];
    assert!(matches!(&effects[..], [Effect::EpochsEnd(found)] if *found == expected));
}

/// No error completes the validation, not even a permanent one: the position is neither confirmed nor reset.
#[test]
fn b117_epoch_lookup_errors_are_retried_and_authorization_errors_are_reported() {
    for (code, is_reported) in [
        (ErrorCode::FENCED_LEADER_EPOCH, false),
        (ErrorCode::UNKNOWN_LEADER_EPOCH, false),
        (ErrorCode::NOT_LEADER_OR_FOLLOWER, false),
        (ErrorCode::UNKNOWN_SERVER_ERROR, false),
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, true),
    ] {
        let mut world = World::assigned(1);
        world.respond(view(&[(1, 4)]));
        let requested = first_request(validate(&mut world, 0, 1, 3));
        let effects = respond_with(&mut world, &requested, vec![Err(code)]);
        assert!(
            !effects
                .iter()
                .any(|effect| matches!(effect, Effect::EpochsEnd(_)))
        );
        let reported = effects
            .iter()
            .any(|effect| matches!(effect, Effect::Report(..)));
        assert_eq!(reported, is_reported, "{code}");
        // The Metadata request precedes the request to the partition's new leader.
        let mut effects = Vec::new();
        for _ in 0..3 {
            effects.extend(world.wait(Duration::from_millis(300)));
            if effects
                .iter()
                .any(|effect| matches!(effect, Effect::RequestMetadata { .. }))
            {
                break;
            }
        }
        effects.extend(world.respond(view(&[(2, 5)])));
        for _ in 0..3 {
            if epoch_requests(&effects).is_empty() {
                effects.extend(world.wait(Duration::from_millis(300)));
            }
        }
        let requested = epoch_requests(&effects);
        assert!(!requested.is_empty(), "{code}: asked again");
    }
}

/// A deposed leader with stale metadata does not know the epoch of the records that were read from its successor.
#[test]
fn leader_older_than_the_position_is_retried_five_times_before_a_reset() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 5)]));
    let mut effects = validate(&mut world, 0, 1, 6);
    let mut retries = 0;
    loop {
        let requested = first_request(effects);
        effects = respond_with(&mut world, &requested, vec![Ok(EpochAnswer::Undefined)]);
        let ended = |effect: &Effect| matches!(effect, Effect::EpochsEnd(_));
        if effects.iter().any(ended) {
            break;
        }
        retries += 1;
        for _ in 0..20 {
            if epoch_requests(&effects).is_empty() {
                effects.extend(world.wait(Duration::from_millis(1200)));
                effects.extend(world.respond(view(&[(1, 5)])));
            }
        }
    }
    assert_eq!(retries, 5);
}

fn new_leader(partition: i32, node: i32, epoch: i32, port: Option<u16>) -> NewLeader {
    NewLeader {
        partition: id(partition),
        node: NodeId(node),
        epoch,
        address: port.map(address),
    }
}

#[test]
fn b029_reported_leader_is_used_at_once_if_it_is_newer_and_has_an_address() {
    // Each row has the reported node, epoch and port, and whether that leader is used.
    let table = [
        (999, 104, Some(999), true),
        // The address of node 2 is already known.
        (2, 104, None, true),
        (2, 104, Some(77), true),
        (999, 104, None, false),
        (2, 4, None, false),
        (2, 3, Some(77), false),
    ];
    for (node, epoch, port, used) in table {
        let mut world = World::assigned(2);
        world.respond(view(&[(1, 4), (1, 4)]));
        let leaders = vec![new_leader(0, node, epoch, port)];
        let effects = world.run(|machine, now, effects| {
            machine.apply_new_leaders(now, leaders, effects);
        });
        let case = format!("{node} {epoch} {port:?}");
        // The update needs no Metadata request.
        assert!(
            !effects
                .iter()
                .any(|e| matches!(e, Effect::RequestMetadata { .. })),
            "{case}"
        );
        let snapshot = published(&effects);
        assert_eq!(snapshot.is_some(), used, "{case}");
        let Some(snapshot) = snapshot else {
            continue;
        };
        assert_eq!(
            snapshot.leader("t", 0),
            Some((NodeId(node), epoch)),
            "{case}"
        );
        assert_eq!(snapshot.leader("t", 1), Some((NodeId(1), 4)), "{case}");
        let known_address = snapshot.brokers.get(&NodeId(node)).cloned();
        assert_eq!(known_address, Some(address(port.unwrap_or(2))), "{case}");
        // Stale metadata from a lagging broker does not undo the update.
        world.stale();
        world.respond(view(&[(1, 4), (1, 4)]));
        assert_eq!(
            world.machine.snapshot().leader("t", 0),
            Some((NodeId(node), epoch))
        );
    }
}

#[test]
fn reported_leaders_of_unassigned_or_unknown_partitions_are_ignored() {
    let mut world = World::assigned(2);
    world.respond(view(&[(1, 4)]));
    let leaders = vec![new_leader(1, 2, 9, None), new_leader(7, 2, 9, None)];
    let effects =
        world.run(|machine, now, effects| machine.apply_new_leaders(now, leaders, effects));
    assert!(published(&effects).is_none(), "{effects:?}");
}
