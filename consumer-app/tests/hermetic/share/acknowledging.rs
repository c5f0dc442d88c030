//! Both acknowledgement modes, renewal and results.

use std::sync::mpsc;

use consumer_app::share::AcknowledgeType::{Accept, Reject, Release, Renew};
use consumer_app::share::ShareError;
use consumer_app::{Error, ErrorCode};
use test_broker::ShareRecordState::{Accepted, Acquired, Rejected};
use test_broker::{ApiKey, Fault, RequestSummary, ResponseError};
use tokio::time::sleep;

use super::*;
use crate::support::log::logged;
use crate::support::{broker_with, older_broker, produce, run};

#[test]
fn implicit_mode_accepts_at_the_next_poll_or_commit_but_not_at_close() {
    run(async {
        let broker = broker_with(&[6]);
        let mut consumer = member(&broker, &[("max.poll.records", "2")]).await;
        let records = poll(&mut consumer).await;
        let error = consumer.acknowledge(&records.iter().next().unwrap(), Release);
        assert!(matches!(error, Err(Error::Share(ShareError::ImplicitMode))));
        assert_eq!(in_state(&broker, Acquired), [0, 1]);
        poll(&mut consumer).await;
        assert_eq!(in_state(&broker, Accepted), [0, 1]);
        assert!(broker.requests_of(ApiKey::ShareAcknowledge).is_empty());
        commit(&mut consumer).await.unwrap();
        assert_eq!(in_state(&broker, Accepted), [0, 1, 2, 3]);
        poll(&mut consumer).await;
        consumer.close(SECOND).await.unwrap();
        assert!(
            broker.share_sessions("g").is_empty() && broker.group("g").unwrap().members.is_empty()
        );
        assert!(matches!(consumer.poll(SECOND).await, Err(Error::Closed)));
        assert_eq!(
            deliveries(&poll(&mut member(&broker, &[]).await).await),
            [(4, 2), (5, 2)]
        );
    });
}

#[test]
fn each_type_has_its_effect_and_reaches_the_callback_and_the_metrics() {
    run(async {
        let broker = broker_with(&[4]);
        let mut consumer = member(&broker, &[EXPLICIT]).await;
        let (sender, confirmed) = mpsc::channel();
        consumer.on_acknowledged(move |done| sender.send(done.offsets.clone()).unwrap());
        let receipts: Vec<_> = poll(&mut consumer)
            .await
            .iter()
            .map(|record| record.receipt())
            .collect();
        for (index, kind) in [(3, Accept), (0, Reject), (2, Accept), (1, Release)] {
            consumer
                .acknowledge_receipt(&receipts[index], kind)
                .unwrap();
        }
        assert_eq!(deliveries(&poll(&mut consumer).await), [(1, 2)]);
        assert_eq!(
            confirmed.try_recv().unwrap(),
            [(0..1, Reject), (1..2, Release), (2..4, Accept)]
        );
        assert_eq!(
            (in_state(&broker, Rejected), in_state(&broker, Accepted)),
            (vec![0], vec![2, 3])
        );
        let metrics = consumer.handle().metrics().await.unwrap();
        let share = metrics.share.unwrap();
        assert_eq!(
            [
                share.accepted,
                share.released,
                share.rejected,
                share.redelivered,
                share.locks_held
            ],
            [2, 1, 1, 1, 1]
        );
        assert_eq!(
            (metrics.records_consumed(), metrics.fetch_requests),
            (5, fetches(&broker) as u64)
        );

        // The receipt of the first delivery does not apply to the second.
        consumer.acknowledge_receipt(&receipts[1], Reject).unwrap();
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::NotHeld)
        ));
        assert_eq!(in_state(&broker, Acquired), [1]);
    });
}

#[test]
fn results_are_per_partition_and_include_what_a_poll_sent() {
    run(async {
        let broker = broker_with(&[1, 1]);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 2);
        broker
            .inject(Fault::acknowledge_error(ResponseError::InvalidRecordState).partition("t", 1));
        assert!(poll(&mut consumer).await.is_empty());
        let results = consumer.commit().await.unwrap();
        assert!(results[&tp(0)].is_ok());
        assert!(matches!(
            results[&tp(1)],
            Err(AcknowledgeError::Rejected(ErrorCode::INVALID_RECORD_STATE))
        ));
        assert_eq!(results.into_result().unwrap_err().partition, tp(1));
        assert!(consumer.commit().await.unwrap().is_empty());
    });
}

