//! Tests of OffsetForLeaderEpoch lookups (KIP-320) and of new leaders from Fetch responses
//! (KIP-951).

use buffer_actor::{EpochAnswer, EpochEnd};

use super::super::lookups::PartitionLookup;
use super::super::machine::EpochEndResult;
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

/// Returns the node, the partitions and the current leader epochs of each OffsetForLeaderEpoch
/// request.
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
    results: Vec<EpochEndResult>,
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
fn truncation_checks_share_one_offset_for_leader_epoch_request_per_leader() {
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

/// After any OffsetForLeaderEpoch error, the fetch position is neither confirmed nor reset, and the
/// request is retried. An authorization error is also reported to `poll`.
#[test]
fn offset_for_leader_epoch_is_retried_after_retriable_and_non_retriable_errors() {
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
        // The error triggers a metadata refresh. The test responds with a new leader, and expects
        // the lookup to be sent again.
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

/// A former leader that does not know that it was replaced cannot find the epoch of the records
/// that the consumer read from the new leader. That must not reset the position at once.
#[test]
fn offset_for_leader_epoch_is_retried_five_times_if_the_broker_does_not_know_the_epoch() {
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
fn leader_from_a_fetch_response_is_used_if_its_epoch_is_newer_and_its_address_is_known() {
    // Each row has the broker id, leader epoch and port of a new leader from a Fetch response, and
    // whether the machine should adopt that leader.
    let table = [
        (999, 104, Some(999), true),
        // This new leader has no port, but is adopted because the snapshot already has the address
        // of broker 2.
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
        // Applying a leader from a Fetch response needs no Metadata request.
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
        // Stale metadata from a lagging broker does not replace the new leader that the Fetch
        // response reported.
        let mut lagging = view(&[(1, 4), (1, 4)]);
        lagging.brokers.push((NodeId(999), address(999)));
        world.run(|machine, now, effects| machine.rejected_by(now, NodeId(1), effects));
        world.respond(lagging);
        assert_eq!(
            world.machine.snapshot().leader("t", 0),
            Some((NodeId(node), epoch))
        );
    }
}

#[test]
fn leaders_from_a_fetch_response_are_ignored_for_unassigned_or_unknown_partitions() {
    let mut world = World::assigned(2);
    world.respond(view(&[(1, 4)]));
    let leaders = vec![new_leader(1, 2, 9, None), new_leader(7, 2, 9, None)];
    let effects =
        world.run(|machine, now, effects| machine.apply_new_leaders(now, leaders, effects));
    assert!(published(&effects).is_none(), "{effects:?}");
}
