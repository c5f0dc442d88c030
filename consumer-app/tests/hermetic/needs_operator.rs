//! `Error::needs_operator` separates the failures that end by themselves from those that do not.

use consumer_app::Error;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use crate::support::{broker_with, builder, poll_error, reader_of, run, tp};

/// `(is_retriable, needs_operator)` for the error that a poll returns while every Fetch meets
/// `fault`.
fn classify(fault: Fault) -> (bool, bool) {
    run(async {
        let broker = broker_with(&[1]);
        broker.inject(fault.on(ApiKey::Fetch));
        let error =
            poll_error(&mut reader_of(&broker, 1, &[("default.api.timeout.ms", "2000")]).await)
                .await;
        (error.is_retriable(), error.needs_operator())
    })
}

#[test]
fn missing_acl_needs_an_operator_and_an_outage_does_not() {
    assert_eq!(
        classify(Fault::error(ResponseError::TopicAuthorizationFailed).partition("t", 0)),
        (true, true)
    );
    assert_eq!(
        classify(Fault::error(ResponseError::NotLeaderOrFollower).partition("t", 0)),
        (true, false)
    );
    assert_eq!(classify(Fault::close()), (true, false));
}

#[test]
fn wrong_password_is_retriable_but_needs_an_operator() {
    run(async {
        let broker = TestBroker::builder().topic("t", 1).sasl(["PLAIN"]);
        let broker = broker.start_in_memory().unwrap();
        broker.set_user("alice", "right");
        let builder = builder(&broker).set("security.protocol", "SASL_PLAINTEXT");
        let mut consumer = builder.sasl_plain("alice", "wrong").spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        let error = poll_error(&mut consumer).await;
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        assert!(error.is_retriable() && error.needs_operator(), "{error}");
    });
}
