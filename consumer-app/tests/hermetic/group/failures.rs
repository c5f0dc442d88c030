//! Failures of a membership either heal or reach the caller.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use consumer_app::connect::{Connect, ConnectFuture, Stream};
use consumer_app::{Consumer, Error};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, sleep};

use super::support::{
    Listener, Protocol, automatic, each, each_of, joined, joins, manual, members, read,
    request_count,
};
use crate::support::pipes::Pipe;
use crate::support::{broker, broker_with, poll_error, produce, run, tp};

const SECOND: Duration = Duration::from_secs(1);

/// Polls for `time` as a service that logs errors and continues.
async fn errors_within(consumer: &mut Consumer, time: Duration) -> Vec<Error> {
    let end = Instant::now() + time;
    let mut errors = Vec::new();
    while Instant::now() < end {
        errors.extend(consumer.poll(SECOND).await.err());
        assert!(errors.len() < 1_000, "poll spins: {}", errors[0]);
    }
    errors
}

#[test]
fn an_unexpected_heartbeat_error_is_retried_silently() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        broker.clear_requests();
        let heartbeat = *protocol.membership().last().unwrap();
        let fault = Fault::error(ResponseError::UnknownServerError);
        let fault = broker.inject(fault.on(heartbeat).times(1));
        consumer.poll(120 * SECOND).await.unwrap();
        assert_eq!((broker.fault_hits(fault), joins(&broker)), (1, 0));
    });
}

#[test]
fn a_rejected_join_is_reported_once_and_retried() {
    each(|protocol| async move {
        let broker = broker_with(&[1]);
        let full = Fault::error(ResponseError::GroupMaxSizeReached);
        broker.inject(full.on(protocol.membership()[0]).times(1));
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let error = poll_error(&mut consumer).await;
        assert!(error.to_string().contains("GROUP_MAX_SIZE_REACHED"));
        assert!(error.is_retriable());
        read(&mut consumer, 1).await;
    });
}

#[test]
fn polls_back_off_while_an_error_lasts() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        let unassigned = errors_within(&mut consumer, 10 * SECOND).await;
        let fenced = Fault::error(ResponseError::FencedInstanceId);
        broker.inject(fenced.on(protocol.membership()[0]));
        consumer.subscribe(["t"]).await.unwrap();
        let fenced = errors_within(&mut consumer, 10 * SECOND).await;
        for errors in [unassigned, fenced] {
            assert!((10..20).contains(&errors.len()), "{errors:?}");
        }
    });
}

#[test]
fn an_authentication_failure_at_the_coordinator_is_final_once_it_has_lasted() {
    each(|protocol| async move {
        let broker = TestBroker::builder().nodes(2).topic("t", 1).sasl(["PLAIN"]);
        let broker = broker.start_in_memory().unwrap();
        broker.set_user("u", "p");
        broker.move_leader("t", 0, 1).unwrap();
        broker.move_coordinator("g", 2).unwrap();
        produce(&broker, 0, 1);
        let denied = Fault::error(ResponseError::SaslAuthenticationFailed);
        broker.inject(denied.on(ApiKey::SaslAuthenticate).node(2));
        let jaas = r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="u" password="p";"#;
        let builder = manual(&broker, protocol)
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.jaas.config", jaas);
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert!(errors_within(&mut consumer, SECOND * 50).await.is_empty());
        let errors = format!("{:?}", errors_within(&mut consumer, SECOND * 15).await);
        assert!(errors.contains("CoordinatorUnusable"), "{errors}");
        assert!(errors.contains("Authentication"), "{errors}");
        broker.clear_faults();
        read(&mut consumer, 1).await;
    });
}

#[test]
fn failing_automatic_commits_are_reported_while_records_are_delivered() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(automatic(&broker, protocol), 1).await;
        produce(&broker, 0, 200);
        let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
        broker.inject(denied.on(ApiKey::OffsetCommit));
        let mut errors = Vec::new();
        for _ in 0..70 {
            errors.extend(consumer.poll(SECOND).await.err());
            sleep(SECOND).await;
        }
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(errors[0].to_string().contains("TOPIC_AUTHORIZATION_FAILED"));
    });
}

#[test]
fn a_slow_rebalance_and_a_failure_that_has_healed_are_not_reported() {
    each_of(&Protocol::CLASSIC, |protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        broker.set_coordinator_loading("g", true);
        sleep(90 * SECOND).await;
        broker.set_coordinator_loading("g", false);
        sleep(10 * SECOND).await;
        let moved = Fault::error(ResponseError::RebalanceInProgress);
        broker.inject(moved.on(ApiKey::SyncGroup).times(1));
        let slow = Fault::delay(40 * SECOND).on(ApiKey::JoinGroup);
        broker.inject(slow.times(3));
        consumer.enforce_rebalance("test").unwrap();
        consumer.poll(200 * SECOND).await.unwrap();
        assert_eq!(consumer.assignment(), [tp(0)]);
    });
}

