//! Responds to each request of a classic member with every error code. The member must recover or
//! report the error.

use super::*;

#[test]
fn after_any_error_code_a_classic_member_ends_up_in_the_group_or_reports_a_fatal_error() {
    for code in (-1..=120).chain([999]).map(ErrorCode) {
        for request in [
            "FindCoordinator",
            "JoinGroup",
            "SyncGroup",
            "Heartbeat",
            "OffsetCommit",
        ] {
            for config in [eager(), cooperative(), static_member(eager())] {
                let mut world = World::new(config);
                world.cluster(&["t"]);
                world.subscribe(&["t"]);
                if request == "FindCoordinator" {
                    world.respond_code(request, code);
                    after(&mut world, request, code);
                    continue;
                }
                world.find();
                if request == "SyncGroup" {
                    let protocol = world.protocol();
                    let Response::JoinGroup(Ok(mut response)) = joined(1) else {
                        unreachable!("`joined` returns a successful JoinGroup response");
                    };
                    response.protocol = protocol.into();
                    world.respond("JoinGroup", Response::JoinGroup(Ok(response)));
                } else if request != "JoinGroup" {
                    world.join(1, &["t-0"]);
                    world.confirm();
                    world.commit(&[("t-0", 1)]);
                    world.pass(HEARTBEAT);
                }
                if code.is_ok() && matches!(request, "JoinGroup" | "SyncGroup") {
                    continue;
                }
                world.respond_code(request, code);
                after(&mut world, request, code);
            }
        }
    }
}

/// Lets all further requests succeed, and checks that the member has rejoined unless it reported a
/// fatal error.
fn after(world: &mut World, request: &str, code: ErrorCode) {
    let what = format!("{request}, {code}");
    world.assert_alive(&what);
    let mut generation = 1;
    for _ in 0..12 {
        world.confirm();
        world.pass(Duration::from_secs(1));
        for _ in 0..4 {
            if world.is_in_flight("FindCoordinator") {
                world.find();
            }
            if world.is_in_flight("JoinGroup") {
                generation += 1;
                world.join(generation, &["t-0"]);
            }
            if world.is_in_flight("Heartbeat") {
                world.respond_code("Heartbeat", ErrorCode::NONE);
            }
        }
    }
    let is_member = world.generation() > 0;
    assert_eq!(is_member, world.failures.is_empty(), "{what}: {world:?}");
    if !is_member {
        assert!(world.assigned.is_empty(), "{what}");
    }
}

/// An unauthorized or invalid topic will never be assigned, so its error is reported once per call
/// of `subscribe`.
#[test]
fn subscribing_to_an_unauthorized_or_invalid_topic_reports_one_error_that_names_the_topic() {
    let rejected = [
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, 1),
        (ErrorCode::INVALID_TOPIC_EXCEPTION, 1),
        // The next two error codes are not reported to the application, because the topic may still
        // appear.
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, 0),
        (ErrorCode::LEADER_NOT_AVAILABLE, 0),
    ];
    for config in [eager(), cooperative(), consumer()] {
        for (code, reports) in rejected {
            let mut world = World::new(config.clone());
            world.subscribe(&["t", "hidden"]);
            for others in [0, 1] {
                let mut cluster = ClusterSnapshot::clone(&cluster(&["t"]));
                cluster.missing.insert("hidden".into(), code);
                if others > 0 {
                    cluster.missing.insert("of another member".into(), code);
                }
                let cluster = Arc::new(cluster);
                world.run(|machine, now, effects| machine.cluster_changed(now, cluster, effects));
                assert_eq!(world.reported_errors.len(), reports, "{code}: {world:?}");
            }
            world.subscribe(&["t", "hidden"]);
            assert_eq!(world.reported_errors.len(), 2 * reports, "{code}");
            let reported_error = world.reported_errors.pop().map(|error| error.to_string());
            assert!(reported_error.is_none_or(|text| text.contains("hidden")));
            world.subscribe(&["t"]);
            assert_eq!(world.reported_errors.len(), (2 * reports).saturating_sub(1));
        }
    }
}

/// The error must name the subscription, because the broker's error message may be empty and
/// metadata may not show yet which topic is affected.
#[test]
fn if_the_broker_rejects_a_subscription_without_a_message_the_error_names_the_topics_or_pattern() {
    let topics = Subscription::Topics(["t", "hidden"].map(Arc::from).into());
    let pattern = Subscription::Pattern("t(".into());
    let cases = [
        (ErrorCode::TOPIC_AUTHORIZATION_FAILED, topics, "hidden, t"),
        (ErrorCode::INVALID_REGULAR_EXPRESSION, pattern, "t("),
    ];
    for (code, subscription, name) in cases {
        let mut world = World::new(consumer());
        world
            .run(|machine, now, effects| machine.subscribe(now, subscription, effects))
            .unwrap();
        world.find();
        let rejection = Response::ConsumerHeartbeat(Err((code, String::new())));
        world.respond("ConsumerHeartbeat", rejection);
        let messages = world.reported_errors.iter().chain(&world.failures);
        let messages: Vec<_> = messages.map(ToString::to_string).collect();
        assert_eq!(messages.len(), 1, "{code}");
        assert!(messages[0].contains(name), "{messages:?}");
        assert!(
            !messages[0].contains(": ;") && !messages[0].ends_with(": "),
            "{messages:?}"
        );
    }
}