#[test]
fn a_renewed_lock_outlasts_one_that_expires_with_a_warning() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker_with(&[2]);
            let mut consumer = member(&broker, &[EXPLICIT]).await;
            let records = poll(&mut consumer).await;
            for _ in 0..4 {
                sleep(SECOND * 20).await;
                consumer
                    .acknowledge(&records.iter().last().unwrap(), Renew)
                    .unwrap();
                commit(&mut consumer).await.unwrap();
            }
            acknowledge(&mut consumer, &records, Renew);
            acknowledge(&mut consumer, &records, Accept);
            assert!(matches!(
                commit(&mut consumer).await,
                Err(AcknowledgeError::NotHeld)
            ));
            assert_eq!(in_state(&broker, Accepted), [1]);
            assert_eq!(deliveries(&poll(&mut consumer).await), [(0, 2)]);
        })
    });
    assert_eq!(log.matches("lost their locks").count(), 1, "{log}");
}

#[test]
fn a_lock_that_expires_in_transit_does_not_fail_the_other_ranges() {
    run(async {
        let broker = broker_with(&[2]);
        let mut consumer = member(&broker, &[EXPLICIT, ("max.poll.records", "1")]).await;
        let old = poll(&mut consumer).await;
        sleep(SECOND * 29).await;
        let new = poll(&mut consumer).await;
        broker.inject(
            Fault::delay(SECOND * 2)
                .on(ApiKey::ShareAcknowledge)
                .times(1),
        );
        acknowledge(&mut consumer, &new, Accept);
        acknowledge(&mut consumer, &old, Accept);
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::Rejected(ErrorCode::INVALID_RECORD_STATE))
        ));
        assert_eq!(in_state(&broker, Accepted), [1]);
    });
}

#[test]
fn version_1_acquires_whole_batches_and_cannot_renew() {
    run(async {
        let broker = older_broker(1, ApiKey::ShareFetch, 1..=1);
        produce(&broker, 0, 5);
        let mut consumer = member(&broker, &[EXPLICIT]).await;
        let records = consumer.poll_at_most(2, SECOND * 5).await.unwrap();
        acknowledge(&mut consumer, &records, Renew);
        acknowledge(&mut consumer, &records, Accept);
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::RenewalUnsupported)
        ));
        assert_eq!(in_state(&broker, Accepted), [0, 1]);
        assert_eq!(
            deliveries(&poll(&mut consumer).await),
            [(2, 1), (3, 1), (4, 1)]
        );
    });
}

#[test]
fn dropping_sends_explicit_acknowledgements_and_close_reports_unconfirmed_ones() {
    run(async {
        let broker = broker_with(&[2]);
        let mut consumer = member(&broker, &[EXPLICIT, ("max.poll.records", "1")]).await;
        let records = poll(&mut consumer).await;
        acknowledge(&mut consumer, &records, Accept);
        drop(consumer);
        let mut consumer = member(&broker, &[EXPLICIT]).await;
        let records = poll(&mut consumer).await;
        assert_eq!(in_state(&broker, Accepted), [0]);
        acknowledge(&mut consumer, &records, Accept);
        broker.inject(Fault::silence());
        let closed = tokio::time::timeout(SECOND * 2, consumer.close(SECOND))
            .await
            .unwrap();
        assert!(matches!(closed, Err(Error::Unconfirmed(_))), "{closed:?}");
        consumer.close(SECOND).await.unwrap();
    });
}

#[test]
fn close_leaves_after_the_acknowledgements_or_half_of_its_timeout() {
    for (delay, leaves_after) in [(2, 2), (60, 5)] {
        run(async {
            let broker = broker_with(&[1]);
            let mut consumer = member(&broker, &[EXPLICIT]).await;
            let records = poll(&mut consumer).await;
            broker.clear_requests();
            let slow = Fault::delay(SECOND * delay).on(ApiKey::ShareAcknowledge);
            broker.inject(slow.after_applying().times(1));
            acknowledge(&mut consumer, &records, Accept);
            let closed = consumer.close(SECOND * 10).await;
            assert_eq!(closed.is_ok(), delay < 10, "{closed:?}");
            let sent = broker.requests_of(ApiKey::ShareAcknowledge)[0].time;
            let leave = broker.requests_of(ApiKey::ShareGroupHeartbeat).pop();
            let leave = leave.unwrap();
            assert!(matches!(
                leave.summary,
                RequestSummary::ShareGroupHeartbeat { epoch: -1, .. }
            ));
            // The clock is simulated.
            assert_eq!((leave.time - sent).as_secs(), leaves_after);
        });
    }
}

#[test]
fn unsubscribing_sends_acknowledgements_and_close_reports_an_earlier_failure() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = member(&broker, &[EXPLICIT]).await;
        let records = poll(&mut consumer).await;
        acknowledge(&mut consumer, &records, Accept);
        acknowledge(&mut consumer, &records, Reject);
        consumer.subscribe([""; 0]).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(in_state(&broker, Accepted), [0]);
        assert!(matches!(
            consumer.close(SECOND).await,
            Err(Error::Unconfirmed(_))
        ));
    });
}

