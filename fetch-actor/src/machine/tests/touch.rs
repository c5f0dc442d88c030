//! Tests of touches, the requests that keep a broker from evicting an unused fetch session
//! (KIP-227).

use super::*;

/// Creates a planner whose lane 1 has a live session and has just become idle.
fn with_idle_session() -> World {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    world.idle(ONE, Lane::Session);
    world
}

#[test]
fn fetch_session_unused_for_a_minute_gets_a_keep_alive_touch() {
    let mut world = with_idle_session();
    let begin = world.now;
    assert_eq!(all(&world.wait()), ["touch 1/1"]);
    assert_eq!(world.now - begin, Duration::from_secs(60));
    assert!(world.machine.is_busy(ONE, Lane::Session));
    assert_eq!(world.machine.poll_timeout(), None, "one at a time");
    assert!(
        world.idle(ONE, Lane::Session).is_empty(),
        "its offer stands"
    );
    assert_eq!(all(&world.wait()), ["touch 1/1"]);
    assert_eq!(world.now - begin, Duration::from_secs(120));
}

#[test]
fn busy_or_sessionless_lane_gets_no_keep_alive_touch() {
    let mut world = World::assigned(&[ONE]);
    assert_eq!(world.machine.poll_timeout(), None, "no session yet");
    world.busy(ONE, Lane::Session);
    assert_eq!(world.machine.poll_timeout(), None, "in use");
    world.idle_in(ONE, Lane::Session, SessionState::Refused);
    assert_eq!(world.machine.poll_timeout(), None, "the broker gave none");
    // Lane 2 has no fetch session, so using it schedules no touch.
    world.busy(ONE, Lane::Quick);
    world.idle(ONE, Lane::Quick);
    assert_eq!(world.machine.poll_timeout(), None);
    world.busy(ONE, Lane::Session);
    world.idle(ONE, Lane::Session);
    assert!(world.machine.poll_timeout().is_some());
    // A failure of lane 1 loses the fetch session, so no touch is scheduled.
    world.busy(ONE, Lane::Session);
    world.unavailable(ONE, Lane::Session);
    assert_eq!(world.machine.poll_timeout(), None);
}

/// The partition moves to another broker and back, so the planner closes the first broker's lane. A
/// late message from the closed lane then reports that it has a fetch session. That session is
/// gone, so the planner must not schedule a keep-alive touch.
#[test]
fn no_keep_alive_request_is_scheduled_for_the_fetch_session_of_a_closed_lane() {
    let mut world = World::assigned(&[ONE]);
    world.busy(ONE, Lane::Session);
    for leader in [TWO, ONE] {
        world.lead(&[leader]);
        world.snapshot();
    }
    world.idle(ONE, Lane::Session);
    assert_eq!(world.machine.poll_timeout(), None);
}

#[test]
fn timer_that_fires_before_the_session_has_been_unused_for_a_minute_sends_no_keep_alive_touch() {
    let mut world = with_idle_session();
    world.now += Duration::from_secs(59);
    let effects = world.run(|machine, now, effects| machine.timeout(now, effects));
    assert!(effects.is_empty());
}

#[test]
fn fetch_granted_during_a_keep_alive_touch_starts_when_the_touch_ends() {
    let mut world = with_idle_session();
    world.wait();
    let grant = world.grant(ONE, Lane::Session);
    assert!(world.granted(grant).is_empty());
    // Only one grant can wait for the touch to end, so a second grant is returned to the buffer
    // unused.
    let second = world.grant(ONE, Lane::Session);
    assert_eq!(all(&world.granted(second)), ["abandon 3"]);
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["fetch 1/1 2"]);
    assert_eq!(all(&world.idle(ONE, Lane::Session)), ["reserve 1/1 [0]"]);
}

#[test]
fn i4_fetch_queued_behind_a_keep_alive_request_is_cancelled_if_the_lane_fails_or_its_partitions_change()
 {
    let kept = || {
        let mut world = with_idle_session();
        world.wait();
        let grant = world.grant(ONE, Lane::Session);
        world.granted(grant);
        world
    };
    // The touch fails while a granted Fetch request waits for it to end, so the grant is returned
    // unused.
    let mut world = kept();
    assert_eq!(
        all(&world.unavailable(ONE, Lane::Session)),
        ["abandon 2", "withdraw 1/2"]
    );
    // The lane's actor stops while a granted Fetch request waits for the touch to end, so the grant
    // is returned unused.
    let mut world = kept();
    let effects = world.run(|machine, _, effects| machine.lost(ONE, Lane::Session, effects));
    assert_eq!(all(&effects), ["abandon 2", "reserve 1/1 [0]"]);
    // The broker's last partition is unassigned while a granted Fetch request waits for the touch
    // to end, so the grant is returned unused and the lane is closed.
    let mut world = kept();
    assert_eq!(
        all(&world.unassign(0)),
        ["abandon 2", "close 1/1", "withdraw 1/2"]
    );
    // The partition's leader epoch changes while a granted Fetch request waits for the touch to
    // end. The grant has the old leader epoch, so it is returned unused when the touch ends.
    let mut world = kept();
    world.lead_since(&[(Some(ONE), 6)]);
    assert_eq!(all(&world.snapshot()), ["reserve 1/2 [0]"]);
    assert_eq!(
        all(&world.idle(ONE, Lane::Session)),
        ["abandon 2", "reserve 1/1 [0]"]
    );
}
