//! A retry writes no duplicate, unless the application has turned idempotence off.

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
        producer.send(numbered(0)).await.unwrap_err();
        broker.clear_faults();
        lose_next_response(&broker);
        producer.send(numbered(1)).await.unwrap();
        assert_eq!(numbers(&broker), [1]);
        assert_eq!(producer.health().await.to_string(), "healthy");
    });
}

#[test]
fn a_cluster_that_rejects_idempotence_gets_no_record_until_the_key_turns_it_off() {
    let on_write = |code| Fault::error(code).on(ApiKey::Produce);
    for (fault, kind) in [
        (
            refusal(ResponseError::ClusterAuthorizationFailed),
            SendErrorKind::Unauthorized,
        ),
        (
            refusal(ResponseError::UnknownServerError),
            SendErrorKind::TimedOut,
        ),
        (
            on_write(ResponseError::ClusterAuthorizationFailed).times(1),
            SendErrorKind::Unauthorized,
        ),
        (
            on_write(ResponseError::UnsupportedForMessageFormat).times(1),
            SendErrorKind::Rejected,
        ),
    ] {
        run(async {
            let broker = broker(1);
            broker.inject(fault);
            let error = start(&broker, &[]).send(numbered(0)).await.unwrap_err();
            assert_eq!((error.kind(), error.outcome()), (kind, Outcome::NotWritten));
            let error = error.to_string();
            assert!(error.contains("enable.idempotence=false"), "{error}");

            let plain = start(&broker, &[("enable.idempotence", "false")]);
            plain.send(numbered(1)).await.unwrap();
            assert_eq!(numbers(&broker), [1]);
            assert_eq!(plain.health().await.to_string(), "healthy");
        });
    }
}

#[test]
fn a_record_waits_for_a_producer_id_that_is_unavailable_for_a_minute() {
    run(async {
        let broker = broker(1);
        let outage = broker.inject(refusal(ResponseError::BrokerNotAvailable));
        let producer = start(&broker, &[]);
        let receipt = enqueue(&producer, numbered(0));
        sleep(60 * SECOND).await;
        let health = producer.health().await.to_string();
        assert!(health.contains("BROKER_NOT_AVAILABLE"), "{health}");
        assert_eq!(numbers(&broker), [0; 0]);
        broker.remove_fault(outage);
        lose_next_response(&broker);
        receipt.await.unwrap();
        assert_eq!(numbers(&broker), [0]);
    });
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
