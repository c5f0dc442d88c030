//! Commits whose result arrives late or never, with the default timeouts.

use consumer_app::producer::{FatalError, Transaction, TransactionError};
use consumer_app::{Consumer, TopicPartition};
use futures_util::FutureExt;

use super::transactions::{reader, visible, with_record};
use super::*;
use crate::support::poll;

/// Longer than `max.block.ms` and `transaction.timeout.ms`.
const OUTAGE: Duration = Duration::from_secs(70);

/// Each partition of `in` has three records.
pub(super) fn cluster(version: i16, partitions: i32) -> (TestBroker, Producer) {
    let broker = TestBroker::builder().transaction_version(version);
    let broker = broker.topic("t", 1).topic("in", partitions);
    let broker = broker.start_in_memory().unwrap();
    for partition in 0..partitions {
        broker.produce("in", partition, ["input"; 3]).unwrap();
    }
    let producer = start(&broker, &[("transactional.id", "id")]);
    (broker, producer)
}

/// It starts at offset 0, without a lookup of the group's offsets.
async fn replaying(broker: &TestBroker, partitions: i32) -> Consumer {
    let consumer = builder(broker)
        .group_id("g")
        .set("enable.auto.commit", "false");
    let consumer = consumer.spawn_local().unwrap();
    let starts = (0..partitions).map(|index| (TopicPartition::new("in", index), 0));
    consumer.assign_at(starts).await.unwrap();
    consumer
}

pub(super) async fn with_inputs(
    producer: &Producer,
    consumer: &mut Consumer,
    count: usize,
) -> Transaction {
    let (mut transaction, mut added) = (with_record(producer, 0).await, 0);
    while added < count {
        let records = poll(consumer).await;
        transaction.add_inputs(consumer, &records);
        added += records.len();
    }
    transaction
}

pub(super) async fn redelivered(consumer: &mut Consumer) -> usize {
    let mut count = 0;
    while let Ok(received) = tokio::time::timeout(2 * SECOND, consumer.recv()).await {
        received.unwrap();
        count += 1;
    }
    count
}

/// No EndTxn gets a response for this time.
async fn lose_commits(broker: &TestBroker, fault: Fault, time: Duration) {
    let lost = broker.inject(fault.on(ApiKey::EndTxn));
    sleep(time).await;
    broker.remove_fault(lost);
}

/// Imitates a coordinator that writes commit markers, and a successor that has aborted the
/// transaction.
async fn tear(broker: &TestBroker, outage: Duration, code: ResponseError) {
    lose_commits(broker, Fault::close().after_applying(), outage).await;
    broker.inject(Fault::error(code).on(ApiKey::EndTxn).times(1));
}

#[track_caller]
fn assert_partly_committed<T: std::fmt::Debug>(result: Result<T, TransactionError>) {
    let Err(TransactionError::Fatal(FatalError::PartlyCommitted { inputs, .. })) = result else {
        panic!("{result:?}");
    };
    assert_eq!(inputs, [(TopicPartition::new("in", 0), 0..=2)].into());
}

/// Kafka 4.4.0 reports its own abort with the first code, and 4.3.2 with the second (KAFKA-20785).
#[test]
fn a_partial_commit_is_reported_once_by_the_commit_or_else_by_the_next_begin() {
    for code in [
        ResponseError::InvalidTxnState,
        ResponseError::ProducerFenced,
    ] {
        for outage in [SECOND, OUTAGE] {
            run(async {
                let (broker, producer) = cluster(2, 1);
                let mut consumer = reader(&broker).await;
                let transaction = with_inputs(&producer, &mut consumer, 3).await;
                let (result, ()) = tokio::join!(transaction.commit(), tear(&broker, outage, code));
                if outage == OUTAGE {
                    assert!(matches!(result, Err(TransactionError::Unknown)));
                    assert_partly_committed(producer.clone().begin().await);
                } else {
                    assert_partly_committed(result);
                }
                with_record(&producer, 1).await.commit().await.unwrap();
                assert_eq!(redelivered(&mut consumer).await, 0);
            });
        }
    }
}

