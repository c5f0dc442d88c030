use super::*;

#[test]
fn with_auto_commit_the_offsets_of_revoked_partitions_are_committed_before_the_member_rejoins() {
    for has_no_listener in [false, true] {
        let config = rare_auto_commit(cooperative());
        let config = if has_no_listener {
            without_listener(config)
        } else {
            config
        };
        let mut world = World::member(config, &["t-0", "t-1"]);
        world.processed = offsets(&[("t-0", 1), ("t-1", 1)]);
        world.rebalance();
        world.join(2, &["t-1"]);
        assert_eq!(world.last_event(), Some(&RebalanceEvent::Checkpoint));
        assert_eq!(world.count("OffsetCommit"), 0);
        // The application processes more records between the revocation and its next poll. The
        // automatic commit of the revoked partition must include those records.
        world.processed = offsets(&[("t-0", 9), ("t-1", 9)]);
        world.confirm();
        assert_eq!(world.count("JoinGroup"), 2);
        assert_eq!(world.commit_ok(), offsets(&[("t-0", 9)]));
        world.confirm();
        assert_eq!(world.count("JoinGroup"), 3);
    }
}

#[test]
fn a_failed_automatic_commit_does_not_block_the_rebalance() {
    for code in [
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::OFFSET_METADATA_TOO_LARGE,
    ] {
        let mut world = World::member(rare_auto_commit(cooperative()), &["t-0"]);
        world.processed = offsets(&[("t-0", 1)]);
        world.rebalance();
        world.join(2, &[]);
        world.confirm();
        world.respond_code("OffsetCommit", code);
        assert_eq!(
            world.last_event(),
            Some(&RebalanceEvent::Revoked(parts(&["t-0"])))
        );
        world.confirm();
        assert_eq!(world.count("JoinGroup"), 3, "{code}");
    }
}

#[test]
fn without_a_listener_or_uncommitted_records_a_revocation_does_not_delay_the_rejoin() {
    let mut world = World::member(without_listener(eager()), &["t-0"]);
    world.rebalance();
    assert!(world.is_in_flight("JoinGroup"));
    assert!(world.events.is_empty());
}

#[test]
fn unsubscribe_calls_the_revoked_callback_but_removal_from_the_group_calls_the_lost_callback() {
    let mut world = World::member(eager(), &["t-0"]);
    world.unsubscribe();
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Revoked(parts(&["t-0"])))
    );
    let mut world = World::member(eager(), &["t-0"]);
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    world.unsubscribe();
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Lost(parts(&["t-0"])))
    );
    assert_eq!(world.events.len(), 2);
}

#[test]
fn a_blocked_listener_delays_the_rejoin_by_at_most_max_poll_interval() {
    for config in [cooperative(), rare_auto_commit(cooperative())] {
        let mut world = World::member(config, &["t-0"]);
        world.rebalance();
        world.join(2, &[]);
        assert!(
            world.assigned.is_empty(),
            "the revoked partition is no longer fetched"
        );
        for _ in 0..99 {
            world.pass(HEARTBEAT);
            world.respond_code("Heartbeat", ErrorCode::NONE);
        }
        assert_eq!(world.count("JoinGroup"), 2);
        world.pass(HEARTBEAT);
        assert_eq!(world.count("JoinGroup"), 3);
        assert!(
            !world.listener_owned.contains(&part("t-0")),
            "the listener still gets the event"
        );
    }
}

#[test]
fn a_member_without_partitions_gets_the_assigned_callback_but_not_revoked_or_lost() {
    let mut world = World::member(eager(), &[]);
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Assigned(Vec::new()))
    );
    world.rebalance();
    world.join(2, &[]);
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(world.events.len(), 2);
}

#[test]
fn a_commit_in_the_revoked_callback_succeeds() {
    let mut world = World::member(eager(), &["t-0"]);
    world.rebalance();
    let call = world.commit(&[("t-0", 3)]);
    world.commit_ok();
    assert!(world.committed[&call].is_ok());
}

/// A repeated `unsubscribe` call must not make the automatic commit wait for a poll.
#[test]
fn unsubscribing_during_a_revocation_commits_the_processed_offsets_without_another_poll() {
    let mut world = World::member(rare_auto_commit(cooperative()), &["t-0", "u-0"]);
    world.processed = offsets(&[("t-0", 1), ("u-0", 2)]);
    world.subscribe(&["t"]);
    world.unsubscribe();
    world.unsubscribe();
    assert_eq!(world.commit_ok(), offsets(&[("u-0", 2)]));
    world.confirm();
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 1)]));
    world.confirm();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
}
