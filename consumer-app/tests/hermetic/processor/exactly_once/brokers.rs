//! Brokers that restart, lose state, respond slowly or briefly do not know a topic.

use super::*;
use crate::processor::transform::{MODES, Mode};

/// Runs a test at least once, and exactly once in both versions of the protocol.
fn in_each_mode(test: impl AsyncFn(TestBroker, Mode)) {
    for (index, version) in [(0, 2), (1, 1), (1, 2)] {
        println!("mode {index}, version {version}");
        run(async { test(versioned(version, 2, 20), MODES[index]).await });
    }
}

/// Commits the first 20 records of both partitions, applies `disturb`, and commits 20 more without
/// repeating a call.
async fn outlasts(broker: &TestBroker, mode: Mode, disturb: impl AsyncFnOnce()) {
    let service = start(mode(processor(broker)), succeed);
    complete(broker, 2, 20).await;
    disturb().await;
    (0..2).for_each(|partition| extend(broker, partition, 20..40));
    complete(broker, 2, 40).await;
    assert_eq!(service.stop().await.len(), 80);
}

/// librdkafka #3575, where the epoch bump lost the transaction's earlier records, and
/// platformatic/kafka #309, where the idempotent producer never recovered.
#[test]
fn a_leader_that_lost_the_producers_state_loses_no_output_of_another_partition() {
    for code in [
        ResponseError::OutOfOrderSequenceNumber,
        ResponseError::UnknownProducerId,
    ] {
        in_each_mode(async |broker, mode| {
            let fault = Fault::error(code).on(ApiKey::Produce).partition("out", 1);
            let mut id = None;
            outlasts(&broker, mode, async || {
                id = Some(broker.inject(fault.times(2)))
            })
            .await;
            assert_eq!(broker.fault_hits(id.unwrap()), 2);
        });
    }
}

/// librdkafka #4438: either result of the retry is a success.
#[test]
fn a_duplicate_sequence_number_acknowledges_the_batch() {
    in_each_mode(async |broker, mode| {
        let fault = Fault::error(ResponseError::DuplicateSequenceNumber).on(ApiKey::Produce);
        outlasts(&broker, mode, async || {
            broker.inject(fault.after_applying());
        })
        .await;
    });
}

/// librdkafka #5511 and #5456: sending the offsets hung on a coordinator that had left the cluster.
#[test]
fn transactions_continue_after_both_coordinators_are_gone_or_frozen() {
    for (version, is_frozen) in [(1, false), (1, true), (2, false), (2, true)] {
        run(async {
            let broker = versioned(version, 2, 20);
            broker.move_coordinator("g", 2).unwrap();
            for (topic, partition) in [("t", 0), ("t", 1), ("out", 0), ("out", 1), ("out", 2)] {
                broker.move_leader(topic, partition, 1).unwrap();
            }
            outlasts(&broker, Processor::exactly_once, async || {
                let id = broker.transactions().remove(0).transactional_id;
                broker.move_transaction_coordinator(&id, 1).unwrap();
                broker.move_coordinator("g", 1).unwrap();
                match is_frozen {
                    true => broker.freeze_node(2).unwrap(),
                    false => broker.kill_node(2).await.unwrap(),
                }
            })
            .await;
        });
    }
}

actor_kit::long_test!(markers_that_take_seconds_only_delay_the_next_transaction);
/// sarama #2859 and kafkajs #430: CONCURRENT_TRANSACTIONS outlasted the retries, or had none.
fn markers_that_take_seconds_only_delay_the_next_transaction() {
    // The longer delay exceeds the transaction timeout.
    for (version, seconds) in [(1, 3), (1, 12), (2, 3), (2, 12)] {
        println!("version {version}, {seconds} s");
        run(async {
            let builder = TestBroker::builder().transaction_version(version);
            let broker = cluster(builder.transaction_marker_delay(SECOND * seconds), 2, 100);
            let service = start(pipeline(member(&broker)), uneven);
            complete(&broker, 2, 100).await;
            assert!(commits(&broker) > 1);
            assert_eq!(service.stop().await.len(), 200);
        });
    }
}

/// librdkafka #4401 and KAFKA-5269: a broker that has just restarted does not know the topics yet.
#[test]
fn a_topic_that_is_briefly_unknown_is_not_missing() {
    in_each_mode(async |broker, mode| {
        outlasts(&broker, mode, async || {
            let unknown = Fault::error(ResponseError::UnknownTopicOrPartition).times(3);
            for api in [
                ApiKey::AddPartitionsToTxn,
                ApiKey::Produce,
                ApiKey::Metadata,
            ] {
                broker.inject(unknown.clone().on(api).topic("out"));
            }
            broker.inject(unknown.on(ApiKey::TxnOffsetCommit));
        })
        .await;
    });
}

/// KAFKA-20077: AddPartitionsToTxn was retried indefinitely.
#[test]
fn an_output_topic_that_is_deleted_later_stops_the_processor() {
    in_each_mode(async |broker, mode| {
        let builder = member(&broker).set("allow.auto.create.topics", "false");
        let service = start(mode(builder.processor(["t"])), succeed);
        complete(&broker, 2, 20).await;
        broker.delete_topic("out").unwrap();
        extend(&broker, 0, 20..22);
        let error = service.error().await.to_string();
        assert!(error.contains("create the topic"), "{error}");
        // The record at offset 20 has no output.
        assert!(committed(&broker, 0) <= 21);
        assert!(
            broker
                .transactions()
                .iter()
                .all(|found| !found.state.is_open())
        );
    });
}

/// redpanda #7069: InitProducerId fails with a code that Kafka's table does not call retriable, and
/// librdkafka retries it.
#[test]
fn a_producer_id_that_is_briefly_unavailable_costs_neither_the_run_nor_idempotence() {
    for code in [
        ResponseError::BrokerNotAvailable,
        ResponseError::UnknownServerError,
    ] {
        in_each_mode(async |broker, mode| {
            broker.inject(Fault::error(code).on(ApiKey::InitProducerId).times(3));
            outlasts(&broker, mode, async || {
                broker.inject(Fault::close().on(ApiKey::Produce).after_applying().times(2));
            })
            .await;
        });
    }
}