#[test]
fn a_partial_commit_whose_future_was_dropped_is_reported_by_the_next_begin() {
    // After 5 s, the result is ready but unread.
    for delay in [Duration::ZERO, 5 * SECOND] {
        run(async {
            let (broker, producer) = cluster(2, 1);
            let mut consumer = reader(&broker).await;
            let mut commit = Box::pin(with_inputs(&producer, &mut consumer, 3).await.commit());
            assert!(commit.as_mut().now_or_never().is_none());
            tear(&broker, SECOND, ResponseError::InvalidTxnState).await;
            sleep(delay).await;
            drop(commit);
            assert_partly_committed(producer.begin().await);
        });
    }
}

#[test]
fn a_partial_commit_that_no_begin_follows_is_reported_by_the_close() {
    run(async {
        let (broker, producer) = cluster(2, 1);
        let mut consumer = reader(&broker).await;
        let transaction = with_inputs(&producer, &mut consumer, 3).await;
        let torn = tear(&broker, OUTAGE, ResponseError::InvalidTxnState);
        let close = async {
            let result = transaction.commit().await;
            assert!(matches!(result, Err(TransactionError::Unknown)));
            producer.close(OUTAGE).await
        };
        let (closed, ()) = tokio::join!(close, torn);
        let error = closed.unwrap_err();
        let partial = error.partial_commit().unwrap();
        assert_eq!(error.to_string(), partial.to_string());
        assert_partly_committed::<()>(Err(partial.clone()));
    });
}

#[test]
fn a_successor_after_a_whole_commit_is_not_taken_for_a_partial_commit() {
    run(async {
        let (broker, producer) = cluster(2, 1);
        let mut consumer = reader(&broker).await;
        let transaction = with_inputs(&producer, &mut consumer, 3).await;
        let outage = lose_commits(&broker, Fault::close().after_applying(), OUTAGE);
        let replaced = async {
            transaction.commit().await.unwrap_err();
            let successor = start(&broker, &[("transactional.id", "id")]);
            drop(successor.begin().await.unwrap());
        };
        tokio::join!(outage, replaced);
        let result = producer.begin().await;
        assert!(
            matches!(result, Err(TransactionError::Fatal(FatalError::Fenced))),
            "{result:?}"
        );
        assert_eq!(redelivered(&mut consumer).await, 0);
    });
}

/// The inputs of partition 0 end at the offset that the group had before, so that offset proves
/// nothing.
#[test]
fn a_replay_is_delivered_again_exactly_if_it_was_aborted() {
    for (version, partitions) in [(1, 1), (2, 1), (2, 2)] {
        let inputs = 3 * partitions as usize;
        for (fault, outputs, repeats) in [
            (Fault::close(), 0, inputs),
            (Fault::close().after_applying(), 1, 0),
        ] {
            run(async {
                let (broker, producer) = cluster(version, partitions);
                broker.set_committed("g", "in", 0, 3).unwrap();
                let mut consumer = replaying(&broker, partitions).await;
                let transaction = with_inputs(&producer, &mut consumer, inputs).await;
                let (result, ()) =
                    tokio::join!(transaction.commit(), lose_commits(&broker, fault, OUTAGE));
                assert!(matches!(result, Err(TransactionError::Unknown)));
                drop(producer.begin().await.unwrap());
                assert_eq!(visible(&broker).await.len(), outputs);
                assert_eq!(redelivered(&mut consumer).await, repeats);
            });
        }
    }
}

#[test]
fn an_aborted_replay_is_delivered_again_although_the_lookup_before_its_commit_has_failed() {
    for code in [
        ResponseError::UnstableOffsetCommit,
        ResponseError::GroupAuthorizationFailed,
    ] {
        run(async {
            let (broker, producer) = cluster(2, 1);
            broker.set_committed("g", "in", 0, 3).unwrap();
            let mut consumer = replaying(&broker, 1).await;
            let transaction = with_inputs(&producer, &mut consumer, 3).await;
            let rejection = broker.inject(Fault::error(code).on(ApiKey::OffsetFetch));
            let repair = async {
                sleep(3 * SECOND).await;
                assert!(!broker.requests_of(ApiKey::EndTxn).is_empty());
                broker.remove_fault(rejection);
            };
            let outage = lose_commits(&broker, Fault::close(), OUTAGE);
            tokio::join!(transaction.commit(), outage, repair)
                .0
                .unwrap_err();
            drop(producer.begin().await.unwrap());
            assert_eq!(redelivered(&mut consumer).await, 3);
        });
    }
}

