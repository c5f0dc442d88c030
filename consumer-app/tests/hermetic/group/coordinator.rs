//! A coordinator that dies, moves, is loading, rejects requests or sends malformed responses.

use std::time::Duration;

use consumer_app::{Consumer, Error, GroupError};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};

use super::support::{
    Protocol, automatic, committed, each, each_of, heartbeats, joined, joins, leaves, manual,
    member_id, members, read, request_count,
};
use crate::support::{broker, broker_of, broker_with, produce, run, tp};

const STEP: Duration = Duration::from_millis(100);

/// Asserts that the member can read three new records and commit them.
async fn assert_reads_and_commits(consumer: &mut Consumer, broker: &TestBroker) {
    produce(broker, 0, 3);
    let next = read(consumer, 3).await;
    assert!(next.is_sorted());
    consumer.commit().await.unwrap();
    assert_eq!(committed(broker, 0), Some(next[2].1 + 1));
}

#[test]
fn the_membership_survives_a_coordinator_failover() {
    each(|protocol| async move {
        let broker = broker_of(3, 1);
        let node = broker.coordinator("g").unwrap();
        let home = node % 3 + 1;
        broker.move_leader("t", 0, home).unwrap();
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        assert_reads_and_commits(&mut consumer, &broker).await;
        let id = member_id(&broker);
        broker.clear_requests();
        broker.move_coordinator("g", home).unwrap();
        broker.kill_node(node).await.unwrap();
        assert_reads_and_commits(&mut consumer, &broker).await;
        consumer.poll(Duration::from_secs(60)).await.unwrap();
        assert_eq!(member_id(&broker), id);
        assert_eq!(joins(&broker), 0, "the membership is kept");
    });
}

#[test]
fn the_membership_survives_a_moving_or_loading_coordinator() {
    each(|protocol| async move {
        let broker = broker_of(2, 1);
        let node = broker.coordinator("g").unwrap();
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        let id = member_id(&broker);
        broker.clear_requests();
        broker.move_coordinator("g", 3 - node).unwrap();
        assert_reads_and_commits(&mut consumer, &broker).await;
        broker.set_coordinator_loading("g", true);
        consumer.poll(Duration::from_secs(10)).await.unwrap();
        // The member backs off while the coordinator is loading.
        let heartbeats = heartbeats(&broker) + request_count(&broker, ApiKey::FindCoordinator);
        assert!(heartbeats < 60, "{heartbeats}");
        broker.set_coordinator_loading("g", false);
        assert_reads_and_commits(&mut consumer, &broker).await;
        assert_eq!(member_id(&broker), id);
        assert_eq!(joins(&broker), 0);
    });
}

#[test]
fn no_record_is_delivered_from_the_end_of_the_session_until_its_renewal() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        produce(&broker, 0, 100);
        broker.set_coordinator_loading("g", true);
        let (began, mut last) = (tokio::time::Instant::now(), Duration::ZERO);
        // The renewal must come before a poll reports the failure, after 60 s.
        while began.elapsed() < Duration::from_secs(55) {
            if !consumer.poll(STEP).await.unwrap().is_empty() {
                last = began.elapsed();
            }
            tokio::time::sleep(10 * STEP).await;
        }
        assert!((38..45).contains(&last.as_secs()), "{last:?}");

        broker.set_coordinator_loading("g", false);
        let records = consumer.poll(Duration::from_secs(600)).await.unwrap();
        assert!(!records.is_empty());
        assert!(began.elapsed() < Duration::from_secs(70));
    });
}

/// Polls one record per second, and returns how many of at most `limit` polls have had one before
/// the first without.
async fn seconds_of_delivery(consumer: &mut Consumer, broker: &TestBroker, limit: usize) -> usize {
    for second in 0..limit {
        produce(broker, 0, 1);
        tokio::time::sleep(10 * STEP).await;
        // A lasting failure of the heartbeats is an error of one poll.
        let polled = consumer.poll(STEP).await;
        if polled.is_ok_and(|records| records.is_empty()) {
            return second;
        }
    }
    limit
}

