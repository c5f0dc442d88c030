//! Public reports about other producers and brokers.

use consumer_app::producer::TransactionError;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

use super::transactions::{reader, visible, with_record, with_transactions};
use super::*;
use crate::support::crafted::{body, topic_name};
use crate::support::{offsets, poll};

/// Jepsen, Redpanda #3039.
#[test]
fn a_written_batch_whose_retry_is_out_of_order_is_unknown_and_not_repeated() {
    for code in [
        ResponseError::OutOfOrderSequenceNumber,
        ResponseError::UnknownProducerId,
    ] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[]);
            broker.inject(next_write(Fault::silence().after_applying()));
            let receipt = enqueue(&producer, numbered(0));
            sleep(SECOND).await;
            broker.inject(next_write(Fault::error(code)));
            producer.send(numbered(1)).await.unwrap();
            assert_eq!(
                (failure(receipt.await).1, numbers(&broker)),
                (Outcome::Unknown, vec![0, 1])
            );
        });
    }
}

/// KAFKA-13574.
#[test]
fn not_leader_after_an_append_is_never_reported_as_not_written() {
    run(async {
        let broker = broker(1);
        broker.inject(next_write(
            Fault::error(ResponseError::NotLeaderOrFollower).after_applying(),
        ));
        let receipt = enqueue(&start(&broker, &[]), numbered(0));
        sleep(SECOND / 100).await;
        broker.deny_topic("t");
        assert_eq!(
            (failure(receipt.await), numbers(&broker)),
            ((SendErrorKind::Unauthorized, Outcome::Unknown), vec![0])
        );
    });
}

/// Jepsen, Bufstream; franz-go #846.
#[test]
fn no_offset_is_invented() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        for (code, offset, expected) in [
            (0, -1, Some(None)),
            (ResponseError::DuplicateSequenceNumber.code(), 0, Some(None)),
            (ResponseError::TopicAuthorizationFailed.code(), 0, None),
        ] {
            let partition = PartitionProduceResponse::default()
                .with_error_code(code)
                .with_base_offset(offset);
            let topic = TopicProduceResponse::default()
                .with_name(topic_name("t"))
                .with_partition_responses(vec![partition]);
            broker.inject(next_write(Fault::answer_body(body(
                &ProduceResponse::default().with_responses(vec![topic]),
                12,
            ))));
            for result in join_all([0, 1].map(|number| producer.send(numbered(number)))).await {
                assert_eq!(result.ok().map(|written| written.offset), expected);
            }
        }
    });
}

/// KAFKA-17754.
#[test]
fn a_late_end_txn_does_not_commit_the_next_transaction() {
    with_transactions(async |broker, producer| {
        broker.inject(Fault::delay(5 * SECOND).on(ApiKey::EndTxn).times(1));
        with_record(&producer, 0).await.commit().await.unwrap();
        let next = with_record(&producer, 1).await;
        sleep(5 * SECOND).await;
        next.abort().await.unwrap();
        assert_eq!(visible(&broker).await, [0]);
    });
}

/// KAFKA-17582.
#[test]
fn the_inputs_of_an_aborted_or_dropped_transaction_are_delivered_again() {
    with_transactions(async |broker, producer| {
        let mut consumer = reader(&broker).await;
        for attempt in 0..3 {
            let (records, mut transaction) = (
                poll(&mut consumer).await,
                with_record(&producer, attempt).await,
            );
            assert_eq!(offsets(&records), [0, 1, 2]);
            transaction.add_inputs(&consumer, &records);
            match attempt {
                0 => transaction.abort().await.unwrap(),
                1 => drop(transaction),
                _ => transaction.commit().await.unwrap(),
            }
        }
        assert_eq!(
            (
                visible(&broker).await,
                broker.committed("g", "in", 0).unwrap().offset
            ),
            (vec![2], 3)
        );
    });
}

/// KAFKA-15591 for a partition's first batch, and librdkafka #4438 for one that has others behind it.
#[test]
fn no_batch_overtakes_an_unwritten_one() {
    for (code, after) in [
        (ResponseError::NotLeaderOrFollower, 0),
        (ResponseError::RequestTimedOut, 1),
    ] {
        run(async {
            let broker = broker(1);
            broker.set_link(Link::default().round_trip(SECOND / 10));
            let producer = start(&broker, &[("batch.size", "0")]);
            let receipts =
                Vec::from_iter((0..8).map(|number| enqueue(&producer, numbered(number))));
            join_all(receipts.into_iter().take(after)).await;
            broker.inject(next_write(Fault::error(code)));
            producer.flush().await.unwrap();
            assert_eq!(numbers(&broker), Vec::from_iter(0..8));
        });
    }
}

