//! A producer's metrics for each topic and each broker.

use std::time::Duration;

use consumer_app::producer::{Output, Producer};
use test_broker::{ApiKey, Fault, Link, RequestSummary, ResponseError};
use tokio::time::sleep;

use super::{SECOND, enqueue, next_write, numbered, sized, start, three_brokers};
use crate::support::traffic::count;
use crate::support::{broker, run};

/// The topic's written, retried and failed records.
async fn records_of(producer: &Producer, topic: &str) -> Option<[u64; 3]> {
    let metrics = producer.metrics().await.unwrap();
    let topic = metrics.topics.get(topic)?;
    Some([
        topic.record_send_total,
        topic.record_retry_total,
        topic.record_error_total,
    ])
}

#[test]
fn each_topic_counts_its_own_records_retries_and_errors() {
    run(async {
        let broker = broker(1);
        broker.create_topic("denied", 1).unwrap();
        broker.deny_topic("denied");
        let keys = [
            ("allow.auto.create.topics", "false"),
            ("delivery.timeout.ms", "3000"),
        ];
        let producer = start(&broker, &keys);
        broker.inject(next_write(Fault::error(ResponseError::NotEnoughReplicas)));
        for topic in ["t", "t", "t", "denied", "missing", "missing"] {
            enqueue(&producer, Output::to(topic).value("v"));
        }
        assert_eq!(producer.metrics().await.unwrap().queued_records, 6);
        sleep(SECOND).await;
        assert_eq!(producer.metrics().await.unwrap().queued_records, 2);
        producer.flush().await.unwrap_err();

        assert_eq!(records_of(&producer, "t").await, Some([3, 3, 0]));
        assert_eq!(records_of(&producer, "denied").await, Some([0, 0, 1]));
        assert_eq!(records_of(&producer, "missing").await, Some([0, 0, 2]));
        let metrics = producer.metrics().await.unwrap();
        assert_eq!(metrics.queued_records, 0);
        assert_eq!(metrics.record_retry_total, 3);
        assert_eq!(metrics.record_error_total, 3);
    });
}

#[test]
fn a_topics_bytes_are_those_of_the_batches_that_the_broker_has_received() {
    for codec in ["none", "lz4"] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[("compression.type", codec)]);
            for number in 0..3 {
                enqueue(&producer, sized(number, 10_000));
                producer.send(sized(number, 500)).await.unwrap();
            }
            let mut received = 0;
            for request in broker.requests_of(ApiKey::Produce) {
                if let RequestSummary::Produce { partitions, .. } = request.summary {
                    received += partitions[0].1 as u64;
                }
            }
            let metrics = producer.metrics().await.unwrap();
            assert_eq!(metrics.topics["t"].byte_total, received, "{codec}");
        });
    }
}

#[test]
fn a_topic_is_forgotten_with_its_metadata_unless_it_has_records() {
    run(async {
        let broker = three_brokers();
        broker.create_topic("idle", 1).unwrap();
        let producer = start(&broker, &[("metadata.max.age.ms", "10000")]);
        producer.send(Output::to("idle")).await.unwrap();
        producer.send(numbered(0)).await.unwrap();
        broker.inject(next_write(Fault::silence()));
        enqueue(&producer, numbered(1));
        sleep(9 * SECOND).await;
        assert_eq!(records_of(&producer, "idle").await, Some([1, 0, 0]));
        sleep(2 * SECOND).await;
        assert_eq!(records_of(&producer, "idle").await, None);
        assert_eq!(records_of(&producer, "t").await, Some([1, 0, 0]));

        producer.flush().await.unwrap();
        producer.send(Output::to("idle")).await.unwrap();
        assert_eq!(records_of(&producer, "idle").await, Some([1, 0, 0]));
        assert_eq!(producer.metrics().await.unwrap().record_send_total, 4);
    });
}

#[test]
fn each_broker_counts_its_own_traffic_latency_and_throttle_time() {
    run(async {
        let round_trip = Duration::from_millis(20);
        let delay = Duration::from_millis(300);
        let broker = three_brokers();
        broker.set_link(Link::default().round_trip(round_trip));
        let producer = start(&broker, &[]);
        for partition in 0..3 {
            let output = numbered(0).partition(partition);
            producer.send(output).await.unwrap();
        }
        let before = producer.metrics().await.unwrap().nodes;
        broker.inject(next_write(Fault::throttle(SECOND)).node(2));
        broker.inject(next_write(Fault::delay(delay)).node(3));
        for partition in [1, 2] {
            let output = sized(1, 10_000).partition(partition);
            producer.send(output).await.unwrap();
        }

        let nodes = producer.metrics().await.unwrap().nodes;
        assert_eq!(nodes[&1], before[&1]);
        for node in [2, 3] {
            assert_eq!(count(&broker, node, ApiKey::Produce), 2);
            let (before, after) = (before[&node], nodes[&node]);
            assert_eq!(after.request_total, before.request_total + 1);
            assert_eq!(after.response_total, after.request_total);
            let sent = after.outgoing_byte_total - before.outgoing_byte_total;
            assert!((10_000..10_200).contains(&sent), "{sent}");
            let received = after.incoming_byte_total - before.incoming_byte_total;
            assert!((1..200).contains(&received), "{received}");
        }
        let throttle_times = nodes.values().map(|node| node.produce_throttle_time_total);
        assert!(throttle_times.eq([Duration::ZERO, SECOND, Duration::ZERO]));
        assert!(nodes[&1].request_latency_avg > Some(round_trip / 2));
        assert!(nodes[&1].request_latency_max < Some(delay));
        assert!(nodes[&3].request_latency_max > Some(delay));

        sleep(60 * SECOND).await;
        let nodes = producer.metrics().await.unwrap().nodes;
        assert_eq!(nodes[&3].request_latency_avg, None);
    });
}
