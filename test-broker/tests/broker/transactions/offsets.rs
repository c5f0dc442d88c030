//! Offsets that are committed in a transaction.

use kafka_protocol::ResponseError::{
    IllegalGeneration, OffsetMetadataTooLarge, UnknownMemberId, UnstableOffsetCommit,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;
use test_broker::TestBroker;

use super::producer::{GROUP, Outcome, Producer, Protocol, outcome};
use super::{builder, markers, start};
use crate::client::{client, text, topic_name};

/// The committed offsets of both partitions.
pub(super) async fn fetch(broker: &TestBroker, require_stable: bool) -> Vec<Outcome<i64>> {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0, 1]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text(GROUP).into())
        .with_topics(Some(vec![topic]))
        .with_require_stable(require_stable);
    let response = client(broker, 1).call(&request, 7).await;
    let partitions = response.topics[0].partitions.iter();
    partitions
        .map(|own| outcome(own.error_code).map(|()| own.committed_offset))
        .collect()
}

/// Joins a classic group and leaves it rebalancing. Returns the member id and generation.
async fn join_classic(broker: &TestBroker) -> (StrBytes, i32) {
    let request = JoinGroupRequest::default()
        .with_group_id(text(GROUP).into())
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![
            JoinGroupRequestProtocol::default().with_name(text("range")),
        ]);
    let response = client(broker, 1).call(&request, 3).await;
    (response.member_id, response.generation_id)
}

async fn join_consumer(broker: &TestBroker) -> (StrBytes, i32) {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text(GROUP).into())
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    (
        text("member"),
        client(broker, 1).call(&request, 1).await.member_epoch,
    )
}

#[tokio::test(start_paused = true)]
async fn offsets_are_unstable_until_the_markers() {
    for protocol in Protocol::BOTH {
        let broker = start(builder());
        let mut producer = Producer::start(&broker, protocol).await;
        for (offset, commit, before, after) in [(5, true, -1, 5), (9, false, 5, 5)] {
            assert_eq!(
                producer.commit(&producer.offsets(offset)).await,
                [Ok(()); 2]
            );
            assert_eq!(producer.end(commit).await, Ok(()));
            assert_eq!(fetch(&broker, true).await, [Err(UnstableOffsetCommit); 2]);
            assert_eq!(fetch(&broker, false).await, [Ok(before); 2]);
            markers().await;
            assert_eq!(fetch(&broker, true).await, [Ok(after); 2]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_plain_commit_overrides_an_earlier_pending_offset() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    assert_eq!(producer.commit(&producer.offsets(5)).await, [Ok(()); 2]);
    broker.set_committed(GROUP, "t", 0, 3).expect("a partition");
    assert_eq!(producer.end(true).await, Ok(()));
    markers().await;
    assert_eq!(fetch(&broker, true).await, [Ok(3), Ok(5)]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_commits_without_its_rejected_offsets() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    let mut request = producer.offsets(5);
    request.topics[0].partitions[0].committed_metadata = Some(text(&"m".repeat(4097)));
    assert_eq!(
        producer.commit(&request).await,
        [Err(OffsetMetadataTooLarge), Ok(())]
    );
    assert_eq!(producer.end(true).await, Ok(()));
    markers().await;
    assert_eq!(fetch(&broker, true).await, [Ok(-1), Ok(5)]);
}

#[tokio::test(start_paused = true)]
async fn only_requests_that_name_a_member_are_fenced() {
    for is_classic in [true, false] {
        let broker = start(builder());
        let (member, generation) = match is_classic {
            true => join_classic(&broker).await,
            false => join_consumer(&broker).await,
        };
        let mut producer = Producer::start(&broker, Protocol::V2).await;
        for (offset, member, generation, expected) in [
            (1, text(""), -1, Ok(())),
            (2, member.clone(), generation, Ok(())),
            (3, member.clone(), generation - 1, Err(IllegalGeneration)),
            (4, member.clone(), generation + 1, Err(IllegalGeneration)),
            (5, text("other"), generation, Err(UnknownMemberId)),
        ] {
            let request = producer
                .offsets(offset)
                .with_member_id(member)
                .with_generation_id(generation);
            assert_eq!(
                producer.commit(&request).await,
                [expected; 2],
                "offset {offset}"
            );
        }
        assert!(broker.expel_member(GROUP, &member));
        assert_eq!(producer.end(true).await, Ok(()));
        markers().await;
        assert_eq!(fetch(&broker, true).await, [Ok(2); 2]);
    }
}
