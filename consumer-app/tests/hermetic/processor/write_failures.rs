//! Failed writes beyond the cells of the fault matrix: old brokers, rebalances, and what an
//! operator sees of a lasting failure.

use consumer_app::health::{HealthStatus, ProblemKind};
use consumer_app::processor::Output;
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{cluster, complete, extend, start, start_with};
use super::*;
use crate::support::log::logged;
use crate::support::run;

/// Produce version 8 (Kafka 2.4) introduced INVALID_RECORD.
#[test]
fn corrupt_message_fails_the_record_only_if_the_broker_has_no_other_code_for_it() {
    for version in [7, 8] {
        run(async {
            let broker = cluster(
                TestBroker::builder().api_versions(ApiKey::Produce, 3..=version),
                1,
                1,
            );
            broker.inject(
                Fault::error(ResponseError::CorruptMessage)
                    .on(ApiKey::Produce)
                    .times(1),
            );
            let service = start(processor(&broker), succeed);
            if version == 8 {
                return complete(&broker, 1, 1).await;
            }
            let error = service.error().await;
            assert!(
                matches!(error, ProcessorError::RecordFailed { offset: 0, .. }),
                "{error}"
            );
            assert!(error.to_string().contains("CORRUPT_MESSAGE"), "{error}");
        });
    }
}

/// A cluster with fewer brokers than `transaction.state.log.replication.factor` never has a
/// transaction coordinator.
#[test]
fn a_missing_transaction_coordinator_shows_in_the_health() {
    for (api, status) in [
        (ApiKey::InitProducerId, HealthStatus::NotReady),
        (ApiKey::EndTxn, HealthStatus::Degraded),
    ] {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 10);
            let fault = broker.inject(Fault::error(ResponseError::CoordinatorNotAvailable).on(api));
            let service = start(processor(&broker).exactly_once(), succeed);
            let consumer = service.handle.consumer().await.unwrap();
            sleep(SECOND * 60).await;
            let health = consumer.health().await;
            let mut kinds = health.problems.iter().map(|problem| problem.kind);
            assert!(
                kinds.any(|kind| kind == ProblemKind::TransactionsStalled),
                "{health}"
            );
            assert_eq!(health.status, status, "{health}");
            broker.remove_fault(fault);
            complete(&broker, 1, 10).await;
            assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
        });
    }
}

/// No transaction lasts for 30 s, and fewer than ten are aborted.
#[test]
fn slow_aborts_show_in_the_health_until_a_transaction_commits() {
    run(async {
        let broker = cluster(TestBroker::builder(), 1, 10);
        let faults = [
            Fault::error(ResponseError::TransactionAbortable).on(ApiKey::Produce),
            Fault::delay(SECOND * 12).on(ApiKey::EndTxn),
        ];
        let faults = faults.map(|fault| broker.inject(fault));
        let service = start(processor(&broker).exactly_once(), succeed);
        let consumer = service.handle.consumer().await.unwrap();
        sleep(SECOND * 35).await;
        for _ in 0..300 {
            let health = consumer.health().await;
            assert_eq!(health.status, HealthStatus::Degraded, "{health}");
            assert!(
                health.to_string().contains("TRANSACTION_ABORTABLE"),
                "{health}"
            );
            sleep(SECOND / 10).await;
        }
        faults
            .into_iter()
            .for_each(|fault| broker.remove_fault(fault));
        complete(&broker, 1, 10).await;
        sleep(SECOND * 60).await;
        assert_eq!(consumer.health().await.status, HealthStatus::Healthy);
    });
}

#[test]
fn a_transaction_that_times_out_names_the_failure_that_it_retried() {
    for (api, code, name) in [
        (
            ApiKey::Produce,
            ResponseError::NotEnoughReplicas,
            "NOT_ENOUGH_REPLICAS",
        ),
        (
            ApiKey::TxnOffsetCommit,
            ResponseError::CoordinatorLoadInProgress,
            "COORDINATOR_LOAD_IN_PROGRESS",
        ),
    ] {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 10);
            broker.inject(Fault::error(code).on(api));
            let service = start(processor(&broker).exactly_once(), succeed);
            let last_abort = || service.handle.metrics().transactions?.last_abort;
            until(|| last_abort().is_some()).await;
            let cause = last_abort().unwrap();
            assert!(
                cause.contains("transaction.timeout.ms") && cause.contains(name),
                "{cause}"
            );
            drop(service.stop);
            let error = service.task.await.unwrap().unwrap_err();
            assert!(
                matches!(error, ProcessorError::CannotWrite(_)) && error.to_string().contains(name),
                "{error}"
            );
        });
    }
}

