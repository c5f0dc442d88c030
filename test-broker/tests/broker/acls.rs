//! Topics that an ACL denies. The comparison with Kafka covers the other APIs and all versions.

use std::time::Duration;

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, MetadataRequest};
use test_broker::{BatchBuilder, TestBroker};

use crate::client::{Fetch, client, produce, text, topic_name};

/// TOPIC_AUTHORIZATION_FAILED.
const DENIED: i16 = 29;

fn broker() -> TestBroker {
    let broker = TestBroker::builder().topic("open", 1).topic("secret", 1);
    broker.start_in_memory().expect("a broker")
}

fn full_heartbeat(epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_member_id(text("a"))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(20_000)
        .with_topic_partitions(Some(Vec::new()))
}

#[tokio::test]
async fn metadata_does_not_reveal_whether_a_denied_topic_exists() {
    let broker = broker();
    let mut client = client(&broker, 1);
    for name in ["secret", "absent"] {
        broker.deny_topic(name);
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let topic = &client.call(&request, 12).await.topics[0];
        assert_eq!((topic.error_code, topic.topic_id.is_nil()), (DENIED, true));
    }
    let all = MetadataRequest::default().with_topics(None);
    assert_eq!(client.call(&all, 12).await.topics.len(), 1);
    broker.allow_topic("secret");
    assert_eq!(client.call(&all, 12).await.topics.len(), 2);
}

#[tokio::test]
async fn only_clients_are_denied_reads_and_writes() {
    let broker = broker();
    let mut client = client(&broker, 1);
    broker.deny_topic("secret");
    broker.produce("secret", 0, ["a"]).expect("appended");
    let batch = BatchBuilder::new().record("b").build();
    let write = produce(&broker, "secret", 0, &batch, 9);
    let response = client.call(&write, 9).await;
    assert_eq!(
        response.responses[0].partition_responses[0].error_code,
        DENIED
    );
    let fetch = Fetch::at(&broker, "secret", 0, 0);
    assert_eq!(client.fetch_one(&fetch).await.error_code, DENIED);
    broker.allow_topic("secret");
    assert_eq!(client.fetch_one(&fetch).await.high_watermark, 1);
}

#[tokio::test(start_paused = true)]
async fn a_pattern_follows_an_acl_only_when_it_is_next_resolved() {
    let broker = broker();
    let mut client = client(&broker, 1);
    let mut epoch = 0;
    let mut assigned_topics = async || {
        let request = full_heartbeat(epoch).with_subscribed_topic_regex(Some(text("open|secret")));
        let response = client.call(&request, 1).await;
        epoch = response.member_epoch;
        response
            .assignment
            .expect("an assignment")
            .topic_partitions
            .len()
    };
    broker.deny_topic("secret");
    assert_eq!(assigned_topics().await, 1);
    broker.allow_topic("secret");
    assert_eq!(assigned_topics().await, 1);
    broker.create_topic("unrelated", 1).expect("created");
    assert_eq!(assigned_topics().await, 2);
    broker.deny_topic("secret");
    for expected in [2; 20].into_iter().chain([1]) {
        tokio::time::sleep(Duration::from_secs(29)).await;
        assert_eq!(assigned_topics().await, expected);
    }
}
