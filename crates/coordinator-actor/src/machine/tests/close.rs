use super::*;

const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn close_commits_offsets_and_sends_leave_group_only_for_a_dynamic_member() {
    for is_static in [false, true] {
        let config = rare_auto_commit(without_listener(eager()));
        let config = if is_static {
            static_member(config)
        } else {
            config
        };
        let mut world = World::new(config);
        world.cluster(&["t"]);
        world.subscribe(&["t"]);
        world.find();
        world.join(1, &["t-0"]);
        world.processed = offsets(&[("t-0", 5)]);
        world.close(LeaveOption::Default, TIMEOUT);
        assert!(!world.is_in_flight("LeaveGroup"));
        assert_eq!(world.closed, 0);
        assert_eq!(world.commit_ok(), offsets(&[("t-0", 5)]));
        if !is_static {
            world.respond_code("LeaveGroup", ErrorCode::NONE);
        }
        assert_eq!(world.closed, 1);
        assert_eq!(world.count("LeaveGroup"), usize::from(!is_static));
    }
}

#[test]
fn close_commits_the_offsets_of_manually_assigned_partitions_and_sends_no_leave_group() {
    let mut world = World::new(rare_auto_commit(eager()));
    world.processed = offsets(&[("t-0", 5)]);
    world.close(LeaveOption::Default, TIMEOUT);
    assert_eq!(world.closed, 0, "it is not committed yet");
    world.find();
    assert_eq!(world.commit_ok(), offsets(&[("t-0", 5)]));
    assert_eq!(world.closed, 1);
    assert_eq!(world.count("LeaveGroup"), 0);
}

#[test]
fn close_ends_within_its_timeout_in_every_membership_state_if_no_broker_responds() {
    for config in [
        eager(),
        rare_auto_commit(cooperative()),
        consumer(),
        rare_auto_commit(consumer()),
    ] {
        for step in ["unfound", "joining", "member", "lost", "handing over"] {
            let mut world = if matches!(step, "unfound" | "joining") {
                World::new(config.clone())
            } else {
                World::member(config.clone(), &["t-0"])
            };
            world.processed = offsets(&[("t-0", 5)]);
            match step {
                "unfound" => world.subscribe(&["t"]),
                "joining" => {
                    world.subscribe(&["t"]);
                    world.find();
                }
                "lost" => {
                    world.commit(&[("t-0", 1)]);
                    world.lose("OffsetCommit");
                }
                "handing over" => world.subscribe(&["u"]),
                _ => {}
            }
            world.close(LeaveOption::Default, TIMEOUT);
            world.pass(TIMEOUT);
            assert_eq!(world.closed, 1, "{step}: {world:?}");
        }
    }
}

#[test]
fn close_with_a_zero_timeout_does_not_wait() {
    let mut world = World::member(eager(), &["t-0"]);
    let until = world.now;
    world.machine.polled(in_a_poll(until));
    let mut effects = Vec::new();
    world
        .machine
        .close(until, LeaveOption::Default, until, &mut effects);
    assert_eq!(world.machine.poll_timeout(until), Some(until));
    world.run(|machine, now, later| {
        later.append(&mut effects);
        machine.timeout(now, later);
    });
    assert_eq!(world.closed, 1);
}

#[test]
fn close_sends_leave_group_only_after_pending_commits_have_finished() {
    let mut world = World::member(without_listener(eager()), &["t-0"]);
    let first = world.commit(&[("t-0", 1)]);
    let second = world.commit(&[("t-0", 2)]);
    world.close(LeaveOption::Default, TIMEOUT);
    assert_eq!(world.count("LeaveGroup"), 0);
    world.commit_ok();
    world.commit_ok();
    assert!(world.committed[&first].is_ok() && world.committed[&second].is_ok());
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    assert_eq!(world.closed, 1);
    // A second close completes at once.
    world.close(LeaveOption::Default, TIMEOUT);
    assert_eq!(world.closed, 2);
}

#[test]
fn close_during_join_sends_leave_group_on_a_new_connection() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.rebalance();
    assert!(world.is_in_flight("JoinGroup"));
    world.close(LeaveOption::Default, TIMEOUT);
    world.confirm();
    assert!(!world.is_in_flight("JoinGroup"));
    world.find();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    assert_eq!(world.closed, 1);
}

