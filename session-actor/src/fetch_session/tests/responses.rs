//! Which Fetch responses the session accepts, and which request follows a rejected, lost or skipped response.

use super::*;

const fn failed(error_code: i16) -> AnswerHead {
    AnswerHead {
        error_code,
        session_id: 0,
        throttled: false,
    }
}

#[test]
fn top_level_error_in_a_fetch_response_makes_the_next_request_a_full_one() {
    for (code, closes, refresh) in [(70, 0, false), (71, 123, false), (106, 123, true)] {
        let mut world = World::live(1);
        world.build(&[ask(0, 1)]);
        let verdict = world.respond(failed(code), &[]);
        assert!(
            matches!(verdict, Verdict::Rejected { refresh_metadata, .. } if refresh_metadata == refresh),
            "{code}"
        );
        let plan = world.build(&[ask(0, 1)]);
        assert_eq!(
            (session(&plan), named(&plan)),
            ((closes, 0), vec![(0, 1)]),
            "{code}"
        );
    }
}

#[test]
fn after_a_lost_response_the_next_request_is_a_full_one_that_replaces_the_fetch_session() {
    let mut world = World::live(1);
    world.build(&[ask(0, 1)]);
    world.session.lost();
    assert_eq!(session(&world.build(&[ask(0, 1)])), (123, 0));
    // If the response to the full request is lost too, the next full request again closes the old session 123.
    world.session.lost();
    assert_eq!(session(&world.build(&[ask(0, 1)])), (123, 0));
}

#[test]
fn responses_that_do_not_match_the_requested_partitions_are_rejected() {
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0), ask(1, 0)]);
    assert_ne!(world.respond(head(123), &[0]), Verdict::Accepted);
    assert_eq!(session(&world.build(&[ask(0, 0), ask(1, 0)])), (0, 0));
    assert_ne!(world.respond(head(123), &[0, 1, 2]), Verdict::Accepted);

    let mut world = World::live(2);
    world.build(&[ask(0, 0), ask(1, 0)]);
    assert_ne!(world.respond(head(123), &[2]), Verdict::Accepted);
    assert_eq!(session(&world.build(&[ask(0, 0), ask(1, 0)])), (123, 0));
    // A response that lists a partition twice is accepted, because the duplicate is harmless. The partition counts
    // once.
    assert_eq!(world.respond(head(5), &[0, 1, 1]), Verdict::Accepted);
}

#[test]
fn empty_throttled_response_to_a_full_request_is_rejected() {
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0)]);
    let throttled = AnswerHead {
        throttled: true,
        ..head(0)
    };
    assert_ne!(world.respond(throttled, &[]), Verdict::Accepted);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, 0));
}

#[test]
fn session_id_in_the_response_to_a_sessionless_request_is_ignored() {
    let mut world = World::new(FetchSession::sessionless());
    world.build(&[ask(0, 0)]);
    assert_eq!(world.respond_in_full(9, 1), Verdict::Accepted);
    assert_eq!(world.session.id(), None);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, -1));

    // The session lane sends sessionless requests too, for a while after the broker has refused to create a session. It
    // also ignores a session id in the responses to those.
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0)]);
    world.respond_in_full(0, 1);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, -1));
    world.respond_in_full(9, 1);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (0, -1));
}

/// A touch in between still uses the existing fetch session.
#[test]
fn skipping_a_fetch_response_without_decoding_it_makes_the_next_fetch_a_full_request() {
    let mut world = World::live(1);
    world.build(&[ask(0, 0)]);
    world.session.skipped();
    assert_eq!(session(&world.session.touch().unwrap()), (123, 2));
    world.respond(head(123), &[]);
    assert_eq!(session(&world.build(&[ask(0, 0)])), (123, 0));
    let mut fresh = World::new(FetchSession::incremental());
    fresh.build(&[ask(0, 0)]);
    fresh.session.skipped();
    assert_eq!(session(&fresh.build(&[ask(0, 0)])), (0, 0));
}

#[test]
fn broker_that_keeps_omitting_partitions_from_full_responses_is_read() {
    let mut world = World::new(FetchSession::incremental());
    for (has_records, is_accepted) in [(true, false), (false, false), (true, true)] {
        world.build(&[ask(0, 0), ask(1, 0)]);
        let verdict = world
            .session
            .validate(world.now, head(123), [Some(id(0))], || has_records);
        assert_eq!(verdict == Verdict::Accepted, is_accepted);
    }
    assert_eq!(world.session.untold(), []);

    let served = Ask {
        served: 1,
        ..ask(0, 5)
    };
    let plan = world.build(&[served, ask(1, 0)]);
    assert_eq!((plan.session_id, plan.session_epoch), (123, INITIAL_EPOCH));
    assert_eq!(
        Vec::from_iter(plan.named.iter().map(|named| named.index)),
        [1, 0]
    );

    let unrequested = world
        .session
        .validate(world.now, head(124), [None], || true);
    assert_ne!(unrequested, Verdict::Accepted);
}