#[test]
fn background_renewal_ends_with_the_poll_interval() {
    run(async {
        let broker = broker_with(&[1]);
        let mut consumer = testing::share_builder(&broker, "g")
            .renew_share_locks()
            .spawn_share_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        poll(&mut consumer).await;
        sleep(SECOND * 290).await;
        assert_eq!(in_state(&broker, Acquired), [0]);
        sleep(SECOND * 50).await;
        assert!(in_state(&broker, Acquired).is_empty());
    });
}

#[test]
fn a_rejected_background_renewal_is_one_warning_and_fails_no_commit_or_close() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker_with(&[2, 2]);
            let builder = testing::share_builder(&broker, "g").set(EXPLICIT.0, EXPLICIT.1);
            let mut consumer = builder.renew_share_locks().spawn_share_local().unwrap();
            broker.configure_share_group("g", earliest().renewal(false));
            consumer.subscribe(["t"]).await.unwrap();
            let records = poll(&mut consumer).await;
            sleep(SECOND * 12).await;
            consumer.commit().await.unwrap().into_result().unwrap();
            sleep(SECOND * 12).await;
            acknowledge(&mut consumer, &records, Accept);
            consumer.close(SECOND).await.unwrap();
            assert_eq!(in_state(&broker, Accepted).len(), records.len());
        })
    });
    assert_eq!(log.matches("WARN").count(), 1, "{log}");
    assert!(log.contains("rejected the renewal"), "{log}");
}

#[test]
fn a_rejected_explicit_renewal_and_an_expired_lock_still_fail_a_commit() {
    run(async {
        let broker = broker_with(&[1]);
        let builder = testing::share_builder(&broker, "g").set(EXPLICIT.0, EXPLICIT.1);
        let mut consumer = builder.renew_share_locks().spawn_share_local().unwrap();
        broker.configure_share_group("g", earliest().renewal(false));
        consumer.subscribe(["t"]).await.unwrap();
        let records = poll(&mut consumer).await;
        acknowledge(&mut consumer, &records, Renew);
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::Rejected(ErrorCode::INVALID_RECORD_STATE))
        ));
        sleep(SECOND * 35).await;
        acknowledge(&mut consumer, &records, Accept);
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::NotHeld)
        ));
    });
}

#[test]
fn a_slow_loop_sends_its_acknowledgements_before_the_locks_expire() {
    run(async {
        let broker = broker_with(&[400]);
        let mut consumer = member(&broker, &[EXPLICIT]).await;
        for record in &poll(&mut consumer).await {
            sleep(SECOND / 10).await;
            consumer.acknowledge(&record, Accept).unwrap();
        }
        assert!(in_state(&broker, Accepted).len() >= 285);
        assert!(broker.requests_of(ApiKey::ShareAcknowledge).len() <= 30);
    });
}

#[test]
fn a_retriable_error_is_retried_whichever_request_carried_the_acknowledgement() {
    run(async {
        use ResponseError::*;
        for error in [CoordinatorNotAvailable, RequestTimedOut, KafkaStorageError] {
            for fault in [
                Fault::acknowledge_error(error).times(3),
                Fault::error(error).on(ApiKey::ShareAcknowledge).times(3),
            ] {
                for call in ["poll", "commit", "close"] {
                    let broker = broker_with(&[2]);
                    let mut consumer = member(&broker, &[EXPLICIT]).await;
                    let records = poll(&mut consumer).await;
                    acknowledge(&mut consumer, &records, Accept);
                    broker.inject(fault.clone());
                    match call {
                        "poll" => assert!(poll(&mut consumer).await.is_empty()),
                        "commit" => commit(&mut consumer).await.unwrap(),
                        _ => {}
                    }
                    consumer.close(SECOND * 5).await.unwrap();
                    assert_eq!(
                        (in_state(&broker, Accepted), attempts(&broker)),
                        (vec![0, 1], 2),
                        "{call}, {fault:?}"
                    );
                }
            }
        }
    });
}

#[test]
fn sg1_retries_end_with_the_lock_and_delay_no_other_partition() {
    run(async {
        let broker = broker_with(&[1, 1]);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 2);
        broker.inject(
            Fault::acknowledge_error(ResponseError::CoordinatorNotAvailable).partition("t", 0),
        );
        consumer.commit_async();
        produce(&broker, 1, 1);
        assert_eq!(deliveries(&poll(&mut consumer).await), [(1, 1)]);
        let error = commit(&mut consumer).await.unwrap_err().to_string();
        assert!(
            error.contains("COORDINATOR_NOT_AVAILABLE") && error.contains("share coordinator"),
            "{error}"
        );
        assert_eq!(in_state(&broker, Accepted), [0, 1]);
        // The lock lasts 30 s, and the backoff grows to 1 s.
        let sent = broker.requests_of(ApiKey::ShareAcknowledge).len();
        assert!((25..45).contains(&sent), "{sent}");
    });
}
