//! The transaction coordinator, on a paused clock. The comparison with Kafka covers the remaining
//! error codes.

mod faults;
mod offsets;
mod producer;

use std::time::Duration;

use kafka_protocol::ResponseError::{
    ConcurrentTransactions, InvalidProducerEpoch, InvalidProducerIdMapping,
    InvalidTransactionTimeout, InvalidTxnState, NotEnoughReplicas, OutOfOrderSequenceNumber,
    ProducerFenced, TransactionAbortable,
};
use kafka_protocol::messages::ApiVersionsRequest;
use test_broker::{Builder, Error, TestBroker, TransactionState};
use tokio::time::{Instant, sleep};

use crate::client::{Fetch, batches, client, text};
use producer::{ID, Producer, Protocol, TIMEOUT};

const MARKER_DELAY: Duration = Duration::from_millis(10);

fn builder() -> Builder {
    TestBroker::builder()
        .topic("t", 2)
        .transaction_marker_delay(MARKER_DELAY)
}

fn start(builder: Builder) -> TestBroker {
    builder.start_in_memory().expect("started")
}

/// Waits until the markers of an ended transaction are written.
async fn markers() {
    sleep(2 * MARKER_DELAY).await;
}

/// The state, commits and aborts of the only transactional id.
fn state(broker: &TestBroker) -> (TransactionState, u64, u64) {
    let [found] = &broker.transactions()[..] else {
        panic!("expected one id: {:?}", broker.transactions());
    };
    (found.state, found.commits, found.aborts)
}

/// The last stable offset and the log end offset of partition 0.
fn stable_and_end(broker: &TestBroker) -> (i64, i64) {
    let offsets = broker.offsets("t", 0).expect("a partition");
    (offsets.last_stable_offset, offsets.log_end_offset)
}

#[tokio::test(start_paused = true)]
async fn markers_wake_a_waiting_fetch_which_lists_the_aborted_transaction() {
    for protocol in Protocol::BOTH {
        let broker = start(builder());
        let mut producer = Producer::start(&broker, protocol).await;
        assert_eq!(producer.write().await, Ok(0));
        assert_eq!(state(&broker), (TransactionState::Ongoing, 0, 0));
        assert_eq!(producer.end(false).await, Ok(()));
        assert_eq!(state(&broker), (TransactionState::PrepareAbort, 0, 1));
        assert_eq!(stable_and_end(&broker), (0, 1));

        let (fetch, began) = (
            Fetch::at(&broker, "t", 0, 0).committed().wait(5_000),
            Instant::now(),
        );
        let read = client(&broker, 1).fetch_one(&fetch).await;
        assert_eq!(began.elapsed(), MARKER_DELAY);
        assert_eq!(batches(&read), [(0, 0), (1, 1)]);

        assert_eq!(producer.write().await, Ok(2));
        assert_eq!(producer.end(true).await, Ok(()));
        markers().await;
        let read = client(&broker, 1).fetch_one(&fetch).await;
        let aborted = read.aborted_transactions.iter().flatten();
        let aborted: Vec<_> = aborted
            .map(|own| (own.producer_id.0, own.first_offset))
            .collect();
        assert_eq!(
            (read.last_stable_offset, aborted),
            (4, vec![(producer.id, 0)])
        );
        assert_eq!(state(&broker), (TransactionState::CompleteCommit, 1, 1));
        assert_eq!(producer.epoch, if protocol == Protocol::V1 { 0 } else { 2 });
    }
}

