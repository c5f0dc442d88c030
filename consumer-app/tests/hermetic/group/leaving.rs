//! A member that leaves while its coordinator moves.

use std::time::Duration;

use test_broker::{ApiKey, Fault, ResponseError};
use tokio::time::sleep;

use super::support::{Protocol, each, joined, leaves, manual, members, read};
use crate::support::{broker_of, broker_with, produce, tp};

const TIMEOUT: Duration = Duration::from_secs(10);

fn leave_api(protocol: Protocol) -> ApiKey {
    match protocol {
        Protocol::Eager | Protocol::Cooperative => ApiKey::LeaveGroup,
        Protocol::Consumer => ApiKey::ConsumerGroupHeartbeat,
    }
}

#[test]
fn close_follows_a_coordinator_that_has_moved() {
    for follows_lookup in [false, true] {
        each(|protocol| async move {
            let broker = broker_of(2, 1);
            produce(&broker, 0, 1);
            let mut consumer = joined(manual(&broker, protocol), 1).await;
            read(&mut consumer, 1).await;
            let mut nodes = broker.node_ids().into_iter();
            let other = nodes.find(|node| Some(*node) != broker.coordinator("g"));
            broker.move_coordinator("g", other.unwrap()).unwrap();
            if follows_lookup {
                // The lookup is rejected while the request to leave is in flight.
                broker.inject(Fault::delay(TIMEOUT / 10).on(ApiKey::OffsetFetch).times(1));
                broker.inject(Fault::delay(TIMEOUT / 10).on(leave_api(protocol)).times(1));
                tokio::spawn(consumer.committed([&tp(0)]));
                sleep(TIMEOUT / 100).await;
            }
            consumer.close(TIMEOUT).await.unwrap();
            assert_eq!(members(&broker), 0);
        });
    }
}

#[test]
fn close_retries_only_the_errors_of_a_moving_coordinator() {
    for (error, remaining) in [
        (ResponseError::CoordinatorNotAvailable, 0),
        (ResponseError::CoordinatorLoadInProgress, 0),
        (ResponseError::GroupAuthorizationFailed, 1),
    ] {
        each(|protocol| async move {
            let broker = broker_with(&[1]);
            let mut consumer = joined(manual(&broker, protocol), 1).await;
            read(&mut consumer, 1).await;
            broker.inject(Fault::error(error).on(leave_api(protocol)).times(3));
            consumer.close(TIMEOUT).await.unwrap();
            assert_eq!(members(&broker), remaining, "{error:?}");
        });
    }
}

#[test]
fn retries_after_unsubscribe_back_off_and_end() {
    each(|protocol| async move {
        let broker = broker_with(&[1]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        read(&mut consumer, 1).await;
        broker.inject(Fault::error(ResponseError::NotCoordinator).on(leave_api(protocol)));
        consumer.unsubscribe().await.unwrap();
        consumer.poll(TIMEOUT).await.unwrap_err();
        sleep(7 * TIMEOUT).await;
        let attempts = leaves(&broker);
        assert!((2..100).contains(&attempts), "{attempts}");
        sleep(TIMEOUT).await;
        assert_eq!(leaves(&broker), attempts);
    });
}

#[test]
fn close_does_not_wait_long_for_a_coordinator_that_keeps_loading() {
    each(|protocol| async move {
        let broker = broker_with(&[1]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        read(&mut consumer, 1).await;
        let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
        broker.inject(loading.on(leave_api(protocol)));
        let closed = tokio::time::timeout(TIMEOUT / 2, consumer.close(3 * TIMEOUT));
        closed.await.unwrap().unwrap();
    });
}

#[test]
fn close_does_not_wait_long_for_a_retry_without_a_response() {
    each(|protocol| async move {
        let broker = broker_with(&[1]);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        read(&mut consumer, 1).await;
        let moved = Fault::error(ResponseError::NotCoordinator).times(1);
        let moved = broker.inject(moved.on(leave_api(protocol)));
        broker.inject(Fault::delay(TIMEOUT / 10).on(ApiKey::FindCoordinator));
        let silence = async {
            sleep(TIMEOUT / 20).await;
            assert_eq!(broker.fault_hits(moved), 1);
            broker.inject(Fault::silence().on(leave_api(protocol)))
        };
        let closed = tokio::time::timeout(TIMEOUT / 2, consumer.close(3 * TIMEOUT));
        let (closed, silence) = tokio::join!(closed, silence);
        closed.unwrap().unwrap();
        assert_eq!(broker.fault_hits(silence), 1);
    });
}