#[test]
fn leaving_while_the_member_id_is_in_flight_leaves_no_pending_member() {
    for closes in [false, true] {
        each_of(&Protocol::CLASSIC, |protocol| async move {
            let broker = broker(2);
            let _resident = joined(manual(&broker, protocol), 2).await;
            let slow = Fault::delay(SECOND).on(ApiKey::JoinGroup);
            broker.inject(slow.after_applying().times(1));
            let mut first = manual(&broker, protocol).spawn_local().unwrap();
            first.subscribe(["t"]).await.unwrap();
            sleep(SECOND / 2).await;
            if closes {
                first.close(5 * SECOND).await.unwrap();
            } else {
                first.unsubscribe().await.unwrap();
            }
            joined(manual(&broker, protocol), 1).await;
            assert_eq!(request_count(&broker, ApiKey::LeaveGroup), 1);
        });
    }
}

#[test]
fn a_setting_that_the_broker_does_not_support_is_named() {
    run(async {
        let old = TestBroker::builder().api_versions(ApiKey::JoinGroup, 0..=3);
        let broker = old.topic("t", 1).start_in_memory().unwrap();
        let disabled = Fault::error(ResponseError::UnsupportedVersion);
        broker.inject(disabled.on(ApiKey::ConsumerGroupHeartbeat));
        for (protocol, advice) in [
            (Protocol::Eager, "group.instance.id"),
            (Protocol::Consumer, "group.protocol=classic"),
        ] {
            let builder = manual(&broker, protocol).set("group.instance.id", "i");
            let mut consumer = builder.spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let error = poll_error(&mut consumer).await.to_string();
            assert!(error.contains(advice), "{error}");
        }
        assert_eq!(members(&broker), 0);
    });
}

#[test]
fn an_idle_coordinator_connection_is_closed_and_reopened() {
    run(async {
        let broker = broker(1);
        let builder = manual(&broker, Protocol::Eager).set("connections.max.idle.ms", "10000");
        let consumer = builder.spawn_local().unwrap();
        consumer.commit_offsets([(tp(0), 0)]).await.unwrap();
        for (idle, connections) in [(9, 0), (9, 0), (11, 1)] {
            sleep(idle * SECOND).await;
            broker.clear_requests();
            consumer.commit_offsets([(tp(0), 0)]).await.unwrap();
            assert_eq!(request_count(&broker, ApiKey::ApiVersions), connections);
            assert_eq!(request_count(&broker, ApiKey::FindCoordinator), 0);
        }
    });
}

/// Once it is armed, the stream of the next connection panics.
struct Breakable(Pipe, AtomicBool);

impl Connect for Breakable {
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> ConnectFuture<'a> {
        if self.1.swap(false, Ordering::Relaxed) {
            let stream = tokio::io::join(Broken, tokio::io::sink());
            return Box::pin(async { Ok(Box::new(stream) as Stream) });
        }
        self.0.connect(host, port)
    }
}

struct Broken;

impl AsyncRead for Broken {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        panic!("a stream is broken")
    }
}

#[test]
fn a_failed_consumer_leaves_its_group() {
    // The two APIs break the connections of the metadata actor and the coordinator actor.
    for api in [ApiKey::Metadata, ApiKey::OffsetFetch] {
        each(|protocol| async move {
            let broker = broker(1);
            let connector = Arc::new(Breakable(Pipe::new(&broker), AtomicBool::new(false)));
            let builder = automatic(&broker, protocol).rebalance_listener(Listener::default());
            let mut consumer = joined(builder.connector(Arc::<_>::clone(&connector) as _), 1).await;
            consumer.poll(5 * SECOND).await.unwrap();
            connector.1.store(true, Ordering::Relaxed);
            broker.inject(Fault::close().on(api).times(1));
            let _calls = (consumer.list_topics(), consumer.all_committed());
            let errors = errors_within(&mut consumer, 10 * SECOND).await;
            assert!(matches!(errors.last(), Some(Error::Failed)), "{errors:?}");
            assert_eq!(members(&broker), 0, "{api:?}");
            let again = consumer.subscribe(["t"]).await;
            assert!(matches!(again, Err(Error::Failed)), "{again:?}");
        });
    }
}