#[test]
fn an_aborted_replay_of_what_add_offsets_has_committed_is_delivered_again() {
    run(async {
        let (broker, producer) = cluster(1, 1);
        let mut consumer = reader(&broker).await;
        let offsets = poll(&mut consumer).await.next_offsets();
        let mut first = producer.begin().await.unwrap();
        first.add_offsets(consumer.group_metadata().await.unwrap(), offsets);
        first.commit().await.unwrap();
        consumer
            .seek(&TopicPartition::new("in", 0), 0)
            .await
            .unwrap();
        let replay = with_inputs(&producer, &mut consumer, 3).await;
        let outage = lose_commits(&broker, Fault::close(), OUTAGE);
        tokio::join!(replay.commit(), outage).0.unwrap_err();
        drop(producer.begin().await.unwrap());
        assert_eq!(redelivered(&mut consumer).await, 3);
    });
}

#[test]
fn a_loop_that_continues_from_its_last_commit_looks_up_no_offset() {
    run(async {
        let (broker, producer) = cluster(2, 1);
        let mut consumer = replaying(&broker, 1).await;
        for _ in 0..3 {
            let transaction = with_inputs(&producer, &mut consumer, 3).await;
            transaction.commit().await.unwrap();
            broker.produce("in", 0, ["input"; 3]).unwrap();
            assert_eq!(broker.requests_of(ApiKey::OffsetFetch).len(), 1);
        }
    });
}

#[test]
fn a_fatal_error_after_a_lost_response_does_not_deliver_committed_inputs_again() {
    for (fault, repeats) in [(Fault::close().after_applying(), 0), (Fault::close(), 3)] {
        run(async {
            let (broker, producer) = cluster(2, 1);
            let mut consumer = reader(&broker).await;
            let transaction = with_inputs(&producer, &mut consumer, 3).await;
            let denial = async {
                lose_commits(&broker, fault, SECOND).await;
                let denied = Fault::error(ResponseError::TransactionalIdAuthorizationFailed);
                broker.inject(denied.on(ApiKey::EndTxn).times(1));
            };
            let (result, ()) = tokio::join!(transaction.commit(), denial);
            assert!(matches!(
                result,
                Err(TransactionError::Fatal(FatalError::Unauthorized { .. }))
            ));
            drop(producer.begin().await.unwrap());
            assert_eq!(redelivered(&mut consumer).await, repeats);
        });
    }
}

#[test]
fn an_offset_that_add_offsets_leaves_unchanged_proves_no_commit() {
    run(async {
        let (broker, producer) = cluster(2, 1);
        broker.set_committed("g", "in", 0, 0).unwrap();
        let mut consumer = reader(&broker).await;
        let mut transaction = with_inputs(&producer, &mut consumer, 3).await;
        let unchanged = [(TopicPartition::new("in", 0), 0.into())];
        transaction.add_offsets(consumer.group_metadata().await.unwrap(), unchanged.into());
        let outage = lose_commits(&broker, Fault::close(), OUTAGE);
        tokio::join!(transaction.commit(), outage).0.unwrap_err();
        drop(producer.begin().await.unwrap());
        assert_eq!(redelivered(&mut consumer).await, 3);
    });
}

#[test]
fn another_producer_commits_no_later_input_while_a_commit_is_in_doubt() {
    run(async {
        let (broker, other) = cluster(2, 1);
        let producer = start(
            &broker,
            &[("transactional.id", "first"), ("max.block.ms", "5000")],
        );
        let mut consumer = reader(&broker).await;
        let transaction = with_inputs(&producer, &mut consumer, 3).await;
        // The first producer waits for this response while the other one commits.
        broker.inject(Fault::silence().on(ApiKey::EndTxn).times(1));
        transaction.commit().await.unwrap_err();
        broker.produce("in", 0, ["later"]).unwrap();
        let result = with_inputs(&other, &mut consumer, 1).await.commit().await;
        assert!(
            matches!(result, Err(TransactionError::Aborted(_))),
            "{result:?}"
        );

        // The silent request times out, and its retry succeeds.
        sleep(30 * SECOND).await;
        drop(producer.begin().await.unwrap());
        let retry = with_inputs(&other, &mut consumer, 1).await;
        retry.commit().await.unwrap();
    });
}
