//! Plain and idempotent sends.

use test_broker::RequestSummary;
use tokio::time::{Instant, sleep, timeout};

use super::*;
use crate::{Compression, ProduceError};

fn idempotent(builder: Builder) -> (TestBroker, Producer) {
    let broker = start(builder);
    let producer = producer(&broker, |config| config.idempotence = true);
    (broker, producer)
}

/// The sizes of the batches in each Produce request.
fn sizes(broker: &TestBroker) -> Vec<Vec<usize>> {
    let requests = broker.requests_of(ApiKey::Produce).into_iter();
    let sizes = requests.map(|request| match request.summary {
        RequestSummary::Produce { partitions, .. } => {
            partitions.iter().map(|(_, size)| *size).collect()
        }
        other => panic!("{other:?}"),
    });
    sizes.collect()
}

#[test]
fn t05_a_written_batch_is_not_written_again() {
    let codes = [
        ResponseError::NotLeaderOrFollower,
        ResponseError::NotEnoughReplicasAfterAppend,
        ResponseError::RequestTimedOut,
    ];
    for fault in codes
        .map(Fault::error)
        .into_iter()
        .chain([Fault::close(), Fault::silence()])
    {
        run(async {
            let (broker, producer) = idempotent(TestBroker::builder());
            let fault = broker.inject(fault.on(ApiKey::Produce).after_applying().times(3));
            producer.send_all(numbered(0..3)).await.unwrap();
            producer.send_all(numbered(3..5)).await.unwrap();
            assert_eq!(broker.fault_hits(fault), 3);
            assert_eq!(numbers(&broker).await, [0, 1, 2, 3, 4]);
            assert_eq!(sequences(&broker).await, [(0, 0), (0, 3)]);
        });
    }
}

#[test]
fn a_sequence_error_starts_a_new_epoch() {
    for code in [
        ResponseError::OutOfOrderSequenceNumber,
        ResponseError::UnknownProducerId,
    ] {
        run(async {
            let (broker, producer) = idempotent(TestBroker::builder());
            producer.send_all(numbered(0..2)).await.unwrap();
            broker.inject(error_once(ApiKey::Produce, code));
            producer.send_all(numbered(2..4)).await.unwrap();
            assert_eq!(numbers(&broker).await, [0, 1, 2, 3]);
            assert_eq!(sequences(&broker).await, [(0, 0), (1, 0)]);
        });
    }
}

#[test]
fn the_batch_after_an_abandoned_one_is_not_mistaken_for_it() {
    for fault in [
        Fault::silence().times(1),
        Fault::error(ResponseError::UnknownServerError),
    ] {
        run(async {
            let (broker, producer) = idempotent(TestBroker::builder());
            let fault = broker.inject(fault.on(ApiKey::Produce).after_applying());
            let result = timeout(SECOND, producer.send_all(numbered([0]))).await;
            assert!(!matches!(result, Ok(Ok(()))));
            broker.remove_fault(fault);
            producer.send_all(numbered([1])).await.unwrap();
            assert_eq!(numbers(&broker).await, [0, 1]);
        });
    }
}

#[test]
fn only_a_missing_topic_ends_the_retries_of_an_idempotent_send() {
    run(async {
        let (broker, producer) = idempotent(TestBroker::builder());
        let start = Instant::now();
        let error = producer.send(keyless("missing", 0)).await.unwrap_err();
        assert!(
            matches!(error, ProduceError::UnknownTopic { .. }),
            "{error}"
        );
        assert_eq!(start.elapsed(), 60 * SECOND);

        broker.inject(error_once(
            ApiKey::InitProducerId,
            ResponseError::CoordinatorLoadInProgress,
        ));
        broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
        let (result, ()) = tokio::join!(producer.send_all(numbered([0])), async {
            sleep(90 * SECOND).await;
            broker.clear_faults();
            broker.inject(error_once(
                ApiKey::Produce,
                ResponseError::UnknownTopicOrPartition,
            ));
        });
        result.unwrap();
        assert_eq!(sequences(&broker).await, [(0, 0)]);
    });
}

#[test]
fn a_plain_send_is_retried_until_it_is_withdrawn() {
    run(async {
        let broker = start(TestBroker::builder());
        let producer = producer(&broker, |_| {});
        broker.inject(Fault::error(ResponseError::NotEnoughReplicas).on(ApiKey::Produce));
        let sending = producer.send_all(numbered(0..2));
        timeout(90 * SECOND, sending).await.unwrap_err();
        broker.clear_faults();
        producer.send_all(numbered([2])).await.unwrap();
        assert_eq!(numbers(&broker).await, [2]);
        assert!(broker.requests_of(ApiKey::InitProducerId).is_empty());
    });
}

#[test]
fn idempotence_works_with_the_versions_of_kafka_2_1() {
    run(async {
        let kafka_2_1 = TestBroker::builder()
            .api_versions(ApiKey::InitProducerId, 0..=1)
            .api_versions(ApiKey::Produce, 3..=7);
        let (broker, producer) = idempotent(kafka_2_1);
        producer.send_all(numbered(0..2)).await.unwrap();
        assert_eq!(sequences(&broker).await, [(0, 0)]);
    });
}

