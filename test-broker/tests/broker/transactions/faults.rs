//! Injected faults, late requests and coordinator changes.

use std::time::Duration;

use kafka_protocol::ResponseError::{
    CoordinatorNotAvailable, NotCoordinator, OperationNotAttempted, UnknownTopicOrPartition,
};
use kafka_protocol::messages::FindCoordinatorRequest;
use test_broker::{ApiKey, Fault, RequestSummary, TransactionState};
use tokio::time::sleep;

use super::offsets::fetch;
use super::producer::{ID, Producer, Protocol, outcome};
use super::{builder, markers, stable_and_end, start, state};
use crate::client::{client, text};

#[tokio::test(start_paused = true)]
async fn an_injected_error_may_hide_a_commit() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    assert_eq!(producer.write().await, Ok(0));
    let fault = Fault::error(CoordinatorNotAvailable)
        .on(ApiKey::EndTxn)
        .times(1);
    for (fault, expected) in [
        (fault.clone(), (TransactionState::Ongoing, 0, 0)),
        (
            fault.after_applying(),
            (TransactionState::PrepareCommit, 1, 0),
        ),
    ] {
        broker.inject(fault);
        assert_eq!(producer.end(true).await, Err(CoordinatorNotAvailable));
        assert_eq!(state(&broker), expected);
    }
    let logged = &broker.requests_of(ApiKey::EndTxn)[1].summary;
    assert!(
        matches!(logged, RequestSummary::EndTxn { transactional_id, producer_epoch: 0, commit: true, .. } if transactional_id == ID)
    );
}

#[tokio::test(start_paused = true)]
async fn one_failed_partition_stops_an_addition_but_not_an_offset_commit() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V1).await;
    let expected = [Err(OperationNotAttempted), Err(UnknownTopicOrPartition)];
    assert_eq!(producer.add(&[0, 2]).await, expected);
    broker.inject(
        Fault::error(UnknownTopicOrPartition)
            .partition("t", 1)
            .times(2),
    );
    assert_eq!(producer.add(&[0, 1]).await, expected);
    assert_eq!(state(&broker), (TransactionState::Empty, 0, 0));
    assert_eq!(
        producer.commit(&producer.offsets(5)).await,
        [Ok(()), Err(UnknownTopicOrPartition)]
    );
    assert_eq!(producer.end(true).await, Ok(()));
    markers().await;
    assert_eq!(fetch(&broker, true).await, [Ok(5), Ok(-1)]);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_end_commits_the_next_transaction_unless_the_epoch_was_bumped() {
    let late = Duration::from_secs(1);
    for (bump, expected) in [
        (false, (TransactionState::CompleteCommit, 1, 1)),
        (true, (TransactionState::Ongoing, 0, 1)),
    ] {
        let broker = start(builder());
        let mut producer = Producer::start(&broker, Protocol::V1).await;
        assert_eq!(producer.write().await, Ok(0));
        broker.inject(Fault::delay(late).on(ApiKey::EndTxn).times(1));
        // The connection is closed at the end of this statement.
        producer
            .coordinator()
            .send(&producer.end_request(true), 4)
            .await;
        markers().await;
        assert_eq!(producer.end(false).await, Ok(()));
        markers().await;
        if bump {
            assert_eq!(producer.init().await, Ok(()));
        }
        assert_eq!(producer.write().await, Ok(2));
        sleep(late).await;
        assert_eq!(state(&broker), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_survives_changes_of_its_coordinator() {
    let broker = start(builder().nodes(3));
    let find = FindCoordinatorRequest::default()
        .with_key_type(1)
        .with_key(text(ID));
    broker
        .move_transaction_coordinator(ID, 2)
        .expect("a live node");
    assert_eq!(client(&broker, 1).call(&find, 3).await.node_id.0, 2);
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    assert_eq!(producer.write().await, Ok(0));

    broker.kill_node(2).await.expect("a node");
    broker.restart_node(2).await.expect("a node");
    assert_eq!(client(&broker, 1).call(&find, 3).await.node_id.0, 3);
    let response = client(&broker, 2)
        .call(&producer.end_request(true), 5)
        .await;
    assert_eq!(outcome(response.error_code), Err(NotCoordinator));

    assert_eq!(producer.end(true).await, Ok(()));
    broker.kill_node(3).await.expect("a node");
    markers().await;
    assert_eq!(stable_and_end(&broker), (2, 2));
}