#[test]
fn a_missing_output_topic_is_named_before_it_stops_the_processor() {
    const CAUSE: &str = "Produce to out failed: UNKNOWN_TOPIC_OR_PARTITION";
    let (log, ()) = logged(|| {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 10);
            broker.delete_topic("out").unwrap();
            let builder = member(&broker).set("allow.auto.create.topics", "false");
            let processor = builder.processor(["t"]).exactly_once();
            let service = start(processor.drain_timeout(SECOND), succeed);
            let consumer = service.handle.consumer().await.unwrap();
            sleep(SECOND * 40).await;
            let health = consumer.health().await;
            let mut messages = health.problems.iter().map(|problem| &problem.message);
            assert!(messages.any(|message| message.contains(CAUSE)), "{health}");
            drop(service.stop);
            let error = service.task.await.unwrap().unwrap_err().to_string();
            assert!(error.contains(CAUSE), "{error}");
        });
    });
    let is_warning = |line: &str| line.contains("retrying") && line.contains(CAUSE);
    assert!(log.lines().any(is_warning), "{log}");
}

/// A member keeps its epoch from one revocation to the next (KIP-848), so the broker accepts its
/// offsets of released partitions.
#[test]
fn t11_a_transaction_that_outlasts_a_revocation_does_not_commit() {
    for version in [1, 2] {
        run(async {
            let builder = TestBroker::builder().transaction_version(version);
            let broker = cluster(builder.group_consumer_heartbeat_interval(SECOND / 2), 4, 10);
            let join = || {
                // Each revocation waits for 11 s: the drain's timeout, and a quarter of the poll
                // interval.
                let builder = member(&broker)
                    .set("group.protocol", "consumer")
                    .set("max.poll.interval.ms", "40000")
                    .set("transaction.timeout.ms", "60000");
                start(
                    builder
                        .processor(["t"])
                        .exactly_once()
                        .drain_timeout(SECOND),
                    succeed,
                )
            };
            let first = join();
            until(|| (0..4).all(|partition| committed(&broker, partition) == 10)).await;
            broker.inject(
                Fault::delay(SECOND * 20)
                    .on(ApiKey::TxnOffsetCommit)
                    .times(1),
            );
            (0..4).for_each(|partition| extend(&broker, partition, 10..20));
            sleep(SECOND).await;
            let _second = join();
            sleep(SECOND * 2).await;
            let _others = [join(), join()];
            complete(&broker, 4, 20).await;
            let cause = first.handle.metrics().transactions.unwrap().last_abort;
            assert!(
                cause
                    .as_ref()
                    .is_some_and(|cause| cause.contains("revoked")),
                "{cause:?}"
            );
        });
    }
}

/// Copies 900 inputs to outputs of 1,000 bytes in one partition, and checks that each is there
/// once.
async fn assert_burst_is_written_once(broker: &TestBroker) {
    let _service = start_with(processor(broker), async |record| {
        let output = Output::to("out").partition(0).value(vec![0; 1_000]);
        Ok(vec![output.key(record.offset().to_string())])
    });
    until(|| committed(broker, 0) == 900).await;
    let records = broker.records("out").unwrap();
    let keys = std::collections::BTreeSet::from_iter(records.iter().map(|record| record.key()));
    assert_eq!((records.len(), keys.len()), (900, 900));
}

#[test]
fn a_connection_that_closes_after_the_append_of_a_large_batch_repeats_no_output() {
    for closes in [1, 4] {
        run(async {
            let broker = cluster(TestBroker::builder(), 1, 900);
            broker.set_link(test_broker::Link::default().round_trip(SECOND / 100));
            let close = Fault::close().after_applying().on(ApiKey::Produce);
            broker.inject(close.times(closes));
            assert_burst_is_written_once(&broker).await;
        });
    }
}

#[test]
fn a_broker_that_closes_the_connection_at_a_size_limit_gets_every_output() {
    run(async {
        let broker = cluster(TestBroker::builder().max_request_bytes(130_000), 1, 900);
        broker.set_link(test_broker::Link::default().round_trip(SECOND / 100));
        assert_burst_is_written_once(&broker).await;
    });
}
