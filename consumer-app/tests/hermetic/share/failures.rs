//! Errors, membership and health.

use consumer_app::health::{HealthStatus, PartitionStatus, ProblemKind};
use consumer_app::share::ShareError;
use consumer_app::{Consumer, Error};
use test_broker::{Fault, ResponseError};
use tokio::time::sleep;

use super::*;
use crate::support::{broker, broker_with, builder, produce, run};

#[test]
fn sg6_lasting_errors_are_reported_with_backoff_and_consumption_resumes() {
    run(async {
        use ResponseError::*;
        let fetch = |error| Fault::error(error).on(ApiKey::ShareFetch);
        let heartbeat = |error| Fault::error(error).on(ApiKey::ShareGroupHeartbeat);
        for (fault, text, is_retriable) in [
            (
                fetch(ShareSessionLimitReached),
                "SHARE_SESSION_LIMIT_REACHED",
                true,
            ),
            (
                fetch(GroupAuthorizationFailed),
                "grant Read on the group",
                false,
            ),
            (
                fetch(TopicAuthorizationFailed).partition("t", 0),
                "t-0: ShareFetch failed: TOPIC_AUTH",
                false,
            ),
            (
                fetch(NotLeaderOrFollower).partition("t", 0),
                "NOT_LEADER_OR_FOLLOWER",
                true,
            ),
            (
                fetch(UnknownServerError).partition("t", 0),
                "UNKNOWN_SERVER_ERROR",
                true,
            ),
            (
                Fault::close().on(ApiKey::ShareFetch),
                "closed the connection",
                true,
            ),
            (
                Fault::silence().on(ApiKey::ShareFetch),
                "request.timeout.ms",
                true,
            ),
            (
                Fault::answer_body(vec![0xff; 9]).on(ApiKey::ShareFetch),
                "malformed",
                false,
            ),
            (
                heartbeat(UnsupportedVersion),
                "does not support share groups",
                false,
            ),
            (
                heartbeat(GroupIdNotFound),
                "the id of a consumer group",
                false,
            ),
            (heartbeat(GroupMaxSizeReached), "group.share.max.size", true),
            (heartbeat(NotCoordinator), "NOT_COORDINATOR", true),
            (Fault::close(), "no broker is available", true),
        ] {
            let broker = broker(1);
            broker.inject(fault);
            let mut consumer = member(
                &broker,
                &[
                    ("default.api.timeout.ms", "20000"),
                    ("request.timeout.ms", "2000"),
                ],
            )
            .await;
            let error = consumer.poll(SECOND * 22).await.expect_err(text);
            assert!(
                error.to_string().contains(text) && error.is_retriable() == is_retriable,
                "{text}: {error}"
            );
            assert!(
                fetches(&broker) + broker.requests_of(ApiKey::ShareGroupHeartbeat).len() < 50,
                "{text}"
            );
            assert_eq!(
                consumer.handle().health().await.status,
                HealthStatus::NotReady,
                "{text}"
            );
            broker.clear_faults();
            produce(&broker, 0, 1);
            assert_eq!(drain(&mut consumer).await, [0], "{text}");
            assert_eq!(
                consumer.handle().health().await.status,
                HealthStatus::Healthy,
                "{text}"
            );
        }
    });
}

#[test]
fn sg6_immediate_empty_responses_cause_no_busy_loop() {
    run(async {
        let builder = TestBroker::builder().topic("t", 1).request_log(10_000);
        let broker = builder.start_in_memory().unwrap();
        let empty = [[0; 11].as_slice(), &[1, 1, 0]].concat();
        broker.inject(Fault::answer_body(empty).on(ApiKey::ShareFetch));
        assert!(poll(&mut member(&broker, &[]).await).await.is_empty());
        // A burst of 2,000 requests is followed by 100 per second.
        let count = fetches(&broker);
        assert!((2000..=2501).contains(&count), "{count}");
    });
}

