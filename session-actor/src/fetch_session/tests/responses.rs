//! Which Fetch responses the session accepts, and which request follows a rejected, lost or skipped
//! response.

use buffer_actor::Ask;
use kafka_types::ErrorCode;

use super::{SESSION_ID, World, ask, head, id, named, session};
use crate::fetch_session::{AnswerHead, FINAL_EPOCH, FetchSession, INITIAL_EPOCH, Verdict};

const NO_SESSION: i32 = 0;
const OTHER_SESSION_ID: i32 = SESSION_ID + 1;

const fn failed(error: ErrorCode) -> AnswerHead {
    AnswerHead {
        error_code: error.0,
        session_id: NO_SESSION,
        throttled: false,
    }
}

#[test]
fn top_level_error_in_a_fetch_response_makes_the_next_request_a_full_one() {
    struct Case {
        error: ErrorCode,
        /// The session that the next request closes.
        closes: i32,
        refreshes_metadata: bool,
    }
    let cases = [
        Case {
            error: ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
            closes: NO_SESSION,
            refreshes_metadata: false,
        },
        Case {
            error: ErrorCode::INVALID_FETCH_SESSION_EPOCH,
            closes: SESSION_ID,
            refreshes_metadata: false,
        },
        Case {
            error: ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR,
            closes: SESSION_ID,
            refreshes_metadata: true,
        },
    ];
    for case in cases {
        let error = case.error;
        let mut world = World::live(1);
        world.build(&[ask(0, 1)]);
        let verdict = world.respond(failed(error), &[]);
        let Verdict::Rejected {
            refresh_metadata, ..
        } = verdict
        else {
            panic!("{error} was accepted");
        };
        assert_eq!(refresh_metadata, case.refreshes_metadata, "{error}");
        let plan = world.build(&[ask(0, 1)]);
        assert_eq!(session(&plan), (case.closes, INITIAL_EPOCH), "{error}");
        assert_eq!(named(&plan), [(0, 1)], "{error}");
    }
}

#[test]
fn after_a_lost_response_the_next_request_is_a_full_one_that_replaces_the_fetch_session() {
    let mut world = World::live(1);
    world.build(&[ask(0, 1)]);
    world.session.lost();
    assert_eq!(
        session(&world.build(&[ask(0, 1)])),
        (SESSION_ID, INITIAL_EPOCH)
    );
    // If the response to the full request is lost too, the next full request again closes the old
    // session.
    world.session.lost();
    assert_eq!(
        session(&world.build(&[ask(0, 1)])),
        (SESSION_ID, INITIAL_EPOCH)
    );
}

#[test]
fn responses_that_do_not_match_the_requested_partitions_are_rejected() {
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0), ask(1, 0)]);
    assert_ne!(world.respond(head(SESSION_ID), &[0]), Verdict::Accepted);
    assert_eq!(
        session(&world.build(&[ask(0, 0), ask(1, 0)])),
        (NO_SESSION, INITIAL_EPOCH)
    );
    assert_ne!(
        world.respond(head(SESSION_ID), &[0, 1, 2]),
        Verdict::Accepted
    );

    let mut world = World::live(2);
    world.build(&[ask(0, 0), ask(1, 0)]);
    assert_ne!(world.respond(head(SESSION_ID), &[2]), Verdict::Accepted);
    assert_eq!(
        session(&world.build(&[ask(0, 0), ask(1, 0)])),
        (SESSION_ID, INITIAL_EPOCH)
    );
    // A response that lists a partition twice is accepted, because the duplicate is harmless. The
    // partition counts once.
    assert_eq!(
        world.respond(head(OTHER_SESSION_ID), &[0, 1, 1]),
        Verdict::Accepted
    );
}

#[test]
fn empty_throttled_response_to_a_full_request_is_rejected() {
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0)]);
    let throttled = AnswerHead {
        throttled: true,
        ..head(NO_SESSION)
    };
    assert_ne!(world.respond(throttled, &[]), Verdict::Accepted);
    assert_eq!(
        session(&world.build(&[ask(0, 0)])),
        (NO_SESSION, INITIAL_EPOCH)
    );
}

#[test]
fn session_id_in_the_response_to_a_sessionless_request_is_ignored() {
    let mut world = World::new(FetchSession::sessionless());
    world.build(&[ask(0, 0)]);
    assert_eq!(
        world.respond_in_full(OTHER_SESSION_ID, 1),
        Verdict::Accepted
    );
    assert_eq!(world.session.id(), None);
    assert_eq!(
        session(&world.build(&[ask(0, 0)])),
        (NO_SESSION, FINAL_EPOCH)
    );

    // The session lane sends sessionless requests too, for a while after the broker has refused to
    // create a session. It also ignores a session id in the responses to those.
    let mut world = World::new(FetchSession::incremental());
    world.build(&[ask(0, 0)]);
    world.respond_in_full(NO_SESSION, 1);
    assert_eq!(
        session(&world.build(&[ask(0, 0)])),
        (NO_SESSION, FINAL_EPOCH)
    );
    world.respond_in_full(OTHER_SESSION_ID, 1);
    assert_eq!(
        session(&world.build(&[ask(0, 0)])),
        (NO_SESSION, FINAL_EPOCH)
    );
}

/// A touch in between still uses the existing fetch session.
#[test]
fn skipping_a_fetch_response_without_decoding_it_makes_the_next_fetch_a_full_request() {
    let mut world = World::live(1);
    world.build(&[ask(0, 0)]);
    world.session.skipped();
    assert_eq!(session(&world.session.touch().unwrap()), (SESSION_ID, 2));
    world.respond(head(SESSION_ID), &[]);
    assert_eq!(
        session(&world.build(&[ask(0, 0)])),
        (SESSION_ID, INITIAL_EPOCH)
    );
    let mut fresh = World::new(FetchSession::incremental());
    fresh.build(&[ask(0, 0)]);
    fresh.session.skipped();
    assert_eq!(
        session(&fresh.build(&[ask(0, 0)])),
        (NO_SESSION, INITIAL_EPOCH)
    );
}

#[test]
fn broker_that_keeps_omitting_partitions_from_full_responses_is_read() {
    let mut world = World::new(FetchSession::incremental());
    for (has_records, is_accepted) in [(true, false), (false, false), (true, true)] {
        world.build(&[ask(0, 0), ask(1, 0)]);
        let verdict = world
            .session
            .validate(world.now, head(SESSION_ID), [Some(id(0))], || has_records);
        assert_eq!(verdict == Verdict::Accepted, is_accepted);
    }
    assert_eq!(world.session.untold(), []);

    let served = Ask {
        served: 1,
        ..ask(0, 5)
    };
    let plan = world.build(&[served, ask(1, 0)]);
    assert_eq!(
        (plan.session_id, plan.session_epoch),
        (SESSION_ID, INITIAL_EPOCH)
    );
    assert_eq!(
        Vec::from_iter(plan.named.iter().map(|named| named.index)),
        [1, 0]
    );

    let unrequested = world
        .session
        .validate(world.now, head(OTHER_SESSION_ID), [None], || true);
    assert_ne!(unrequested, Verdict::Accepted);
}
