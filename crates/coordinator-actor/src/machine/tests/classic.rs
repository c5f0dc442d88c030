use super::*;
use crate::assign::Subscription as JoinMetadata;

fn synced_with_negatives() -> Response {
    let twice_and_negative = vec![part("t-0"), part("t-0"), TopicPartition::new("t", -1)];
    let assignment = Assignment::new(twice_and_negative).encode(Assignment::VERSION);
    Response::SyncGroup(Ok(assignment.unwrap()))
}

fn join_metadata(world: &World) -> JoinMetadata {
    JoinMetadata::decode(&world.join_request().protocols[0].1).unwrap()
}

#[test]
fn after_member_id_required_the_member_rejoins_at_once_with_the_id_from_the_response() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    world.find();
    world.respond_code("JoinGroup", ErrorCode::MEMBER_ID_REQUIRED);
    assert!(world.is_in_flight("JoinGroup"));
    assert_eq!(&*world.join_request().member_id, "m-new");
    // A member that already has an id backs off when MEMBER_ID_REQUIRED is returned again.
    world.respond_code("JoinGroup", ErrorCode::MEMBER_ID_REQUIRED);
    assert!(!world.is_in_flight("JoinGroup"));
    world.pass(Duration::from_millis(120));
    assert!(world.is_in_flight("JoinGroup"));
}

#[test]
fn the_join_group_request_timeout_exceeds_max_poll_interval() {
    for (max_poll, request_timeout, limit) in
        [(300, 30, 305), (10, 30, 30), (2_147_483, 30, 2_147_488)]
    {
        let config = GroupConfig {
            max_poll_interval: Duration::from_secs(max_poll),
            request_timeout: Duration::from_secs(request_timeout),
            ..eager()
        };
        let mut world = World::new(config);
        world.subscribe(&["t"]);
        let (id, _) = world.take("FindCoordinator");
        let mut effects = Vec::new();
        let found = Ok(Response::Coordinator(Ok(coordinator())));
        world
            .machine
            .handle_response(world.now, id, found, &mut effects);
        let limits = effects.iter().filter_map(|effect| match effect {
            Effect::SendRequest { request, limit, .. } => Some((kind(request), *limit)),
            _ => None,
        });
        let expected = ("JoinGroup", Duration::from_secs(limit));
        assert_eq!(limits.collect::<Vec<_>>(), [expected]);
    }
}

#[test]
fn a_rejected_sync_group_causes_a_rejoin() {
    for (code, member_id) in [
        (ErrorCode::REBALANCE_IN_PROGRESS, MEMBER),
        (ErrorCode::ILLEGAL_GENERATION, MEMBER),
        (ErrorCode::UNKNOWN_MEMBER_ID, ""),
    ] {
        let mut world = World::new(eager());
        world.subscribe(&["t"]);
        world.find();
        world.respond("JoinGroup", joined(1));
        world.respond_code("SyncGroup", code);
        assert_eq!(&*world.join_request().member_id, member_id, "{code}");
        assert_eq!(world.count("JoinGroup"), 2, "{code}");
        // If SyncGroup is rejected a second time, the member rejoins only after a backoff.
        world.respond("JoinGroup", joined(2));
        world.respond_code("SyncGroup", code);
        assert!(!world.is_in_flight("JoinGroup"), "{code}");
        world.pass(Duration::from_millis(240));
        assert!(world.is_in_flight("JoinGroup"), "{code}");
    }
}

#[test]
fn a_member_that_stops_polling_leaves_and_rejoins_on_the_next_poll() {
    let mut world = World::member(eager(), &["t-0"]);
    world.last_poll = LastPoll::At(world.now);
    let mut beats = 0;
    while !world.is_in_flight("LeaveGroup") {
        world.pass(HEARTBEAT);
        if world.is_in_flight("Heartbeat") {
            world.respond_code("Heartbeat", ErrorCode::NONE);
            beats += 1;
        }
        assert!(beats <= 100, "{world:?}");
    }
    assert!(beats >= 99, "{beats} heartbeats in five minutes");
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    assert_eq!(world.events[1].1, RebalanceEvent::Lost(parts(&["t-0"])));
    world.pass(MAX_POLL);
    assert_eq!(world.count("LeaveGroup"), 1);
    assert_eq!(world.count("JoinGroup"), 1);
    world.last_poll = in_a_poll(world.now);
    world.confirm();
    assert_eq!(&*world.join_request().member_id, "");
    assert_eq!(world.count("JoinGroup"), 2);
}

