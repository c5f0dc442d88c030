//! `ready.when.caught.up`.

use std::convert::Infallible;

use consumer_app::ConsumerHandle;
use consumer_app::health::{HealthStatus, ProblemKind};
use consumer_app::testing::share_builder;
use test_broker::BatchBuilder;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::{SECOND, assert_healthy, assert_problem, poll_for};
use crate::group::support::{each, joined, manual};
use crate::support::{
    broker, broker_with, builder, poll, produce, read, reader_of, run, settle, tp,
};

const WAITS: (&str, &str) = ("ready.when.caught.up", "true");

async fn assert_catching_up(consumer: &ConsumerHandle) -> String {
    assert_problem(consumer, HealthStatus::NotReady, ProblemKind::CatchingUp).await
}

#[test]
fn readiness_waits_for_the_poll_after_the_last_record_and_then_stays() {
    run(async {
        let broker = broker_with(&[4, 0]);
        let mut consumer = reader_of(&broker, 2, &[WAITS, ("max.poll.records", "2")]).await;
        sleep(SECOND).await;
        assert_eq!(
            assert_catching_up(&consumer).await,
            "catching up in 1 of 2 partitions; at least 4 offsets remain"
        );
        read(&mut consumer, 4).await;
        assert_catching_up(&consumer).await;
        poll_for(&mut consumer, 1).await;
        assert_healthy(&consumer).await;

        produce(&broker, 1, 100);
        consumer.seek(&tp(0), 0).await.unwrap();
        poll(&mut consumer).await;
        assert_healthy(&consumer).await;
    });
}

#[test]
fn a_partition_that_is_never_at_its_end_catches_up_with_the_first_one() {
    run(async {
        let broker = broker_with(&[5]);
        let mut consumer = reader_of(&broker, 1, &[WAITS, ("max.poll.records", "1")]).await;
        settle().await;
        for _ in 0..=5 {
            assert_catching_up(&consumer).await;
            produce(&broker, 0, 2);
            read(&mut consumer, 1).await;
            settle().await;
        }
        assert_healthy(&consumer).await;
    });
}

/// KEDA's issue 5675: the marker after the last record left a lag of 1.
#[test]
fn a_final_transaction_marker_does_not_hold_up_readiness() {
    run(async {
        let broker = broker(1);
        let batch = BatchBuilder::new().producer(7, 0, 0).transactional();
        broker
            .append_raw("t", 0, &batch.record("a").build())
            .unwrap();
        let mut consumer = reader_of(
            &broker,
            1,
            &[WAITS, ("isolation.level", "read_uncommitted")],
        )
        .await;
        read(&mut consumer, 1).await;
        let marker = BatchBuilder::end_transaction(7, 0, true).base_offset(1);
        broker.append_raw("t", 0, &marker.build()).unwrap();
        poll_for(&mut consumer, 2).await;
        assert_eq!(consumer.known_end(&tp(0)), Some(2));
        assert_healthy(&consumer).await;
    });
}

/// Dekaf's pull request 2606: a member without partitions was never ready.
#[test]
fn a_standby_becomes_ready_but_waits_again_for_its_first_partition() {
    each(async |protocol| {
        let broker = broker(1);
        let mut first = joined(manual(&broker, protocol), 1).await;
        let standby = manual(&broker, protocol).client_id("z");
        let standby = standby
            .ready_when_caught_up(true)
            .set("max.poll.records", "1");
        let mut standby = standby.spawn_local().unwrap();
        standby.subscribe(["t"]).await.unwrap();
        tokio::join!(poll_for(&mut first, 15), poll_for(&mut standby, 15));
        assert_catching_up(&standby).await;
        tokio::join!(poll_for(&mut first, 30), poll_for(&mut standby, 30));
        assert_healthy(&standby).await;

        first.close(SECOND).await.unwrap();
        produce(&broker, 0, 3);
        read(&mut standby, 1).await;
        assert_catching_up(&standby).await;
        poll_for(&mut standby, 1).await;
        assert_healthy(&standby).await;
    });
}

/// Each step of a rolling deployment would otherwise take the standbys out of service.
#[test]
fn rebalances_that_assign_nothing_neither_delay_nor_end_the_readiness_of_a_standby() {
    each(async |protocol| {
        let broker = broker(1);
        let mut first = joined(manual(&broker, protocol), 1).await;
        let standby = manual(&broker, protocol).client_id("z");
        let mut standby = standby.ready_when_caught_up(true).spawn_local().unwrap();
        standby.subscribe(["t"]).await.unwrap();
        for round in 0..12 {
            first.enforce_rebalance("a deployment").unwrap();
            tokio::join!(poll_for(&mut first, 10), poll_for(&mut standby, 10));
            if round >= 3 {
                assert_healthy(&standby).await;
            }
        }
        assert_eq!(standby.assignment(), []);
    });
}

#[test]
fn a_processor_is_ready_once_its_records_are_handled_whatever_is_committed() {
    run(async {
        let broker = broker_with(&[3]);
        let builder = builder(&broker).group_id("g").ready_when_caught_up(true);
        let processor = builder.processor(["t"]).local();
        let processor = processor.commit_interval(SECOND * 3600);
        let handle = processor.handle();
        spawn_local(processor.run(async |_| {
            sleep(SECOND * 5).await;
            Ok::<_, Infallible>(())
        }));
        let consumer = handle.consumer().await.unwrap();
        while handle.metrics().succeeded < 3 {
            assert!(!consumer.health().await.is_ready());
            sleep(SECOND * 7 / 10).await;
        }
        assert_healthy(&consumer).await;
        produce(&broker, 0, 3);
        sleep(SECOND).await;
        assert_healthy(&consumer).await;
    });
}

#[test]
fn a_share_consumer_rejects_the_setting() {
    run(async {
        let builder = share_builder(&broker(1), "g").ready_when_caught_up(true);
        let error = builder.spawn_share_local().unwrap_err().to_string();
        assert!(error.contains("ready.when.caught.up"), "{error}");
    });
}
