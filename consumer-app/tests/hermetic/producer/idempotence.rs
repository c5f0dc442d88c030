//! A retry writes no duplicate, unless the cluster refuses idempotence at that time.

use super::*;

#[test]
fn before_kafka_2_4_an_unknown_partition_can_follow_the_append() {
    run(async {
        let builder = TestBroker::builder().api_versions(ApiKey::Produce, 3..=7);
        let broker = builder.topic("t", 1).start_in_memory().unwrap();
        let producer = start(&broker, &[]);
        producer.send(numbered(0)).await.unwrap();
        let fault = Fault::error(ResponseError::UnknownTopicOrPartition);
        broker.inject(next_write(fault.after_applying()));
        let receipt = enqueue(&producer, numbered(1));
        sleep(SECOND / 50).await;
        producer.send(numbered(2)).await.unwrap();
        receipt.await.unwrap();
        assert_eq!(numbers(&broker), [0, 1, 2]);
    });
}

#[test]
fn another_broker_provides_the_producer_id_if_the_leader_does_not() {
    let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
    for (fault, partition) in [(loading, 0), (Fault::silence(), 1)] {
        run(async {
            let broker = three_brokers();
            broker.inject(fault.on(ApiKey::InitProducerId).node(1));
            let (producer, began) = (start(&broker, &[]), Instant::now());
            enqueue(&producer, numbered(0));
            producer
                .send(numbered(1).partition(partition))
                .await
                .unwrap();
            assert!(began.elapsed() < 2 * SECOND, "{:?}", began.elapsed());
        });
    }
}

fn refusal(code: ResponseError) -> Fault {
    Fault::error(code).on(ApiKey::InitProducerId)
}

fn lose_next_response(broker: &TestBroker) {
    broker.inject(next_write(Fault::close().after_applying()));
}

/// KAFKA-13668.
#[test]
fn the_first_write_after_a_late_acl_is_idempotent() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        broker.inject(refusal(ResponseError::ClusterAuthorizationFailed));
        broker.inject(next_write(Fault::error(
            ResponseError::TopicAuthorizationFailed,
        )));
        producer.send(numbered(0)).await.unwrap_err();
        broker.clear_faults();
        lose_next_response(&broker);
        producer.send(numbered(1)).await.unwrap();
        assert_eq!(numbers(&broker), [1]);
        assert_eq!(producer.health().await.to_string(), "healthy");
    });
}

#[test]
fn no_record_is_written_twice_once_a_refusal_has_ended() {
    // Directly after the refusal, the first attempt has no sequence number, so it cannot be
    // repeated.
    for (wait, expected) in [
        (Duration::ZERO, Err(Outcome::Unknown)),
        (10 * SECOND, Ok(())),
    ] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[]);
            broker.inject(refusal(ResponseError::BrokerNotAvailable));
            producer.send(numbered(0)).await.unwrap();
            let health = producer.health().await.to_string();
            broker.clear_faults();
            sleep(wait).await;
            lose_next_response(&broker);
            let result = producer.send(numbered(1)).await;
            assert_eq!(numbers(&broker), [0, 1]);
            assert_eq!(result.map(drop).map_err(|error| error.outcome()), expected);
            assert!(
                health.contains("BROKER_NOT_AVAILABLE") && !health.contains("grant"),
                "{health}"
            );
            assert_eq!(producer.health().await.to_string(), "healthy");
        });
    }
}

