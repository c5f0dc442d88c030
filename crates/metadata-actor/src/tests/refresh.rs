//! Tests of the destination, timing and timeout of Metadata requests.

use super::*;

#[test]
fn failing_bootstrap_servers_are_tried_in_turn_with_a_backoff_after_all_have_failed() {
    let mut world = World::new();
    assert_eq!(metadata_requests(&world.assign(1)), [91]);
    assert_eq!(metadata_requests(&world.fail(lost(91))), [92]);
    assert!(metadata_requests(&world.fail(lost(92))).is_empty());
    let before = world.now;
    assert_eq!(
        metadata_requests(&world.wait(Duration::from_millis(60))),
        [91]
    );
    assert!(world.now - before >= Duration::from_millis(40));
}

#[test]
fn failed_metadata_request_is_retried_at_each_known_broker_and_then_at_a_bootstrap_server() {
    let mut world = World::assigned(1);
    let effects = world.respond(view(&[(1, 5)]));
    assert_eq!(
        published(&effects).unwrap().leader("t", 0),
        Some((NodeId(1), 5))
    );
    // The next Metadata request is not sent at once, because a backoff follows every response.
    assert!(metadata_requests(&world.stale()).is_empty());
    let first = metadata_requests(&world.wait(Duration::from_millis(120)));
    assert_eq!(first.len(), 1);
    let second = metadata_requests(&world.fail(lost(first[0])));
    assert_eq!(second.len(), 1);
    assert_ne!(first, second);
    assert!(first[0] <= 2 && second[0] <= 2);
    assert_eq!(metadata_requests(&world.fail(lost(second[0]))), [91]);
}

#[test]
fn metadata_refresh_avoids_a_broker_that_a_fetch_connection_suspects_is_down() {
    for suspect in [1, 2] {
        let mut world = World::assigned(1);
        world.respond(view(&[(1, 5)]));
        for epoch in 6..9 {
            world.run(|machine, now, effects| machine.stale_at(now, NodeId(suspect), effects));
            let other = if suspect == 1 { 2 } else { 1 };
            assert_eq!(
                metadata_requests(&world.wait(Duration::from_millis(120))),
                [other]
            );
            world.respond(view(&[(1, epoch)]));
        }
        // No lane reports the broker as possibly down now, so Metadata requests alternate between
        // both brokers again.
        world.stale();
        let next = metadata_requests(&world.wait(Duration::from_millis(120)));
        world.respond(view(&[(1, 9)]));
        world.stale();
        assert_ne!(
            metadata_requests(&world.wait(Duration::from_millis(120))),
            next
        );
    }
}

#[test]
fn metadata_request_timeout_starts_at_two_seconds_and_doubles_after_a_failure() {
    let mut world = World::new();
    let limit = |effects: Vec<Effect>| match &effects[..] {
        [Effect::RequestMetadata { limit, .. }] => *limit,
        other => panic!("{other:?}"),
    };
    assert_eq!(limit(world.assign(1)), Duration::from_secs(2));
    assert_eq!(limit(world.fail(lost(91))), Duration::from_secs(4));
}

/// All brokers may be slow or distant. If the timeout for trying the next broker were fixed, no
/// broker would ever have enough time to respond.
#[test]
fn metadata_timeout_grows_to_request_timeout_ms_while_all_brokers_fail() {
    let mut world = World::new();
    let mut effects = world.assign(1);
    let mut limits = Vec::new();
    while limits.len() < 12 {
        let limit = effects.iter().find_map(|effect| match effect {
            Effect::RequestMetadata { limit, .. } => Some(*limit),
            _ => None,
        });
        effects = match limit {
            Some(limit) => {
                limits.push(limit.as_secs());
                world.fail(lost(91))
            }
            None => world.wait(Duration::from_millis(1200)),
        };
    }
    assert_eq!(limits, [2, 4, 4, 8, 8, 16, 16, 30, 30, 30, 30, 30]);
}

#[test]
fn metadata_is_refreshed_after_metadata_max_age_ms() {
    let mut world = World::assigned(1);
    world.respond(view(&[(1, 0)]));
    let begin = world.now;
    assert_eq!(
        metadata_requests(&world.wait(Duration::from_secs(300))).len(),
        1
    );
    assert_eq!(world.now - begin, Duration::from_secs(300));
}

#[test]
fn the_backoff_grows_while_responses_are_equal_and_ends_with_a_change() {
    let mut world = World::assigned(1);
    for (epoch, millis) in [
        (5, 100),
        (5, 100),
        (5, 200),
        (5, 400),
        (5, 800),
        (5, 1000),
        (6, 100),
    ] {
        world.respond(view(&[(1, epoch)]));
        assert!(metadata_requests(&world.stale()).is_empty());
        let backoff = world.machine.poll_timeout().unwrap() - world.now;
        assert!(
            backoff.as_millis().abs_diff(millis) <= millis / 5,
            "{backoff:?}"
        );
        assert_eq!(metadata_requests(&world.wait(backoff)).len(), 1);
    }
}
