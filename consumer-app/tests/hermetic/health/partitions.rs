//! Provokes each status of a partition, and its end.

use consumer_app::Consumer;
use consumer_app::health::PartitionStatus::{self, *};
use consumer_app::health::{HealthStatus, ProblemKind};
use test_broker::{ApiKey, BatchBuilder, Fault, ResponseError};
use tokio::time::sleep;

use super::{SECOND, assert_healthy, assert_problem, poll_for, statuses};
use crate::support::{
    broker, broker_of, broker_with, poll, produce, produce_batches, reader_of, run, tp,
};

/// Partition 1 keeps this status across retries and the polls that return its errors, while
/// partition 0 is unaffected.
async fn assert_status(consumer: &mut Consumer, status: PartitionStatus, detail: &str) {
    poll_for(consumer, 7).await;
    for _ in 0..10 {
        let partitions = consumer.snapshot().await.unwrap().partitions;
        assert_eq!(
            [partitions[0].status, partitions[1].status],
            [CaughtUp, status],
            "{partitions:?}"
        );
        let actual = partitions[1].detail.as_deref().unwrap_or_default();
        assert!(actual.contains(detail), "{actual}");
        poll_for(consumer, 1).await;
    }
    if status.is_stalled() {
        assert_problem(
            consumer,
            HealthStatus::Degraded,
            ProblemKind::PartitionsStalled,
        )
        .await;
    } else {
        assert_healthy(consumer).await;
    }
}

async fn assert_recovers(consumer: &mut Consumer) {
    poll_for(consumer, 5).await;
    assert_eq!(statuses(consumer).await, [CaughtUp; 2]);
    assert_healthy(consumer).await;
}

