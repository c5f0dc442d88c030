//! With the default settings, the end of a log includes the records behind an open transaction.

use std::time::Duration;

use consumer_app::health::{HealthStatus, ProblemKind};
use consumer_app::{Consumer, OffsetSpec};
use test_broker::TestBroker;
use tokio::time::{Instant, sleep};

use super::Log;
use crate::support::{broker, builder, configured, offsets, read, run, tp};

const SECOND: Duration = Duration::from_secs(1);

/// Producer 7's transaction is open at offset 0, and producer 8 has committed offsets 1 and 2.
fn behind_an_open_transaction() -> TestBroker {
    let broker = broker(1);
    let log = Log::at(0).data(7, &["open"]).data(8, &["a", "b"]);
    log.end(8, true).append_to(&broker);
    broker
}

async fn assigned(broker: &TestBroker) -> Consumer {
    let consumer = configured(broker, &[("enable.partition.eof", "true")]);
    consumer.assign([tp(0)]).await.unwrap();
    consumer
}

/// Fails if a poll has a record or an end.
async fn wait(consumer: &mut Consumer, time: Duration) {
    let until = Instant::now() + time;
    while Instant::now() < until {
        let records = consumer.poll(SECOND).await.unwrap();
        assert!(records.is_empty() && records.partition_eofs().is_empty());
    }
}

#[test]
fn a_job_handles_no_aborted_record() {
    run(async {
        let broker = behind_an_open_transaction();
        Log::at(4).end(7, false).append_to(&broker);
        let job = builder(&broker).group_id("g").processor(["t"]).until_end();
        let handle = job.handle();
        job.run(async |_| std::io::Result::Ok(())).await.unwrap();
        assert_eq!(handle.metrics().succeeded, 2);
    });
}

#[test]
fn no_end_is_reported_before_the_committed_records_behind_an_open_transaction() {
    run(async {
        let broker = behind_an_open_transaction();
        let mut consumer = assigned(&broker).await;
        wait(&mut consumer, SECOND * 5).await;
        assert_eq!(consumer.is_at_end(&tp(0)), Some(false));
        assert_eq!(consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)], 4);

        Log::at(4).end(7, false).append_to(&broker);

        let records = consumer.poll(SECOND * 5).await.unwrap();
        assert_eq!(offsets(&records), [1, 2]);
        assert_eq!(records.partition_eofs()[0].offset, 5);
        assert_eq!(consumer.is_at_end(&tp(0)), Some(true));
    });
}

#[test]
fn a_start_at_the_end_keeps_the_first_records_of_an_open_transaction() {
    run(async {
        let broker = behind_an_open_transaction();
        let mut consumer = configured(&broker, &[("auto.offset.reset", "latest")]);
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(consumer.await_position(&tp(0)).await.unwrap(), 0);
        assert_eq!(consumer.seek_to_end(&tp(0)).await.unwrap(), 0);
        let latest = consumer.list_offsets([(tp(0), OffsetSpec::Latest)]).await;
        assert_eq!(latest.unwrap()[&tp(0)].unwrap().offset, 0);

        Log::at(4).end(7, true).append_to(&broker);

        assert_eq!(read(&mut consumer, 3).await, [0, 1, 2]);
    });
}

#[test]
fn reading_to_the_end_finishes_although_transactions_always_overlap() {
    run(async {
        let broker = behind_an_open_transaction();
        let mut consumer = assigned(&broker).await;
        let end = consumer.end_offsets([&tp(0)]).await.unwrap()[&tp(0)];
        wait(&mut consumer, SECOND).await;

        // Each transaction begins before the previous one ends.
        Log::at(4).data(9, &["c"]).end(7, true).append_to(&broker);

        let records = consumer.poll(SECOND * 5).await.unwrap();
        assert_eq!(offsets(&records), [0, 1, 2]);
        assert_eq!(records.partition_eofs()[0].offset, end);
        assert_eq!(consumer.is_at_end(&tp(0)), Some(true));
        assert_eq!(consumer.current_lag(&tp(0)), Some(2));
    });
}

#[test]
fn the_lags_and_the_health_show_a_transaction_that_stays_open() {
    run(async {
        let broker = behind_an_open_transaction();
        let mut consumer = builder(&broker).group_id("g").spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        wait(&mut consumer, SECOND * 20).await;
        assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
        wait(&mut consumer, SECOND * 20).await;

        let snapshot = consumer.snapshot().await.unwrap();
        let health = &snapshot.health;
        assert_eq!(health.status, HealthStatus::Degraded);
        assert_eq!(health.problems[0].kind, ProblemKind::OpenTransaction);
        let cause = "t-0 has an open transaction at offset 0";
        assert!(health.to_string().contains(cause), "{health}");
        let partition = &snapshot.partitions[0];
        assert_eq!([partition.lag, partition.committed_lag], [Some(4); 2]);
        assert!(partition.lag_seconds > Some(0.0));
        let metrics = consumer.metrics().await.unwrap();
        assert_eq!(metrics.partitions[&tp(0)].lag, Some(4));

        Log::at(4).end(7, true).append_to(&broker);
        read(&mut consumer, 3).await;
        assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
    });
}

#[test]
fn transactions_that_overlap_but_end_leave_the_consumer_healthy() {
    run(async {
        let broker = broker(1);
        Log::at(0).data(0, &["a"]).append_to(&broker);
        let mut consumer = assigned(&broker).await;
        for producer in 0..6 {
            sleep(SECOND * 10).await;
            let log = Log::at(1 + 2 * producer).data(producer + 1, &["a"]);
            log.end(producer, true).append_to(&broker);
            read(&mut consumer, 1).await;
            assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
        }
    });
}

#[test]
fn the_lag_of_a_paused_partition_grows_behind_an_open_transaction() {
    run(async {
        let broker = behind_an_open_transaction();
        let mut consumer = assigned(&broker).await;
        wait(&mut consumer, SECOND).await;
        consumer.pause([&tp(0)]).await.unwrap();
        wait(&mut consumer, SECOND).await;
        Log::at(4).data(7, &["c", "d"]).append_to(&broker);
        wait(&mut consumer, SECOND * 25).await;
        assert_eq!(consumer.current_lag(&tp(0)), Some(6));
    });
}
