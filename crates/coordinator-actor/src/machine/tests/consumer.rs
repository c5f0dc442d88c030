use super::*;
use crate::model::ConsumerHeartbeat;

fn beat(world: &World) -> &ConsumerHeartbeat {
    match world.last("ConsumerHeartbeat") {
        Request::ConsumerHeartbeat(heartbeat) => heartbeat,
        other => panic!("{other:?}"),
    }
}

fn next(world: &mut World, response: Response) {
    world.pass(Duration::from_secs(5));
    world.respond("ConsumerHeartbeat", response);
}

#[test]
fn the_first_heartbeat_carries_all_fields_and_the_next_omits_the_unchanged_ones() {
    let mut world = World::new(consumer());
    world.cluster(&["t"]);
    world.subscribe(&["t"]);
    world.find();
    let expected = ConsumerHeartbeat {
        member_id: MEMBER.into(),
        epoch: 0,
        rebalance_timeout: Some(MAX_POLL),
        topics: Some(vec!["t".into()]),
        regex: Some("".into()),
        assignor: None,
        owned: Some(Vec::new()),
        is_full: true,
    };
    assert_eq!(*beat(&world), expected);
    world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
    world.pass(Duration::from_millis(4999));
    assert_eq!(world.count("ConsumerHeartbeat"), 1);
    world.pass(Duration::from_millis(1));
    let expected = ConsumerHeartbeat {
        member_id: MEMBER.into(),
        epoch: 1,
        ..ConsumerHeartbeat::default()
    };
    assert_eq!(*beat(&world), expected);
    // After a lost response, the member backs off and sends all fields again.
    world.lose("ConsumerHeartbeat");
    world.find();
    assert_eq!(world.count("ConsumerHeartbeat"), 2);
    world.pass(Duration::from_millis(79));
    assert_eq!(world.count("ConsumerHeartbeat"), 2);
    world.pass(Duration::from_millis(41));
    assert!(beat(&world).is_full);
}

#[test]
fn receiving_the_same_empty_assignment_repeatedly_calls_the_assigned_callback_only_once() {
    let mut world = World::new(consumer());
    world.cluster(&["t"]);
    world.subscribe(&["t"]);
    world.find();
    world.join(1, &[]);
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Assigned(Vec::new()))
    );
    world.confirm();
    world.respond("ConsumerHeartbeat", heartbeat_response(1, Some(&[])));
    next(&mut world, heartbeat_response(1, Some(&[])));
    assert_eq!(world.events.len(), 1);
    assert_eq!(world.count("ConsumerHeartbeat"), 3);
}

#[test]
fn partitions_assigned_by_topic_id_are_applied_when_the_topics_metadata_arrives() {
    let mut world = World::new(consumer());
    world.cluster(&["t"]);
    world.subscribe(&["t", "u"]);
    world.find();
    world.join(1, &["t-0", "u-0"]);
    world.confirm();
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
    assert!(world.watched.ids.contains(&id("u")));
    assert_eq!(beat(&world).owned, Some(target(&["t-0"])));
    world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
    world.cluster(&["t", "u"]);
    world.confirm();
    assert_eq!(world.assigned, parts(&["t-0", "u-0"]).into_iter().collect());
    assert_eq!(beat(&world).owned, Some(target(&["t-0", "u-0"])));
    // Topic `u` is deleted and disappears from the metadata. The member must still revoke `u-0`
    // when the coordinator removes it from the assignment.
    world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
    world.cluster(&["t"]);
    next(&mut world, heartbeat_response(2, Some(&["t-0"])));
    world.confirm();
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
    assert_eq!(beat(&world).owned, Some(target(&["t-0"])));
}

#[test]
fn a_fenced_member_loses_its_partitions_and_rejoins() {
    for code in [ErrorCode::FENCED_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID] {
        let mut world = World::member(consumer(), &["t-0"]);
        world.pass(Duration::from_secs(5));
        world.respond_code("ConsumerHeartbeat", code);
        assert_eq!(
            world.last_event(),
            Some(&RebalanceEvent::Lost(parts(&["t-0"])))
        );
        assert!(world.assigned.is_empty());
        // The member rejoins only after the listener has handled the lost partitions, so that a
        // commit made in the `lost` callback is not sent with the new member epoch.
        assert!(!world.is_in_flight("ConsumerHeartbeat"), "{code}");
        world.confirm();
        assert_eq!(
            (beat(&world).epoch, beat(&world).is_full),
            (0, true),
            "{code}"
        );
        assert!(world.is_in_flight("ConsumerHeartbeat"), "at once");
        // If the member is fenced again, it rejoins only after a backoff.
        world.respond_code("ConsumerHeartbeat", code);
        assert!(!world.is_in_flight("ConsumerHeartbeat"));
    }
}

