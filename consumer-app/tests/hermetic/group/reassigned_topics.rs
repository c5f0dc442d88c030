//! A member gives up a topic, which is then recreated, and gets it back with a committed offset.

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::{ApiKey, TestBroker};

use super::support::{Protocol, each, manual};
use crate::support::{broker, offsets, older_broker, produce, read};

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

/// Recreates `t` with the committed `offset`, and returns the first offset that the member then reads.
async fn resumes_at(broker: &TestBroker, mut consumer: Consumer, offset: i64) -> i64 {
    broker.recreate_topic("t").unwrap();
    produce(broker, 0, 15);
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
fn an_offset_that_the_applications_own_producer_may_have_committed_skips_nothing() {
    each(|protocol| async move {
        let broker = broker(1);
        let consumer = former_owner(&broker, protocol).await;
        consumer.group_metadata().await.unwrap();
        assert_eq!(resumes_at(&broker, consumer, 12).await, 0);
    });
}