#[test]
fn a_member_stays_in_the_group_during_a_poll_longer_than_max_poll_interval() {
    let mut world = World::member(eager(), &["t-0"]);
    for _ in 0..300 {
        world.pass(HEARTBEAT);
        world.respond_code("Heartbeat", ErrorCode::NONE);
    }
    assert_eq!(world.count("LeaveGroup"), 0);
}

#[test]
fn the_coordinator_is_rediscovered_after_a_session_timeout_without_heartbeat_responses() {
    let mut world = World::member(eager(), &["t-0"]);
    world.pass(SESSION);
    assert!(world.is_in_flight("FindCoordinator"));
    assert_eq!(world.disconnects, 1);
    world.find();
    assert!(world.is_in_flight("Heartbeat"));
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    let call = world.commit(&[("t-0", 5)]);
    assert!(matches!(
        world.committed[&call],
        Err(GroupError::CommitFailed { .. } | GroupError::RebalanceInProgress { .. })
    ));
}

#[test]
fn after_a_subscription_change_a_cooperative_member_revokes_only_partitions_of_removed_topics() {
    let mut world = World::member(cooperative(), &["t-0", "u-0"]);
    world.subscribe(&["t"]);
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Revoked(parts(&["u-0"])))
    );
    assert!(!world.is_in_flight("JoinGroup"), "u-0 is not released yet");
    world.confirm();
    assert_eq!(join_metadata(&world).owned_partitions, parts(&["t-0"]));
    assert_eq!(join_metadata(&world).generation_id, Some(1));
    world.join(2, &["t-0"]);
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Assigned(Vec::new()))
    );
    assert_eq!(world.count("JoinGroup"), 2);
}

#[test]
fn a_cooperative_member_finishes_revoking_moved_partitions_before_it_rejoins() {
    let mut world = World::member(cooperative(), &["t-0", "t-1"]);
    world.rebalance();
    assert_eq!(
        join_metadata(&world).owned_partitions,
        parts(&["t-0", "t-1"])
    );
    world.join(2, &["t-1", "t-2"]);
    assert_eq!(world.assigned, parts(&["t-1"]).into_iter().collect());
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Revoked(parts(&["t-0"])))
    );
    // Heartbeats continue while the listener is running.
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::NONE);
    assert_eq!(world.count("JoinGroup"), 2);
    world.confirm();
    assert_eq!(
        join_metadata(&world).owned_partitions,
        parts(&["t-1", "t-2"])
    );
}

#[test]
fn a_member_removed_from_the_group_in_the_middle_of_a_rebalance_discards_its_new_assignment() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.rebalance();
    world.join(2, &["t-1"]);
    // The member is removed while t-0 is being revoked and the assignment of t-1 is queued.
    world.pass(HEARTBEAT);
    world.respond_code("Heartbeat", ErrorCode::UNKNOWN_MEMBER_ID);
    world.confirm();
    assert!(
        world.assigned.is_empty() && world.listener_owned.is_empty(),
        "{world:?}"
    );
}

#[test]
fn an_eager_member_revokes_all_partitions_before_rejoining_even_if_its_assigned_callback_is_pending()
 {
    let mut world = World::member(eager(), &["t-0"]);
    world.rebalance();
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Revoked(parts(&["t-0"])))
    );
    assert!(!world.is_in_flight("JoinGroup"));
    world.confirm();
    assert!(join_metadata(&world).owned_partitions.is_empty());
    world.join(2, &["t-0"]);
    world.rebalance();
    world.confirm();
    assert!(join_metadata(&world).owned_partitions.is_empty());
    assert_eq!(world.count("JoinGroup"), 3);
}

#[test]
fn if_the_subscription_changes_twice_during_a_join_the_member_rejoins_with_the_latest_one() {
    let mut world = World::new(cooperative());
    world.cluster(&["t", "u", "v"]);
    world.subscribe(&["t"]);
    world.find();
    world.subscribe(&["u"]);
    world.subscribe(&["v"]);
    world.join(1, &["t-0"]);
    assert!(world.assigned.is_empty(), "t is no longer subscribed");
    assert_eq!(join_metadata(&world).topics, [Arc::from("v")]);
    world.join(2, &["v-0"]);
    assert_eq!(world.assigned, parts(&["v-0"]).into_iter().collect());
}

