//! `partitions_for`.

use consumer_app::{Error, ErrorCode};

use super::*;
use crate::support::partitions;

#[test]
fn each_lookup_returns_the_current_partitions_over_one_connection() {
    run(async {
        let broker = broker(2);
        let producer = start(&broker, &[]);
        assert_eq!(producer.partitions_for("t").await.unwrap(), partitions(2));
        broker.add_partitions("t", 1000).unwrap();
        broker.set_link(
            Link::default()
                .round_trip(SECOND / 10)
                .bytes_per_second(1_000_000),
        );
        assert_eq!(
            producer.partitions_for("t").await.unwrap(),
            partitions(1000)
        );
        assert_eq!(broker.counters().connections_accepted, 1);
        producer.close(SECOND).await.unwrap();
        let closed = producer.partitions_for("t").await;
        assert!(matches!(closed, Err(Error::ProducerClosed)), "{closed:?}");
        sleep(SECOND).await;
        assert_eq!(broker.counters().connections_open, 0);
    });
}

#[test]
fn a_lookup_creates_a_topic_only_if_a_send_would() {
    run(async {
        let broker = TestBroker::builder()
            .auto_create_topics(true)
            .default_partitions(3);
        let broker = broker.start_in_memory().unwrap();
        let (producer, began) = (
            start(&broker, &[("allow.auto.create.topics", "false")]),
            Instant::now(),
        );
        let error = producer.partitions_for("t").await.unwrap_err().to_string();
        assert!(
            error.starts_with("topic t: UNKNOWN_TOPIC_OR_PARTITION"),
            "{error}"
        );
        assert!(began.elapsed() < 6 * SECOND);
        assert_eq!(
            start(&broker, &[]).partitions_for("t").await.unwrap(),
            partitions(3)
        );
    });
}

#[test]
fn a_lookup_reports_a_missing_acl_an_invalid_name_and_an_outage() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[("default.api.timeout.ms", "3000")]);
        broker.deny_topic("t");
        assert!(matches!(
            producer.partitions_for("t").await,
            Err(Error::UnknownTopic {
                error: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
                ..
            })
        ));
        let invalid = producer.partitions_for("a b").await;
        assert!(matches!(invalid, Err(Error::InvalidTopicName { .. })));
        broker.kill_node(1).await.unwrap();
        let began = Instant::now();
        let error = producer.partitions_for("t").await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        assert_eq!(began.elapsed(), 3 * SECOND);
    });
}
