//! A topic is recreated, which changes its id (KIP-516).

use std::time::Duration;

use consumer_app::{Consumer, Error, PartitionError};
use test_broker::TestBroker;
use tokio::time::{Instant, sleep};

use crate::group::support::{Protocol, automatic, committed, each, manual};
use crate::support::{broker, broker_with, builder, consumer, offsets, produce, read, run, tp};

/// Polls for 20 s. Returns the delivered offsets and the errors.
pub(super) async fn drain(consumer: &mut Consumer) -> (Vec<i64>, Vec<Error>) {
    let (mut delivered, mut errors) = (Vec::new(), Vec::new());
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(20) {
        match consumer.poll(Duration::from_secs(1)).await {
            Ok(records) => delivered.extend(offsets(&records)),
            Err(error) => errors.push(error),
        }
        assert!(errors.len() < 50, "{errors:?}");
    }
    (delivered, errors)
}

fn recreate(broker: &TestBroker, records: usize) {
    broker.recreate_topic("t").unwrap();
    produce(broker, 0, records);
}

#[test]
fn a_topic_recreated_after_partitions_for_and_assign_is_read_from_its_start() {
    // The topic is recreated before or after the metadata refresh that follows the assignment.
    for seconds in [0, 10] {
        run(async {
            let broker = broker_with(&[10]);
            let mut consumer = consumer(&broker);
            let partitions = consumer.partitions_for("t").await.unwrap();
            consumer.assign(partitions).await.unwrap();
            read(&mut consumer, 10).await;
            sleep(Duration::from_secs(seconds)).await;
            recreate(&broker, 15);
            assert_eq!(drain(&mut consumer).await.0, Vec::from_iter(0..15));
        });
    }
}

#[test]
fn an_offset_assigned_after_an_unnoticed_recreation_is_kept() {
    run(async {
        let broker = broker(1);
        let mut consumer = consumer(&broker);
        consumer.partitions_for("t").await.unwrap();
        recreate(&broker, 15);
        consumer.assign_at([(tp(0), 12)]).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [12, 13, 14]);
    });
}

#[test]
fn a_topic_recreated_after_a_rebalance_is_read_from_its_start() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        broker.create_topic("u", 1).unwrap();
        let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t", "u"]).await.unwrap();
        read(&mut consumer, 10).await;
        consumer.subscribe(["t"]).await.unwrap();
        drain(&mut consumer).await;
        recreate(&broker, 15);
        assert_eq!(drain(&mut consumer).await.0, Vec::from_iter(0..15));
        assert_eq!(committed(&broker, 0), Some(15));
    });
}

/// OffsetCommit names the topic, so the broker accepts the old position for the new topic.
#[test]
fn an_offset_of_the_old_topic_committed_during_a_rebalance_skips_nothing() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        broker.create_topic("u", 1).unwrap();
        let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t", "u"]).await.unwrap();
        read(&mut consumer, 10).await;
        consumer.pause([&tp(0)]).await.unwrap();
        drain(&mut consumer).await;
        recreate(&broker, 15);
        consumer.subscribe(["t"]).await.unwrap();
        let mut delivered = drain(&mut consumer).await.0;
        consumer.resume([&tp(0)]).await.unwrap();
        delivered.extend(drain(&mut consumer).await.0);
        assert_eq!(delivered, Vec::from_iter(0..15));
    });
}

#[test]
fn a_recreated_topic_is_read_from_its_start_unless_the_policy_is_none() {
    for policy in ["latest", "by_duration:PT1H", "none"] {
        for records in [5, 15] {
            run(async {
                let broker = broker_with(&[10]);
                let builder = builder(&broker).set("auto.offset.reset", policy);
                let mut consumer = builder.spawn_local().unwrap();
                consumer.assign_at([(tp(0), 0)]).await.unwrap();
                read(&mut consumer, 10).await;
                recreate(&broker, records);
                sleep(Duration::from_secs(5)).await;
                if policy == "none" {
                    let error = consumer.poll(Duration::from_secs(5)).await.unwrap_err();
                    let expected = PartitionError::NoOffsetForPartition { partition: tp(0) };
                    assert!(matches!(error, Error::Partition(error) if error == expected));
                    consumer.seek_to_beginning(&tp(0)).await.unwrap();
                }
                assert_eq!(read(&mut consumer, records).await[0], 0);
            });
        }
    }
}

#[test]
fn a_rebalance_does_not_bring_back_the_offset_of_the_old_topic() {
    run(async {
        let broker = broker(1);
        produce(&broker, 0, 10);
        let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        recreate(&broker, 15);
        consumer.commit().await.unwrap();
        sleep(Duration::from_secs(5)).await;
        for expected in [0..15, 15..15] {
            consumer.enforce_rebalance("test").unwrap();
            assert_eq!(drain(&mut consumer).await.0, Vec::from_iter(expected));
            consumer.commit().await.unwrap();
        }
    });
}
