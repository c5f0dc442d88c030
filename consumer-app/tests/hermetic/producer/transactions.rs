//! Open transactions, and a poll loop's inputs.

use consumer_app::producer::{AbortCause, FatalError, Transaction, TransactionError};
use consumer_app::{Consumer, TopicPartition};
use futures_util::FutureExt;

use super::*;
use crate::support::{offsets, poll};

/// Runs a test under both transaction protocols, with three records in the topic `in`.
pub(super) fn with_transactions(test: impl AsyncFn(TestBroker, Producer)) {
    (1..=2).for_each(|version| with_version(version, &test));
}

fn with_version(version: i16, test: impl AsyncFn(TestBroker, Producer)) {
    run(async {
        let broker = TestBroker::builder()
            .transaction_version(version)
            .transaction_partition_verification(false)
            .topic("t", 2)
            .topic("in", 1)
            .start_in_memory()
            .unwrap();
        broker.produce("in", 0, ["input"; 3]).unwrap();
        let producer = start(
            &broker,
            &[
                ("transactional.id", "id"),
                ("transaction.timeout.ms", "20000"),
                ("request.timeout.ms", "2000"),
                ("buffer.memory", "1048576"),
            ],
        );
        test(broker, producer).await;
    });
}

pub(super) async fn with_record(producer: &Producer, number: i32) -> Transaction {
    let transaction = producer.begin().await.unwrap();
    transaction.enqueue(numbered(number)).await.unwrap();
    transaction
}

pub(super) async fn reader(broker: &TestBroker) -> Consumer {
    let consumer = builder(broker)
        .group_id("g")
        .set("enable.auto.commit", "false")
        .spawn_local()
        .unwrap();
    consumer.subscribe(["in"]).await.unwrap();
    consumer
}

pub(super) async fn visible(broker: &TestBroker) -> Vec<i32> {
    sleep(SECOND).await;
    numbers(broker)
}

#[test]
fn a_transaction_may_exceed_the_memory_and_may_be_empty() {
    with_transactions(async |broker, producer| {
        assert_eq!(
            failure(producer.send(numbered(0)).await).0,
            SendErrorKind::Invalid
        );
        producer.begin().await.unwrap().commit().await.unwrap();
        assert!(broker.requests_of(ApiKey::EndTxn).is_empty());
        let transaction = producer.begin().await.unwrap();
        sleep(60 * SECOND).await;
        for number in 0..20 {
            transaction
                .enqueue(sized(number, 100_000).partition(number / 10))
                .await
                .unwrap();
        }
        transaction.commit().await.unwrap();
        assert_eq!(visible(&broker).await, Vec::from_iter(0..10));
    });
}

#[test]
fn a_close_aborts_the_open_transaction() {
    with_transactions(async |broker, producer| {
        let transaction = with_record(&producer, 0).await;
        producer.flush().await.unwrap();
        producer.close(5 * SECOND).await.unwrap();
        assert!(transaction.commit().await.is_err() && producer.begin().await.is_err());
        assert!(visible(&broker).await.is_empty() && !broker.transactions()[0].state.is_open());
    });
}

#[test]
fn a_revocation_or_a_rewind_aborts_the_inputs_before_it() {
    with_transactions(async |broker, producer| {
        let mut consumer = reader(&broker).await;
        for is_revoked in [false, true] {
            let (records, mut transaction) =
                (poll(&mut consumer).await, with_record(&producer, 0).await);
            if is_revoked {
                consumer.enforce_rebalance("test").unwrap();
                assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2]);
            } else {
                consumer
                    .seek(&TopicPartition::new("in", 0), 0)
                    .await
                    .unwrap();
            }
            transaction.add_inputs(&consumer, &records);
            assert!(matches!(
                transaction.commit().await,
                Err(TransactionError::Aborted(AbortCause::Revoked))
            ));
        }
        assert!(visible(&broker).await.is_empty() && broker.committed("g", "in", 0).is_none());
    });
}