/// The generation in the last OffsetCommit request.
fn committer(world: &World) -> i32 {
    match world.last("OffsetCommit") {
        Request::OffsetCommit {
            identity: Some(identity),
            ..
        } => identity.epoch,
        other => panic!("{other:?}"),
    }
}

#[test]
fn close_during_a_join_waits_for_the_join_and_commits_in_the_new_generation() {
    for state in ["joining", "syncing"] {
        let mut world = World::member(rare_auto_commit(without_listener(cooperative())), &["t-0"]);
        world.rebalance();
        if state == "syncing" {
            let Response::JoinGroup(Ok(mut response)) = joined(2) else {
                unreachable!("`joined` returns a successful JoinGroup response");
            };
            response.protocol = "cooperative-sticky".into();
            world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
        }
        world.processed = offsets(&[("t-0", 5)]);
        world.close(LeaveOption::Default, TIMEOUT);
        // No commit is sent while the join is in progress, because the broker would reject a commit
        // between two generations.
        assert_eq!(world.count("OffsetCommit"), 0, "{state}");
        assert_eq!(world.disconnects, 0, "{state}");
        if state == "syncing" {
            world.respond("SyncGroup", synced(&["t-0"]));
        } else {
            world.join(2, &["t-0"]);
        }
        assert_eq!(committer(&world), 2, "{state}");
        assert_eq!(world.commit_ok(), offsets(&[("t-0", 5)]), "{state}");
        assert_eq!(world.assigned, BTreeSet::new(), "{state}");
        world.respond_code("LeaveGroup", ErrorCode::NONE);
        assert_eq!(world.closed, 1, "{state}");
    }
}

/// `close` waits two heartbeat intervals for the JoinGroup response.
#[test]
fn close_stops_waiting_for_a_slow_join_group_and_commits_with_the_old_generation() {
    let mut world = World::member(rare_auto_commit(without_listener(cooperative())), &["t-0"]);
    world.rebalance();
    world.processed = offsets(&[("t-0", 5)]);
    world.close(LeaveOption::Default, TIMEOUT);
    world.pass(2 * HEARTBEAT);
    assert_eq!(world.disconnects, 1);
    world.find();
    // The member has abandoned the join, so its commit carries the old generation. The broker
    // accepts that generation until all members have joined.
    assert_eq!(committer(&world), 1);
    world.commit_ok();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    assert_eq!(world.closed, 1);
}

#[test]
fn close_abandons_a_join_at_once_if_there_is_nothing_to_commit() {
    let mut world = World::member(rare_auto_commit(without_listener(cooperative())), &["t-0"]);
    world.rebalance();
    world.close(LeaveOption::Default, TIMEOUT);
    assert_eq!(world.disconnects, 1);
}

#[test]
fn resubscribing_after_an_unsubscribe_abandons_the_pending_join_group_and_sends_a_new_one() {
    let mut world = World::member(rare_auto_commit(without_listener(cooperative())), &["t-0"]);
    world.rebalance();
    world.processed = offsets(&[("t-0", 5)]);
    world.unsubscribe();
    assert_eq!(world.disconnects, 0);
    world.subscribe(&["t"]);
    assert_eq!(world.disconnects, 1);
    world.find();
    world.commit_ok();
    assert!(!world.join_request().member_id.is_empty());
    world.join(3, &["t-0"]);
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
}

/// A removed member must not fall back to committing without a member id. The coordinator accepts
/// such a commit if the group is empty, and it could overwrite newer offsets.
#[test]
fn after_removal_from_the_group_a_commit_of_former_partitions_fails_without_a_request() {
    for config in [eager(), cooperative(), consumer()] {
        let heartbeat = match config.protocol {
            GroupProtocol::Classic { .. } => "Heartbeat",
            GroupProtocol::Consumer { .. } => "ConsumerHeartbeat",
        };
        let mut world = World::member(config, &["t-0"]);
        world.unsubscribe();
        world.pass(Duration::from_secs(5));
        world.respond_code(heartbeat, ErrorCode::UNKNOWN_MEMBER_ID);
        let call = world.commit(&[("t-0", 3)]);
        assert_eq!(world.count("OffsetCommit"), 0, "{heartbeat}");
        let result = &world.committed[&call];
        assert!(
            matches!(result, Err(GroupError::CommitFailed { .. })),
            "{result:?}"
        );
    }
}
