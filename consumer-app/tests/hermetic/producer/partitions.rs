//! Partitions that appear, disappear or change their leader.

use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{
    LeaderIdAndEpoch, PartitionProduceResponse, TopicProduceResponse,
};

use super::*;
use crate::support::crafted::{body, topic_name};

/// KAFKA-6833.
#[test]
fn a_record_waits_for_a_partition_that_the_metadata_shows_a_moment_later() {
    run(async {
        let broker = broker(2);
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        let receipt = enqueue(&producer, numbered(1).partition(3));
        sleep(SECOND / 2).await;
        broker.add_partitions("t", 4).unwrap();
        assert_eq!(receipt.await.unwrap().partition, 3);
    });
}

#[test]
fn a_keyed_record_gets_no_advice_to_choose_a_partition_after_its_topic_has_shrunk() {
    run(async {
        let broker = broker(3);
        let producer = start(&broker, &[("allow.auto.create.topics", "false")]);
        let send_all = async || {
            join_all((0..50).map(|number| producer.send(Output::to("t").key(number.to_string()))))
                .await
        };
        assert!(send_all().await.iter().all(Result::is_ok));
        broker.delete_topic("t").unwrap();
        broker.create_topic("t", 1).unwrap();
        let results = send_all().await;
        for error in results.iter().filter_map(|result| result.as_ref().err()) {
            assert!(
                error.kind() != SendErrorKind::Invalid && !error.to_string().contains("choose"),
                "{error}"
            );
        }
        assert_eq!(numbers(&broker).len(), results.iter().flatten().count());
        assert!(send_all().await.iter().all(Result::is_ok));
    });
}

/// KIP-951.
#[test]
fn a_leader_hint_is_followed_without_a_backoff() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[("retry.backoff.ms", "1000")]);
        producer.send(numbered(0)).await.unwrap();
        broker.move_leader("t", 0, 2).unwrap();
        let began = Instant::now();
        producer.send(numbered(1)).await.unwrap();
        assert!(began.elapsed() < SECOND / 50, "{:?}", began.elapsed());
        assert_eq!(numbers(&broker), [0, 1]);
    });
}

/// franz-go #1413.
#[test]
fn a_leader_hint_without_a_newer_epoch_does_not_skip_the_backoff() {
    for (leader, age) in [(1, 0), (2, 0), (2, 1)] {
        run(async {
            let broker = TestBroker::builder()
                .nodes(2)
                .topic("t", 1)
                .api_versions(ApiKey::Produce, 3..=12)
                .start_in_memory()
                .unwrap();
            broker.move_leader("t", 0, 1).unwrap();
            broker.set_link(Link::default().round_trip(SECOND / 100));
            let producer = start(&broker, &[]);
            producer.send(numbered(0)).await.unwrap();
            let hint = LeaderIdAndEpoch::default()
                .with_leader_id(leader.into())
                .with_leader_epoch(broker.leader("t", 0).unwrap().1 - age);
            let partition = PartitionProduceResponse::default()
                .with_error_code(ResponseError::NotLeaderOrFollower.code())
                .with_current_leader(hint);
            let topic = TopicProduceResponse::default()
                .with_name(topic_name("t"))
                .with_partition_responses(vec![partition]);
            let response = body(&ProduceResponse::default().with_responses(vec![topic]), 12);
            let stale = broker.inject(Fault::answer_body(response).on(ApiKey::Produce).node(1));
            let receipt = enqueue(&producer, numbered(1));
            sleep(5 * SECOND).await;
            broker.remove_fault(stale);
            assert_eq!(receipt.await.unwrap().offset, Some(1));
            let nodes = Vec::from_iter(
                broker
                    .requests_of(ApiKey::Produce)
                    .iter()
                    .map(|request| request.node),
            );
            assert!(
                (4..20).contains(&nodes.len()) && !nodes.contains(&2),
                "{nodes:?}"
            );
        });
    }
}

/// librdkafka #5430.
#[test]
fn writes_resume_after_a_hint_that_the_partition_has_no_leader() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        broker.remove_leader("t", 0).unwrap();
        let receipt = enqueue(&producer, numbered(1));
        sleep(5 * SECOND).await;
        broker.move_leader("t", 0, 1).unwrap();
        let elected = Instant::now();
        assert_eq!(receipt.await.unwrap().offset, Some(1));
        assert!(elected.elapsed() < 3 * SECOND, "{:?}", elected.elapsed());
        assert!(broker.requests_of(ApiKey::Produce).len() < 20);
    });
}

/// librdkafka #4823.
#[test]
fn no_refresh_recreates_a_deleted_topic() {
    run(async {
        let broker = TestBroker::builder()
            .auto_create_topics(true)
            .start_in_memory()
            .unwrap();
        let producer = start(&broker, &[("metadata.max.age.ms", "2000")]);
        producer.send(Output::to("old")).await.unwrap();
        broker.delete_topic("old").unwrap();
        for number in 0..10 {
            producer.send(numbered(number)).await.unwrap();
            sleep(SECOND).await;
        }
        assert!(broker.topic_id("old").is_err());
    });
}
