//! In a share group, a stop or a quota must not use up the delivery attempts of records that no
//! handler has seen.

use consumer_app::health::ProblemKind;
use consumer_app::processor::Permanent;
use futures_util::StreamExt;
use test_broker::ShareRecordState::{Accepted, Exhausted};
use test_broker::{ApiKey, Fault, ResponseError};
use tokio::sync::Notify;

use super::share_group::worker;
use super::*;
use crate::share::quotas::{QUOTA, fill};
use crate::share::{attempts, in_state};
use crate::support::log::logged;
use crate::support::{older_broker, run};

fn is_finished(broker: &TestBroker, total: usize) -> bool {
    in_state(broker, Accepted).len() + in_state(broker, Exhausted).len() == total
}

#[test]
fn a_crash_loop_drops_only_the_malformed_records() {
    run(async {
        for (malformed, has_dead_letters) in [(0..1, false), (3..8, false), (0..1, true)] {
            let broker = keyed(1, 40, 1);
            broker.create_topic("dlq", 1).unwrap();
            broker
                .inject(Fault::error(ResponseError::TopicAuthorizationFailed).on(ApiKey::Produce));
            broker.inject(Fault::delay(SECOND / 10).on(ApiKey::ShareFetch));
            let calls = Journal::default();
            for _ in 0..20 {
                let (calls, malformed) = (calls.clone(), malformed.clone());
                let processor = match has_dead_letters {
                    true => worker(&broker).dead_letter_topic("dlq"),
                    false => worker(&broker),
                };
                let processor = processor.local().shutdown_on(sleep(SECOND * 10));
                let result = processor.run(move |record: Delivery| {
                    calls.add(&record);
                    std::future::ready(match malformed.contains(&record.offset()) {
                        true => Handled::Err(Permanent::new("malformed").into()),
                        false => Ok(()),
                    })
                });
                if result.await.is_ok() {
                    break;
                }
            }
            assert!(is_finished(&broker, 40));
            assert_eq!(in_state(&broker, Exhausted), Vec::from_iter(malformed));
            assert_eq!(attempts(&broker), calls.len());
        }
    });
}

#[test]
fn the_record_that_stopped_the_processor_does_not_run_again_during_the_drain() {
    run(async {
        let (broker, calls) = (keyed(1, 2, 1), Journal::default());
        let processor = worker(&broker).retry_backoff(SECOND / 10, SECOND / 10);
        let journal = calls.clone();
        let service = Service::start(processor, move |record| {
            journal.add(&record);
            async move {
                if record.offset() == 1 {
                    return Err(Permanent::new("malformed").into());
                }
                sleep(SECOND * 5).await;
                Ok(())
            }
        });
        service.error().await;
        assert_eq!(
            (calls.offsets(0), in_state(&broker, Accepted)),
            (vec![0, 1], vec![0])
        );
    });
}

#[test]
fn a_stream_delivers_its_acquired_records_before_the_error() {
    run(async {
        let broker = keyed(1, 40, 1);
        broker.inject(Fault::delay(SECOND / 10).on(ApiKey::ShareFetch));
        let mut stream = worker(&broker).local().stream().await.unwrap();
        let first = stream.next().await.unwrap().unwrap();
        spawn_local(async {
            sleep(SECOND / 20).await;
            first.fail(Permanent::new("malformed"));
        });
        let mut delivered = 1;
        while let Ok(record) = stream.next().await.unwrap() {
            delivered += 1;
            record.ack();
        }
        assert_eq!((delivered, attempts(&broker)), (2, 2));
    });
}

#[test]
fn a_shutdown_runs_the_records_of_a_late_response() {
    run(async {
        let broker = keyed(1, 1, 1);
        broker.inject(
            Fault::delay(SECOND * 4)
                .on(ApiKey::ShareFetch)
                .after_applying(),
        );
        let service = Service::start(worker(&broker), succeed);
        until(|| attempts(&broker) == 1).await;
        assert_eq!(
            (service.stop().await.len(), in_state(&broker, Accepted)),
            (1, vec![0])
        );
    });
}