#[test]
fn under_kip_848_delivery_lasts_for_the_session_timeout_that_is_stated() {
    for seconds in [20, 120] {
        run(async {
            let broker = TestBroker::builder().topic("t", 1);
            let broker = broker.group_consumer_session_timeout(Duration::from_secs(seconds));
            let broker = broker.start_in_memory().unwrap();
            let builder = manual(&broker, Protocol::Consumer)
                .set("session.timeout.ms", &format!("{seconds}000"));
            let mut consumer = joined(builder, 1).await;
            tokio::time::sleep(STEP).await;
            broker.set_coordinator_loading("g", true);
            let lasted = seconds_of_delivery(&mut consumer, &broker, 200).await as u64;
            assert!((seconds - 6..seconds).contains(&lasted), "{lasted}");
        });
    }
}

#[test]
fn under_kip_848_a_lost_heartbeat_is_retried_before_the_assumed_session_ends() {
    run(async {
        let broker = TestBroker::builder().topic("t", 1);
        let broker = broker.group_consumer_heartbeat_interval(10 * STEP);
        let broker = broker.start_in_memory().unwrap();
        let mut consumer = joined(manual(&broker, Protocol::Consumer), 1).await;
        tokio::time::sleep(STEP).await;
        let lost = broker.inject(Fault::silence().on(ApiKey::ConsumerGroupHeartbeat).times(1));
        assert_eq!(seconds_of_delivery(&mut consumer, &broker, 40).await, 40);
        assert_eq!(broker.fault_hits(lost), 1);
    });
}

#[test]
fn under_kip_848_a_heartbeat_does_not_end_the_slow_commit_before_it() {
    run(async {
        let broker = TestBroker::builder().topic("t", 1);
        let broker = broker.group_consumer_heartbeat_interval(10 * STEP);
        let broker = broker.start_in_memory().unwrap();
        let mut consumer = joined(manual(&broker, Protocol::Consumer), 1).await;
        let slow = broker.inject(Fault::delay(70 * STEP).on(ApiKey::OffsetCommit));
        assert_reads_and_commits(&mut consumer, &broker).await;
        assert_eq!(broker.fault_hits(slow), 1);
    });
}

#[test]
fn a_manual_assignment_outlasts_the_session_of_an_earlier_subscription() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        consumer.unsubscribe().await.unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        consumer.poll(Duration::from_secs(60)).await.unwrap();
        assert_reads_and_commits(&mut consumer, &broker).await;
    });
}

/// Each group API returns a retriable error twice, and the member still joins.
#[test]
fn a_member_joins_despite_retriable_errors() {
    use ResponseError::{
        CoordinatorLoadInProgress, CoordinatorNotAvailable, FencedMemberEpoch, IllegalGeneration,
        NotCoordinator, RebalanceInProgress, StaleMemberEpoch, UnknownMemberId,
        UnstableOffsetCommit,
    };
    let by_all: &[_] = &Protocol::ALL;
    let by_classic: &[_] = &Protocol::CLASSIC;
    let by_consumer: &[_] = &[Protocol::Consumer];
    for (protocols, api, errors) in [
        (
            by_all,
            ApiKey::FindCoordinator,
            &[CoordinatorNotAvailable][..],
        ),
        (
            by_all,
            ApiKey::OffsetFetch,
            &[
                CoordinatorLoadInProgress,
                NotCoordinator,
                UnstableOffsetCommit,
            ],
        ),
        (
            by_classic,
            ApiKey::JoinGroup,
            &[
                CoordinatorLoadInProgress,
                NotCoordinator,
                UnknownMemberId,
                RebalanceInProgress,
            ],
        ),
        (
            by_classic,
            ApiKey::SyncGroup,
            &[RebalanceInProgress, IllegalGeneration, NotCoordinator],
        ),
        (
            by_classic,
            ApiKey::Heartbeat,
            &[
                NotCoordinator,
                CoordinatorNotAvailable,
                RebalanceInProgress,
                IllegalGeneration,
            ],
        ),
        (
            by_consumer,
            ApiKey::ConsumerGroupHeartbeat,
            &[
                CoordinatorLoadInProgress,
                NotCoordinator,
                UnknownMemberId,
                FencedMemberEpoch,
            ],
        ),
        (by_consumer, ApiKey::OffsetFetch, &[StaleMemberEpoch]),
    ] {
        for error in errors {
            each_of(protocols, |protocol| async move {
                let broker = broker(1);
                let fault = broker.inject(Fault::error(*error).on(api).times(2));
                let mut consumer = joined(manual(&broker, protocol), 1).await;
                consumer.poll(Duration::from_secs(20)).await.unwrap();
                assert_eq!(broker.fault_hits(fault), 2, "{api:?} {error:?}");
                assert_reads_and_commits(&mut consumer, &broker).await;
            });
        }
    }
}

