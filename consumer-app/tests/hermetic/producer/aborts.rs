//! An abort ends all writes of its own transaction, and no other transaction.

use consumer_app::producer::{FatalError, TransactionError};

use super::transactions::{visible, with_record, with_transactions};
use super::*;

/// Whether no transaction holds back the readers of partition 0.
fn is_stable(broker: &TestBroker) -> bool {
    let offsets = broker.offsets("t", 0).unwrap();
    offsets.last_stable_offset == offsets.log_end_offset
}

#[test]
fn an_abort_in_protocol_version_1_waits_for_the_responses_to_its_writes() {
    run(async {
        let builder = TestBroker::builder().transaction_version(0).topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        let producer = start(&broker, &[("transactional.id", "id")]);
        broker.inject(next_write(Fault::delay(SECOND)));
        let transaction = with_record(&producer, 0).await;
        sleep(SECOND / 10).await;
        transaction.abort().await.unwrap();
        let first = |api| broker.requests_of(api)[0].time;
        assert_eq!(first(ApiKey::EndTxn), first(ApiKey::Produce) + SECOND);
    });
}

/// KAFKA-20357: a new coordinator takes the retry of an InitProducerId request, which its
/// predecessor has applied, for that of a replaced producer.
#[test]
fn a_coordinator_that_fails_after_an_abort_in_protocol_version_2_fences_no_producer() {
    run(async {
        let builder = TestBroker::builder().transaction_version(2).topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        let producer = start(&broker, &[("transactional.id", "id")]);
        let transaction = with_record(&producer, 0).await;
        sleep(SECOND / 10).await;
        broker.inject(Fault::error(ResponseError::ProducerFenced).on(ApiKey::InitProducerId));
        transaction.abort().await.unwrap();
        with_record(&producer, 1).await.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [1]);
    });
}

/// Aborts a transaction in protocol version 2, and runs `meanwhile` between the abort and its
/// repetition.
async fn abort_beside<T>(
    broker: &TestBroker,
    producer: &Producer,
    meanwhile: impl Future<Output = T>,
) -> (Result<(), TransactionError>, T) {
    let transaction = with_record(producer, 0).await;
    sleep(SECOND / 10).await;
    let late_response = Fault::delay(SECOND).on(ApiKey::EndTxn).after_applying();
    broker.inject(late_response.times(1));
    tokio::join!(transaction.abort(), async {
        sleep(SECOND / 2).await;
        meanwhile.await
    })
}

/// kfake does that if a write of the aborted transaction arrives between the two requests.
#[test]
fn a_producer_continues_if_only_the_repetition_of_its_abort_is_fenced() {
    run(async {
        let builder = TestBroker::builder().transaction_version(2).topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        let producer = start(&broker, &[("transactional.id", "id")]);
        let fence = Fault::error(ResponseError::ProducerFenced).on(ApiKey::EndTxn);
        let inject = async { broker.inject(fence.times(1)) };
        let (aborted, _) = abort_beside(&broker, &producer, inject).await;
        aborted.unwrap();
        with_record(&producer, 1).await.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [1]);
    });
}

#[test]
fn a_producer_that_is_replaced_before_it_repeats_its_abort_does_not_abort_its_successor() {
    run(async {
        let builder = TestBroker::builder().transaction_version(2).topic("t", 1);
        let broker = builder.start_in_memory().unwrap();
        let producer = start(&broker, &[("transactional.id", "id")]);
        let take_over = async {
            let successor = start(&broker, &[("transactional.id", "id")]);
            with_record(&successor, 1).await
        };
        let (aborted, new) = abort_beside(&broker, &producer, take_over).await;
        aborted.unwrap();
        let next = with_record(&producer, 2).await.commit().await;
        assert!(
            matches!(next, Err(TransactionError::Fatal(FatalError::Fenced))),
            "{next:?}"
        );
        new.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [1]);
    });
}

#[test]
fn t02_a_late_write_neither_blocks_readers_nor_joins_the_next_transaction() {
    // The write arrives within the request's timeout, after it, or after the transaction's timeout.
    for delay in [SECOND, 5 * SECOND, 30 * SECOND] {
        with_transactions(async |broker, producer| {
            broker.inject(next_write(Fault::delay(delay)));
            let transaction = with_record(&producer, 0).await;
            sleep(SECOND / 10).await;
            transaction.abort().await.unwrap();
            sleep(delay).await;
            assert!(is_stable(&broker), "{delay:?}");
            with_record(&producer, 1).await.commit().await.unwrap();
            assert_eq!(visible(&broker).await, [1]);
        });
    }
}

#[test]
fn t02_a_late_write_is_fenced_even_if_a_request_of_the_abort_fails() {
    let denial = Fault::error(ResponseError::TopicAuthorizationFailed);
    let apis = [
        ApiKey::AddPartitionsToTxn,
        ApiKey::InitProducerId,
        ApiKey::EndTxn,
    ];
    let losses = apis.into_iter().flat_map(|api| {
        [
            Fault::close().on(api),
            Fault::close().on(api).after_applying(),
        ]
    });
    for fault in losses.chain([denial.on(ApiKey::AddPartitionsToTxn)]) {
        with_transactions(async |broker, producer| {
            broker.inject(next_write(Fault::delay(10 * SECOND)));
            let transaction = with_record(&producer, 0).await;
            sleep(SECOND).await;
            broker.inject(fault.clone().times(1));
            transaction.abort().await.unwrap();
            sleep(10 * SECOND).await;
            broker.clear_faults();
            with_record(&producer, 1).await.commit().await.unwrap();
            assert_eq!(visible(&broker).await, [1], "{fault:?}");
        });
    }
}

#[test]
fn t19_a_replaced_producer_with_a_lost_write_does_not_abort_its_successor() {
    with_transactions(async |broker, producer| {
        broker.inject(next_write(Fault::silence()));
        let old = with_record(&producer, 0).await;
        sleep(SECOND).await;
        let new = with_record(&start(&broker, &[("transactional.id", "id")]), 1).await;
        assert!(matches!(
            old.abort().await,
            Err(TransactionError::Fatal(FatalError::Fenced))
        ));
        new.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [1]);
    });
}

#[test]
fn t19_a_replaced_producer_does_not_abort_its_successor_at_its_own_timeout() {
    with_transactions(async |broker, producer| {
        let old = with_record(&producer, 0).await;
        producer.flush().await.unwrap();
        let new = with_record(&start(&broker, &[("transactional.id", "id")]), 1).await;
        sleep(30 * SECOND).await;
        assert!(matches!(
            old.commit().await,
            Err(TransactionError::Fatal(FatalError::Fenced))
        ));
        new.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [1]);
    });
}