#[test]
fn a_member_fenced_while_leaving_does_not_rejoin() {
    let mut world = World::member(consumer(), &["t-0"]);
    world.unsubscribe();
    world.pass(Duration::from_secs(5));
    world.respond_code("ConsumerHeartbeat", ErrorCode::FENCED_MEMBER_EPOCH);
    world.confirm();
    world.pass(MAX_POLL);
    assert!(world.machine.member.has_left(), "{world:?}");
    assert!(world.failures.is_empty() && world.in_flight.is_empty());
}

#[test]
fn a_member_fenced_while_applying_a_new_assignment_discards_it_and_rejoins_with_epoch_0() {
    let mut world = World::member(consumer(), &["t-0"]);
    next(&mut world, heartbeat_response(2, Some(&["t-1"])));
    world.pass(Duration::from_secs(5));
    world.respond_code("ConsumerHeartbeat", ErrorCode::FENCED_MEMBER_EPOCH);
    world.confirm();
    assert!(world.assigned.is_empty(), "{world:?}");
    assert_eq!(beat(&world).epoch, 0);
}

/// Under KIP-848, a heartbeat with member epoch -1 leaves the group. A static member sends -2,
/// which keeps its assignment for a restart, unless the option is `LeaveGroup`. A dynamic member
/// with `RemainInGroup` sends neither.
#[test]
fn close_leaves_the_group_with_the_member_epoch_that_matches_the_leave_option() {
    let cases = [
        (false, LeaveOption::Default, Some(-1)),
        (false, LeaveOption::LeaveGroup, Some(-1)),
        (false, LeaveOption::RemainInGroup, None),
        (true, LeaveOption::Default, Some(-2)),
        (true, LeaveOption::LeaveGroup, Some(-1)),
        (true, LeaveOption::RemainInGroup, Some(-2)),
    ];
    for (is_static, option, epoch) in cases {
        for has_response in [true, false] {
            let config = if is_static {
                static_member(consumer())
            } else {
                consumer()
            };
            let mut world = World::member(config, &["t-0"]);
            // A regular heartbeat is in flight when the close begins.
            world.pass(Duration::from_secs(5));
            world.close(option, Duration::from_secs(30));
            world.close(option, Duration::from_secs(30));
            world.confirm();
            let sent = world.count("ConsumerHeartbeat");
            assert_eq!(sent, if epoch.is_some() { 4 } else { 3 });
            if let Some(epoch) = epoch {
                assert_eq!(beat(&world).epoch, epoch, "{is_static} {option:?}");
                if has_response {
                    world.respond("ConsumerHeartbeat", heartbeat_response(epoch, None));
                } else {
                    world.lose("ConsumerHeartbeat");
                }
            }
            assert_eq!(world.closed, 1, "{is_static} {option:?}: {world:?}");
        }
    }
}

#[test]
fn close_during_the_first_heartbeat_sends_a_leave_heartbeat() {
    let mut world = World::new(consumer());
    world.subscribe(&["t"]);
    world.find();
    world.close(LeaveOption::Default, Duration::from_secs(30));
    assert_eq!(beat(&world).epoch, -1);
}

#[test]
fn a_member_that_exceeds_max_poll_interval_leaves_the_group_and_rejoins_on_the_next_poll() {
    let mut world = World::member(consumer(), &["t-0"]);
    world.last_poll = LastPoll::At(world.now);
    while beat(&world).epoch != -1 {
        world.pass(Duration::from_secs(5));
        if beat(&world).epoch > 0 && world.is_in_flight("ConsumerHeartbeat") {
            world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
        }
    }
    let sent = world.count("ConsumerHeartbeat");
    assert_eq!(sent, 2 + 59 + 1);
    world.respond("ConsumerHeartbeat", heartbeat_response(-1, None));
    assert!(world.assigned.is_empty());
    world.pass(MAX_POLL);
    assert_eq!(world.count("ConsumerHeartbeat"), sent);
    world.last_poll = in_a_poll(world.now);
    world.confirm();
    assert_eq!(beat(&world).epoch, 0);
}

/// The heartbeat that acknowledges an assignment is repeated after an error or a lost response,
/// even if the coordinator has to be rediscovered.
#[test]
fn a_failed_heartbeat_that_acknowledges_an_assignment_is_sent_again() {
    let rejections = [
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::REBALANCE_IN_PROGRESS,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ];
    for rejection in rejections.map(Some).into_iter().chain([None]) {
        let mut world = World::new(consumer());
        world.cluster(&["t"]);
        world.subscribe(&["t"]);
        world.find();
        world.join(1, &["t-0"]);
        world.confirm();
        assert_eq!(beat(&world).owned, Some(target(&["t-0"])));
        match rejection {
            Some(code) => drop(world.respond_code("ConsumerHeartbeat", code)),
            None => world.lose("ConsumerHeartbeat"),
        }
        if world.is_in_flight("FindCoordinator") {
            world.find();
        }
        world.pass(Duration::from_secs(5));
        assert_eq!(world.count("ConsumerHeartbeat"), 3, "{rejection:?}");
        assert_eq!(beat(&world).owned, Some(target(&["t-0"])), "{rejection:?}");
    }
}

