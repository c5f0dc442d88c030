//! `auto.offset.reset=latest` chooses only where a group first starts on a topic.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::Instant;

use crate::group::support::{Protocol, automatic, committed, each, manual};
use crate::support::{broker_with, builder, produce, run, tp};

async fn subscribed(builder: ConsumerBuilder) -> Consumer {
    let builder = builder
        .set("auto.offset.reset", "latest")
        .set("metadata.max.age.ms", "2000");
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// A member that commits its start, and stores no offset.
async fn member(broker: &TestBroker, protocol: Protocol) -> Consumer {
    subscribed(automatic(broker, protocol).enable_auto_offset_store(false)).await
}

/// The partitions and offsets that arrive within 30 s.
async fn delivered(consumer: &mut Consumer) -> Vec<(i32, i64)> {
    let (mut all, end) = (Vec::new(), Instant::now() + Duration::from_secs(30));
    while Instant::now() < end {
        let records = consumer.poll(Duration::from_millis(200)).await.unwrap();
        all.extend(
            records
                .iter()
                .map(|record| (record.partition(), record.offset())),
        );
    }
    all
}

#[test]
fn a_position_that_retention_has_overtaken_resumes_at_the_log_start() {
    each(async |protocol| {
        let broker = broker_with(&[10]);
        broker.set_committed("g", "t", 0, 3).unwrap();
        broker.delete_records("t", 0, 8).unwrap();
        assert_eq!(
            delivered(&mut member(&broker, protocol).await).await,
            [(0, 8), (0, 9)]
        );
    });
}

#[test]
fn a_member_that_gets_only_the_added_partition_reads_it_from_the_start() {
    each(async |protocol| {
        let broker = broker_with(&[5, 2]);
        broker.set_committed("g", "t", 0, 5).unwrap();
        let mut consumer = member(&broker, protocol).await;
        consumer.unsubscribe().await.unwrap();
        consumer.assign([tp(1)]).await.unwrap();
        assert_eq!(delivered(&mut consumer).await, [(1, 0), (1, 1)]);
    });
}

#[test]
fn a_new_group_starts_at_the_end_although_it_has_offsets_of_another_topic() {
    each(async |protocol| {
        let broker = broker_with(&[5, 5]);
        broker.create_topic("other", 1).unwrap();
        broker.set_committed("g", "other", 0, 0).unwrap();
        let mut first = member(&broker, protocol).await;
        assert_eq!(delivered(&mut first).await, []);
        let mut second = member(&broker, protocol).await;
        assert_eq!(
            tokio::join!(delivered(&mut first), delivered(&mut second)),
            (vec![], vec![])
        );
        assert_eq!(second.assignment().len(), 1);
    });
}

#[test]
fn a_member_without_commits_reads_an_added_partition_and_a_recreated_topic_from_the_start() {
    each(async |protocol| {
        let broker = broker_with(&[1]);
        let mut consumer = member(&broker, protocol).await;
        assert_eq!(delivered(&mut consumer).await, []);
        broker.add_partitions("t", 2).unwrap();
        produce(&broker, 1, 1);
        assert_eq!(delivered(&mut consumer).await, [(1, 0)]);
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 2);
        assert_eq!(delivered(&mut consumer).await, [(0, 0), (0, 1)]);
    });
}

#[test]
fn a_topic_that_is_recreated_before_its_first_assignment_is_read_from_the_start() {
    each(async |protocol| {
        let broker = broker_with(&[1]);
        broker.set_committed("g", "t", 0, 1).unwrap();
        for api in protocol.membership() {
            broker.inject(Fault::delay(Duration::from_secs(4)).on(*api).times(1));
        }
        let mut consumer = member(&broker, protocol).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 2);
        assert_eq!(delivered(&mut consumer).await, [(0, 0), (0, 1)]);
    });
}

/// confluent_kafka_helpers' pull request 48: a crash on the first record of a partition skipped
/// that record.
#[test]
fn a_restart_repeats_a_partitions_first_record_if_only_another_partition_was_committed() {
    each(async |protocol| {
        let broker = broker_with(&[0, 1]);
        broker.set_committed("g", "t", 1, 1).unwrap();
        produce(&broker, 0, 1);
        for _ in 0..2 {
            let mut consumer = member(&broker, protocol).await;
            assert_eq!(delivered(&mut consumer).await, [(0, 0)]);
            consumer.close(Duration::from_secs(5)).await.unwrap();
        }
    });
}

#[test]
fn the_start_of_every_partition_is_committed_before_the_join() {
    each(async |protocol| {
        let broker = broker_with(&[5, 7]);
        for api in protocol.membership() {
            broker.inject(Fault::silence().on(*api));
        }
        let _consumer = member(&broker, protocol).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(
            [committed(&broker, 0), committed(&broker, 1)],
            [Some(5), Some(7)]
        );
    });
}

