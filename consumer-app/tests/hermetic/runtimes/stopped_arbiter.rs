//! A consumer whose arbiter stops before its close has completed.

use actix::{Arbiter, System};

use super::*;
use crate::support::log::logged;

const TIMEOUT: Duration = Duration::from_secs(60);
const WARNING: &str = "arbiter stopped before close completed";

/// Runs `test` with a consumer that has delivered one of its ten records, and returns the warnings.
fn warnings(test: impl AsyncFnOnce(Consumer, Arbiter)) -> String {
    let broker = tcp();
    let service = async {
        let arbiter = Arbiter::new();
        let builder = builder(&broker).group_id("g");
        let mut consumer = builder.spawn_in(&arbiter.handle()).await.unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        consumer.recv().await.unwrap();
        test(consumer, arbiter).await;
    };
    logged(|| System::new().block_on(service)).0
}

fn stop(arbiter: Arbiter) {
    arbiter.stop();
    arbiter.join().unwrap();
}

#[test]
fn the_poll_the_health_and_the_close_name_a_stopped_arbiter() {
    let log = warnings(async |mut consumer, arbiter| {
        stop(arbiter);
        let error = consumer.poll(TIMEOUT).await.unwrap_err();
        assert!(matches!(error, Error::Failed), "{error}");
        for text in [error.to_string(), consumer.health().await.to_string()] {
            assert!(text.contains("arbiter stopped before close"), "{text}");
        }
        let error = consumer.close(TIMEOUT).await.unwrap_err();
        assert!(matches!(error, Error::Failed), "{error}");
    });
    assert!(log.contains(WARNING), "{log}");
}

#[test]
fn a_close_fails_if_the_arbiter_stops_during_it() {
    let log = warnings(async |consumer, arbiter| {
        let (handle, (begun, closing)) = (consumer.handle(), oneshot::channel());
        // In one turn of the arbiter, so that no response can arrive in between.
        arbiter.spawn(async move {
            Arbiter::current().stop();
            drop(begun.send(handle.close(TIMEOUT)));
        });
        let error = closing.await.unwrap().await.unwrap_err();
        assert!(matches!(error, Error::Failed), "{error}");
    });
    assert!(log.contains(WARNING), "{log}");
}

#[test]
fn a_close_before_the_stop_does_not_warn() {
    let log = warnings(async |mut consumer, arbiter| {
        consumer.close(TIMEOUT).await.unwrap();
        stop(arbiter);
        consumer.close(TIMEOUT).await.unwrap();
    });
    assert_eq!(log, "");
}