#[test]
fn fenced_instance_id_is_the_only_heartbeat_error_that_stops_a_subscribed_member() {
    let fatal = [ErrorCode::FENCED_INSTANCE_ID];
    let reported = [
        ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ErrorCode::INVALID_REQUEST,
        ErrorCode::GROUP_MAX_SIZE_REACHED,
        ErrorCode::UNSUPPORTED_ASSIGNOR,
        ErrorCode::UNSUPPORTED_VERSION,
        ErrorCode::UNRELEASED_INSTANCE_ID,
        ErrorCode::INVALID_REGULAR_EXPRESSION,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ];
    let passing = [
        ErrorCode(999),
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::REQUEST_TIMED_OUT,
        ErrorCode::UNKNOWN_SERVER_ERROR,
        ErrorCode::FENCED_MEMBER_EPOCH,
        ErrorCode::UNKNOWN_MEMBER_ID,
        ErrorCode::STALE_MEMBER_EPOCH,
        ErrorCode::REBALANCE_IN_PROGRESS,
    ];
    for position in ["first", "steady", "acknowledging", "revoking", "leaving"] {
        for code in fatal.into_iter().chain(reported).chain(passing) {
            let mut world = World::new(consumer());
            world.cluster(&["t"]);
            world.subscribe(&["t"]);
            world.find();
            if position != "first" {
                world.join(1, &["t-0", "t-1"]);
                world.confirm();
            }
            if position != "first" && position != "acknowledging" {
                world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
            }
            if position == "revoking" {
                next(&mut world, heartbeat_response(2, Some(&["t-0"])));
            }
            if position == "leaving" {
                world.unsubscribe();
                world.confirm();
            } else if !world.is_in_flight("ConsumerHeartbeat") {
                world.pass(Duration::from_secs(5));
            }
            world.respond_code("ConsumerHeartbeat", code);
            let what = format!("{position}, {code}");
            world.assert_alive(&what);
            let is_fatal = fatal.contains(&code) && position != "leaving";
            assert_eq!(world.failures.len(), usize::from(is_fatal), "{what}");
            let is_reported = reported.contains(&code) && position != "leaving";
            assert_eq!(
                world.reported_errors.len(),
                usize::from(is_reported),
                "{what}"
            );
            world.confirm();
            let sent = world.count("ConsumerHeartbeat");
            for _ in 0..5 {
                world.pass(Duration::from_secs(2));
                if world.is_in_flight("FindCoordinator") {
                    world.find();
                }
            }
            let continues =
                world.count("ConsumerHeartbeat") > sent || world.is_in_flight("ConsumerHeartbeat");
            let is_moving = matches!(
                code,
                ErrorCode::NOT_COORDINATOR
                    | ErrorCode::COORDINATOR_NOT_AVAILABLE
                    | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            );
            let has_left = position == "leaving" && !is_moving;
            assert_eq!(continues, !is_fatal && !has_left, "{what}");
            if is_fatal {
                assert!(world.assigned.is_empty(), "{what}");
            }
        }
    }
}

#[test]
fn a_heartbeat_interval_of_zero_from_the_coordinator_is_raised_to_100_ms() {
    let mut world = World::new(consumer());
    world.subscribe(&["t"]);
    world.find();
    let response = ConsumerHeartbeatResponse {
        member_id: None,
        epoch: 1,
        interval: Duration::ZERO,
        assignment: None,
    };
    for _ in 0..10 {
        let response = Response::ConsumerHeartbeat(Ok(response.clone()));
        world.respond("ConsumerHeartbeat", response);
        assert!(!world.is_in_flight("ConsumerHeartbeat"));
        world.pass(Duration::from_millis(100));
    }
    // A heartbeat response with a negative member epoch is invalid, so its assignment is ignored.
    world.respond("ConsumerHeartbeat", heartbeat_response(-7, Some(&["t-0"])));
    assert!(!world.is_in_flight("ConsumerHeartbeat") && world.assigned.is_empty());
    world.assert_alive("an epoch below zero");
}