#[test]
fn an_unknown_commit_leaves_the_consumer_at_the_stable_offset() {
    let rejection = Fault::error(ResponseError::TransactionAbortable).after_applying();
    for (fault, repeated) in [(rejection.times(1), 0), (Fault::silence().times(10), 3)] {
        with_transactions(async |broker, producer| {
            let mut consumer = reader(&broker).await;
            let (records, mut transaction) =
                (poll(&mut consumer).await, with_record(&producer, 0).await);
            transaction.add_inputs(&consumer, &records);
            broker.inject(fault.clone().on(ApiKey::EndTxn));
            assert!(matches!(
                transaction.commit().await,
                Err(TransactionError::Unknown)
            ));
            assert_eq!(consumer.poll(2 * SECOND).await.unwrap().len(), repeated);
        });
    }
}

#[test]
fn an_abort_whose_offsets_are_committed_is_fatal_and_names_the_inputs() {
    let (applied, unknown) = (Fault::silence().after_applying(), "EndTxn did not report");
    for (version, lost, repeated, expected) in [
        (2, applied.clone(), 0, "in-0 at offsets 0 to 2"),
        (2, Fault::silence(), 3, unknown),
        (1, applied, 0, unknown),
    ] {
        with_version(version, async |broker, producer| {
            let mut consumer = reader(&broker).await;
            let (records, mut transaction) =
                (poll(&mut consumer).await, with_record(&producer, 0).await);
            transaction.add_inputs(&consumer, &records);
            broker.inject(lost.clone().on(ApiKey::EndTxn).times(1));
            let (result, _) = tokio::join!(transaction.commit(), async {
                sleep(SECOND).await;
                let abort = Fault::error(ResponseError::InvalidTxnState);
                broker.inject(abort.on(ApiKey::EndTxn).times(1))
            });
            let error = result.unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
            let is_fatal = matches!(error, TransactionError::Fatal(_));
            assert_eq!(is_fatal, expected != unknown);
            assert_eq!(consumer.poll(2 * SECOND).await.unwrap().len(), repeated);
        });
    }
}

#[test]
fn a_manual_assignment_commits_its_offsets_but_automatic_commits_are_refused() {
    with_transactions(async |broker, producer| {
        let mut consumer = builder(&broker).group_id("g").spawn_local().unwrap();
        consumer
            .assign([TopicPartition::new("in", 0)])
            .await
            .unwrap();
        let (records, mut transaction) =
            (poll(&mut consumer).await, with_record(&producer, 0).await);
        transaction.add_inputs(&consumer, &records);
        assert!(matches!(
            transaction.commit().await,
            Err(TransactionError::Fatal(FatalError::Inputs(_)))
        ));
        let mut transaction = producer.begin().await.unwrap();
        transaction.add_offsets(
            consumer.group_metadata().await.unwrap(),
            records.next_offsets(),
        );
        transaction.commit().await.unwrap();
        assert!(visible(&broker).await.is_empty());
        assert_eq!(broker.committed("g", "in", 0).unwrap().offset, 3);
    });
}

#[test]
fn a_fenced_producer_is_down() {
    run(async {
        let broker = broker(1);
        let [old, new] = [(); 2].map(|()| start(&broker, &[("transactional.id", "same")]));
        let transaction = old.begin().await.unwrap();
        new.begin().await.unwrap().commit().await.unwrap();
        transaction.enqueue(numbered(0)).await.unwrap();
        transaction.commit().await.unwrap_err();
        assert!(!old.health().await.is_live() && new.health().await.is_live());
    });
}

#[test]
fn a_coordinator_that_does_not_know_a_new_topic_yet_causes_no_abort() {
    with_transactions(async |broker, producer| {
        let fault = Fault::error(ResponseError::UnknownTopicOrPartition);
        broker.inject(fault.on(ApiKey::AddPartitionsToTxn).times(3));
        with_record(&producer, 0).await.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [0]);
    });
}

#[test]
fn t06_a_commit_is_repeated_until_the_coordinator_reports_its_result() {
    for fault in [
        Fault::close(),
        Fault::error(ResponseError::UnknownServerError),
    ] {
        with_transactions(async |broker, producer| {
            broker.inject(fault.clone().on(ApiKey::EndTxn).after_applying());
            let commit = with_record(&producer, 0).await.commit();
            let (result, ()) = tokio::join!(commit, async {
                // This exceeds the transaction's timeout.
                sleep(30 * SECOND).await;
                broker.clear_faults();
            });
            result.unwrap();
            assert_eq!(visible(&broker).await, [0]);
        });
    }
}

