//! `auto.offset.reset.safe` with `latest`. The same steps without it show what it prevents.

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::TestBroker;
use tokio::time::Instant;

use crate::group::support::{Protocol, each, manual};
use crate::support::{broker_with, produce};

async fn member(broker: &TestBroker, protocol: Protocol, is_safe: bool) -> Consumer {
    let builder = manual(broker, protocol)
        .set("auto.offset.reset", "latest")
        .set("auto.offset.reset.safe", &is_safe.to_string())
        .set("metadata.max.age.ms", "2000");
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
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
    for (is_safe, expected) in [(true, &[(0, 8), (0, 9)][..]), (false, &[])] {
        each(async |protocol| {
            let broker = broker_with(&[10]);
            broker.set_committed("g", "t", 0, 3).unwrap();
            broker.delete_records("t", 0, 8).unwrap();
            assert_eq!(
                delivered(&mut member(&broker, protocol, is_safe).await).await,
                expected
            );
        });
    }
}

#[test]
fn a_member_that_gets_only_the_added_partition_reads_it_from_the_start() {
    for (is_safe, expected) in [(true, &[(1, 0), (1, 1)][..]), (false, &[])] {
        each(async |protocol| {
            let broker = broker_with(&[5, 2]);
            broker.set_committed("g", "t", 0, 5).unwrap();
            let mut consumer = member(&broker, protocol, is_safe).await;
            consumer.unsubscribe().await.unwrap();
            consumer.assign([crate::support::tp(1)]).await.unwrap();
            assert_eq!(delivered(&mut consumer).await, expected);
        });
    }
}

#[test]
fn a_new_group_starts_at_the_end_although_it_has_offsets_of_another_topic() {
    each(async |protocol| {
        let broker = broker_with(&[5, 5]);
        broker.create_topic("other", 1).unwrap();
        broker.set_committed("g", "other", 0, 0).unwrap();
        let mut first = member(&broker, protocol, true).await;
        assert_eq!(delivered(&mut first).await, []);
        let mut second = member(&broker, protocol, true).await;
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
        let mut consumer = member(&broker, protocol, true).await;
        assert_eq!(delivered(&mut consumer).await, []);
        broker.add_partitions("t", 2).unwrap();
        produce(&broker, 1, 1);
        assert_eq!(delivered(&mut consumer).await, [(1, 0)]);
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 2);
        assert_eq!(delivered(&mut consumer).await, [(0, 0), (0, 1)]);
    });
}

/// confluent_kafka_helpers' pull request 48: a crash on the first record of a partition skipped that record.
#[test]
fn a_restart_repeats_a_partitions_first_record_if_only_another_partition_was_committed() {
    each(async |protocol| {
        let broker = broker_with(&[0, 1]);
        broker.set_committed("g", "t", 1, 1).unwrap();
        produce(&broker, 0, 1);
        for _ in 0..2 {
            let mut consumer = member(&broker, protocol, true).await;
            assert_eq!(delivered(&mut consumer).await, [(0, 0)]);
            consumer.close(Duration::from_secs(5)).await.unwrap();
        }
    });
}