#[test]
fn fenced_instance_id_is_fatal_and_the_member_rejoins_only_after_a_new_subscribe_call() {
    for request in ["Heartbeat", "JoinGroup", "SyncGroup", "OffsetCommit"] {
        let mut world = World::member(static_member(cooperative()), &["t-0"]);
        match request {
            "Heartbeat" => world.pass(HEARTBEAT),
            "OffsetCommit" => drop(world.commit(&[("t-0", 1)])),
            _ => world.rebalance(),
        }
        if request == "SyncGroup" {
            let Response::JoinGroup(Ok(mut response)) = joined(2) else {
                unreachable!("`joined` returns a successful JoinGroup response");
            };
            response.protocol = "cooperative-sticky".into();
            world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
        }
        let sent = world.count("JoinGroup");
        world.respond_code(request, ErrorCode::FENCED_INSTANCE_ID);
        assert!(
            matches!(world.failures[..], [GroupError::Fenced { .. }]),
            "{request}"
        );
        assert!(world.assigned.is_empty(), "{request}");
        world.confirm();
        world.pass(MAX_POLL);
        assert_eq!(world.count("JoinGroup"), sent, "{request}");
        assert_eq!(world.count("LeaveGroup"), 0, "{request}");
        // The member rejoins only when the application subscribes again.
        world.subscribe(&["t", "u"]);
        assert!(world.is_in_flight("JoinGroup") || world.is_in_flight("FindCoordinator"));
    }
}

#[test]
fn a_subscription_pattern_matches_whole_topic_names_including_topics_created_later() {
    let mut world = World::new(cooperative());
    world.cluster(&["t"]);
    let pattern = Subscription::Pattern("t.*".into());
    world
        .run(|machine, now, effects| machine.subscribe(now, pattern, effects))
        .unwrap();
    assert!(world.watched.all);
    world.find();
    assert_eq!(join_metadata(&world).topics, [Arc::from("t")]);
    world.join(1, &["t-0"]);
    world.confirm();
    world.cluster(&["t", "t2", "other-t"]);
    assert_eq!(
        join_metadata(&world).topics,
        [Arc::from("t"), Arc::from("t2")]
    );
}

#[test]
fn subscribing_to_an_invalid_regular_expression_fails_with_invalid_pattern() {
    let mut world = World::new(eager());
    let pattern = Subscription::Pattern("t(".into());
    let result = world.run(|machine, now, effects| machine.subscribe(now, pattern, effects));
    assert!(matches!(result, Err(GroupError::InvalidPattern { .. })));
}

#[test]
fn repeated_not_coordinator_errors_delay_the_next_find_coordinator_by_a_backoff() {
    for code in [
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ] {
        let mut world = World::new(eager());
        world.subscribe(&["t"]);
        for _ in 0..100 {
            if world.is_in_flight("FindCoordinator") {
                world.find();
            } else if world.is_in_flight("JoinGroup") {
                world.respond_code("JoinGroup", code);
            }
        }
        assert!(world.count("FindCoordinator") <= 3, "{code}: {world:?}");
    }
}

#[test]
fn a_member_removed_from_the_group_loses_its_partitions_and_rejoins_within_the_retry_backoff() {
    for (code, member_id) in [
        (ErrorCode::UNKNOWN_MEMBER_ID, ""),
        (ErrorCode::ILLEGAL_GENERATION, MEMBER),
    ] {
        for request in ["Heartbeat", "OffsetCommit"] {
            let mut world = World::member(cooperative(), &["t-0"]);
            if request == "Heartbeat" {
                world.pass(HEARTBEAT);
            } else {
                world.commit(&[("t-0", 1)]);
            }
            world.respond_code(request, code);
            assert!(world.assigned.is_empty());
            assert_eq!(
                world.last_event(),
                Some(&RebalanceEvent::Lost(parts(&["t-0"])))
            );
            world.confirm();
            world.pass(Duration::from_millis(120));
            assert_eq!(
                &*world.join_request().member_id,
                member_id,
                "{request} {code}"
            );
            assert_eq!(world.count("JoinGroup"), 2);
        }
    }
}

#[test]
fn the_group_leader_assigns_no_partitions_to_members_with_malformed_subscriptions() {
    let mut world = World::new(eager());
    world.cluster(&["t"]);
    world.subscribe(&["t"]);
    world.find();
    let own = world.join_request().protocols[0].1.clone();
    let Response::JoinGroup(Ok(mut response)) = joined(1) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.is_leader = true;
    response.members = vec![
        (MEMBER.into(), None, own),
        (
            "garbage".into(),
            None,
            Bytes::from_static(b"\0\x03\x7f\xff\xff\xff"),
        ),
        ("empty".into(), None, Bytes::new()),
    ];
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    let Request::SyncGroup(sync) = world.last("SyncGroup") else {
        panic!("{world:?}");
    };
    let counts: Vec<usize> = sync
        .assignments
        .iter()
        .map(|(_, bytes)| Assignment::decode(bytes).unwrap().partitions.len())
        .collect();
    assert_eq!(counts, [4, 0, 0]);
}

