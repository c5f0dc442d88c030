//! Liveness, readiness and the snapshot.

mod age;
mod catch_up;
mod inspector;
mod lag;
mod operated;
mod partitions;
mod processor;
mod rebalances;

use std::time::Duration;

use consumer_app::health::{HealthStatus, PartitionStatus, ProblemKind, RebalanceKind};
use consumer_app::{Consumer, ConsumerHandle, Error};
use serde_json::json;
use test_broker::{ApiKey, Fault, ResponseError};
use tokio::time::{sleep, timeout};

use crate::group::support::{Protocol, automatic, each, joined, manual};
use crate::support::{
    broker, broker_of, broker_with, consumer, poll, poll_error, produce, reader_of, run, settle, tp,
};

const SECOND: Duration = Duration::from_secs(1);

/// Polls like a service that logs errors and carries on.
async fn poll_for(consumer: &mut Consumer, seconds: u32) {
    let polling = async {
        loop {
            drop(consumer.poll(SECOND).await);
        }
    };
    let _ = timeout(SECOND * seconds, polling).await;
}

async fn statuses(consumer: &ConsumerHandle) -> Vec<PartitionStatus> {
    let partitions = consumer.snapshot().await.unwrap().partitions;
    partitions
        .iter()
        .map(|partition| partition.status)
        .collect()
}

async fn assert_healthy(consumer: &ConsumerHandle) {
    let health = consumer.health().await;
    assert_eq!(health.to_string(), "healthy");
    assert!(health.is_live() && health.is_ready());
}

/// Checks the worst problem, and returns its message.
async fn assert_problem(
    consumer: &ConsumerHandle,
    status: HealthStatus,
    kind: ProblemKind,
) -> String {
    let health = consumer.health().await;
    assert_eq!(health.status, status, "{health}");
    assert_eq!(health.problems[0].kind, kind, "{health}");
    health.problems[0].message.clone()
}

#[test]
fn health_follows_the_life_of_a_consumer() {
    run(async {
        let broker = broker(1);
        broker.inject(Fault::delay(SECOND).on(ApiKey::Metadata).times(1));
        let mut consumer = consumer(&broker);
        // The time before the assignment does not count against max.poll.interval.ms.
        sleep(SECOND * 600).await;
        assert_problem(
            &consumer,
            HealthStatus::NotReady,
            ProblemKind::NothingAssigned,
        )
        .await;
        drop(consumer.assign([tp(0)]));
        assert_problem(&consumer, HealthStatus::NotReady, ProblemKind::Connecting).await;
        assert_eq!(statuses(&consumer).await, [PartitionStatus::Starting]);
        poll_for(&mut consumer, 2).await;
        assert_healthy(&consumer).await;
        consumer.close(SECOND).await.unwrap();
        assert_problem(&consumer, HealthStatus::Down, ProblemKind::Closed).await;
        assert!(matches!(consumer.snapshot().await, Err(Error::Closed)));
    });
}

#[test]
fn an_outage_fails_readiness_throughout_and_never_liveness() {
    for (is_silent, is_member) in [(false, false), (false, true), (true, false), (true, true)] {
        run(async {
            let broker = broker(2);
            let mut consumer = if is_member {
                joined(automatic(&broker, Protocol::Cooperative), 2).await
            } else {
                reader_of(&broker, 2, &[]).await
            };
            poll_for(&mut consumer, 2).await;
            let fault = if is_silent {
                Fault::silence()
            } else {
                Fault::close()
            };
            broker.inject(fault);
            poll_for(&mut consumer, 7).await;
            for second in 7..140 {
                let health = consumer.health().await;
                assert!(
                    health.is_live() && !health.is_ready(),
                    "silent {is_silent}, member {is_member}, {second} s: {health}"
                );
                poll_for(&mut consumer, 1).await;
            }
            broker.clear_faults();
            poll_for(&mut consumer, 90).await;
            assert_healthy(&consumer).await;
        });
    }
}

#[test]
fn a_health_check_leaves_the_error_for_poll() {
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let mut consumer = reader_of(&broker, 1, &[]).await;
        sleep(SECOND * 61).await;
        let message =
            assert_problem(&consumer, HealthStatus::NotReady, ProblemKind::Unreachable).await;
        assert!(message.contains("refused"), "{message}");
        assert!(matches!(
            consumer.poll(Duration::ZERO).await,
            Err(Error::Unreachable { .. })
        ));
    });
}

#[test]
fn reconnects_leader_moves_and_rebalances_stay_healthy() {
    each(async |protocol| {
        let broker = broker_of(2, 2);
        let mut first = joined(automatic(&broker, protocol), 2).await;
        poll_for(&mut first, 2).await;
        broker.inject(Fault::close().on(ApiKey::Fetch).times(2));
        broker.move_leader("t", 0, 2).unwrap();
        broker
            .move_coordinator("g", 3 - broker.coordinator("g").unwrap())
            .unwrap();
        let mut second = automatic(&broker, protocol).spawn_local().unwrap();
        second.subscribe(["t"]).await.unwrap();
        let handle = first.handle();
        let watch = async {
            for _ in 0..400 {
                assert_healthy(&handle).await;
                sleep(SECOND / 20).await;
            }
        };
        tokio::join!(watch, poll_for(&mut first, 20), poll_for(&mut second, 20));
        let changes = first.snapshot().await.unwrap().group.unwrap().rebalances;
        let oldest = changes.last().unwrap();
        assert_eq!(oldest.kind, RebalanceKind::Assigned);
        assert!(oldest.age >= SECOND * 22);
        assert!(
            changes
                .iter()
                .any(|change| change.kind == RebalanceKind::Revoked)
        );
    });
}

