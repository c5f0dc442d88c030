//! The wait of DeleteRecords for the followers.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use test_broker::TestBroker;
use tokio::time::{Instant, sleep};

use crate::client::{client, topic_name};

fn cluster(replicas: i16) -> TestBroker {
    let broker = TestBroker::builder()
        .nodes(2)
        .replication_factor(replicas)
        .replica_fetch_wait(Duration::from_millis(500))
        .topic("t", 1)
        .start_in_memory()
        .expect("started");
    broker.produce("t", 0, ["value"; 10]).expect("produced");
    broker
}

/// Returns the error code, and the milliseconds that the request took on the paused clock.
async fn delete(broker: &TestBroker, offset: i64, timeout_ms: i32) -> (i16, u128) {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(timeout_ms);
    let began = Instant::now();
    let response = client(broker, 1).call(&request, 2).await;
    let code = response.topics[0].partitions[0].error_code;
    (code, began.elapsed().as_millis())
}

#[tokio::test(start_paused = true)]
async fn a_deletion_waits_for_the_next_fetch_of_the_followers() {
    let broker = cluster(2);
    sleep(Duration::from_millis(200)).await;
    assert_eq!(delete(&broker, 1, 30_000).await, (0, 300));
    assert_eq!(delete(&broker, 2, 30_000).await, (0, 500));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_without_followers_or_without_an_effect_does_not_wait() {
    assert_eq!(delete(&cluster(1), 1, 30_000).await, (0, 0));
    assert_eq!(delete(&cluster(2), 0, 30_000).await, (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_times_out_has_still_deleted_the_records() {
    let broker = cluster(2);
    let timed_out = ResponseError::RequestTimedOut.code();
    assert_eq!(delete(&broker, 4, 100).await, (timed_out, 100));
    let offsets = broker.offsets("t", 0).expect("a partition");
    assert_eq!(offsets.log_start_offset, 4);
}