/// Builds a test fixture in which this member is the group leader and subscribes to topic `t`.
/// Another member subscribes to topic `w`, for which the leader has no metadata yet.
fn leader(config: GroupConfig, skip_assignment: bool) -> World {
    let mut world = World::new(config);
    world.cluster(&["t"]);
    world.subscribe(&["t"]);
    world.find();
    let own = world.join_request().protocols[0].1.clone();
    let other = JoinMetadata::new(["w"])
        .encode(JoinMetadata::VERSION)
        .unwrap();
    let Response::JoinGroup(Ok(mut response)) = joined(1) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.protocol = "cooperative-sticky".into();
    response.is_leader = true;
    response.skip_assignment = skip_assignment;
    response.members = vec![(MEMBER.into(), None, own), ("m-2".into(), None, other)];
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    world
}

/// The group leader waits for the metadata of all members' topics before it assigns partitions.
/// Later metadata causes a rebalance only if the partitions of those topics have changed.
#[test]
fn the_group_leader_rejoins_only_if_a_metadata_update_changes_the_groups_partitions() {
    let mut world = leader(cooperative(), false);
    assert!(world.watched.names.contains("w"));
    assert!(!world.is_in_flight("SyncGroup"), "w is not known yet");
    world.cluster(&["t", "w"]);
    world.respond("SyncGroup", synced(&["t-0", "t-1", "t-2", "t-3"]));
    world.confirm();
    for _ in 0..6 {
        world.cluster(&["t", "w", "unread"]);
    }
    assert_eq!(world.count("JoinGroup"), 1);
    world.cluster(&["t"]);
    assert_eq!(world.count("JoinGroup"), 2);
}

/// A static group leader that restarts does not compute an assignment (KIP-814), but still requests
/// the metadata of all members' topics. It must not mistake the arrival of that metadata for a
/// change of partitions.
#[test]
fn a_restarted_static_group_leader_does_not_rejoin_when_it_first_receives_topic_metadata() {
    let mut world = leader(static_member(cooperative()), true);
    world.cluster(&["t", "w"]);
    world.respond("SyncGroup", synced(&["t-0"]));
    world.confirm();
    world.cluster(&["t", "w"]);
    assert_eq!(world.count("JoinGroup"), 1);
}

/// The brokers have racks and the members have none, so the loss of a broker and its rack does not
/// affect the assignment.
#[test]
fn a_change_of_broker_racks_causes_no_rebalance_if_no_member_has_a_client_rack() {
    let racked = |nodes: &[i32]| {
        let mut racked = ClusterSnapshot::clone(&cluster(&["t"]));
        let racks = nodes.iter();
        racked.racks = racks.map(|&node| (NodeId(node), "rack".into())).collect();
        let replicas = (0..4).map(|_| vec![NodeId(1), NodeId(2)]).collect();
        racked.topics.get_mut("t").unwrap().replicas = Arc::new(replicas);
        Arc::new(racked)
    };
    let mut world = World::new(cooperative());
    world.see(racked(&[1, 2]));
    world.subscribe(&["t"]);
    world.find();
    let own = world.join_request().protocols[0].1.clone();
    let Response::JoinGroup(Ok(mut response)) = joined(1) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.protocol = "cooperative-sticky".into();
    response.is_leader = true;
    response.members = vec![(MEMBER.into(), None, own)];
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    world.respond("SyncGroup", synced(&["t-0", "t-1", "t-2", "t-3"]));
    world.confirm();
    for nodes in [&[1][..], &[1, 2], &[]] {
        world.see(racked(nodes));
    }
    assert_eq!(world.count("JoinGroup"), 1);
}

#[test]
fn without_topic_metadata_the_group_leader_sends_sync_group_after_half_the_session_timeout() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    world.find();
    let own = world.join_request().protocols[0].1.clone();
    let Response::JoinGroup(Ok(mut response)) = joined(1) else {
        unreachable!("`joined` returns a successful JoinGroup response");
    };
    response.is_leader = true;
    response.members = vec![(MEMBER.into(), None, own)];
    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
    for _ in 0..7 {
        world.pass(HEARTBEAT);
        world.respond_code("Heartbeat", ErrorCode::NONE);
    }
    assert!(!world.is_in_flight("SyncGroup"));
    world.pass(HEARTBEAT);
    assert!(world.is_in_flight("SyncGroup"));
}

