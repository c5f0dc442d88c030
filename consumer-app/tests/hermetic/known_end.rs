//! `known_end`: the end offset of a partition according to the latest Fetch response.

mod eof;

use test_broker::BatchBuilder;

use crate::support::{broker, broker_with, consumer, poll, produce, read, reader_of, run, tp};

#[test]
fn the_end_offset_is_known_after_the_first_fetch_response() {
    run(async {
        let broker = broker(1);
        let mut consumer = consumer(&broker);
        assert_eq!(consumer.known_end(&tp(0)), None, "not assigned");
        consumer.assign([tp(0)]).await.unwrap();
        assert_eq!(consumer.known_end(&tp(0)), None, "no response yet");
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.known_end(&tp(0)), Some(0));
        produce(&broker, 0, 10);
        read(&mut consumer, 10).await;
        assert_eq!(consumer.known_end(&tp(0)), Some(10));
    });
}

#[test]
fn the_end_is_the_high_watermark_under_both_isolation_levels() {
    run(async {
        let broker = broker_with(&[3]);
        let open = BatchBuilder::new()
            .producer(7, 0, 0)
            .transactional()
            .base_offset(3)
            .record("not committed yet");
        broker.append_raw("t", 0, &open.build()).unwrap();
        let mut ends = Vec::new();
        for isolation in ["read_uncommitted", "read_committed"] {
            let mut consumer = reader_of(&broker, 1, &[("isolation.level", isolation)]).await;
            read(&mut consumer, 3).await;
            ends.push(consumer.known_end(&tp(0)));
        }
        assert_eq!(ends, [Some(4); 2]);
    });
}

#[test]
fn unassigning_a_partition_forgets_its_end_offset() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, 10).await;
        consumer
            .assign(None::<consumer_app::TopicPartition>)
            .await
            .unwrap();
        assert_eq!(consumer.known_end(&tp(0)), None);
        consumer.assign_at([(tp(0), 10)]).await.unwrap();
        assert_eq!(consumer.known_end(&tp(0)), None);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.known_end(&tp(0)), Some(10));
    });
}
