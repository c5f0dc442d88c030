//! Transactions that hold consecutive inputs of one partition at the same time.

use consumer_app::Consumer;
use consumer_app::producer::{Transaction, TransactionError};

use super::transactions::{reader, with_record};
use super::unknown_outcomes::{cluster, redelivered, with_inputs};
use super::*;
use crate::support::poll;

/// The first transaction has three inputs. The second belongs to another producer, and has none
/// yet.
async fn overlapping() -> (
    TestBroker,
    Consumer,
    Transaction,
    Transaction,
    [Producer; 2],
) {
    let (broker, producer) = cluster(2, 1);
    let other = start(&broker, &[("transactional.id", "other")]);
    let mut consumer = reader(&broker).await;
    let first = with_inputs(&producer, &mut consumer, 3).await;
    let second = with_record(&other, 1).await;
    broker.produce("in", 0, ["later"]).unwrap();
    (broker, consumer, first, second, [producer, other])
}

async fn assert_aborts(transaction: Transaction) {
    let result = transaction.commit().await;
    assert!(
        matches!(result, Err(TransactionError::Aborted(_))),
        "{result:?}"
    );
}

/// Runs `end` on both transactions, once the second has the fourth input.
fn redelivered_after(end: impl AsyncFnOnce(Transaction, Transaction)) -> usize {
    run(async {
        let (_broker, mut consumer, first, mut second, _producers) = overlapping().await;
        let records = poll(&mut consumer).await;
        second.add_inputs(&consumer, &records);
        end(first, second).await;
        redelivered(&mut consumer).await
    })
}

#[test]
fn two_drops_rewind_to_the_earliest_input_in_either_order() {
    assert_eq!(
        redelivered_after(async |first, second| drop([first, second])),
        4
    );
    assert_eq!(
        redelivered_after(async |first, second| drop([second, first])),
        4
    );
}

#[test]
fn no_commit_passes_aborted_inputs() {
    let count = redelivered_after(async |first, second| {
        first.abort().await.unwrap();
        assert_aborts(second).await;
    });
    assert_eq!(count, 4);
}

#[test]
fn no_commit_passes_the_inputs_of_an_open_transaction() {
    let count = redelivered_after(async |first, second| {
        assert_aborts(second).await;
        first.commit().await.unwrap();
    });
    assert_eq!(count, 1);
}

#[test]
fn commits_in_the_order_of_the_inputs_succeed() {
    let count = redelivered_after(async |first, second| {
        first.commit().await.unwrap();
        second.commit().await.unwrap();
    });
    assert_eq!(count, 0);
}

#[test]
fn a_drop_counts_before_the_buffer_has_handled_its_seek() {
    run(async {
        let (_broker, mut consumer, first, mut second, _producers) = overlapping().await;
        let records = poll(&mut consumer).await;
        drop(first);
        second.add_inputs(&consumer, &records);
        assert_aborts(second).await;
        assert_eq!(redelivered(&mut consumer).await, 4);
    });
}

/// A task that polls into a queue continues after the rewind, while its earlier polls still wait
/// for their transactions.
#[test]
fn a_poll_from_before_an_abort_neither_commits_nor_rewinds() {
    run(async {
        let (_broker, mut consumer, first, mut second, [producer, _other]) = overlapping().await;
        let queued = poll(&mut consumer).await;
        first.abort().await.unwrap();
        let repeated = poll(&mut consumer).await;
        assert_eq!((queued.len(), repeated.len()), (1, 4));

        second.add_inputs(&consumer, &queued);
        assert_aborts(second).await;
        let mut third = with_record(&producer, 2).await;
        third.add_inputs(&consumer, &repeated);
        third.commit().await.unwrap();
        assert_eq!(redelivered(&mut consumer).await, 0);
    });
}

#[test]
fn a_poll_that_precedes_the_aborted_inputs_still_commits() {
    run(async {
        let (broker, producer) = cluster(2, 1);
        let mut consumer = reader(&broker).await;
        let earlier = poll(&mut consumer).await;
        broker.produce("in", 0, ["later"]).unwrap();
        let later = with_inputs(&producer, &mut consumer, 1).await;
        later.abort().await.unwrap();

        let mut transaction = with_record(&producer, 1).await;
        transaction.add_inputs(&consumer, &earlier);
        transaction.commit().await.unwrap();
        assert_eq!(redelivered(&mut consumer).await, 1);
    });
}