#[test]
fn illegal_generation_for_a_commit_sent_before_a_rebalance_causes_no_partition_loss_or_rejoin() {
    let mut world = World::member(cooperative(), &["t-0"]);
    world.commit(&[("t-0", 1)]);
    let (commit, request) = world.take("OffsetCommit");
    world.rebalance();
    world.join(2, &["t-0"]);
    world.complete(commit, Ok(error(&request, ErrorCode::ILLEGAL_GENERATION)));
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
    assert_eq!(world.count("JoinGroup"), 2);
}

/// A negative generation in a JoinGroup response makes the member join again. Negative partition
/// numbers in its assignment are ignored.
#[test]
fn negative_generations_and_partition_numbers_from_the_coordinator_are_not_accepted() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    world.find();
    world.respond("JoinGroup", joined(-5));
    assert_eq!(world.count("SyncGroup"), 0);
    world.pass(Duration::from_millis(120));
    world.respond("JoinGroup", joined(i32::MAX));
    world.respond("SyncGroup", synced_with_negatives());
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
}

#[test]
fn an_undecodable_assignment_in_sync_group_is_reported_as_an_error_and_the_member_rejoins() {
    let mut world = World::new(eager());
    world.subscribe(&["t"]);
    world.find();
    world.respond("JoinGroup", joined(1));
    let garbage = Bytes::from_static(b"\0\0\x7f\xff\xff\xff");
    world.respond("SyncGroup", Response::SyncGroup(Ok(garbage)));
    assert!(matches!(
        world.reported_errors[..],
        [GroupError::ConsumerProtocol { .. }]
    ));
    world.pass(Duration::from_secs(1));
    assert!(world.is_in_flight("JoinGroup"));
}

/// The assignor panics in `user_data`, before the first JoinGroup request.
#[test]
fn a_panic_in_an_assignors_user_data_method_is_reported_with_the_assignors_name() {
    #[derive(Debug)]
    struct Panicking;
    impl Assignor for Panicking {
        fn name(&self) -> &str {
            "ours"
        }

        fn user_data(&self, _: &[TopicPartition], _: i32, _: &[Arc<str>]) -> Option<Bytes> {
            panic!("a bug in the assignor")
        }

        fn assign(&self, _: &TopicsMetadata, _: &[Member]) -> Vec<Vec<TopicPartition>> {
            Vec::new()
        }
    }
    let mut world = World::new(classic(Panicking));
    world.subscribe(&["t"]);
    let [GroupError::ConsumerProtocol { source, .. }] = &world.failures[..] else {
        panic!("{:?}", world.failures);
    };
    assert!(source.to_string().contains("ours"), "{source}");
}

#[test]
fn a_commit_made_while_leaving_the_group_waits_for_the_leave_response_and_carries_no_member_id() {
    for (config, leave) in [(eager(), "LeaveGroup"), (consumer(), "ConsumerHeartbeat")] {
        let mut world = World::member(config, &["t-0"]);
        world.unsubscribe();
        world.confirm();
        assert!(world.is_in_flight(leave));
        world.commit(&[("t-0", 1)]);
        assert_eq!(
            world.count("OffsetCommit"),
            0,
            "the commit waits for the leave response"
        );
        world.respond_code(leave, ErrorCode::NONE);
        let commit = world.respond_code("OffsetCommit", ErrorCode::NONE);
        assert!(
            matches!(commit, Request::OffsetCommit { identity: None, .. }),
            "{commit:?}"
        );
    }
}

#[test]
fn subscribing_while_leave_group_is_in_flight_joins_with_an_empty_member_id() {
    let mut world = World::member(eager(), &["t-0"]);
    world.unsubscribe();
    world.confirm();
    assert!(world.is_in_flight("LeaveGroup"));
    world.subscribe(&["t"]);
    assert_eq!(&*world.join_request().member_id, "");
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    world.join(2, &["t-0"]);
    assert_eq!(world.generation(), 2);
}

#[test]
fn a_leaving_member_sends_heartbeats_until_the_listener_has_handled_the_revocation() {
    let mut world = World::member(eager(), &["t-0"]);
    world.unsubscribe();
    for _ in 0..5 {
        world.pass(HEARTBEAT);
        world.respond_code("Heartbeat", ErrorCode::NONE);
    }
    assert_eq!(world.count("LeaveGroup"), 0);
    world.confirm();
    world.respond_code("LeaveGroup", ErrorCode::NONE);
    world.pass(SESSION);
    assert!(world.in_flight.is_empty(), "{world:?}");
}
