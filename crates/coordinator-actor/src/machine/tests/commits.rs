use super::*;

#[test]
fn a_commit_waits_until_the_coordinator_is_found_and_times_out_if_it_is_not() {
    let mut world = World::new(eager());
    let first = world.commit(&[("t-0", 1)]);
    assert_eq!(world.count("OffsetCommit"), 0);
    world.find();
    world.commit_ok();
    assert!(world.committed[&first].is_ok());
    let late = world.commit(&[("t-0", 2)]);
    world.lose("OffsetCommit");
    world.pass(Duration::from_secs(60));
    assert!(matches!(
        world.committed[&late],
        Err(GroupError::TimedOut { last: Some(_), .. })
    ));
}

#[test]
fn an_automatic_commit_that_becomes_due_while_another_is_in_flight_is_sent_when_that_one_ends() {
    let mut world = World::member(auto_commit(eager()), &["t-0"]);
    world.processed = offsets(&[("t-0", 1)]);
    world.pass(Duration::from_secs(5));
    world.processed = offsets(&[("t-0", 3)]);
    world.pass(Duration::from_secs(10));
    assert_eq!(world.count("OffsetCommit"), 1);
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 1)]));
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 3)]));
    assert_eq!(world.count("OffsetCommit"), 2);
}

#[test]
fn after_a_retriable_error_an_automatic_commit_is_retried_with_the_newest_offsets() {
    let mut world = World::member(auto_commit(eager()), &["t-0"]);
    world.processed = offsets(&[("t-0", 100)]);
    world.pass(Duration::from_secs(5));
    world.respond_code("OffsetCommit", ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    world.processed = offsets(&[("t-0", 200)]);
    world.pass(Duration::from_millis(79));
    assert_eq!(world.count("OffsetCommit"), 1);
    world.pass(Duration::from_millis(41));
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 200)]));
}

#[test]
fn no_automatic_commit_is_sent_without_processed_records() {
    let mut world = World::member(auto_commit(eager()), &["t-0"]);
    world.pass(Duration::from_secs(60));
    assert!(world.collects > 5);
    assert_eq!(world.count("OffsetCommit"), 0);
}

#[test]
fn a_manual_commit_is_retried_after_a_retriable_error_code_and_fails_on_other_codes() {
    use ErrorCode as E;
    let retried = [
        E::COORDINATOR_LOAD_IN_PROGRESS,
        E::UNKNOWN_TOPIC_OR_PARTITION,
        E::COORDINATOR_NOT_AVAILABLE,
        E::NOT_COORDINATOR,
        E::REQUEST_TIMED_OUT,
        E::REBALANCE_IN_PROGRESS,
        E::UNKNOWN_SERVER_ERROR,
    ];
    for code in retried {
        let mut world = World::member(eager(), &["t-0"]);
        let call = world.commit(&[("t-0", 1)]);
        world.respond_code("OffsetCommit", code);
        if world.is_in_flight("FindCoordinator") {
            world.find();
        }
        world.pass(Duration::from_millis(79));
        assert_eq!(world.count("OffsetCommit"), 1, "{code}");
        world.pass(Duration::from_millis(41));
        world.commit_ok();
        assert!(world.committed[&call].is_ok(), "{code}");
    }
    type Check = fn(&GroupError) -> bool;
    let fatal: [(E, Check); 8] = [
        (E::GROUP_AUTHORIZATION_FAILED, |e| {
            matches!(e, GroupError::Refused { .. })
        }),
        (E::OFFSET_METADATA_TOO_LARGE, |e| {
            matches!(e, GroupError::OffsetRefused { .. })
        }),
        (E::INVALID_COMMIT_OFFSET_SIZE, |e| {
            matches!(e, GroupError::OffsetRefused { .. })
        }),
        (E::TOPIC_AUTHORIZATION_FAILED, |e| {
            matches!(e, GroupError::OffsetRefused { .. })
        }),
        (E::INVALID_REQUEST, |e| {
            matches!(e, GroupError::OffsetRefused { .. })
        }),
        (E::FENCED_INSTANCE_ID, |e| {
            matches!(e, GroupError::Fenced { .. })
        }),
        (E::UNKNOWN_MEMBER_ID, |e| {
            matches!(e, GroupError::CommitFailed { .. })
        }),
        (E::ILLEGAL_GENERATION, |e| {
            matches!(e, GroupError::CommitFailed { .. })
        }),
    ];
    for (code, check) in fatal {
        let mut world = World::member(eager(), &["t-0"]);
        let call = world.commit(&[("t-0", 1)]);
        world.respond_code("OffsetCommit", code);
        let error = world.committed[&call].as_ref().unwrap_err();
        assert!(check(error), "{code}: {error:?}");
    }
}