/// A broker before Kafka 2.4 names no invalid record, so the batch is halved several times. The
/// refusal ends at each point of that search.
#[test]
fn no_part_of_a_batch_in_doubt_is_sent_again_once_a_refusal_has_ended() {
    let round_trip = SECOND / 100;
    for round_trips in 5..45 {
        run(async {
            let builder = TestBroker::builder().api_versions(ApiKey::Produce, 3..=7);
            let broker = builder.topic("other", 1).start_in_memory().unwrap();
            let compacted = [("cleanup.policy", "compact")];
            broker.create_topic_with("t", 1, compacted).unwrap();
            broker.set_link(Link::default().round_trip(round_trip));
            let producer = start(&broker, &[]);
            broker.inject(refusal(ResponseError::ClusterAuthorizationFailed));
            producer.send(numbered(-1)).await.unwrap();
            broker.inject(next_write(Fault::close()));
            let outputs = (0..64).map(|number| match number {
                1 => Output::to("t").partition(0),
                _ => numbered(number),
            });
            let receipts = Vec::from_iter(outputs.map(|output| enqueue(&producer, output)));
            sleep(round_trips * round_trip).await;

            // The first write to a topic tries idempotence again.
            broker.clear_faults();
            producer.send(Output::to("other")).await.unwrap();
            let written = numbers(&broker);
            join_all(receipts).await;
            assert_eq!(numbers(&broker), written, "{round_trips} round trips");
        });
    }
}

#[test]
fn a_lasting_refusal_costs_few_requests_and_keeps_the_retries() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        broker.inject(refusal(ResponseError::ClusterAuthorizationFailed));
        broker.inject(next_write(Fault::close()));
        for number in 0..25 {
            producer.send(numbered(number)).await.unwrap();
            sleep(SECOND).await;
        }
        assert_eq!(numbers(&broker), Vec::from_iter(0..25));
        assert!(broker.requests_of(ApiKey::InitProducerId).len() <= 4);
    });
}

#[test]
fn a_topics_refusal_concerns_only_that_topic_while_it_lasts() {
    run(async {
        let broker = broker(1);
        broker.create_topic("old", 1).unwrap();
        let producer = start(&broker, &[]);
        broker.inject(next_write(Fault::error(
            ResponseError::UnsupportedForMessageFormat,
        )));
        producer.send(Output::to("old")).await.unwrap();
        lose_next_response(&broker);
        producer.send(numbered(0)).await.unwrap();
        assert_eq!(numbers(&broker), [0]);
        assert!(producer.health().await.to_string().contains("topic old"));

        sleep(10 * SECOND).await;
        lose_next_response(&broker);
        producer.send(Output::to("old")).await.unwrap();
        assert_eq!(broker.records("old").unwrap().len(), 2);
        assert_eq!(producer.health().await.to_string(), "healthy");
    });
}

#[test]
fn a_batch_in_doubt_is_not_sent_again_once_another_partition_has_ended_the_topics_refusal() {
    run(async {
        let broker = three_brokers();
        let producer = start(&broker, &[("retry.backoff.ms", "1000")]);
        let refusal = Fault::error(ResponseError::UnsupportedForMessageFormat);
        broker.inject(next_write(refusal));
        producer.send(numbered(0)).await.unwrap();
        lose_next_response(&broker);
        let receipt = enqueue(&producer, numbered(1));
        sleep(SECOND / 10).await;
        producer.send(numbered(2).partition(1)).await.unwrap();
        assert_eq!(failure(receipt.await).1, Outcome::Unknown);
        assert_eq!(broker.records("t").unwrap().len(), 3);
    });
}

#[test]
fn a_metadata_error_does_not_end_a_topics_refusal() {
    for code in [
        ResponseError::UnknownTopicOrPartition,
        ResponseError::LeaderNotAvailable,
    ] {
        run(async {
            let broker = broker(1);
            let producer = start(&broker, &[]);
            let refusal = Fault::error(ResponseError::UnsupportedForMessageFormat);
            broker.inject(next_write(refusal));
            producer.send(numbered(0)).await.unwrap();
            broker.inject(next_write(Fault::close()));
            let lookup = Fault::error(code).on(ApiKey::Metadata).topic("t");
            let lookup = broker.inject(lookup.times(1));
            producer.send(numbered(1)).await.unwrap();
            assert_eq!(broker.fault_hits(lookup), 1);
            assert_eq!(numbers(&broker), [0, 1]);
            assert!(producer.health().await.to_string().contains("topic t"));
        });
    }
}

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

/// KAFKA-15591 for a partition's first batch, and librdkafka #4438 for one that has others behind
/// it.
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