#[test]
fn records_that_are_written_while_the_coordinator_loads_are_delivered() {
    each(async |protocol| {
        // The second outage outlasts `default.api.timeout.ms`. In the third, partition 1 looks like
        // an added one.
        for (seconds, committed, first) in [(5, None, 7), (70, None, 7), (5, Some(5), 0)] {
            let broker = broker_with(&[5, 7]);
            if let Some(offset) = committed {
                broker.set_committed("g", "t", 0, offset).unwrap();
            }
            broker.inject(
                Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::OffsetFetch),
            );
            let mut consumer = member(&broker, protocol).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            produce(&broker, 1, 1);
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            assert_eq!(consumer.poll(Duration::ZERO).await.is_err(), seconds > 60);
            broker.clear_faults();
            assert_eq!(
                delivered(&mut consumer).await,
                Vec::from_iter((first..8).map(|offset| (1, offset)))
            );
        }
    });
}

/// The group has a member, so the commit before the join is rejected.
#[test]
fn a_topic_that_is_new_to_a_running_group_starts_where_it_was_subscribed() {
    each(async |protocol| {
        let broker = broker_with(&[5, 7]);
        broker.create_topic("other", 1).unwrap();
        let mut first = manual(&broker, protocol).spawn_local().unwrap();
        first.subscribe(["other"]).await.unwrap();
        crate::group::support::owns(&mut first, 1).await;
        broker.inject(Fault::delay(Duration::from_secs(2)).on(ApiKey::OffsetCommit));
        let mut second = member(&broker, protocol).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        // Another new member is faster with its partition.
        broker.set_committed("g", "t", 0, 5).unwrap();
        produce(&broker, 1, 1);
        let first_record = async {
            let records = second.poll(Duration::from_secs(30)).await.unwrap();
            assert_eq!(
                committed(&broker, 1),
                Some(7),
                "the commit precedes the delivery"
            );
            crate::support::offsets(&records)
        };
        assert_eq!(tokio::join!(delivered(&mut first), first_record).1, [7]);
    });
}

#[test]
fn the_start_outlasts_the_retention_without_any_commit_of_the_application() {
    each(async |protocol| {
        let cluster = TestBroker::builder().offsets_retention(Duration::from_secs(60));
        let broker = cluster.topic("t", 1).start_in_memory().unwrap();
        let mut consumer = member(&broker, protocol).await;
        assert!(
            consumer
                .poll(Duration::from_secs(70))
                .await
                .unwrap()
                .is_empty()
        );
        consumer.close(Duration::from_secs(5)).await.unwrap();
        produce(&broker, 0, 1);
        assert_eq!(
            delivered(&mut member(&broker, protocol).await).await,
            [(0, 0)]
        );
    });
}

#[test]
fn a_position_from_a_reset_detects_a_truncation() {
    each(async |protocol| {
        let broker = broker_with(&[0]);
        (0..5).for_each(|_| produce(&broker, 0, 1));
        let mut consumer = member(&broker, protocol).await;
        assert!(
            consumer
                .poll(Duration::from_secs(6))
                .await
                .unwrap()
                .is_empty()
        );
        broker.truncate("t", 0, 4).unwrap();
        broker.bump_leader_epoch("t", 0).unwrap();
        produce(&broker, 0, 2);
        assert_eq!(crate::support::read(&mut consumer, 2).await, [4, 5]);
    });
}

#[test]
fn a_group_that_never_commits_starts_at_the_end_in_each_run() {
    each(async |protocol| {
        let broker = broker_with(&[5, 7]);
        for end in [5, 9] {
            let mut consumer = subscribed(manual(&broker, protocol)).await;
            assert_eq!(delivered(&mut consumer).await, []);
            produce(&broker, 0, 1);
            assert_eq!(delivered(&mut consumer).await, [(0, end)]);
            consumer.close(Duration::from_secs(5)).await.unwrap();
            assert_eq!([committed(&broker, 0), committed(&broker, 1)], [None; 2]);
            produce(&broker, 0, 3);
        }
    });
}

#[test]
fn with_manual_commits_only_a_partition_that_the_member_saw_appear_is_read_from_its_start() {
    each(async |protocol| {
        let broker = broker_with(&[5, 7]);
        broker.set_committed("g", "t", 0, 5).unwrap();
        let mut consumer = subscribed(manual(&broker, protocol)).await;
        assert_eq!(delivered(&mut consumer).await, []);
        broker.add_partitions("t", 3).unwrap();
        produce(&broker, 2, 1);
        assert_eq!(delivered(&mut consumer).await, [(2, 0)]);
    });
}

#[test]
fn a_topic_that_is_created_after_the_subscription_is_read_from_its_start() {
    for builder in [manual, automatic] {
        each(async |protocol| {
            let broker = TestBroker::builder().start_in_memory().unwrap();
            let mut consumer = subscribed(builder(&broker, protocol)).await;
            assert_eq!(delivered(&mut consumer).await, []);
            broker.create_topic("t", 1).unwrap();
            produce(&broker, 0, 2);
            assert_eq!(delivered(&mut consumer).await, [(0, 0), (0, 1)]);
        });
    }
}

#[test]
fn a_topic_that_is_created_after_its_manual_assignment_is_read_from_its_start() {
    run(async {
        let broker = TestBroker::builder().start_in_memory().unwrap();
        let builder = builder(&broker).set("auto.offset.reset", "latest");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        consumer.poll(Duration::from_secs(60)).await.unwrap_err();
        broker.create_topic("t", 1).unwrap();
        produce(&broker, 0, 2);
        assert_eq!(delivered(&mut consumer).await, [(0, 0), (0, 1)]);
    });
}