#[test]
fn after_a_coordinator_disconnect_all_pending_commits_are_retried_in_one_request() {
    let mut world = World::member(eager(), &["t-0"]);
    let calls: Vec<CallId> = (0..1000).map(|at| world.commit(&[("t-0", at)])).collect();
    assert_eq!(
        world.count("OffsetCommit"),
        1,
        "the other commits are merged and wait"
    );
    world.lose("OffsetCommit");
    world.find();
    world.pass(Duration::from_millis(120));
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 999)]));
    for call in calls {
        assert!(world.committed[&call].is_ok());
    }
}

#[test]
fn a_commit_with_a_stale_member_epoch_is_retried_with_the_new_epoch() {
    let mut world = World::member(consumer(), &["t-0"]);
    let call = world.commit(&[("t-0", 1)]);
    world.pass(Duration::from_secs(5));
    world.respond("ConsumerHeartbeat", heartbeat_response(8, None));
    world.respond_code("OffsetCommit", ErrorCode::STALE_MEMBER_EPOCH);
    world.pass(Duration::from_millis(120));
    let Request::OffsetCommit { identity, .. } = world.last("OffsetCommit") else {
        panic!("{world:?}");
    };
    assert_eq!(identity.as_ref().unwrap().epoch, 8);
    world.commit_ok();
    assert!(world.committed[&call].is_ok());
}

#[test]
fn after_stale_member_epoch_an_automatic_commit_waits_for_the_next_auto_commit_interval() {
    let mut world = World::member(auto_commit(consumer()), &["t-0"]);
    world.processed = offsets(&[("t-0", 1)]);
    world.pass(Duration::from_secs(5));
    world.respond("ConsumerHeartbeat", heartbeat_response(8, None));
    world.respond_code("OffsetCommit", ErrorCode::STALE_MEMBER_EPOCH);
    world.pass(Duration::from_secs(4));
    assert_eq!(world.count("OffsetCommit"), 1);
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count("OffsetCommit"), 2);
}

#[test]
fn a_failed_commit_is_not_retried_if_the_member_lost_its_partitions_while_it_was_in_flight() {
    let mut world = World::member(cooperative(), &["t-0", "t-1"]);
    let call = world.commit(&[("t-0", 100)]);
    let (commit, _) = world.take("OffsetCommit");
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    world.confirm();
    world.join(3, &["t-0", "t-1"]);
    // The OffsetCommit request that was sent before the member lost its partitions now fails. It
    // must not be retried, because it could overwrite what another member committed for the
    // partition in the meantime.
    world.complete(commit, Err(lost()));
    world.find();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.count("OffsetCommit"), 1);
    assert!(world.committed[&call].is_err());
}

/// A commit without offsets needs no request, so it succeeds at once even during a rebalance.
#[test]
fn a_commit_made_during_a_rebalance_is_sent_after_the_member_has_rejoined() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.rebalance();
    let call = world.commit(&[]);
    assert!(world.committed[&call].is_ok());
    let call = world.commit(&[("t-0", 1)]);
    assert_eq!(world.count("OffsetCommit"), 0);
    world.join(2, &["t-0"]);
    world.commit_ok();
    assert!(world.committed[&call].is_ok());
}

#[test]
fn a_commit_is_retried_if_the_offset_commit_response_omits_its_partition() {
    let mut world = World::new(eager());
    let call = world.commit(&[("t-0", 1)]);
    world.find();
    world.respond("OffsetCommit", Response::OffsetCommit(BTreeMap::new()));
    assert!(!world.committed.contains_key(&call));
    world.pass(Duration::from_millis(120));
    world.commit_ok();
    assert!(world.committed[&call].is_ok());
}

#[test]
fn a_retried_commit_does_not_overwrite_a_newer_offset() {
    let mut world = World::new(eager());
    world.commit(&[("t-0", 1), ("t-1", 1)]);
    world.find();
    world.commit(&[("t-0", 2)]);
    world.respond_code("OffsetCommit", ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
    world.pass(Duration::from_millis(120));
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 2), ("t-1", 1)]));
    assert!(world.committed.values().all(Result::is_ok));
}

#[test]
fn a_commit_waiting_for_a_retry_fails_when_metadata_shows_that_its_topic_was_recreated() {
    let mut world = World::member(eager(), &["t-0"]);
    let call = world.commit(&[("t-0", 10)]);
    world.respond_code("OffsetCommit", ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let mut recreated = ClusterSnapshot::clone(&cluster(&["t", "u"]));
    recreated.topics.get_mut("t").unwrap().topic = Arc::new(Topic {
        name: "t".into(),
        id: id("new"),
    });
    world.see(Arc::new(recreated));
    world.pass(Duration::from_secs(2));
    assert_eq!(world.count("OffsetCommit"), 1);
    assert!(matches!(
        world.committed[&call],
        Err(GroupError::OffsetRefused { .. })
    ));
}
