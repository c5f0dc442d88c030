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