/// librdkafka #3575.
#[test]
fn a_sequence_error_commits_no_part_of_its_transaction() {
    with_transactions(async |broker, producer| {
        let transaction = with_record(&producer, 0).await;
        producer.flush().await.unwrap();
        broker.inject(next_write(Fault::error(
            ResponseError::OutOfOrderSequenceNumber,
        )));
        transaction.enqueue(numbered(1)).await.unwrap();
        assert!(matches!(
            transaction.commit().await,
            Err(TransactionError::Aborted(_))
        ));
        with_record(&producer, 2).await.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [2]);
    });
}

/// librdkafka #2677.
#[test]
fn a_slow_brokers_records_leave_memory_for_the_others() {
    run(async {
        let broker = three_brokers();
        let (producer, began) = (
            start(&broker, &[("buffer.memory", "1048576")]),
            Instant::now(),
        );
        producer.send(numbered(0)).await.unwrap();
        broker.freeze_node(3).unwrap();
        let held = (0..)
            .take_while(|_| producer.try_enqueue(sized(0, 10_000).partition(2)).is_ok())
            .count();
        assert!((40..53).contains(&held), "{held}");
        join_all((1..200).map(|number| producer.send(sized(number, 10_000)))).await;
        assert_eq!(
            (numbers(&broker).len(), began.elapsed().as_secs()),
            (200, 0)
        );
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

/// KAFKA-10888.
#[test]
fn a_slow_or_silent_broker_attracts_no_extra_keyless_records() {
    for (fault, least) in [(Fault::delay(SECOND / 5), 85), (Fault::silence(), 99)] {
        run(async {
            let broker = three_brokers();
            broker.inject(fault.on(ApiKey::Produce).node(3));
            let producer = start(&broker, &[]);
            for _ in 0..100 {
                drop(enqueue(&producer, Output::to("t")));
                sleep(SECOND / 50).await;
            }
            let counts =
                [0, 1].map(|partition| broker.offsets("t", partition).unwrap().high_watermark);
            assert!(
                counts[0] + counts[1] >= least && counts[0].abs_diff(counts[1]) < 10,
                "{counts:?}"
            );
        });
    }
}

/// KAFKA-19012.
#[test]
fn a_batch_that_expires_during_its_transmission_keeps_its_bytes() {
    run(async {
        let broker = broker(2);
        broker.set_link(Link::default().bytes_per_second(300_000));
        let producer = start(&broker, &[("delivery.timeout.ms", "2000")]);
        assert_eq!(
            failure(producer.send(numbered(0).value(vec![1; 800_000])).await),
            (SendErrorKind::TimedOut, Outcome::Unknown)
        );
        producer
            .send(numbered(1).partition(1).value(vec![2; 200_000]))
            .await
            .unwrap();
        assert!(
            broker.partition_records("t", 0).unwrap()[0]
                .value()
                .unwrap()
                == &vec![1; 800_000]
        );
    });
}

/// KAFKA-8350.
#[test]
fn splitting_ends_although_the_batch_size_far_exceeds_the_topics_limit() {
    run(async {
        let broker = TestBroker::builder().start_in_memory().unwrap();
        broker
            .create_topic_with("t", 1, [("max.message.bytes", "2000")])
            .unwrap();
        let producer = start(&broker, &[]);
        (0..300).for_each(|number| drop(enqueue(&producer, sized(number, 100))));
        producer.flush().await.unwrap();
        assert_eq!(numbers(&broker), Vec::from_iter(0..300));
        assert!(broker.requests_of(ApiKey::Produce).len() < 60);
    });
}

/// rust-rdkafka #518.
#[test]
fn every_receipt_resolves_after_a_drop_during_an_outage() {
    run(async {
        let broker = broker(1);
        broker.kill_node(1).await.unwrap();
        let receipt = enqueue(
            &start(&broker, &[("message.timeout.ms", "5000")]),
            numbered(0),
        );
        assert_eq!(failure(receipt.await).1, Outcome::NotWritten);
    });
}
