//! Share groups: inspection, faults and timing. The `comparison` suite checks the protocol against
//! Kafka.

use std::time::Duration;

use kafka_protocol::messages::share_acknowledge_request::{
    self, AcknowledgePartition, AcknowledgeTopic,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use test_broker::ShareRecordState::{Accepted, Acquired, Available, Exhausted, Gap, Rejected};
use test_broker::{
    AcknowledgeType, ApiKey, Fault, GroupProtocol, ResponseError, ShareGroupConfig,
    ShareOffsetReset, ShareRecordState, TestBroker, TopicPartition,
};
use tokio::time::{Instant, sleep};

use crate::client::{Client, client, text, topic_name};

const LOCK: Duration = Duration::from_secs(30);
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// Member `a` holds offsets 0 to 3; its next session epoch is 1.
async fn holding() -> (TestBroker, Client) {
    let broker = TestBroker::builder()
        .nodes(2)
        .topic("t", 1)
        .start_in_memory()
        .expect("started");
    let config = ShareGroupConfig::default().offset_reset(ShareOffsetReset::Earliest);
    broker.configure_share_group("g", config.delivery_limit(2));
    broker.produce("t", 0, ["value"; 4]).expect("produced");
    let mut member = client(&broker, 1);
    member.call(&fetch(&broker, 0, &[]), 1).await;
    assert_eq!(states(&broker), [(Acquired, 1); 4]);
    (broker, member)
}

/// `types` acknowledges offsets 0 to 3, unless it is empty.
fn fetch(broker: &TestBroker, epoch: i32, types: &[i8]) -> ShareFetchRequest {
    let mut partition = FetchPartition::default();
    if !types.is_empty() {
        let batch = AcknowledgementBatch::default().with_last_offset(3);
        partition.acknowledgement_batches = vec![batch.with_acknowledge_types(types.to_vec())];
    }
    let topic = FetchTopic::default().with_topic_id(broker.topic_id("t").expect("a topic"));
    ShareFetchRequest::default()
        .with_group_id(Some(text("g").into()))
        .with_member_id(Some(text("a")))
        .with_share_session_epoch(epoch)
        .with_min_bytes(1)
        .with_max_records(10)
        .with_topics(vec![topic.with_partitions(vec![partition])])
}

async fn partition(member: &mut Client, request: ShareFetchRequest) -> PartitionData {
    member.call(&request, 1).await.responses[0]
        .partitions
        .remove(0)
}

fn states(broker: &TestBroker) -> Vec<(ShareRecordState, u16)> {
    let progress = broker.share_progress("g", "t", 0).expect("a partition");
    progress
        .records
        .values()
        .map(|record| (record.state, record.delivery_count))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn progress_shows_how_each_record_finished() {
    let (broker, mut member) = holding().await;
    member
        .call(&fetch(&broker, 1, &[ACCEPT, RELEASE, REJECT, GAP]), 1)
        .await;
    let progress = broker.share_progress("g", "t", 0).expect("a partition");
    assert_eq!(progress.start_offset, Some(1));
    assert_eq!(progress.offsets(Acquired), [1]);
    assert_eq!(progress.records[&1].holder(), Some("a"));
    sleep(LOCK).await;
    assert_eq!(
        states(&broker),
        [(Accepted, 1), (Exhausted, 2), (Rejected, 1), (Gap, 1)]
    );
}

#[tokio::test(start_paused = true)]
async fn lock_expiry_ends_a_long_poll() {
    let (broker, mut member) = holding().await;
    let start = Instant::now();
    member
        .call(&fetch(&broker, 1, &[]).with_max_wait_ms(60_000), 1)
        .await;
    assert_eq!(start.elapsed(), LOCK);
    assert_eq!(states(&broker), [(Acquired, 2); 4]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_connection_spends_a_delivery() {
    let (broker, mut member) = holding().await;
    broker.inject(Fault::close().on(ApiKey::ShareFetch));
    member.send(&fetch(&broker, 1, &[ACCEPT]), 1).await;
    assert!(member.receive_frame().await.is_err());
    assert_eq!(states(&broker), [(Available, 1); 4]);
    assert_eq!(broker.share_sessions("g"), []);
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_spends_a_delivery_only_if_the_lock_had_expired() {
    for (held_for, deliveries) in [(LOCK / 2, 0), (LOCK, 1)] {
        let (killed, _first) = holding().await;
        let (moved, _second) = holding().await;
        sleep(held_for).await;
        killed.kill_node(1).await.expect("killed");
        moved.move_leader("t", 0, 2).expect("moved");
        sleep(LOCK).await;
        for (broker, sessions) in [(killed, 0), (moved, 1)] {
            assert_eq!(states(&broker), [(Available, deliveries); 4]);
            assert_eq!(broker.share_sessions("g").len(), sessions);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn faults_set_each_error_of_a_share_fetch() {
    let (broker, mut member) = holding().await;
    let error = ResponseError::KafkaStorageError;
    broker.inject(Fault::error(error).times(1));
    let response = member.call(&fetch(&broker, 1, &[ACCEPT]), 1).await;
    assert_eq!(response.error_code, error.code());

    let fault = broker.inject(Fault::acknowledge_error(error).times(1));
    member.call(&fetch(&broker, 1, &[]), 1).await;
    assert_eq!(broker.fault_hits(fault), 0);
    let codes = |entry: PartitionData| (entry.error_code, entry.acknowledge_error_code);
    let entry = partition(&mut member, fetch(&broker, 2, &[ACCEPT])).await;
    assert_eq!(codes(entry), (0, error.code()));
    assert_eq!(states(&broker), [(Acquired, 1); 4]);

    broker.inject(Fault::error(error).partition("t", 0));
    let entry = partition(&mut member, fetch(&broker, 3, &[ACCEPT])).await;
    assert_eq!(codes(entry), (error.code(), 0));
    assert_eq!(states(&broker), [(Accepted, 1); 4]);
    let unnamed = fetch(&broker, 4, &[]).with_topics(Vec::new());
    assert_eq!(
        codes(partition(&mut member, unnamed).await),
        (error.code(), 0)
    );
}

#[tokio::test(start_paused = true)]
async fn faults_fail_a_share_acknowledge_before_or_after_it_is_applied() {
    let error = ResponseError::RequestTimedOut;
    for (fault, state) in [
        (Fault::error(error).partition("t", 0), Acquired),
        (Fault::acknowledge_error(error).after_applying(), Accepted),
    ] {
        let (broker, mut member) = holding().await;
        broker.inject(fault);
        let batch = share_acknowledge_request::AcknowledgementBatch::default()
            .with_last_offset(3)
            .with_acknowledge_types(vec![ACCEPT]);
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
        let topic = AcknowledgeTopic::default()
            .with_topic_id(broker.topic_id("t").expect("a topic"))
            .with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text("g").into()))
            .with_member_id(Some(text("a")))
            .with_share_session_epoch(1)
            .with_topics(vec![topic]);
        let response = member.call(&request, 1).await;
        assert_eq!(response.responses[0].partitions[0].error_code, error.code());
        assert_eq!(states(&broker), [(state, 1); 4]);
    }
}

#[tokio::test(start_paused = true)]
async fn faults_replace_and_corrupt_acquired_records() {
    let (broker, mut member) = holding().await;
    broker.inject(Fault::records(vec![1, 2]).on(ApiKey::ShareFetch));
    broker.inject(Fault::flip_records(1, 4).on(ApiKey::ShareFetch));
    let entry = partition(&mut member, fetch(&broker, 1, &[RELEASE])).await;
    assert_eq!(entry.records.as_deref(), Some(&[1, 6][..]));
}

#[tokio::test(start_paused = true)]
async fn the_request_log_and_the_session_show_a_forgotten_partition() {
    let (broker, mut member) = holding().await;
    let only = [TopicPartition::new("t", 0)];
    assert_eq!(broker.share_sessions("g")[0].partitions, only);
    let mut request = fetch(&broker, 1, &[REJECT]);
    let forgotten = ForgottenTopic::default().with_topic_id(request.topics[0].topic_id);
    request.forgotten_topics_data = vec![forgotten.with_partitions(vec![0])];
    member.call(&request, 1).await;
    assert_eq!(broker.share_sessions("g")[0].partitions, []);

    let requests = broker.requests();
    let logged = requests[1].share().expect("a share request");
    assert_eq!((logged.session_epoch, logged.max_records), (1, 10));
    assert_eq!(logged.partitions, only);
    assert_eq!(logged.forgotten, only);
    let (_, batch) = &logged.acknowledgements[0];
    assert_eq!(batch.type_at(3), Some(AcknowledgeType::Reject));
    assert_eq!(batch.type_at(4), None);
}

#[tokio::test(start_paused = true)]
async fn a_member_is_assigned_new_partitions_and_expires_without_heartbeats() {
    let (broker, mut member) = holding().await;
    broker.move_coordinator("g", 1).expect("moved");
    let heartbeat = ShareGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("a"));
    let join = heartbeat
        .clone()
        .with_subscribed_topic_names(Some(vec![topic_name("t")]));
    let heartbeat = heartbeat.with_member_epoch(member.call(&join, 1).await.member_epoch);
    broker.add_partitions("t", 2).expect("added");
    let assignment = member
        .call(&heartbeat, 1)
        .await
        .assignment
        .expect("an assignment");
    assert_eq!(assignment.topic_partitions[0].partitions, [0, 1]);

    let start = Instant::now();
    let group = broker
        .wait_for_group("g", |group| group.members.is_empty())
        .await;
    assert_eq!(start.elapsed(), Duration::from_secs(45));
    assert_eq!(group.protocol, GroupProtocol::Share);
    assert_eq!(
        member.call(&heartbeat, 1).await.error_code,
        ResponseError::UnknownMemberId.code()
    );
}