#[tokio::test(start_paused = true)]
async fn version_1_verifies_writes_and_rejects_requests_until_the_markers() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V1).await;
    assert_eq!(producer.end(false).await, Err(InvalidTxnState));
    assert_eq!(producer.produce(10).await, Err(InvalidTxnState));
    assert_eq!(producer.produce(11).await, Err(TransactionAbortable));
    assert_eq!(producer.add(&[0]).await, [Ok(())]);
    assert_eq!(producer.end(true).await, Ok(()));
    assert_eq!(producer.add(&[0]).await, [Err(ConcurrentTransactions)]);
    assert_eq!(producer.produce(11).await, Err(NotEnoughReplicas));
    markers().await;
    assert_eq!(producer.end(true).await, Ok(()));
    assert_eq!(producer.end(false).await, Err(InvalidTxnState));
    assert_eq!(state(&broker), (TransactionState::CompleteCommit, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn version_2_holds_a_write_for_the_markers_but_only_briefly() {
    for (delay, held, result) in [(10, 10, Ok(2)), (500, 100, Err(ConcurrentTransactions))] {
        let broker = start(builder().transaction_marker_delay(Duration::from_millis(delay)));
        let mut producer = Producer::start(&broker, Protocol::V2).await;
        assert_eq!(producer.write().await, Ok(0));
        assert_eq!(producer.end(true).await, Ok(()));
        let began = Instant::now();
        assert_eq!(producer.write().await, result);
        assert_eq!(began.elapsed(), Duration::from_millis(held));
    }
}

#[tokio::test(start_paused = true)]
async fn version_2_restarts_sequences_and_recognizes_a_repeated_end() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    assert_eq!(producer.end(true).await, Err(InvalidTxnState));
    assert_eq!(producer.write().await, Ok(0));
    let mut before = producer.clone();
    assert_eq!(producer.end(true).await, Ok(()));
    markers().await;
    assert_eq!(before.write().await, Err(InvalidProducerEpoch));
    assert_eq!(before.end(false).await, Err(InvalidTxnState));
    assert_eq!((before.end(true).await, before.epoch), (Ok(()), 1));
    before.sequence = 1;
    assert_eq!(before.write().await, Err(OutOfOrderSequenceNumber));
    assert_eq!(producer.write().await, Ok(2));
    assert_eq!(state(&broker), (TransactionState::Ongoing, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_new_instance_aborts_and_fences_its_predecessor() {
    for protocol in Protocol::BOTH {
        let broker = start(builder());
        let mut old = Producer::start(&broker, protocol).await;
        assert_eq!(old.write().await, Ok(0));
        let mut new = Producer::new(&broker, protocol);
        assert_eq!(new.init().await, Err(ConcurrentTransactions));
        markers().await;
        assert_eq!((new.init().await, new.id, new.epoch), (Ok(()), old.id, 2));
        assert_eq!(old.produce(11).await, Err(InvalidProducerEpoch));
        assert_eq!(old.end(true).await, Err(ProducerFenced));
        assert_eq!(old.init().await, Err(ProducerFenced));
        assert_eq!(state(&broker), (TransactionState::Empty, 0, 1));
        assert_eq!(stable_and_end(&broker), (2, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_bump_returns_the_same_epoch() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V1).await;
    let (mut retry, mut stale) = (producer.clone(), producer.clone());
    assert_eq!((producer.init().await, producer.epoch), (Ok(()), 1));
    assert_eq!((retry.init().await, retry.epoch), (Ok(()), 1));
    assert_eq!((producer.init().await, producer.epoch), (Ok(()), 2));
    assert_eq!(stale.init().await, Err(ProducerFenced));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_aborts_and_only_level_2_lets_the_producer_resume() {
    for (level, protocol, commit, resume) in [
        (2, Protocol::V2, InvalidTxnState, Ok(())),
        (2, Protocol::V1, ProducerFenced, Ok(())),
        (1, Protocol::V1, ProducerFenced, Err(ProducerFenced)),
    ] {
        let broker = start(builder().transaction_version(level));
        let mut producer = Producer::start(&broker, protocol).await;
        assert_eq!(producer.write().await, Ok(0));
        sleep(TIMEOUT - MARKER_DELAY).await;
        assert_eq!(producer.write().await, Ok(1));
        sleep(3 * MARKER_DELAY).await;
        assert_eq!(stable_and_end(&broker), (3, 3));
        assert_eq!(state(&broker), (TransactionState::CompleteAbort, 0, 1));
        assert_eq!(producer.end(true).await, Err(commit));
        assert_eq!(producer.init().await, resume);
    }
}

#[tokio::test(start_paused = true)]
async fn the_timeout_must_be_positive_and_at_most_15_minutes() {
    let broker = start(builder());
    let mut producer = Producer::new(&broker, Protocol::V2);
    for timeout_ms in [-1, 0, 900_001] {
        assert_eq!(
            producer.init_with(timeout_ms).await,
            Err(InvalidTransactionTimeout)
        );
    }
    assert_eq!(broker.transactions(), []);
    assert_eq!(producer.init_with(900_000).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn the_last_epoch_is_followed_by_a_new_producer_id() {
    for protocol in Protocol::BOTH {
        let broker = start(builder().first_producer_epoch(i16::MAX - 1));
        let mut producer = Producer::start(&broker, protocol).await;
        let mut retry = producer.clone();
        assert_eq!(producer.write().await, Ok(0));
        assert_eq!(producer.end(true).await, Ok(()));
        markers().await;
        match protocol {
            Protocol::V1 => assert_eq!(
                (producer.init().await, retry.init().await),
                (Ok(()), Ok(()))
            ),
            Protocol::V2 => assert_eq!(retry.end(true).await, Ok(())),
        }
        assert_eq!(
            [(producer.id, producer.epoch), (retry.id, retry.epoch)],
            [(1, 0); 2]
        );
        assert_eq!(stable_and_end(&broker), (2, 2));
        assert_eq!(producer.write().await, Ok(2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_id_is_unknown_until_it_is_initialized_again() {
    let broker = start(builder());
    let mut producer = Producer::start(&broker, Protocol::V2).await;
    assert_eq!(producer.write().await, Ok(0));
    assert!(!broker.expire_transactional_id(ID));
    assert_eq!(producer.end(true).await, Ok(()));
    markers().await;
    assert!(broker.expire_transactional_id(ID));
    assert_eq!(producer.write().await, Err(InvalidProducerIdMapping));
    assert_eq!(
        (producer.init().await, producer.id, producer.epoch),
        (Ok(()), 1, 0)
    );
}

#[tokio::test]
async fn the_feature_level_is_advertised_and_validated() {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    for (builder, expected) in [
        (builder(), Some(2)),
        (builder().transaction_version(1), Some(1)),
        (builder().transaction_version(0), None),
    ] {
        let broker = start(builder);
        let response = client(&broker, 1).call(&request, 3).await;
        let mut features = response.finalized_features.iter();
        let found = features.find(|feature| &*feature.name == "transaction.version");
        assert_eq!(found.map(|feature| feature.max_version_level), expected);
    }
    for invalid in [
        builder().transaction_version(3),
        builder().transaction_version(-1),
        builder().first_producer_epoch(i16::MAX),
    ] {
        assert!(matches!(
            invalid.start_in_memory(),
            Err(Error::Setting { .. })
        ));
    }
}

#[tokio::test(start_paused = true)]
async fn without_verification_only_a_marker_with_a_higher_epoch_fences_a_late_write() {
    let broker = start(
        builder()
            .transaction_version(0)
            .transaction_partition_verification(false),
    );
    let mut producer = Producer::start(&broker, Protocol::V1).await;
    assert_eq!(producer.add(&[0]).await, [Ok(())]);
    assert_eq!(producer.end(false).await, Ok(()));
    markers().await;
    let mut next = Producer::start(&broker, Protocol::V1).await;
    assert_eq!(producer.produce(9).await, Ok(1));
    assert_eq!(stable_and_end(&broker), (1, 2));

    assert_eq!(next.add(&[0]).await, [Ok(())]);
    assert_eq!(next.end(true).await, Ok(()));
    markers().await;
    assert_eq!(broker.records("t").unwrap().len(), 1);
    assert_eq!(producer.produce(9).await, Err(InvalidProducerEpoch));
}

/// An in-memory connection is served on its client's runtime, which ends with that client.
#[test]
fn markers_are_written_after_the_runtime_of_their_producer_has_ended() {
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap()
    };
    let own = runtime();
    let broker = own.block_on(async { start(builder()) });
    let commit = || {
        runtime().block_on(async {
            let mut producer = Producer::start(&broker, Protocol::V2).await;
            producer.write().await.unwrap();
            assert_eq!(producer.end(true).await, Ok(()));
        });
    };
    commit();
    own.block_on(markers());
    assert_eq!(stable_and_end(&broker), (2, 2));

    commit();
    let fetch = Fetch::at(&broker, "t", 0, 2).committed().wait(600_000);
    let read = own.block_on(async {
        let limit = Duration::from_secs(60);
        tokio::time::timeout(limit, client(&broker, 1).fetch_one(&fetch)).await
    });
    assert_eq!(batches(&read.unwrap()), [(2, 2), (3, 3)]);
}
