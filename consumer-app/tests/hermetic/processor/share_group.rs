//! The processor in a share group.

use consumer_app::processor::Order;
use consumer_app::testing;
use futures_util::StreamExt;
use test_broker::ShareRecordState::{Accepted, Acquired, Available, Rejected};

use super::*;
use crate::share::{attempts, in_state};
use crate::support::{broker_of, produce_each, run};

pub(super) fn worker(broker: &TestBroker) -> Processor {
    testing::share_builder(broker, "g")
        .set("max.poll.interval.ms", "10000")
        .processor(["t"])
        .share_group()
}

#[test]
fn only_free_handlers_acquire_and_their_locks_are_renewed() {
    run(async {
        let broker = broker_of(3, 3);
        produce_each(&broker, 0..3, 4);
        let service = Service::start(worker(&broker).concurrency(4), |record| async move {
            assert_eq!(record.delivery_count(), Some(1));
            sleep(SECOND * 70).await;
            Ok(())
        });
        sleep(SECOND * 60).await;
        assert_eq!(
            (attempts(&broker), in_state(&broker, Acquired).len()),
            (4, 4)
        );
        assert!(
            service
                .handle
                .consumer()
                .await
                .unwrap()
                .health()
                .await
                .is_live()
        );
        until(|| in_state(&broker, Accepted).len() == 12).await;
        assert_eq!((service.stop().await.len(), attempts(&broker)), (12, 12));
    });
}

#[test]
fn graceful_restarts_spend_no_extra_attempts() {
    run(async {
        let broker = keyed(2, 200, 1);
        broker.inject(test_broker::Fault::delay(SECOND / 50).on(test_broker::ApiKey::ShareFetch));
        let journal = Journal::default();
        for restart in 1..=8 {
            let service = Service::sharing(&journal, worker(&broker).concurrency(3), |_| async {
                sleep(SECOND / 100).await;
                Ok(())
            });
            until(|| journal.len() >= restart * 20).await;
            service.stop().await;
            assert_eq!(
                (attempts(&broker), in_state(&broker, Accepted).len()),
                (journal.len(), journal.len())
            );
        }
    });
}

#[test]
fn a_failed_record_is_released_rejected_or_accepted_after_its_dead_letter() {
    run(async {
        for state in [Available, Rejected, Accepted] {
            let broker = keyed(1, 1, 1);
            broker.create_topic("dlq", 1).unwrap();
            let processor = worker(&broker)
                .max_attempts(2)
                .retry_backoff(SECOND * 50, SECOND * 50);
            let processor = match state {
                Rejected => processor.skip_failed(),
                Accepted => processor.dead_letter_topic("dlq"),
                _ => processor,
            };
            let service = Service::start(processor, |_| async { Err("declined".into()) });
            until(|| in_state(&broker, state) == [0]).await;
            assert_eq!(
                (attempts(&broker), service.handle.metrics().dead_letters),
                (1, u64::from(state == Accepted))
            );
            if state == Available {
                assert!(matches!(
                    service.error().await,
                    ProcessorError::RecordFailed { attempts: 2, .. }
                ));
            }
        }
    });
}

#[test]
fn a_handler_that_outlasts_the_drain_is_released() {
    run(async {
        let broker = keyed(1, 3, 1);
        let service = Service::start(worker(&broker), |record| hang_if(record.offset() == 1));
        until(|| in_state(&broker, Accepted) == [0, 2]).await;
        assert_eq!(service.handle.metrics().oldest_unfinished[0].offset, 1);
        service.stop().await;
        assert_eq!(in_state(&broker, Available), [1]);
    });
}

#[test]
fn a_drain_starts_a_retry_only_if_it_can_end_by_the_deadline() {
    run(async {
        // The retry is due after 7 s, and takes 6 s.
        for (drain_timeout, calls, accepted) in [(10, 2, vec![1]), (15, 3, vec![0, 1])] {
            let (broker, started) = (keyed(1, 2, 1), Counter::default());
            let processor = (worker(&broker).drain_timeout(SECOND * drain_timeout))
                .retry_backoff(SECOND, SECOND);
            let counter = started.clone();
            let service = Service::start(processor, move |record| {
                let is_first = counter.get() == 0;
                counter.count_if(true);
                async move {
                    sleep(SECOND * if record.offset() == 0 { 6 } else { 9 }).await;
                    fail_if(is_first).await
                }
            });
            until(|| started.get() == 2).await;
            service.stop().await;
            assert_eq!(
                (started.get(), in_state(&broker, Accepted)),
                (calls, accepted)
            );
            assert_eq!(
                (attempts(&broker), in_state(&broker, Acquired)),
                (2, vec![])
            );
        }
    });
}

#[test]
fn a_drain_waits_for_the_rate_limit_only_if_it_reopens_before_the_deadline() {
    run(async {
        for (period, state) in [(5, Accepted), (60, Available)] {
            let (broker, started) = (keyed(1, 1, 1), Counter::default());
            let processor = (worker(&broker).rate_limit(1, SECOND * period))
                .retry_backoff(SECOND / 10, SECOND / 10)
                .drain_timeout(SECOND * 20);
            let counter = started.clone();
            let service = Service::start(processor, move |_| {
                counter.count_if(true);
                fail_if(counter.get() == 1)
            });
            until(|| started.get() == 1).await;
            sleep(SECOND).await;
            timeout(SECOND * 10, service.stop()).await.unwrap();
            assert_eq!(in_state(&broker, state), [0]);
        }
    });
}

#[test]
fn an_order_is_an_error() {
    run(async {
        let broker = broker(1);
        let error = Service::start(worker(&broker).order(Order::Key), succeed)
            .error()
            .await;
        assert!(error.to_string().contains("no order"), "{error}");
    });
}

#[test]
fn a_stream_acquires_only_when_it_is_polled() {
    run(async {
        let broker = keyed(1, 20, 1);
        let mut stream = worker(&broker).local().stream().await.unwrap();
        for taken in 0..3 {
            sleep(SECOND).await;
            assert_eq!(
                (attempts(&broker), in_state(&broker, Accepted).len()),
                (taken, taken)
            );
            stream.next().await.unwrap().unwrap().ack();
        }
    });
}

#[test]
fn a_running_handler_takes_over_the_redelivery_of_its_record() {
    run(async {
        let broker = keyed(1, 1, 1);
        let service = Service::start(worker(&broker), |_| async {
            sleep(SECOND * 5).await;
            Ok(())
        });
        sleep(SECOND * 2).await;
        broker.inject(
            test_broker::Fault::close()
                .on(test_broker::ApiKey::ShareFetch)
                .times(1),
        );
        until(|| in_state(&broker, Accepted) == [0]).await;
        assert_eq!((attempts(&broker), service.stop().await.len()), (2, 1));
    });
}

#[test]
fn the_redelivery_of_a_lower_offset_does_not_hide_a_stuck_record() {
    run(async {
        let broker = keyed(1, 1, 1);
        let hanging = |slots| {
            let worker = worker(&broker).concurrency(slots).drain_timeout(SECOND);
            Service::start(worker, |_| hang_if(true))
        };
        let first = hanging(1);
        until(|| first.handle.metrics().in_flight == 1).await;
        append(&broker, 0, [0], 1);
        let second = hanging(8);
        sleep(SECOND * 40).await;
        first.stop().await;
        until(|| second.handle.metrics().in_flight == 2).await;
        let health = second.handle.consumer().await.unwrap().health().await;
        assert!(
            health.to_string().contains("offset 1 is unfinished"),
            "{health}"
        );
    });
}
