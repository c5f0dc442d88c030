//! A member gets a partition of a recreated topic, for which the coordinator has a committed
//! offset.

use std::time::Duration;

use consumer_app::{Consumer, TopicPartition};
use test_broker::{ApiKey, Fault, TestBroker};

use super::support::{Protocol, each, manual};
use crate::support::{broker, offsets, older_broker, produce, read, run, tp};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a member that has committed the 10 records of `t`, and has then given the topic up.
async fn former_owner(broker: &TestBroker, protocol: Protocol) -> Consumer {
    broker.create_topic("u", 1).unwrap();
    produce(broker, 0, 10);
    let mut consumer = manual(broker, protocol).spawn_local().unwrap();
    consumer.subscribe(["t", "u"]).await.unwrap();
    read(&mut consumer, 10).await;
    consumer.commit().await.unwrap();
    consumer.subscribe(["u"]).await.unwrap();
    consumer.poll(SECOND * 20).await.unwrap();
    consumer
}

/// Recreates `t` with the committed `offset`, and returns the first offset that the member then
/// reads.
async fn resumes_at(broker: &TestBroker, mut consumer: Consumer, offset: i64) -> i64 {
    broker.recreate_topic("t").unwrap();
    produce(broker, 0, 25);
    broker.set_committed("g", "t", 0, offset).unwrap();
    consumer.subscribe(["t", "u"]).await.unwrap();
    offsets(&consumer.poll(SECOND * 30).await.unwrap())[0]
}

#[test]
fn an_offset_that_was_committed_by_topic_id_is_resumed() {
    for offset in [4, 12] {
        each(|protocol| async move {
            let broker = broker(1);
            let consumer = former_owner(&broker, protocol).await;
            assert_eq!(resumes_at(&broker, consumer, offset).await, offset);
        });
    }
}

#[test]
fn an_offset_that_the_coordinator_has_kept_from_the_deleted_topic_skips_nothing() {
    each(|protocol| async move {
        let broker = broker(1);
        let consumer = former_owner(&broker, protocol).await;
        assert_eq!(resumes_at(&broker, consumer, 10).await, 0);
    });
}

#[test]
fn an_offset_that_was_committed_by_topic_name_skips_nothing() {
    each(|protocol| async move {
        let broker = older_broker(1, ApiKey::OffsetCommit, 2..=9);
        let consumer = former_owner(&broker, protocol).await;
        assert_eq!(resumes_at(&broker, consumer, 12).await, 0);
    });
}

#[test]
fn an_offset_far_beyond_the_deleted_log_is_resumed_although_it_was_committed_by_name() {
    each(|protocol| async move {
        let broker = older_broker(1, ApiKey::OffsetCommit, 2..=9);
        let consumer = former_owner(&broker, protocol).await;
        assert_eq!(resumes_at(&broker, consumer, 21).await, 21);
    });
}

#[test]
fn an_offset_that_the_applications_own_producer_may_have_committed_skips_nothing() {
    each(|protocol| async move {
        let broker = broker(1);
        let consumer = former_owner(&broker, protocol).await;
        consumer.group_metadata().await.unwrap();
        assert_eq!(resumes_at(&broker, consumer, 12).await, 0);
    });
}

/// Returns a broker that has kept the offset 10, which was committed for a deleted topic `t`.
fn broker_with_orphaned_offset() -> TestBroker {
    let broker = broker(1);
    broker.keep_offsets_of_deleted_topics();
    broker.set_committed("g", "t", 0, 10).unwrap();
    broker.delete_topic("t").unwrap();
    broker
}

fn create_successor(broker: &TestBroker) {
    broker.create_topic("t", 1).unwrap();
    produce(broker, 0, 15);
}

#[test]
fn a_returning_member_ignores_what_another_has_committed_for_the_deleted_topic() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = former_owner(&broker, protocol).await;
        broker.keep_offsets_of_deleted_topics();
        broker.set_committed("g", "t", 0, 12).unwrap();
        broker.recreate_topic("t").unwrap();
        produce(&broker, 0, 15);
        consumer.subscribe(["t", "u"]).await.unwrap();
        assert_eq!(offsets(&consumer.poll(SECOND * 30).await.unwrap())[0], 0);
    });
}

#[test]
fn a_new_member_ignores_the_offset_of_a_deleted_topic() {
    each(|protocol| async move {
        let broker = broker_with_orphaned_offset();
        create_successor(&broker);
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(offsets(&consumer.poll(SECOND * 30).await.unwrap())[0], 0);
        let partitions = [tp(0), TopicPartition::new("other", 0)];
        let committed = consumer.committed(&partitions);
        assert_eq!(committed.await.unwrap().into_values().flatten().count(), 0);
    });
}

#[test]
fn a_manual_assignment_ignores_the_offset_of_a_deleted_topic_while_metadata_is_slow() {
    run(async {
        let broker = broker_with_orphaned_offset();
        create_successor(&broker);
        broker.inject(Fault::delay(SECOND * 2).on(ApiKey::Metadata));
        let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(offsets(&consumer.poll(SECOND * 30).await.unwrap())[0], 0);
    });
}

#[test]
fn a_manual_assignment_that_precedes_the_new_topic_ignores_the_offset_of_the_deleted_one() {
    run(async {
        let broker = broker_with_orphaned_offset();
        let builder = manual(&broker, Protocol::Eager).set("allow.auto.create.topics", "false");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert!(consumer.poll(SECOND * 2).await.unwrap().is_empty());
        create_successor(&broker);
        assert_eq!(offsets(&consumer.poll(SECOND * 30).await.unwrap())[0], 0);
    });
}

#[test]
fn a_call_for_the_offset_of_an_assigned_topic_does_not_return_that_of_the_deleted_one() {
    run(async {
        let broker = broker_with_orphaned_offset();
        let builder = manual(&broker, Protocol::Eager).set("allow.auto.create.topics", "false");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        assert!(consumer.poll(SECOND * 2).await.unwrap().is_empty());
        let (committed, ()) = tokio::join!(consumer.committed([&tp(0)]), async {
            tokio::time::sleep(SECOND * 5).await;
            create_successor(&broker);
        });
        assert_eq!(committed.unwrap()[&tp(0)], None);
    });
}

#[test]
fn a_call_for_an_offset_succeeds_soon_after_a_recreation() {
    run(async {
        let broker = broker(1);
        let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        // No Fetch response reveals the change.
        consumer.pause([&tp(0)]).await.unwrap();
        consumer.poll(SECOND * 2).await.unwrap();
        broker.recreate_topic("t").unwrap();
        broker.set_committed("g", "t", 0, 4).unwrap();
        let committed = tokio::time::timeout(SECOND * 15, consumer.committed([&tp(0)]));
        let committed = committed.await.unwrap().unwrap();
        assert_eq!(committed[&tp(0)].as_ref().unwrap().offset, 4);
    });
}
