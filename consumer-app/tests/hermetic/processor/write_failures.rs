//! Failed writes beyond the cells of the fault matrix: old brokers, and what an operator sees of a lasting failure.

use consumer_app::health::{HealthStatus, ProblemKind};
use test_broker::{ApiKey, Fault, ResponseError};

use super::pipeline::{cluster, complete, start};
use super::*;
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

/// A cluster with fewer brokers than `transaction.state.log.replication.factor` never has a transaction coordinator.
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
