//! The lag in seconds. Ages are compared in whole hours, because the test also takes real time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use consumer_app::ConsumerHandle;
use consumer_app::processor::{BoxError, Delivery};
use test_broker::{BatchBuilder, ProducerRecord, TestBroker};
use tokio::time::sleep;

use super::SECOND;
use crate::support::{broker, builder, poll, reader_of, run, tp};

const HOUR: Duration = Duration::from_secs(3600);

fn hours_ago(hours: i64) -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64
        - hours * 3_600_000
}

/// Appends one batch, whose records have these ages at the start of the test.
fn produce(broker: &TestBroker, ages: &[i64]) {
    let records = ages.iter().map(|age| {
        ProducerRecord::new("v")
            .key(age.to_string())
            .timestamp(hours_ago(*age))
    });
    broker.produce("t", 0, records).unwrap();
}

/// The lag on which the snapshot and the metrics agree.
async fn hours(consumer: &ConsumerHandle) -> f64 {
    sleep(SECOND).await;
    let measured = consumer.metrics().await.unwrap().partitions[&tp(0)].lag_seconds;
    let shown = consumer.snapshot().await.unwrap().partitions[0].lag_seconds;
    let [measured, shown] = [measured, shown].map(|seconds| (seconds.unwrap() / 3600.0).round());
    assert_eq!(measured, shown);
    shown
}

#[test]
fn it_follows_a_poll_loop_grows_while_that_is_stuck_and_ends_at_zero() {
    run(async {
        let broker = broker(1);
        produce(&broker, &[50, 40, 30]);
        produce(&broker, &[20, 10]);
        let keys = [
            ("max.poll.records", "1"),
            ("group.id", "g"),
            ("enable.auto.commit", "false"),
            ("fetch.max.wait.ms", "20000"),
        ];
        let mut consumer = reader_of(&broker, 1, &keys).await;
        for age in [50.0, 40.0, 30.0, 20.0] {
            assert_eq!(hours(&consumer).await, age, "buffered");
            assert_eq!(poll(&mut consumer).await.len(), 1);
            assert_eq!(hours(&consumer).await, age, "delivered");
            consumer.commit().await.unwrap();
        }
        sleep(HOUR).await;
        assert_eq!(hours(&consumer).await, 11.0);
        while !poll(&mut consumer).await.is_empty() {}
        sleep(HOUR).await;
        assert_eq!(
            consumer.snapshot().await.unwrap().partitions[0].lag_seconds,
            Some(0.0)
        );
        consumer.seek(&tp(0), 0).await.unwrap();
        assert_eq!(hours(&consumer).await, 52.0);
        assert!(!consumer.poll_batches(SECOND).await.unwrap().is_empty());
        assert_eq!(hours(&consumer).await, 52.0);
    });
}

#[test]
fn it_counts_from_the_first_record_that_is_not_stored() {
    run(async {
        let broker = broker(1);
        produce(&broker, &[30, 20, 10]);
        let keys = [
            ("max.poll.records", "1"),
            ("group.id", "g"),
            ("enable.auto.offset.store", "false"),
        ];
        let mut consumer = reader_of(&broker, 1, &keys).await;
        while !poll(&mut consumer).await.is_empty() {}
        for (next, age) in [(1, 20.0), (2, 10.0), (3, 0.0)] {
            consumer.store_next_offset(&tp(0), next).unwrap();
            assert_eq!(hours(&consumer).await, age);
        }
    });
}

#[test]
fn a_record_without_a_usable_timestamp_counts_from_the_first_report() {
    for (timestamp, is_paused) in [(-1, false), (i64::MAX, false), (hours_ago(0), true)] {
        run(async {
            let broker = broker(1);
            produce(&broker, &[100]);
            let mut consumer = reader_of(&broker, 1, &[("fetch.max.wait.ms", "20000")]).await;
            while !poll(&mut consumer).await.is_empty() {}
            if is_paused {
                consumer.pause(&[tp(0)]).await.unwrap();
            }
            sleep(SECOND * 60).await;
            broker
                .append(
                    "t",
                    0,
                    &BatchBuilder::new().timestamp(timestamp).record("v").build(),
                )
                .unwrap();
            sleep(SECOND * 60).await;
            assert_eq!(hours(&consumer).await, 0.0);
            sleep(HOUR).await;
            assert_eq!(hours(&consumer).await, 1.0);
        });
    }
}

#[test]
fn a_trailing_transaction_marker_has_no_age() {
    run(async {
        let broker = broker(1);
        let records = BatchBuilder::new()
            .producer(1, 0, 0)
            .transactional()
            .record("v");
        for batch in [
            records,
            BatchBuilder::end_transaction(1, 0, true).base_offset(1),
        ] {
            broker
                .append_raw(
                    "t",
                    0,
                    &batch.leader_epoch(0).timestamp(hours_ago(5)).build(),
                )
                .unwrap();
        }
        let keys = [("group.id", "g"), ("enable.auto.offset.store", "false")];
        let mut consumer = reader_of(&broker, 1, &keys).await;
        assert_eq!(poll(&mut consumer).await.len(), 1);
        assert_eq!(hours(&consumer).await, 5.0);
        consumer.store_next_offset(&tp(0), 1).unwrap();
        assert_eq!(hours(&consumer).await, 0.0);
    });
}

#[test]
fn a_processor_reports_its_lowest_unfinished_record() {
    run(async {
        let broker = broker(1);
        produce(&broker, &[30, 20, 10]);
        let processor = builder(&broker).group_id("g").processor(["t"]).local();
        let handle = processor.handle();
        tokio::task::spawn_local(processor.run(async |record: Delivery| {
            if record.offset() == 1 {
                sleep(SECOND * 60).await;
            }
            Ok::<_, BoxError>(())
        }));
        for age in [20.0, 0.0] {
            sleep(SECOND * 40).await;
            assert_eq!(hours(&handle.consumer().await.unwrap()).await, age);
        }
    });
}

/// kafka-lag-exporter's issues 37 and 45: a quiet partition without a commit, or with expired
/// records, had a huge lag.
#[test]
fn old_records_before_the_position_have_no_age() {
    for (reset, log_start) in [("latest", 0), ("earliest", 2)] {
        run(async {
            let broker = broker(1);
            produce(&broker, &[30, 20]);
            broker.delete_records("t", 0, log_start).unwrap();
            let consumer = reader_of(
                &broker,
                1,
                &[("group.id", "g"), ("auto.offset.reset", reset)],
            )
            .await;
            sleep(SECOND * 60).await;
            assert_eq!(
                consumer.snapshot().await.unwrap().partitions[0].lag_seconds,
                Some(0.0)
            );
        });
    }
}

#[test]
fn a_retry_by_pause_and_seek_keeps_the_age() {
    run(async {
        let broker = broker(1);
        produce(&broker, &[5, 5]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        poll(&mut consumer).await;
        consumer.pause([&tp(0)]).await.unwrap();
        for offset in [1, 1, 0] {
            consumer.seek(&tp(0), offset).await.unwrap();
            assert_eq!(hours(&consumer).await, 5.0);
        }
    });
}