#[test]
fn each_rejection_is_reported_and_the_member_retries_with_backoff() {
    for (error, protocols) in [
        (ResponseError::GroupAuthorizationFailed, &Protocol::ALL[..]),
        (ResponseError::GroupMaxSizeReached, &Protocol::ALL),
        (ResponseError::InvalidSessionTimeout, &Protocol::CLASSIC),
        (ResponseError::InconsistentGroupProtocol, &Protocol::CLASSIC),
        (ResponseError::UnsupportedAssignor, &[Protocol::Consumer]),
        (ResponseError::InvalidRequest, &[Protocol::Consumer]),
        (ResponseError::UnreleasedInstanceId, &[Protocol::Consumer]),
    ] {
        each_of(protocols, |protocol| async move {
            let broker = broker(1);
            let fault = broker.inject(Fault::error(error).on(protocol.membership()[0]));
            let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let mut reported = Vec::new();
            for _ in 0..20 {
                if let Err(error) = consumer.poll(STEP).await {
                    reported.push(error);
                }
            }
            // The member tries to join after 0, 100, 300, 700 and 1,500 ms.
            assert!((4..=5).contains(&reported.len()), "{error:?}: {reported:?}");
            assert_eq!(joins(&broker), reported.len());
            for reported in reported {
                assert!(matches!(reported, Error::Group(_)), "{error:?}: {reported}");
                assert!(reported.to_string().contains('g'));
            }
            broker.remove_fault(fault);
            assert_reads_and_commits(&mut consumer, &broker).await;
        });
    }
}

/// No malformed coordinator response causes a panic, a hang or a permanent loss of membership.
#[test]
fn a_member_recovers_from_malformed_coordinator_responses() {
    let bodies: [&[u8]; 4] = [
        &[],
        &[0xff; 8],
        &[0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 1, 0, 0, 0, 1],
        &[0x55; 300],
    ];
    for protocol in Protocol::ALL {
        let offsets = [
            ApiKey::FindCoordinator,
            ApiKey::OffsetFetch,
            ApiKey::OffsetCommit,
        ];
        let apis = protocol.membership().iter().chain(&offsets);
        for (&api, body) in apis.flat_map(|api| bodies.map(|body| (api, body))) {
            run(async {
                let broker = broker(1);
                let fault = Fault::answer_body(body.to_vec()).on(api).times(3);
                let fault = broker.inject(fault);
                let mut consumer = manual(&broker, protocol)
                    .set("auto.offset.reset", "earliest")
                    .spawn_local()
                    .unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                let mut commits = 0;
                for _ in 0..600 {
                    // The garbage may decode as a fatal error, which only a new subscription
                    // clears.
                    if consumer.poll(STEP).await.is_err() {
                        consumer.subscribe(["t"]).await.unwrap();
                    }
                    if api == ApiKey::OffsetCommit && !consumer.assignment().is_empty() {
                        drop(consumer.commit_offsets([(tp(0), commits)]).await);
                        commits += 1;
                    }
                    if broker.fault_hits(fault) == 3 {
                        break;
                    }
                }
                assert_eq!(broker.fault_hits(fault), 3, "{api:?} {body:x?}");
                produce(&broker, 0, 1);
                let mut received = 0;
                for _ in 0..600 {
                    match consumer.poll(STEP).await {
                        Ok(records) => received += records.len(),
                        Err(_) => consumer.subscribe(["t"]).await.unwrap(),
                    }
                    if received > 0 {
                        break;
                    }
                }
                assert!(received > 0, "{api:?} {body:x?}");
            });
        }
    }
}

#[test]
fn close_ends_in_time_whatever_the_coordinator_does() {
    for api in [
        ApiKey::FindCoordinator,
        ApiKey::JoinGroup,
        ApiKey::SyncGroup,
        ApiKey::ConsumerGroupHeartbeat,
        ApiKey::OffsetFetch,
        ApiKey::OffsetCommit,
        ApiKey::LeaveGroup,
    ] {
        for sleep in [0, 1, 50, 3000] {
            each(|protocol| async move {
                let broker = broker_with(&[3]);
                broker.inject(Fault::silence().on(api));
                let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                let records = consumer.poll(Duration::from_millis(sleep)).await.unwrap();
                let begun = tokio::time::Instant::now();
                let closed = consumer.close(Duration::from_secs(5)).await;
                let took = begun.elapsed();
                let lacks_commit = api == ApiKey::OffsetCommit && !records.is_empty();
                assert_eq!(closed.is_err(), lacks_commit, "{api:?} {closed:?}");
                assert!(took <= Duration::from_millis(5_600), "{api:?} {took:?}");
            });
        }
    }
}

