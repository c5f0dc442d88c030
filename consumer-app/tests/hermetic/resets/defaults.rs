//! A program that chooses no reset receives every record that exists.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig};
use test_broker::TestBroker;
use tracing::Level;

use crate::support::log::{logged, logged_from};
use crate::support::{broker_with, builder, produce, read, run, tp};

async fn subscribed(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder.group_id("g").spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// The default, and the two configurations that Java and librdkafka would reset to the end.
fn builders() -> [fn(&TestBroker) -> ConsumerBuilder; 3] {
    [
        builder,
        |broker| builder(broker).config(&ConsumerConfig::librdkafka()),
        |broker| builder(broker).set("auto.offset.reset", "latest"),
    ]
}

#[test]
fn a_new_group_receives_the_existing_records() {
    let (log, ()) = logged_from(Level::INFO, || {
        run(async {
            let broker = broker_with(&[1_000, 0]);
            let mut consumer = subscribed(builder(&broker)).await;
            assert_eq!(read(&mut consumer, 1_000).await, Vec::from_iter(0..1_000));
        });
    });
    assert_eq!(log.matches("starting at its oldest").count(), 1, "{log}");
    assert!(log.contains("partition=t-0 offset=0 records=1000"), "{log}");
}

#[test]
fn retention_skips_only_the_deleted_records_and_reports_them() {
    for builder in builders() {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker_with(&[1_000]);
                broker.set_committed("g", "t", 0, 100).unwrap();
                broker.delete_records("t", 0, 437).unwrap();
                let mut consumer = subscribed(builder(&broker)).await;
                assert_eq!(read(&mut consumer, 563).await, Vec::from_iter(437..1_000));
                let metrics = consumer.metrics().await.unwrap();
                assert_eq!(metrics.offsets_deleted_unread, 337);
            });
        });
        assert!(log.contains("position=100 log_start=437"), "{log}");
    }
}

#[test]
fn a_position_after_the_log_end_counts_no_deleted_offset() {
    run(async {
        let broker = broker_with(&[10]);
        broker.set_committed("g", "t", 0, 50).unwrap();
        let mut consumer = subscribed(builder(&broker)).await;
        assert_eq!(read(&mut consumer, 10).await[0], 0);
        assert_eq!(consumer.metrics().await.unwrap().offsets_deleted_unread, 0);
    });
}

#[test]
fn an_added_partition_is_read_from_its_start() {
    for builder in builders() {
        run(async {
            let broker = broker_with(&[0]);
            let builder = builder(&broker).set("metadata.max.age.ms", "10000");
            let mut consumer = subscribed(builder).await;
            consumer.poll(Duration::from_secs(5)).await.unwrap();
            assert_eq!(consumer.position(&tp(0)), Some(0));
            broker.add_partitions("t", 2).unwrap();
            produce(&broker, 1, 100);
            assert_eq!(read(&mut consumer, 100).await, Vec::from_iter(0..100));
        });
    }
}

#[test]
fn a_job_returns_only_after_the_existing_records() {
    run(async {
        let broker = broker_with(&[100]);
        let job = builder(&broker).group_id("g").processor(["t"]).until_end();
        let handle = job.handle();
        job.run(async |_| std::io::Result::Ok(())).await.unwrap();
        assert_eq!(handle.metrics().succeeded, 100);
    });
}

#[test]
fn a_cache_is_ready_only_when_it_is_loaded() {
    run(async {
        let broker = broker_with(&[1_000]);
        let builder = builder(&broker).ready_when_caught_up(true);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let mut loaded = 0;
        while !consumer.health().await.is_ready() {
            loaded += consumer.poll(Duration::from_secs(1)).await.unwrap().len();
        }
        assert_eq!(loaded, 1_000);
    });
}
