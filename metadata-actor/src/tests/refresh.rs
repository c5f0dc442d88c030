//! Who is asked for metadata, when, and how long an answer may take.

use super::*;

#[test]
fn bootstrap_servers_are_tried_in_turn_and_then_after_a_pause() {
    let mut world = World::new();
    assert_eq!(asked(&world.assign(1)), [91]);
    assert_eq!(asked(&world.fail(lost(91))), [92]);
    assert!(asked(&world.fail(lost(92))).is_empty());
    let before = world.now;
    assert_eq!(asked(&world.wait(Duration::from_millis(60))), [91]);
    assert!(world.now - before >= Duration::from_millis(40));
}

#[test]
fn f043_a_refresh_goes_to_known_brokers_and_from_a_dead_one_to_the_next_then_to_the_bootstrap() {
    let mut world = World::assigned(1);
    let effects = world.answer(view(&[(1, 5)]));
    assert_eq!(
        published(&effects).unwrap().leader("t", 0),
        Some((NodeId(1), 5))
    );
    // somebody meets a sign of change: asked after the pause that follows an answer
    assert!(asked(&world.stale()).is_empty());
    let first = asked(&world.wait(Duration::from_millis(120)));
    assert_eq!(first.len(), 1);
    let second = asked(&world.fail(lost(first[0])));
    assert_eq!(second.len(), 1);
    assert_ne!(first, second);
    assert!(first[0] <= 2 && second[0] <= 2);
    assert_eq!(asked(&world.fail(lost(second[0]))), [91]);
}

#[test]
fn f043_a_node_that_may_not_answer_is_asked_last() {
    for doubted in [1, 2] {
        let mut world = World::assigned(1);
        world.answer(view(&[(1, 5)]));
        for _ in 0..3 {
            world.run(|machine, now, effects| machine.stale_at(now, NodeId(doubted), effects));
            let other = if doubted == 1 { 2 } else { 1 };
            assert_eq!(asked(&world.wait(Duration::from_millis(120))), [other]);
            world.answer(view(&[(1, 5)]));
        }
        // without another sign it has its turn again
        world.stale();
        let next = asked(&world.wait(Duration::from_millis(120)));
        world.answer(view(&[(1, 5)]));
        world.stale();
        assert_ne!(asked(&world.wait(Duration::from_millis(120))), next);
    }
}

#[test]
fn a_try_gets_two_seconds_and_each_further_one_twice_as_long() {
    let mut world = World::new();
    let limit = |effects: Vec<Effect>| match &effects[..] {
        [Effect::AskMetadata { limit, .. }] => *limit,
        other => panic!("{other:?}"),
    };
    assert_eq!(limit(world.assign(1)), Duration::from_secs(2));
    assert_eq!(limit(world.fail(lost(91))), Duration::from_secs(4));
}

/// They may all be slow, or far away: the only one there is would never have the time that it needs.
#[test]
fn rounds_in_vain_give_a_try_more_time_up_to_that_of_a_request() {
    let mut world = World::new();
    let mut effects = world.assign(1);
    let mut limits = Vec::new();
    while limits.len() < 12 {
        let limit = effects.iter().find_map(|effect| match effect {
            Effect::AskMetadata { limit, .. } => Some(*limit),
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
fn metadata_is_renewed_when_it_is_old() {
    let mut world = World::assigned(1);
    world.answer(view(&[(1, 0)]));
    let begin = world.now;
    assert_eq!(asked(&world.wait(Duration::from_secs(300))).len(), 1);
    assert_eq!(world.now - begin, Duration::from_secs(300));
}