#[test]
fn keys_go_where_java_puts_them_and_other_records_take_turns() {
    run(async {
        let (broker, producer) = idempotent(TestBroker::builder());
        let keys = [("", 9), ("a", 4), ("abcd", 8), ("order-12345", 1)];
        let keyed = |(key, partition): (&'static str, i32)| {
            Message::keyed(
                "out".into(),
                Some(key.into()),
                Some(partition.to_string().into()),
                Vec::new(),
            )
        };
        producer.send_all(keys.map(keyed).into()).await.unwrap();
        for (_, partition) in keys {
            assert_eq!(numbers_in(&broker, "out", partition).await, [partition]);
        }

        for call in 0..4 {
            producer
                .send_all(vec![keyless("in", call); 2])
                .await
                .unwrap();
            tokio::time::sleep(SECOND / 10).await;
        }
        let mut partitions = [
            numbers_in(&broker, "in", 0).await,
            numbers_in(&broker, "in", 1).await,
        ];
        partitions.sort();
        assert_eq!(partitions, [[0, 0, 2, 2], [1, 1, 3, 3]]);
    });
}

#[test]
fn a_missing_partition_fails_its_record_only_after_a_metadata_refresh() {
    run(async {
        let (broker, producer) = idempotent(TestBroker::builder());
        for (message, cause) in [
            (keyless("out", 0).in_partition(12), "no partition 12"),
            (keyless("out", 0).in_partition(-1), "no partition -1"),
            (keyless("out", 0).at_time(-2), "INVALID_TIMESTAMP"),
        ] {
            let failure = producer
                .send_all(vec![keyless("in", 0), message])
                .await
                .unwrap_err();
            assert!(failure.index == 1 && failure.error.is_caused_by_record());
            assert!(failure.to_string().contains(cause), "{failure}");
        }
        broker.add_partitions("out", 13).unwrap();
        producer
            .send(keyless("out", 7).in_partition(12))
            .await
            .unwrap();
        assert_eq!(numbers_in(&broker, "out", 12).await, [7]);
    });
}

#[test]
fn a_hint_follows_a_topic_that_is_recreated_with_fewer_partitions() {
    for idempotence in [false, true] {
        run(async {
            let broker = start(TestBroker::builder());
            let producer = producer(&broker, |config| config.idempotence = idempotence);
            let message = || Message::new("out".into(), 4, None, Some("7".into()), Vec::new());
            producer.send(message()).await.unwrap();
            broker.delete_topic("out").unwrap();
            broker.create_topic("out", 1).unwrap();
            producer.send(message()).await.unwrap();
            assert_eq!(numbers(&broker).await, [7]);
        });
    }
}

#[test]
fn the_batch_size_adapts_to_the_topics_limit() {
    run(async {
        let (broker, producer) = idempotent(TestBroker::builder());
        broker
            .create_topic_with("small", 1, [("max.message.bytes", "1000")])
            .unwrap();
        let messages = |numbers: std::ops::Range<i32>| {
            numbers
                .map(|n| keyless("small", format!("{n:100}")))
                .collect()
        };
        producer.send_all(messages(0..50)).await.unwrap();
        broker.clear_requests();
        producer.send_all(messages(50..100)).await.unwrap();
        assert!(sizes(&broker).concat().iter().all(|size| *size <= 1000));
        assert!(sizes(&broker).len() <= 17, "{:?}", sizes(&broker));
        assert_eq!(
            numbers_in(&broker, "small", 0).await,
            Vec::from_iter(0..100)
        );
    });
}

#[test]
fn requests_and_batches_keep_their_limits() {
    run(async {
        let broker = start(TestBroker::builder());
        let producer = producer(&broker, |config| {
            (config.batch_size, config.max_request_size) = (1000, 3000)
        });
        let messages = (0..240).map(|n| keyless("out", format!("{n:100}")).in_partition(n % 12));
        producer.send_all(messages.collect()).await.unwrap();
        let requests = sizes(&broker);
        assert!(
            requests
                .iter()
                .all(|batches| batches.iter().sum::<usize>() <= 3000)
        );
        assert!(requests[0].len() >= 3 && requests.concat().iter().all(|size| *size <= 1000));
        assert_eq!(numbers(&broker).await, Vec::from_iter((0..240).step_by(12)));
    });
}

#[test]
fn every_codec_keeps_values_headers_and_timestamps() {
    for codec in (0..5).filter_map(Compression::from_id) {
        run(async {
            let broker = start(TestBroker::builder());
            let any_time = [("message.timestamp.after.max.ms", "9223372036854775807")];
            broker.delete_topic("out").unwrap();
            broker.create_topic_with("out", 1, any_time).unwrap();
            let producer = producer(&broker, |config| config.compression = codec);
            // The lengths are on both sides of the limits of one-byte and two-byte varints.
            let contents = [
                (5_000, 63),
                (0, 64),
                (i64::MAX, 8191),
                (-1, 8192),
                (5_001, 70_000),
            ];
            let headers = vec![
                (Bytes::from("a"), None),
                (Bytes::from("a"), Some(Bytes::from("b"))),
            ];
            let messages = contents.map(|(time, length)| {
                let message = Message::keyed(
                    "out".into(),
                    None,
                    Some(vec![7; length].into()),
                    headers.clone(),
                );
                message.in_partition(0).at_time(time)
            });
            producer.send_all(messages.into()).await.unwrap();
            let (header, records) = batches(&broker, "out", 0).await.remove(0);
            assert_eq!(
                (header.compression(), header.max_timestamp()),
                (Some(codec), i64::MAX)
            );
            assert_eq!(header.size() < 10_000, codec != Compression::None);
            assert_eq!(records.len(), contents.len());
            for (record, (time, length)) in records.iter().zip(contents) {
                assert_eq!(
                    (record.timestamp(), record.headers().iter().count()),
                    (time, 2)
                );
                assert!(record.value().unwrap() == &vec![7; length]);
            }
        });
    }
}