#[test]
fn a_long_poll_is_live_but_an_abandoned_one_is_not() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.interval.ms", "10000")]).await;
        let handle = consumer.handle();
        sleep(SECOND * 11).await;
        assert_problem(&handle, HealthStatus::Down, ProblemKind::NotPolling).await;
        let mut poll = Box::pin(consumer.poll(SECOND * 30));
        assert!(timeout(SECOND * 29, &mut poll).await.is_err());
        assert_healthy(&handle).await;
        sleep(SECOND * 12).await;
        assert_problem(&handle, HealthStatus::Down, ProblemKind::NotPolling).await;
    });
}

#[test]
fn a_member_without_partitions_is_ready_until_its_coordinator_fails() {
    each(async |protocol| {
        let broker = broker(1);
        let mut first = joined(manual(&broker, protocol), 1).await;
        let mut standby = manual(&broker, protocol)
            .client_id("z")
            .spawn_local()
            .unwrap();
        standby.subscribe(["t"]).await.unwrap();
        assert_problem(&standby, HealthStatus::NotReady, ProblemKind::Joining).await;
        tokio::join!(poll_for(&mut first, 15), poll_for(&mut standby, 15));
        assert_eq!(statuses(&standby).await, []);
        assert_healthy(&standby).await;
        for api in protocol.membership() {
            broker.inject(Fault::error(ResponseError::CoordinatorNotAvailable).on(*api));
        }
        poll_for(&mut standby, 12).await;
        assert_problem(
            &standby,
            HealthStatus::NotReady,
            ProblemKind::GroupUnavailable,
        )
        .await;
    });
}

#[test]
fn a_fenced_member_is_down() {
    run(async {
        let broker = broker(1);
        let builder = || manual(&broker, Protocol::Eager).set("group.instance.id", "a");
        let mut fenced = joined(builder(), 1).await;
        let _successor = joined(builder(), 1).await;
        poll_error(&mut fenced).await;
        assert_problem(&fenced, HealthStatus::Down, ProblemKind::GroupFailed).await;
        let group = fenced.snapshot().await.unwrap().group.unwrap();
        assert_eq!(group.rebalances[0].kind, RebalanceKind::Lost);
    });
}

#[test]
fn failing_commits_and_missing_topics_are_problems() {
    each(async |protocol| {
        let broker = broker(1);
        let mut consumer = joined(automatic(&broker, protocol), 1).await;
        broker.inject(
            Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::OffsetCommit),
        );
        produce(&broker, 0, 1);
        poll_for(&mut consumer, 15).await;
        assert_problem(
            &consumer,
            HealthStatus::Degraded,
            ProblemKind::CommitsFailing,
        )
        .await;
        broker.clear_faults();
        for (topics, status) in [
            (&["t", "typo"][..], HealthStatus::Degraded),
            (&["typo"], HealthStatus::NotReady),
        ] {
            broker.inject(Fault::error(ResponseError::UnknownTopicOrPartition).topic("typo"));
            consumer.subscribe(topics).await.unwrap();
            poll_for(&mut consumer, 15).await;
            assert_problem(&consumer, status, ProblemKind::TopicUnavailable).await;
        }
    });
}

#[test]
fn the_rebalance_history_is_bounded() {
    run(async {
        let broker = broker(20);
        let mut consumer = joined(manual(&broker, Protocol::Eager), 20).await;
        for _ in 0..20 {
            consumer.enforce_rebalance("test").unwrap();
            poll_for(&mut consumer, 1).await;
        }
        let changes = consumer.snapshot().await.unwrap().group.unwrap().rebalances;
        assert_eq!(
            (changes.len(), changes[0].count, changes[0].partitions.len()),
            (32, 20, 16)
        );
    });
}

#[test]
fn a_snapshot_serialises_positions_and_sessions_without_a_request() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer =
            reader_of(&broker, 1, &[("group.id", "g"), ("max.poll.records", "3")]).await;
        poll(&mut consumer).await;
        consumer.commit().await.unwrap();
        poll(&mut consumer).await;
        settle().await;
        let requests = broker.requests().len();
        let snapshot = consumer.snapshot().await.unwrap();
        settle().await;
        assert_eq!(broker.requests().len(), requests);
        let buffered = snapshot.partitions[0].buffered_bytes;
        assert!(buffered > 0 && buffered + snapshot.memory.reserved <= snapshot.memory.used);
        let json = serde_json::to_value(&snapshot).unwrap();
        let partition = json!({
            "topic": "t", "partition": 0, "status": "consuming", "detail": null, "broker": 1,
            "committed": 3, "oldest_unfinished": null, "position": 6, "fetch_position": 10,
            "log_start_offset": 0, "last_stable_offset": 10, "high_watermark": 10, "lag": 4, "committed_lag": 7,
            "lag_seconds": snapshot.partitions[0].lag_seconds.unwrap(), "buffered_bytes": buffered, "buffered_records": 4,
        });
        assert_eq!(json["partitions"], json!([partition]));
        assert_eq!(json["health"], json!({"status": "healthy", "problems": []}));
        assert_eq!(
            [
                &json["records_consumed"],
                &json["lag"],
                &json["poll_idle_ms"]
            ],
            [6, 4, 1]
        );
        let fetches = broker.requests_of(ApiKey::Fetch);
        let last = fetches.last().unwrap().fetch().unwrap();
        let session = json!({"id": last.session_id, "epoch": last.session_epoch, "partitions": 1});
        assert_eq!(json["brokers"][0]["session"], session);
    });
}
