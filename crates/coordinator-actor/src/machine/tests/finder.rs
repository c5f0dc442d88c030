use super::*;

#[test]
fn find_coordinator_is_not_sent_without_a_subscription_or_offsets_to_commit() {
    let mut world = World::new(auto_commit(eager()));
    world.cluster(&["t"]);
    world.pass(Duration::from_secs(60));
    assert!(world.sent.is_empty());
}

#[test]
fn find_coordinator_is_retried_until_a_broker_responds() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    for _ in 0..60 {
        world.lose("FindCoordinator");
        world.pass(Duration::from_secs(2));
    }
    assert_eq!(world.count("FindCoordinator"), 61);
    world.find();
    assert!(world.is_in_flight("JoinGroup"));
}

/// Every broker that an idle member knows may have been replaced, so FindCoordinator must fall back
/// to the bootstrap servers.
#[test]
fn bootstrap_servers_are_tried_when_no_known_broker_responds() {
    let mut world = World::new(consumer());
    world.cluster(&["t"]);
    world.peers.clear();
    world.subscribe(&["t"]);
    for _ in 0..3 {
        world.lose("FindCoordinator");
        world.pass(Duration::from_secs(2));
    }
    assert!(world.peers.contains(&Address::new("seed", 9092)));
}

/// The member is subscribed, so it also sends FindCoordinator again after a backoff.
#[test]
fn an_unauthorized_find_coordinator_fails_a_waiting_request_for_committed_offsets() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    let fetch = world.fetch(&["t-0"]);
    world.respond_code("FindCoordinator", ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert!(matches!(
        world.fetched[&fetch],
        Err(GroupError::Refused { .. })
    ));
    assert_eq!(world.reported_errors.len(), 1);
    assert_eq!(world.count("FindCoordinator"), 1);
    world.pass(Duration::from_secs(1));
    assert!(world.is_in_flight("FindCoordinator"));
}

#[test]
fn a_commit_can_succeed_after_an_earlier_one_failed_because_find_coordinator_was_unauthorized() {
    let mut world = World::new(eager());
    let call = world.commit(&[("t-0", 1)]);
    world.respond_code("FindCoordinator", ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert!(matches!(
        world.committed[&call],
        Err(GroupError::Refused { .. })
    ));
    assert!(world.failures.is_empty());
    let call = world.commit(&[("t-0", 1)]);
    world.pass(Duration::from_secs(1));
    world.find();
    world.commit_ok();
    assert!(world.committed[&call].is_ok());
}

#[test]
fn a_leaving_member_stops_looking_for_the_coordinator_after_the_session_timeout() {
    let mut world = World::member(eager(), &["t-0"]);
    world.commit(&[("t-0", 1)]);
    world.lose("OffsetCommit");
    // Five seconds pass without a heartbeat before the unsubscribe. The test thus also covers a
    // session that expires while the leaving member is still looking for the coordinator.
    world.pass(Duration::from_secs(5));
    world.unsubscribe();
    world.confirm();
    for _ in 0..60 {
        if world.is_in_flight("FindCoordinator") {
            world.lose("FindCoordinator");
        }
        world.pass(Duration::from_secs(2));
    }
    assert!(world.machine.member.has_left(), "{world:?}");
    let sent = world.count("FindCoordinator");
    world.pass(Duration::from_secs(60));
    assert_eq!(world.count("FindCoordinator"), sent);
}