#[test]
fn paused() {
    run(async {
        let broker = broker_with(&[1, 1]);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        consumer.pause([&tp(1)]).await.unwrap();
        assert_status(&mut consumer, Paused, "").await;
        consumer.resume([&tp(1)]).await.unwrap();
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn throttled() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_recovers(&mut consumer).await;
        broker.inject(
            Fault::throttle(SECOND * 20)
                .on(ApiKey::Fetch)
                .node(2)
                .times(1),
        );
        assert_status(&mut consumer, Throttled, "for another").await;
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn no_leader() {
    run(async {
        let broker = broker(2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_recovers(&mut consumer).await;
        broker.remove_leader("t", 1).unwrap();
        assert_status(&mut consumer, NoLeader, "LEADER_NOT_AVAILABLE").await;
        broker.move_leader("t", 1, 1).unwrap();
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn unknown_partition() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_status(
            &mut consumer,
            UnknownPartition,
            "UNKNOWN_TOPIC_OR_PARTITION",
        )
        .await;
        broker.add_partitions("t", 2).unwrap();
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn unauthorized_failing_or_unavailable_in_a_fetch_or_a_lookup() {
    let error = |error| Fault::error(error).partition("t", 1);
    for api in [ApiKey::Fetch, ApiKey::ListOffsets] {
        for (fault, status, detail) in [
            (
                error(ResponseError::TopicAuthorizationFailed),
                Unauthorized,
                "TOPIC_AUTHORIZATION_FAILED",
            ),
            (
                error(ResponseError::KafkaStorageError),
                Failing,
                "KAFKA_STORAGE_ERROR",
            ),
            (Fault::close().node(2), BrokerUnavailable, "closed"),
        ] {
            println!("{api:?}: {status}");
            run(async {
                let broker = broker_of(2, 2);
                broker.inject(fault.on(api));
                let mut consumer = reader_of(&broker, 2, &[]).await;
                assert_status(&mut consumer, status, detail).await;
                broker.clear_faults();
                assert_recovers(&mut consumer).await;
            });
        }
    }
}

/// No broker fails for 5 s.
#[test]
fn failing_although_the_broker_keeps_changing() {
    run(async {
        let broker = broker_of(3, 1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        poll_for(&mut consumer, 2).await;
        broker.inject(Fault::close().on(ApiKey::Fetch));
        for step in 1..30 {
            broker.move_leader("t", 0, 1 + step % 3).unwrap();
            poll_for(&mut consumer, 3).await;
            if step > 11 {
                let status = statuses(&consumer).await[0];
                assert!(status.is_stalled(), "{status} in step {step}");
            }
        }
        broker.clear_faults();
        poll_for(&mut consumer, 5).await;
        assert_healthy(&consumer).await;
    });
}

#[test]
fn unauthorized_for_every_partition_is_not_ready() {
    run(async {
        let broker = broker(2);
        broker.inject(Fault::error(ResponseError::TopicAuthorizationFailed).topic("t"));
        let mut consumer = reader_of(&broker, 2, &[]).await;
        poll_for(&mut consumer, 1).await;
        assert_eq!(statuses(&consumer).await, [Unauthorized; 2]);
        assert_eq!(
            assert_problem(
                &consumer,
                HealthStatus::NotReady,
                ProblemKind::PartitionsStalled
            )
            .await,
            "t-0 and 1 more are stalled: Metadata returned TOPIC_AUTHORIZATION_FAILED (29)"
        );
        broker.clear_faults();
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn failing_until_a_seek() {
    run(async {
        let broker = broker_with(&[0, 1]);
        let mut consumer = reader_of(&broker, 2, &[("auto.offset.reset", "none")]).await;
        consumer.seek(&tp(0), 0).await.unwrap();
        assert_status(&mut consumer, Failing, "no position").await;
        consumer.seek(&tp(1), 99).await.unwrap();
        assert_status(&mut consumer, Failing, "offset 99 is out of range").await;
        broker.inject(Fault::flip_records(65, 1).partition("t", 1));
        consumer.seek(&tp(1), 0).await.unwrap();
        assert_status(&mut consumer, Failing, "cannot be decoded").await;
        consumer.seek(&tp(1), 1).await.unwrap();
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn open_transaction() {
    for (level, status, detail) in [
        ("read_committed", OpenTransaction, "offset 3"),
        ("read_uncommitted", CaughtUp, ""),
    ] {
        run(async {
            let broker = broker_with(&[0, 3]);
            let mut consumer = reader_of(&broker, 2, &[("isolation.level", level)]).await;
            assert_recovers(&mut consumer).await;
            let open = BatchBuilder::new()
                .base_offset(3)
                .producer(7, 0, 0)
                .transactional()
                .record("a");
            broker.append_raw("t", 1, &open.build()).unwrap();
            assert_status(&mut consumer, status, detail).await;
            let commit = BatchBuilder::end_transaction(7, 0, true).base_offset(4);
            broker.append_raw("t", 1, &commit.build()).unwrap();
            assert_recovers(&mut consumer).await;
        });
    }
}

#[test]
fn not_polling() {
    run(async {
        let broker = broker(2);
        let mut consumer = reader_of(&broker, 2, &[]).await;
        assert_recovers(&mut consumer).await;
        produce(&broker, 1, 5);
        sleep(SECOND * 4).await;
        assert_eq!(statuses(&consumer).await, [CaughtUp, Consuming]);
        sleep(SECOND * 2).await;
        assert_eq!(statuses(&consumer).await, [CaughtUp, NotPolling]);
        assert_healthy(&consumer).await;
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn budget_full() {
    run(async {
        let broker = broker_of(2, 2);
        produce_batches(&broker, 0, 40, 50_000);
        let keys = [("buffer.memory", "1048576"), ("max.poll.records", "1")];
        let mut consumer = reader_of(&broker, 2, &keys).await;
        sleep(SECOND).await;
        produce_batches(&broker, 1, 1, 1_000_000);
        for _ in 0..3 {
            poll(&mut consumer).await;
            sleep(SECOND * 2).await;
            assert_eq!(statuses(&consumer).await, [Consuming, BudgetFull]);
        }
        // The cause replaces its symptom.
        sleep(SECOND * 4).await;
        assert_eq!(statuses(&consumer).await, [NotPolling; 2]);
        assert_recovers(&mut consumer).await;
    });
}

#[test]
fn records_held_beyond_the_budget_degrade_health() {
    run(async {
        let broker = broker(2);
        produce_batches(&broker, 1, 20, 100_000);
        let mut consumer = reader_of(&broker, 2, &[("buffer.memory", "1048576")]).await;
        let mut held = Vec::new();
        for _ in 0..30 {
            held.push(consumer.poll(SECOND).await);
        }
        assert_problem(&consumer, HealthStatus::Degraded, ProblemKind::MemoryHeld).await;
        drop(held);
        assert_recovers(&mut consumer).await;
    });
}
