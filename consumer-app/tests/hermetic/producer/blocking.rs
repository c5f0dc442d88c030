//! `max.block.ms` limits the calls of a transaction (KAFKA-6446, KAFKA-7763).

use consumer_app::producer::TransactionError::{Aborted, Fatal, Unknown};

use super::transactions::{reader, visible, with_record, with_transactions};
use super::*;
use crate::support::poll;

/// Awaits a call that must take the default `max.block.ms`.
async fn blocked<T>(call: impl Future<Output = T>) -> T {
    let began = Instant::now();
    let result = tokio::time::timeout(61 * SECOND, call).await.unwrap();
    assert_eq!(began.elapsed().as_secs(), 60);
    result
}

#[test]
fn each_call_returns_during_an_outage_and_the_producer_recovers() {
    for fault in [Fault::close(), Fault::silence()] {
        with_transactions(async |broker, producer| {
            broker.inject(fault.clone());
            let error = blocked(producer.begin()).await.unwrap_err().to_string();
            assert!(error.contains("(max.block.ms); last error"), "{error}");
            sleep(20 * SECOND).await;
            assert!(!producer.health().await.is_ready());
            broker.clear_faults();
            sleep(20 * SECOND).await;
            assert!(producer.health().await.is_ready());

            let transaction = with_record(&producer, 0).await;
            broker.inject(fault.clone());
            assert!(matches!(
                blocked(transaction.commit()).await,
                Err(Aborted(_))
            ));
            assert!(matches!(blocked(producer.begin()).await, Err(Fatal(_))));
            broker.clear_faults();

            let transaction = with_record(&producer, 1).await;
            broker.inject(fault.clone());
            blocked(transaction.abort()).await.unwrap();
            broker.clear_faults();

            with_record(&producer, 2).await.commit().await.unwrap();
            assert_eq!(visible(&broker).await, [2]);
        });
    }
}

#[test]
fn no_transaction_begins_until_the_inputs_of_an_unknown_commit_are_settled() {
    for (fault, repeated) in [(Fault::close().after_applying(), 0), (Fault::close(), 3)] {
        with_transactions(async |broker, producer| {
            let mut consumer = reader(&broker).await;
            let (records, mut transaction) =
                (poll(&mut consumer).await, with_record(&producer, 0).await);
            transaction.add_inputs(&consumer, &records);
            let lost = broker.inject(fault.clone().on(ApiKey::EndTxn));
            broker.inject(
                Fault::error(ResponseError::CoordinatorLoadInProgress).on(ApiKey::OffsetFetch),
            );
            assert!(matches!(blocked(transaction.commit()).await, Err(Unknown)));
            broker.remove_fault(lost);
            blocked(producer.begin()).await.unwrap_err();
            broker.clear_faults();
            drop(producer.begin().await.unwrap());
            assert_eq!(consumer.poll(2 * SECOND).await.unwrap().len(), repeated);
        });
    }
}

#[test]
fn a_commit_that_makes_progress_succeeds_even_if_enqueue_may_not_block() {
    run(async {
        let broker = broker(1);
        broker.set_link(
            Link::default()
                .round_trip(SECOND / 10)
                .bytes_per_second(10_000),
        );
        let keys = [("transactional.id", "id"), ("max.block.ms", "0")];
        let transaction = start(&broker, &keys).begin().await.unwrap();
        for number in 0..20 {
            transaction.enqueue(sized(number, 9_000)).await.unwrap();
        }
        transaction.commit().await.unwrap();
        assert_eq!(visible(&broker).await, Vec::from_iter(0..20));
    });
}

#[test]
fn concurrent_transactions_time_out_together_in_an_outage() {
    with_transactions(async |broker, producer| {
        with_record(&producer, 0).await.commit().await.unwrap();
        broker.inject(Fault::close());
        let results = blocked(join_all((1..50).map(async |number| {
            let transaction = producer.begin().await?;
            transaction.enqueue(numbered(number)).await.unwrap();
            transaction.commit().await
        })));
        let results = results.await;
        assert!(matches!(results[0], Err(Aborted(_))), "{results:?}");
        assert!(results[1..].iter().all(|it| matches!(it, Err(Fatal(_)))));
    });
}

#[test]
fn the_wait_for_other_tasks_transactions_does_not_count_against_max_block() {
    with_transactions(async |broker, producer| {
        broker.set_link(Link::default().round_trip(SECOND / 10));
        join_all((0..6).map(async |number| {
            let transaction = producer.begin().await.unwrap();
            sleep(70 * SECOND).await;
            let receipt = transaction.enqueue_with_receipt(numbered(number)).await;
            receipt.unwrap().await.unwrap();
            match number % 3 {
                0 => transaction.commit().await.unwrap(),
                1 => drop(transaction),
                _ => transaction.abort().await.unwrap(),
            }
        }))
        .await;
        assert_eq!(visible(&broker).await, [0, 3]);
    });
}
