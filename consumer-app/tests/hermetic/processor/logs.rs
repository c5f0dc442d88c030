//! What an operator reads in the log.

use test_broker::{ApiKey, Fault};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use super::*;
use crate::support::log::{logged, logged_from, subscribe};
use crate::support::run;

#[test]
fn a_failed_start_is_logged_with_its_cause() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker(1);
            let short_session = member(&broker).set("session.timeout.ms", "1000");
            for processor in [
                short_session.processor(["t"]),
                processor(&broker).concurrency(0),
            ] {
                let service = Service::start(processor, succeed);
                assert!(service.handle.consumer().await.is_none());
            }
            let with_timeout = processor(&broker).handler_timeout(SECOND);
            assert!(with_timeout.stream().await.is_err());
        });
    });
    let lines = Vec::from_iter(log.lines());
    assert_eq!(lines.len(), 3, "{log}");
    let causes = ["session.timeout.ms", "concurrency", "handler_timeout"];
    for (line, cause) in lines.iter().zip(causes) {
        assert!(line.contains("ERROR") && line.contains(cause), "{line}");
    }
}

#[test]
fn the_lifecycle_is_logged_in_lines_of_bounded_size() {
    let (log, ()) = logged_from(Level::INFO, || {
        run(async {
            let broker = broker(2000);
            append(&broker, 0, [0], 1);
            let service = Service::start(processor(&broker), succeed);
            until(|| service.journal.len() == 1).await;
            service.stop().await;
        });
    });
    let mut lines = log.lines();
    for parts in [
        ["processor started", "topics=t"],
        ["partitions assigned", "t-9 and 1990 more"],
        ["draining", "in_flight=0"],
        ["processor stopped", "succeeded=1"],
    ] {
        let is_match = |line: &str| parts.iter().all(|part| line.contains(part));
        assert!(lines.any(is_match), "{parts:?} in {log}");
    }
    assert!(log.len() < 3000, "{log}");
}

#[test]
fn a_broker_outage_is_logged_once() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = keyed(1, 1, 1);
            let service = Service::start(processor(&broker), succeed);
            until(|| committed(&broker, 0) == 1).await;
            broker.kill_node(1).await.unwrap();
            sleep(SECOND * 200).await;
            broker.restart_node(1).await.unwrap();
            append(&broker, 0, [0], 1);
            until(|| committed(&broker, 0) == 2).await;
            service.stop().await;
        });
    });
    assert_eq!(log.matches("cannot connect").count(), 1, "{log}");
}

/// The subscriber of `tracing_subscriber::fmt` panics like this if its output is on a full disk.
#[test]
fn a_job_whose_log_panics_returns_an_error() {
    struct FullDisk;
    impl<S: Subscriber> Layer<S> for FullDisk {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            let target = event.metadata().target();
            assert!(!target.starts_with("consumer_app::processor"), "no space");
        }
    }
    let _subscriber = subscribe(tracing_subscriber::registry().with(FullDisk));
    run(async {
        let broker = keyed(1, 10, 10);
        let result = processor(&broker).until_end().run(succeed).await;
        assert!(committed(&broker, 0) < 10);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("panicked"), "{error}");
    });
}

#[test]
fn a_producer_whose_log_panics_still_closes() {
    struct FullDisk;
    impl<S: Subscriber> Layer<S> for FullDisk {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            let is_last_words = event.fields().any(|field| field.name() == "tally.unknown");
            assert!(!is_last_words, "no space");
        }
    }
    let _subscriber = subscribe(tracing_subscriber::registry().with(FullDisk));
    run(async {
        let broker = broker(1);
        let producer = crate::support::builder(&broker)
            .spawn_producer_local()
            .unwrap();
        broker.inject(Fault::silence().on(ApiKey::Produce));
        let output = consumer_app::producer::Output::to("t");
        drop(producer.enqueue(output).await.unwrap());
        let closed = tokio::time::timeout(10 * SECOND, producer.close(SECOND)).await;
        closed.expect("the close ends").unwrap_err();
    });
}