#[test]
fn a_duplicate_instance_id_fences_the_older_classic_member() {
    each_of(&Protocol::CLASSIC, |protocol| async move {
        let broker = broker_with(&[1]);
        let builder = || manual(&broker, protocol).set("group.instance.id", "i");
        let mut older = joined(builder(), 1).await;
        read(&mut older, 1).await;
        let mut newer = joined(builder(), 1).await;
        let mut reported = None;
        for _ in 0..80 {
            if let Err(error) = older.poll(STEP).await {
                reported = Some(error);
            }
        }
        match reported {
            Some(Error::Group(error)) => {
                assert!(matches!(*error, GroupError::Fenced { .. }), "{error}");
                assert!(error.to_string().contains("group.instance.id i"));
            }
            other => panic!("{other:?}"),
        }
        assert!(older.assignment().is_empty());
        broker.clear_requests();
        older.close(Duration::from_secs(1)).await.unwrap();
        assert_reads_and_commits(&mut newer, &broker).await;
        newer.poll(Duration::from_secs(60)).await.unwrap();
        assert_eq!(leaves(&broker), 0);
        assert_eq!(joins(&broker), 0);
    });
}

/// Under KIP-848 the coordinator rejects the newer member, until the older one has left or its
/// session has expired.
#[test]
fn a_duplicate_instance_id_rejects_the_newer_kip_848_member() {
    run(async {
        let broker = broker(1);
        let builder = || manual(&broker, Protocol::Consumer).set("group.instance.id", "i");
        let mut older = joined(builder(), 1).await;
        let mut newer = builder().spawn_local().unwrap();
        newer.subscribe(["t"]).await.unwrap();
        let reported = loop {
            match newer.poll(STEP).await {
                Ok(records) => assert!(records.is_empty()),
                Err(error) => break error.to_string(),
            }
        };
        assert!(reported.contains("group.instance.id"), "{reported}");
        assert_reads_and_commits(&mut older, &broker).await;
        older.poll(Duration::from_secs(60)).await.unwrap();
        assert_eq!(members(&broker), 1);
        // A static member leaves only temporarily, and the next member with its instance id takes
        // over its assignment.
        older.close(Duration::from_secs(5)).await.unwrap();
        newer.subscribe(["t"]).await.unwrap();
        assert_reads_and_commits(&mut newer, &broker).await;
    });
}

/// The future of `subscribe` is dropped before any actor runs.
#[test]
fn a_new_subscription_clears_a_failure_even_if_it_is_not_awaited() {
    run(async {
        let broker = broker(1);
        let builder = || manual(&broker, Protocol::Consumer).set("group.instance.id", "i");
        let mut older = joined(builder(), 1).await;
        let mut newer = builder().spawn_local().unwrap();
        newer.subscribe(["t"]).await.unwrap();
        while newer.poll(STEP).await.is_ok() {}
        // The retries leave another error for the next poll.
        tokio::time::sleep(10 * STEP).await;
        older.close(Duration::from_secs(5)).await.unwrap();
        drop(newer.subscribe(["t"]));
        // The next poll waits for the new subscription, so it does not return the old error.
        assert_reads_and_commits(&mut newer, &broker).await;
    });
}

/// The errors of a failed subscription do not affect a later manual assignment.
#[test]
fn unsubscribe_clears_a_membership_failure() {
    run(async {
        let broker = broker_with(&[2]);
        let builder = || manual(&broker, Protocol::Consumer).set("group.instance.id", "i");
        let _older = joined(builder(), 1).await;
        let mut newer = builder().spawn_local().unwrap();
        newer.subscribe(["t"]).await.unwrap();
        while newer.poll(STEP).await.is_ok() {}
        drop(newer.unsubscribe());
        drop(newer.assign([tp(0)]));
        assert_eq!(read(&mut newer, 2).await.len(), 2);
    });
}