#[test]
fn a_failing_partition_does_not_stop_the_others() {
    run(async {
        let broker = broker_with(&[5, 5]);
        broker.inject(
            Fault::error(ResponseError::TopicAuthorizationFailed)
                .on(ApiKey::ShareFetch)
                .partition("t", 0),
        );
        let mut consumer = member(&broker, &[("max.poll.records", "1")]).await;
        let mut delivered = 0;
        for _ in 0..12 {
            match consumer.poll(SECOND).await {
                Ok(records) => delivered += records.len(),
                Err(error) => assert_eq!(error.partition(), Some(&tp(0))),
            }
            sleep(SECOND * 2).await;
        }
        let snapshot = consumer.handle().snapshot().await.unwrap();
        let statuses: Vec<_> = snapshot
            .partitions
            .iter()
            .map(|partition| partition.status)
            .collect();
        assert_eq!(
            (delivered, snapshot.health.status),
            (5, HealthStatus::Degraded)
        );
        assert_eq!(
            statuses,
            [PartitionStatus::Unauthorized, PartitionStatus::CaughtUp]
        );
    });
}

#[test]
fn a_broker_without_the_apis_is_named_as_the_cause() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .without_api(ApiKey::ShareGroupHeartbeat)
            .start_in_memory()
            .unwrap();
        let error = member(&broker, &[]).await.poll(SECOND).await.unwrap_err();
        assert!(
            matches!(error, Error::Share(ShareError::Unsupported(_))),
            "{error}"
        );
    });
}

#[test]
fn a_member_rejoins_after_its_removal_and_after_a_missed_poll_interval() {
    run(async {
        let broker = broker(1);
        let members = || broker.group("g").unwrap().members.len();
        let mut consumer = member(&broker, &[("max.poll.interval.ms", "3000")]).await;
        poll(&mut consumer).await;
        let id = consumer
            .handle()
            .snapshot()
            .await
            .unwrap()
            .group
            .unwrap()
            .member_id
            .unwrap();
        assert!(broker.expel_member("g", &id));
        consumer.poll(SECOND * 20).await.unwrap();
        assert_eq!(
            (members(), consumer.handle().assignment()),
            (1, vec![tp(0)])
        );
        sleep(SECOND * 4).await;
        assert!(members() == 0 && !consumer.handle().health().await.is_live());
        produce(&broker, 0, 1);
        assert_eq!(drain(&mut consumer).await, [0]);
        consumer.subscribe([""; 0]).await.unwrap();
        assert!(matches!(
            consumer.poll(SECOND).await,
            Err(Error::NothingAssigned)
        ));
        sleep(SECOND).await;
        assert!(members() == 0 && broker.share_sessions("g").is_empty());
    });
}

#[test]
fn new_partitions_and_a_recreated_topic_are_read() {
    run(async {
        let broker = broker_with(&[2]);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(drain(&mut consumer).await, [0, 1]);
        broker.add_partitions("t", 2).unwrap();
        produce(&broker, 1, 1);
        assert_eq!(consumer.poll(SECOND * 20).await.unwrap().len(), 1);
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 1);
        assert_eq!(
            deliveries(&consumer.poll(SECOND * 20).await.unwrap()),
            [(0, 1)]
        );
    });
}

#[test]
fn settings_and_calls_of_the_other_group_type_are_errors() {
    run(async {
        let broker = broker(1);
        let error = builder(&broker)
            .set("auto.offset.reset", "earliest")
            .set("isolation.level", "read_committed")
            .spawn_share_local()
            .unwrap_err()
            .to_string();
        assert!(
            [
                "share.auto.offset.reset",
                "share.isolation.level",
                "group.id"
            ]
            .iter()
            .all(|key| error.contains(key)),
            "{error}"
        );
        let error = Consumer::builder()
            .set(EXPLICIT.0, EXPLICIT.1)
            .spawn_local()
            .unwrap_err();
        assert!(
            error.to_string().contains("only to share consumers"),
            "{error}"
        );
        let consumer = member(&broker, &[("session.timeout.ms", "45000")]).await;
        let handle = consumer.handle();
        for result in [
            handle.commit().await,
            handle.assign([tp(0)]).await,
            handle.subscribe_pattern(".*").await,
        ] {
            assert!(
                matches!(result, Err(Error::Share(ShareError::NotApplicable))),
                "{result:?}"
            );
        }
    });
}

