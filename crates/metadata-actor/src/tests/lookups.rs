//! Tests of the ListOffsets lookups that reset fetch positions.

use super::super::lookups::WantedOffset;
use super::*;
use crate::model::OffsetSpec;

#[test]
fn offset_resets_share_one_list_offsets_request_per_leader_and_retry_after_a_disconnect() {
    let mut world = World::assigned(3);
    world.look_up(0, 1);
    world.look_up(1, 2);
    world.look_up(2, 3);
    let effects = world.respond(view(&[(1, 0), (2, 0), (1, 0)]));
    assert_eq!(offset_requests(&effects), [(1, vec![0, 2]), (2, vec![1])]);
    let requested: Vec<_> = effects
        .into_iter()
        .filter_map(|effect| match effect {
            Effect::RequestOffsets { requested, .. } => Some(requested),
            _ => None,
        })
        .collect();
    let effects = world.run(|machine, now, effects| {
        machine.offsets(now, &requested[0], Ok(vec![at(5), at(6)]), effects);
    });
    let expected = vec![(id(0), FetchEpoch(1), 5), (id(2), FetchEpoch(3), 6)];
    assert!(matches!(&effects[..], [Effect::Found(found)] if *found == expected));

    // After a disconnect, the lookup is retried once the backoff has passed.
    let effects = world.run(|machine, now, effects| {
        machine.offsets(now, &requested[1], Err(lost(2)), effects);
    });
    assert!(offset_requests(&effects).is_empty());
    let mut again = Vec::new();
    for _ in 0..3 {
        again.extend(offset_requests(&world.wait(Duration::from_millis(300))));
        if !again.is_empty() {
            break;
        }
    }
    assert_eq!(again, [(2, vec![1])]);
}

#[test]
fn list_offsets_response_is_ignored_if_a_newer_reset_of_the_partition_has_started() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0)]));
    let effects = world.look_up(0, 1);
    let [Effect::RequestOffsets { requested: old, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(offset_requests(&world.look_up(0, 2)), [(1, vec![0])]);
    let effects = world.run(|machine, now, effects| {
        machine.offsets(now, old, Ok(vec![at(5)]), effects);
    });
    assert!(effects.is_empty(), "{effects:?}");
}

/// The failed ListOffsets request is not retried once the partition has been unassigned.
#[test]
fn offset_reset_on_an_unauthorized_topic_reports_topic_authorization_failed() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0)]));
    let effects = world.look_up(0, 1);
    let [Effect::RequestOffsets { requested, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    let rejected = Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let effects = world.run(|machine, now, effects| {
        machine.offsets(now, requested, Ok(vec![rejected]), effects);
    });
    assert!(matches!(
        &effects[..],
        [Effect::Report(
            _,
            PartitionError::TopicAuthorizationFailed { .. }
        )]
    ));
    world.run(|machine, now, effects| machine.assignment(now, Vec::new(), &[id(0)], effects));
    for _ in 0..3 {
        if world
            .machine
            .poll_timeout()
            .is_some_and(|at| at < world.now + Duration::from_secs(5))
        {
            assert!(offset_requests(&world.wait(Duration::from_secs(5))).is_empty());
        }
    }
}

/// This tests `auto.offset.reset=by_duration` (KIP-1106). If no record is recent enough, the Java
/// client stores no position and retries indefinitely.
#[test]
fn reset_by_duration_uses_the_end_offset_if_no_record_is_recent_enough() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0)]));
    let lookup = Lookup {
        sought: Sought::End(ResetTo::Since(Duration::from_secs(3_600))),
        ..lookup(0, 1)
    };
    let effects = world.run(|machine, now, effects| machine.look_up(now, vec![lookup], effects));
    let [Effect::RequestOffsets { requested, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(
        requested[0].wanted,
        WantedOffset::Since(Duration::from_secs(3_600))
    );
    let none = Ok(vec![Ok(None)]);
    let effects = world.run(|machine, now, effects| machine.offsets(now, requested, none, effects));
    let [Effect::RequestOffsets { requested, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(
        requested[0].wanted,
        WantedOffset::Offset(OffsetSpec::Latest)
    );
    let effects = world.run(|machine, now, effects| {
        machine.offsets(now, requested, Ok(vec![at(7)]), effects);
    });
    let expected = vec![(id(0), FetchEpoch(1), 7)];
    assert!(matches!(&effects[..], [Effect::Found(found)] if *found == expected));
}
