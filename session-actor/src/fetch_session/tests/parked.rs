//! Partitions that stay in the fetch session without being read: parked ones, and all partitions
//! during a touch.

use super::*;

#[test]
fn parked_partition_stays_in_the_session_with_a_byte_limit_of_zero() {
    let mut world = World::live(2);
    let parked = Ask {
        offset: 50,
        max_bytes: 0,
        parked: true,
        ..ask(1, 0)
    };
    let plan = world.build(&[ask(0, 0), parked]);
    assert_eq!((named(&plan), forgotten(&plan)), (vec![(1, 50)], vec![]));
    assert_eq!(plan.named[0].sent.max_bytes, 0);
    assert_eq!(world.session.asked(id(1)), None);
    assert_eq!(world.session.asked(id(0)), Some(FetchEpoch(1)));
}

#[test]
fn fetch_offset_of_a_parked_partition_is_raised_when_its_high_watermark_rises() {
    let mut world = World::live(2);
    let parked = Ask {
        offset: 50,
        max_bytes: 0,
        parked: true,
        ..ask(1, 0)
    };
    world.build(&[ask(0, 0), parked]);
    // The response raises the parked partition's high watermark to 60. If its fetch offset stayed
    // at 50, the broker would return the same batch at once for every request.
    world.session.observe(id(1), watermarks(60));
    world.respond(head(123), &[1]);
    let plan = world.build(&[ask(0, 0), parked]);
    assert_eq!(named(&plan), [(1, 60)]);
    let later = Ask {
        offset: 70,
        ..parked
    };
    assert_eq!(named(&world.build(&[ask(0, 0), later])), [(1, 70)]);
}

/// With `read_committed` and an open transaction, a parked partition is fetched at the last stable
/// offset. A higher offset would make the broker respond at once, which defeats the long poll.
#[test]
fn fetch_offset_of_a_parked_partition_is_the_last_stable_offset_with_read_committed() {
    for (isolation, expected) in [
        (IsolationLevel::ReadCommitted, 40),
        (IsolationLevel::ReadUncommitted, 60),
    ] {
        let mut world = World::new(FetchSession::incremental().isolated(isolation));
        world.build(&[ask(0, 0), ask(1, 0)]);
        world.respond(head(123), &[0, 1]);
        let parked = Ask {
            offset: 50,
            max_bytes: 0,
            parked: true,
            ..ask(1, 0)
        };
        world.build(&[ask(0, 0), parked]);
        let open = Watermarks {
            last_stable: 40,
            ..watermarks(60)
        };
        world.session.observe(id(1), open);
        world.respond(head(123), &[1]);
        assert_eq!(named(&world.build(&[ask(0, 0), parked])), [(1, expected)]);
        // The open transaction commits, so the last stable offset reaches the high watermark.
        world.session.observe(id(1), watermarks(60));
        world.respond(head(123), &[1]);
        let plan = world.build(&[ask(0, 0), parked]);
        let moved = if expected == 40 {
            vec![(1, 60)]
        } else {
            vec![]
        };
        assert_eq!(named(&plan), moved);
    }
}

#[test]
fn touch_sets_the_byte_limit_of_every_partition_to_zero_until_the_next_regular_fetch() {
    let mut world = World::live(2);
    world.session.observe(id(0), watermarks(30));
    let plan = world.session.touch().unwrap();
    assert_eq!(
        (session(&plan), named(&plan)),
        ((123, 1), vec![(0, 30), (1, 0)])
    );
    assert!(plan.named.iter().all(|named| named.sent.max_bytes == 0));
    assert_eq!(world.session.asked(id(0)), None);
    world.respond(head(123), &[]);
    let plan = world.build(&[ask(0, 0), ask(1, 0)]);
    assert_eq!(
        (session(&plan), named(&plan)),
        ((123, 2), vec![(0, 0), (1, 0)])
    );
    assert_eq!(FetchSession::incremental().touch(), None);
}

/// A touch parks every partition at its high watermark. When a response shows a higher watermark,
/// the partition is added to the list `misparked`, so that the next request updates its offset.
/// That list must not grow while an idle lane sends one touch after another.
#[test]
fn keeping_an_idle_fetch_session_alive_does_not_grow_memory_while_the_high_watermark_rises() {
    let mut world = World::live(1);
    for high in 1..100 {
        world.session.touch().unwrap();
        world.respond(head(123), &[0]);
        world.session.observe(id(0), watermarks(high));
    }
    assert!(world.session.misparked.len() <= 1);
}