#[test]
fn a_session_that_keeps_failing_is_reported_although_it_works_in_between() {
    run(async {
        let lost = Fault::error(ResponseError::ShareSessionNotFound);
        for fault in [Fault::close(), lost] {
            let broker = broker(1);
            let mut consumer = member(&broker, &[]).await;
            let handle = consumer.handle();
            for failures in 1..=6 {
                broker.inject(fault.clone().on(ApiKey::ShareFetch).times(1));
                assert!(poll(&mut consumer).await.is_empty());
                if failures <= 3 {
                    assert_eq!(handle.health().await.status, HealthStatus::Healthy);
                }
            }
            let health = handle.health().await;
            assert_eq!(
                (health.status, health.problems[0].kind),
                (HealthStatus::Degraded, ProblemKind::ShareSessionsFailing)
            );
            assert!(consumer.poll(SECOND * 6).await.unwrap().is_empty());
            assert_eq!(handle.health().await.status, HealthStatus::Healthy);
        }
    });
}

#[test]
fn an_election_ends_the_report_of_a_missing_leader_before_the_next_response() {
    run(async {
        let broker = broker(1);
        broker.remove_leader("t", 0).unwrap();
        let mut consumer = member(&broker, &[]).await;
        let mut health_after_polls = async || {
            for _ in 0..10 {
                drop(consumer.poll(Duration::from_secs(1)).await);
            }
            consumer.handle().health().await.to_string()
        };
        assert!(health_after_polls().await.contains("LEADER_NOT_AVAILABLE"));
        broker.inject(Fault::delay(Duration::from_secs(20)).on(ApiKey::ShareFetch));
        broker.move_leader("t", 0, 1).unwrap();
        assert!(!health_after_polls().await.contains("LEADER_NOT_AVAILABLE"));
    });
}

#[test]
fn close_follows_a_coordinator_that_has_moved() {
    run(async {
        let broker = crate::support::broker_of(2, 1);
        produce(&broker, 0, 1);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 1);
        let other = broker.coordinator("g").unwrap() % 2 + 1;
        broker.move_coordinator("g", other).unwrap();
        consumer.close(SECOND * 10).await.unwrap();
        assert!(broker.group("g").unwrap().members.is_empty());
    });
}

#[test]
fn close_does_not_wait_long_for_a_coordinator_that_keeps_loading() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 1);
        broker.set_coordinator_loading("g", true);
        let closed = tokio::time::timeout(SECOND * 4, consumer.close(SECOND * 30));
        closed.await.unwrap().unwrap();
    });
}

#[test]
fn close_waits_for_a_silent_leader_only_if_it_has_acknowledgements() {
    run(async {
        for has_acknowledgements in [false, true] {
            let broker = broker_with(&[1]);
            let mut consumer = member(&broker, &[EXPLICIT]).await;
            let records = poll(&mut consumer).await;
            broker.inject(Fault::delay(SECOND * 10).on(ApiKey::ShareFetch));
            assert!(consumer.poll(SECOND).await.unwrap().is_empty());
            if has_acknowledgements {
                acknowledge(&mut consumer, &records, AcknowledgeType::Accept);
            }
            let patience = if has_acknowledgements { 12 } else { 2 };
            let closed = tokio::time::timeout(SECOND * patience, consumer.close(SECOND * 30));
            closed.await.unwrap().unwrap();
            let accepted = in_state(&broker, ShareRecordState::Accepted);
            assert_eq!(accepted.len(), usize::from(has_acknowledgements));
            assert!(broker.group("g").unwrap().members.is_empty());
        }
    });
}

#[test]
fn close_does_not_wait_long_for_a_frozen_coordinator() {
    run(async {
        let broker = broker(1);
        let mut consumer = member(&broker, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        broker
            .freeze_node(broker.coordinator("g").unwrap())
            .unwrap();
        let closed = tokio::time::timeout(SECOND * 4, consumer.close(SECOND * 30));
        closed.await.unwrap().unwrap();
    });
}