#[test]
fn a_shutdown_runs_the_rest_of_a_whole_batch_or_logs_its_release() {
    for (records, is_released) in [(10, false), (100, true)] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = older_broker(1, ApiKey::ShareFetch, 1..=1);
                append(&broker, 0, 0..records, 1);
                let service = Service::start(worker(&broker).concurrency(2), |_| async {
                    sleep(SECOND).await;
                    Ok(())
                });
                until(|| attempts(&broker) > 0).await;
                let handled = service.stop().await.len();
                assert_eq!(in_state(&broker, Accepted).len(), handled);
                assert_eq!(handled < attempts(&broker), is_released);
            })
        });
        assert_eq!(log.contains("no handler has started"), is_released, "{log}");
        assert!(!log.contains("cancelling handlers"), "{log}");
    }
}

actor_kit::long_test!(a_record_that_kills_the_processor_takes_no_neighbour_with_it);
/// Dropping the processor stands for a crash, which also ends the calls for healthy records.
fn a_record_that_kills_the_processor_takes_no_neighbour_with_it() {
    run(async {
        for (partitions, fatal) in [(1, 0), (1, 5), (4, 0), (4, 2)] {
            let broker = keyed(partitions, 3 + fatal, 1);
            let total = partitions as usize * (3 + fatal as usize);
            for _ in 0..10 {
                let crash = Arc::new(Notify::new());
                let trigger = Arc::clone(&crash);
                let processor = worker(&broker).concurrency(32).local();
                let running = processor.run(move |record: Delivery| {
                    let trigger = Arc::clone(&trigger);
                    async move {
                        sleep(SECOND).await;
                        if (record.partition(), record.offset()) == (0, fatal) {
                            trigger.notify_one();
                            return hang_if(true).await;
                        }
                        sleep(SECOND).await;
                        Ok(())
                    }
                });
                tokio::select! {
                    result = running => panic!("{result:?}"),
                    () = crash.notified() => {}
                    () = sleep(SECOND * 100) => {}
                }
                sleep(SECOND).await;
            }
            assert!(is_finished(&broker, total));
            assert_eq!(
                in_state(&broker, Exhausted),
                [fatal],
                "{partitions} partitions"
            );
        }
    });
}

#[test]
fn a_last_delivery_that_hangs_does_not_stop_the_others_for_good() {
    run(async {
        let broker = keyed(1, 1, 1);
        for _ in 0..4 {
            let fail = |_| async { Handled::Err(Permanent::new("malformed").into()) };
            Service::start(worker(&broker), fail).error().await;
        }
        append(&broker, 0, 0..3, 1);
        let service = Service::start(worker(&broker), |record| hang_if(record.offset() == 0));
        until(|| in_state(&broker, Accepted) == [1, 2, 3]).await;
        service.stop().await;
    });
}

#[test]
fn a_quota_is_reported_and_drops_no_record() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(8);
            let total = fill(&broker, 250, 16);
            broker.set_share_fetch_quota(QUOTA);
            let service = Service::start(worker(&broker), succeed);
            until(|| service.journal.len() == total).await;
            let health = service.handle.consumer().await.unwrap().health().await;
            assert_eq!(health.problems[0].kind, ProblemKind::ShareFetchThrottled);
            assert_eq!(service.handle.metrics().consumer_errors, 0);
            service.stop().await;
            assert_eq!(in_state(&broker, Accepted).len(), total);
        })
    });
    assert!(log.contains("throttled a ShareFetch"), "{log}");
}

/// Acquiring whole batches for fast handlers would spend an attempt of every record in them.
#[test]
fn a_crash_after_many_fast_calls_spends_only_the_attempts_of_running_calls() {
    run(async {
        let (broker, calls) = (broker(1), Journal::default());
        (0..10).for_each(|_| append(&broker, 0, 0..500, 1));
        let started = calls.clone();
        let task = spawn_local(worker(&broker).local().run(move |record: Delivery| {
            started.add(&record);
            hang_if(record.offset() >= 3_100)
        }));
        until(|| calls.len() == 3_116).await;
        task.abort();
        sleep(SECOND * 60).await;
        assert_eq!(attempts(&broker), calls.len());
    });
}
