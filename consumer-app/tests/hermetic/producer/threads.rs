//! The calls that block a thread: `wait`, `flush_blocking`, `close_blocking` and the last drop.

use std::time::Duration;

use consumer_app::producer::{Outcome, Producer, SendErrorKind};
use futures_util::FutureExt;
use test_broker::{ApiKey, Fault, Link, ResponseError, TestBroker};
use tokio::runtime::Runtime;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::{SECOND, enqueue, failure, next_write, numbered, numbers, start};
use crate::support::log::logged;
use crate::support::{broker, run};

/// Runs `test` outside any runtime, with a producer on its own thread.
fn with_threads(test: impl FnOnce(&TestBroker, Producer)) {
    let runtime = Runtime::new().unwrap();
    let broker = TestBroker::builder().topic("t", 1).start();
    let broker = runtime.block_on(broker).unwrap();
    let builder = Producer::builder().bootstrap_servers(&broker.bootstrap_servers());
    test(&broker, builder.build_blocking().unwrap());
}

fn deny_next_write(broker: &TestBroker) {
    let denial = Fault::error(ResponseError::TopicAuthorizationFailed);
    broker.inject(next_write(denial));
}

#[test]
fn a_thread_without_a_runtime_gets_each_result_once() {
    with_threads(|broker, producer| {
        let written = enqueue(&producer, numbered(0)).wait().unwrap();
        assert_eq!(written.offset, Some(0));

        deny_next_write(broker);
        let denied = enqueue(&producer, numbered(1)).wait();
        let expected = (SendErrorKind::Unauthorized, Outcome::NotWritten);
        assert_eq!(failure(denied), expected);
        producer.flush_blocking().unwrap();

        deny_next_write(broker);
        enqueue(&producer, numbered(2));
        assert_eq!(producer.flush_blocking().unwrap_err().not_written, 1);

        enqueue(&producer, numbered(3));
        producer.close_blocking(60 * SECOND).unwrap();
        assert_eq!(numbers(broker), [0, 3]);
        let late = producer.try_enqueue(numbered(4));
        assert_eq!(failure(late).0, SendErrorKind::Closed);
    });
}

#[test]
fn close_blocking_fails_the_records_that_outlast_its_timeout() {
    with_threads(|broker, producer| {
        broker.inject(Fault::silence().on(ApiKey::Produce));
        enqueue(&producer, numbered(0));
        let closed = producer.close_blocking(Duration::from_millis(50));
        assert_eq!(closed.unwrap_err().first.kind(), SendErrorKind::Closed);
    });
}

#[test]
fn drop_can_close_the_producer_in_a_task_that_has_used_up_tokios_budget() {
    struct ClosedOnDrop(Producer);
    impl Drop for ClosedOnDrop {
        fn drop(&mut self) {
            self.0.close_blocking(60 * SECOND).unwrap();
        }
    }
    with_threads(|broker, producer| {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(async {
            let service = ClosedOnDrop(producer);
            enqueue(&service.0, numbered(0));
            while consume_budget().now_or_never().is_some() {}
        });
        assert_eq!(numbers(broker), [0]);
    });
}

#[test]
fn on_the_producers_thread_each_call_returns_at_once_and_the_records_are_still_sent() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        let error = enqueue(&producer, numbered(0)).wait().unwrap_err();
        assert_eq!(error.kind(), SendErrorKind::WouldBlock);
        assert_eq!(error.outcome(), Outcome::Unknown);
        assert!(!error.is_retriable());
        assert!(error.to_string().contains("await the call"), "{error}");

        enqueue(&producer, numbered(1));
        for result in [producer.flush_blocking(), producer.close_blocking(SECOND)] {
            let error = result.unwrap_err();
            assert_eq!((error.not_written, error.unknown), (0, 2));
            assert_eq!(error.first.kind(), SendErrorKind::WouldBlock);
            assert!(error.to_string().contains("a record for t "), "{error}");
        }
        sleep(SECOND).await;
        assert_eq!(numbers(&broker), [0, 1]);
        assert!(!producer.health().await.is_live());
    });
}

#[test]
fn on_the_producers_thread_the_results_that_exist_are_returned() {
    run(async {
        let broker = broker(1);
        let producer = start(&broker, &[]);
        let receipt = enqueue(&producer, numbered(0));
        sleep(SECOND).await;
        assert_eq!(receipt.wait().unwrap().offset, Some(0));

        // A flush that could not wait leaves the failure to a later one.
        deny_next_write(&broker);
        enqueue(&producer, numbered(1));
        producer.flush_blocking().unwrap_err();
        sleep(SECOND).await;
        let error = producer.flush_blocking().unwrap_err();
        assert_eq!(error.first.kind(), SendErrorKind::Unauthorized);
        producer.close_blocking(SECOND).unwrap();
    });
}

#[test]
fn dropping_the_last_clone_waits_for_the_unsent_records() {
    with_threads(|broker, producer| {
        broker.set_link(Link::default().round_trip(Duration::from_millis(20)));
        for number in 0..1000 {
            enqueue(&producer.clone(), numbered(number));
        }
        drop(producer);
        assert_eq!(numbers(broker).len(), 1000);
    });
}

#[test]
fn a_drop_that_cannot_wait_logs_the_unsent_records_and_still_sends_them() {
    run(async {
        let broker = broker(1);
        let (idle, busy) = (start(&broker, &[]), start(&broker, &[]));
        idle.send(numbered(0)).await.unwrap();
        assert_eq!(logged(|| drop(idle)).0, "");

        enqueue(&busy, numbered(1));
        enqueue(&busy, numbered(2));
        let (log, ()) = logged(|| drop(busy));
        assert!(log.contains("records=2") && log.contains("close"), "{log}");
        sleep(SECOND).await;
        assert_eq!(numbers(&broker), [0, 1, 2]);
    });
}
