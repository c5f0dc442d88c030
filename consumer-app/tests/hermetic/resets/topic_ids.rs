//! The id of a topic changes (KIP-516): it is recreated, or the address now leads to another
//! cluster.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture};
use consumer_app::{Consumer, Error, PartitionError};
use test_broker::TestBroker;
use tokio::time::{Instant, sleep};

use crate::group::support::{Protocol, automatic, committed, each, manual};
use crate::support::pipes::Pipe;
use crate::support::{broker, broker_with, builder, consumer, offsets, produce, read, run, tp};

/// Polls for 20 s. Returns the delivered offsets and the errors.
async fn drain(consumer: &mut Consumer) -> (Vec<i64>, Vec<Error>) {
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

#[track_caller]
fn assert_reported_once(errors: &[Error]) {
    let [Error::Partition(PartitionError::TopicIdChanged { partition, .. })] = errors else {
        panic!("{errors:?}");
    };
    assert_eq!(*partition, tp(0));
}

/// Two clusters behind one address; connects to the one that runs.
struct Failover([Pipe; 2]);

impl Failover {
    /// Both clusters have the same 10 records, under different topic ids.
    fn start() -> (TestBroker, TestBroker, Arc<Self>) {
        let clusters = [1, 2].map(|seed| {
            let builder = TestBroker::builder().seed(seed).topic("t", 1);
            let cluster = builder.start_in_memory().unwrap();
            produce(&cluster, 0, 10);
            cluster
        });
        let [primary, standby] = clusters.clone();
        (
            primary,
            standby,
            Arc::new(Self(clusters.each_ref().map(Pipe::new))),
        )
    }
}

impl Connect for Failover {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        Box::pin(async move {
            if let Ok(stream) = self.0[0].connect(host, port).await {
                return Ok(stream);
            }
            self.0[1].connect(host, port).await
        })
    }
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
fn poll_reports_a_recreation_under_every_policy_that_can_skip_records() {
    for policy in ["latest", "by_duration:PT1H", "none"] {
        for records in [5, 15] {
            run(async {
                let broker = broker_with(&[10]);
                let builder = builder(&broker).set("auto.offset.reset", policy);
                let mut consumer = builder.spawn_local().unwrap();
                consumer.assign_at([(tp(0), 0)]).await.unwrap();
                read(&mut consumer, 10).await;
                recreate(&broker, records);
                // The error precedes the records that were prefetched from the new topic.
                sleep(Duration::from_secs(5)).await;
                let error = consumer.poll(Duration::from_secs(5)).await.unwrap_err();
                if policy == "none" {
                    let expected = PartitionError::NoOffsetForPartition { partition: tp(0) };
                    assert!(matches!(error, Error::Partition(error) if error == expected));
                } else {
                    assert_reported_once(&[error]);
                }
                consumer.seek_to_beginning(&tp(0)).await.unwrap();
                assert_eq!(read(&mut consumer, records).await[0], 0);
            });
        }
    }
}

#[test]
fn a_failover_to_a_standby_and_back_skips_nothing_under_latest() {
    run(async {
        let (primary, standby, failover) = Failover::start();
        let builder = builder(&primary).set("auto.offset.reset", "latest");
        let mut consumer = builder.connector(failover).spawn_local().unwrap();
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        read(&mut consumer, 10).await;

        produce(&standby, 0, 10);
        primary.kill_node(1).await.unwrap();
        let (delivered, errors) = drain(&mut consumer).await;
        assert_eq!(delivered, Vec::from_iter(10..20));
        assert_reported_once(&errors);

        primary.restart_node(1).await.unwrap();
        produce(&primary, 0, 20);
        standby.kill_node(1).await.unwrap();
        let (delivered, errors) = drain(&mut consumer).await;
        assert_eq!(delivered, Vec::from_iter(20..30));
        assert_reported_once(&errors);
    });
}

#[test]
fn a_group_resumes_when_a_topic_id_returns() {
    each(|protocol| async move {
        let (primary, standby, failover) = Failover::start();
        let builder = manual(&primary, protocol).connector(failover);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        primary.kill_node(1).await.unwrap();
        assert_eq!(drain(&mut consumer).await.0.last(), Some(&9));
        primary.restart_node(1).await.unwrap();
        // The former member's session expires during this sleep.
        sleep(Duration::from_secs(50)).await;
        produce(&primary, 0, 5);
        standby.kill_node(1).await.unwrap();
        let delivered = drain(&mut consumer).await.0;
        assert!(delivered.ends_with(&Vec::from_iter(0..15)), "{delivered:?}");
    });
}

/// The standby does not know the member, so the partition is lost before the next poll.
#[test]
fn a_changed_topic_id_is_reported_across_a_rebalance() {
    each(|protocol| async move {
        let (primary, standby, failover) = Failover::start();
        let builder = manual(&primary, protocol).set("auto.offset.reset", "latest");
        let mut consumer = builder.connector(failover).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        drain(&mut consumer).await;
        produce(&standby, 0, 10);
        primary.kill_node(1).await.unwrap();
        sleep(Duration::from_secs(20)).await;
        assert_reported_once(&drain(&mut consumer).await.1);
    });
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

#[test]
fn a_leader_epoch_of_the_old_topic_is_not_committed() {
    run(async {
        let broker = broker(1);
        produce(&broker, 0, 10);
        let builder = manual(&broker, Protocol::Eager).set("auto.offset.reset", "latest");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign_at([(tp(0), 0)]).await.unwrap();
        read(&mut consumer, 10).await;
        recreate(&broker, 10);
        assert_reported_once(&drain(&mut consumer).await.1);
        consumer.commit().await.unwrap();
        assert_eq!(
            consumer.all_committed().await.unwrap()[&tp(0)],
            Some(10.into())
        );
    });
}