#[test]
fn a_close_completes_a_commit_whose_future_was_dropped() {
    with_transactions(async |broker, producer| {
        let mut consumer = reader(&broker).await;
        let (records, mut transaction) =
            (poll(&mut consumer).await, with_record(&producer, 0).await);
        transaction.add_inputs(&consumer, &records);
        assert!(transaction.commit().now_or_never().is_none());
        producer.close(10 * SECOND).await.unwrap();
        assert_eq!(visible(&broker).await, [0]);
        assert_eq!(broker.committed("g", "in", 0).unwrap().offset, 3);
    });
}

#[test]
fn inputs_from_before_and_after_a_rewind_do_not_commit_together() {
    with_transactions(async |broker, producer| {
        let mut consumer = reader(&broker).await;
        let (records, mut aborted) = (poll(&mut consumer).await, with_record(&producer, 0).await);
        aborted.add_inputs(&consumer, &records);
        broker.produce("in", 0, ["input"]).unwrap();
        let before = poll(&mut consumer).await;
        aborted.abort().await.unwrap();
        let after = poll(&mut consumer).await;
        assert_eq!(
            (offsets(&before), offsets(&after)),
            (vec![3], vec![0, 1, 2, 3])
        );

        let mut transaction = with_record(&producer, 1).await;
        transaction.add_inputs(&consumer, &before);
        transaction.add_inputs(&consumer, &after);
        assert!(matches!(
            transaction.commit().await,
            Err(TransactionError::Aborted(AbortCause::Revoked))
        ));
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2, 3]);
    });
}

#[test]
fn a_receipt_in_a_transaction_has_the_records_place() {
    with_transactions(async |broker, producer| {
        let transaction = with_record(&producer, 0).await;
        let receipt = transaction.enqueue_with_receipt(numbered(1)).await;
        assert_eq!(receipt.unwrap().await.unwrap().offset, Some(1));
        transaction.commit().await.unwrap();
        assert_eq!(visible(&broker).await, [0, 1]);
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

/// The batches have equal record counts, so the broker takes one with a reused sequence for a
/// duplicate.
#[test]
fn batches_that_are_acknowledged_behind_a_failed_one_keep_their_sequence_numbers() {
    for (version, error) in [
        (1, ResponseError::NotEnoughReplicasAfterAppend),
        (2, ResponseError::RequestTimedOut),
    ] {
        // With five records, the next transaction has the first batch after those in flight.
        for count in [5, 20] {
            run(async {
                let broker = TestBroker::builder().transaction_version(version);
                let broker = broker.topic("t", 1).start_in_memory().unwrap();
                broker.set_link(Link::default().round_trip(SECOND / 50));
                let producer = start(
                    &broker,
                    &[("transactional.id", "id"), ("batch.size", "1000")],
                );
                let transaction = with_record(&producer, 0).await;
                producer.flush().await.unwrap();
                broker.inject(next_write(Fault::error(error).after_applying()));
                for number in 1..count {
                    transaction.enqueue(sized(number, 1000)).await.unwrap();
                }
                transaction.commit().await.unwrap();
                with_record(&producer, count).await.commit().await.unwrap();
                assert_eq!(visible(&broker).await, Vec::from_iter(0..=count));
            });
        }
    }
}

#[test]
fn the_rewind_of_an_abort_detects_a_truncation() {
    with_version(2, async |broker, producer| {
        let mut consumer = reader(&broker).await;
        poll(&mut consumer).await;
        for _ in 0..2 {
            broker.produce("in", 0, ["lost"]).unwrap();
            poll(&mut consumer).await;
        }
        broker.produce("in", 0, ["aborted"]).unwrap();
        let records = poll(&mut consumer).await;
        let mut transaction = producer.begin().await.unwrap();
        transaction.add_inputs(&consumer, &records);
        broker.remove_leader("in", 0).unwrap();
        sleep(2 * SECOND).await;
        transaction.abort().await.unwrap();

        broker.truncate("in", 0, 3).unwrap();
        broker.move_leader("in", 0, 1).unwrap();
        broker.produce("in", 0, ["new"; 5]).unwrap();
        assert_eq!(consumer.recv().await.unwrap().offset(), 3);
    });
}