#[test]
fn a_broker_without_the_consumer_group_heartbeat_api_causes_a_fatal_error() {
    let mut world = World::new(consumer());
    world.subscribe(&["t"]);
    world.find();
    let (id, _) = world.take("ConsumerHeartbeat");
    let error = WireError::UnsupportedVersion {
        peer: coordinator(),
        api: kafka_protocol::messages::ApiKey::ConsumerGroupHeartbeat,
        ours: kafka_protocol::protocol::VersionRange { min: 0, max: 1 },
        theirs: None,
    };
    world.complete(id, Err(error));
    assert!(matches!(
        world.failures[..],
        [GroupError::Unsupported { .. }]
    ));
}

/// Brokers before 4.0 support KIP-848 without patterns.
#[test]
fn a_broker_without_pattern_subscription_support_causes_a_fatal_error() {
    let mut world = World::new(consumer());
    world.subscribe(&["t"]);
    world.find();
    let (id, _) = world.take("ConsumerHeartbeat");
    let error = WireError::Encode {
        peer: coordinator(),
        api: kafka_protocol::messages::ApiKey::ConsumerGroupHeartbeat,
        version: 0,
        reason: "it has no patterns".into(),
    };
    world.complete(id, Err(error));
    assert!(matches!(
        world.failures[..],
        [GroupError::Unsupported { .. }]
    ));
}

#[test]
fn a_revocation_is_acknowledged_to_the_coordinator_only_after_the_commit_and_revoked_callback() {
    let mut world = World::member(rare_auto_commit(consumer()), &["t-0", "t-1"]);
    world.processed = offsets(&[("t-0", 7), ("t-1", 9)]);
    next(&mut world, heartbeat_response(2, Some(&["t-0"])));
    assert_eq!(world.last_event(), Some(&RebalanceEvent::Checkpoint));
    for _ in 0..3 {
        // While `t-1` is being revoked, heartbeats omit the owned partitions as unchanged, so the
        // coordinator still counts `t-1` as owned by this member.
        next(&mut world, heartbeat_response(2, None));
        assert_eq!(beat(&world).owned, None);
    }
    world.confirm();
    assert_eq!(world.commit_ok(), offsets(&[("t-1", 9)]));
    assert_eq!(
        world.last_event(),
        Some(&RebalanceEvent::Revoked(parts(&["t-1"])))
    );
    world.confirm();
    assert_eq!(beat(&world).owned, Some(target(&["t-0"])));
}

#[test]
fn a_member_that_resubscribes_before_its_leave_heartbeat_is_sent_gets_its_partitions_back() {
    let mut world = World::member(consumer(), &["t-0"]);
    world.unsubscribe();
    world.subscribe(&["t", "u"]);
    world.confirm();
    world.respond("ConsumerHeartbeat", heartbeat_response(1, None));
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
    // After the leave heartbeat, a new subscription joins with epoch 0.
    world.unsubscribe();
    world.confirm();
    assert_eq!(beat(&world).epoch, -1);
    world.subscribe(&["t"]);
    assert_eq!(beat(&world).epoch, 0);
}

#[test]
fn the_generation_is_minus_one_until_the_member_has_joined() {
    let mut world = World::new(consumer());
    world.subscribe(&["t"]);
    assert_eq!(world.generation(), -1);
    world.find();
    world.join(3, &[]);
    assert_eq!(world.generation(), 3);
}

/// The coordinator assigns the revoked partition `t-1` again, and revokes it again before the
/// member has reconciled. The coordinator then waits for a heartbeat that reports `t-1` as not
/// owned, and would remove the member if no such heartbeat came.
#[test]
fn every_target_assignment_change_is_acknowledged_by_a_heartbeat_with_the_owned_partitions() {
    let mut world = World::member(consumer(), &["t-0", "t-1"]);
    next(&mut world, heartbeat_response(1, Some(&["t-0"])));
    let revoked = world.unconfirmed.pop().unwrap();
    world.run(|machine, now, effects| machine.confirmed(now, revoked, effects));
    // The listener has handled the revocation of `t-1`, but not the `Assigned` event that follows
    // it. The member therefore has not finished applying the target assignment when the next target
    // arrives.
    assert!(!world.unconfirmed.is_empty());
    next(&mut world, heartbeat_response(2, Some(&["t-0", "t-1"])));
    world.confirm();
    world.respond("ConsumerHeartbeat", heartbeat_response(2, Some(&["t-0"])));
    assert!(world.is_in_flight("ConsumerHeartbeat"));
    assert_eq!(beat(&world).owned, Some(vec![(id("t"), vec![0])]));
    assert_eq!(world.assigned, parts(&["t-0"]).into_iter().collect());
    // The heartbeat that acknowledges the target assignment is sent only once.
    world.respond("ConsumerHeartbeat", heartbeat_response(3, None));
    assert!(!world.is_in_flight("ConsumerHeartbeat"));
}
