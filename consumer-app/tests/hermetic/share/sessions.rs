//! Session resets, leader changes and broker restarts.

use consumer_app::ErrorCode;
use consumer_app::share::AcknowledgeType::Accept;
use test_broker::ShareRecordState::{Accepted, Acquired};
use test_broker::{Fault, ResponseError};
use tokio::time::{sleep, timeout};

use super::*;
use crate::support::{broker_of, broker_with, produce, produce_each, run};

#[test]
fn sg1_acknowledgements_fail_once_with_their_session_and_never_open_one() {
    run(async {
        for fault in [
            Fault::error(ResponseError::ShareSessionNotFound),
            Fault::error(ResponseError::InvalidShareSessionEpoch),
            Fault::close(),
        ] {
            let broker = broker_with(&[2]);
            let mut consumer = member(&broker, &[("max.poll.records", "1")]).await;
            poll(&mut consumer).await;
            broker.inject(fault.on(ApiKey::ShareFetch).times(1));
            assert_eq!(poll(&mut consumer).await.len(), 1, "fetching continues");
            let sent: Vec<_> = requests(&broker)
                .iter()
                .map(|(_, request)| (request.session_epoch, request.acknowledgements.len()))
                .collect();
            assert_eq!(sent, [(0, 0), (1, 1), (0, 0)]);
            commit(&mut consumer).await.unwrap_err();
        }
    });
}

#[test]
fn a_session_that_is_opened_again_keeps_its_locks() {
    run(async {
        let broker = broker_with(&[3]);
        let mut consumer = member(&broker, &[EXPLICIT, ("max.poll.records", "1")]).await;
        let records = poll(&mut consumer).await;
        broker.inject(
            Fault::error(ResponseError::InvalidShareSessionEpoch)
                .on(ApiKey::ShareFetch)
                .times(1),
        );
        assert!(consumer.poll(Duration::ZERO).await.unwrap().is_empty());
        acknowledge(&mut consumer, &records, Accept);
        commit(&mut consumer).await.unwrap();
        assert_eq!(
            (in_state(&broker, Accepted), attempts(&broker)),
            (vec![0], 1)
        );
    });
}

#[test]
fn a_session_that_cannot_be_opened_again_backs_off_and_fails_a_commit_when_the_locks_end() {
    run(async {
        let broker = broker_with(&[3]);
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(poll(&mut consumer).await.len(), 3);
        for api in [ApiKey::ShareFetch, ApiKey::ShareAcknowledge] {
            broker.inject(Fault::error(ResponseError::UnknownServerError).on(api));
        }
        let result = timeout(SECOND * 35, commit(&mut consumer)).await.unwrap();
        assert!(matches!(
            result,
            Err(AcknowledgeError::Rejected(ErrorCode::UNKNOWN_SERVER_ERROR))
        ));
        // The backoff grows to one second, and the locks last for 30.
        assert!((20..50).contains(&fetches(&broker)), "{}", fetches(&broker));
    });
}

#[test]
fn sg2_sg4_a_former_leader_gets_its_acknowledgements_and_forgets_the_partition() {
    run(async {
        for (partitions, remaining) in [(2, vec![]), (3, vec![vec![tp(2)]])] {
            let broker = broker_of(2, partitions);
            let (old, new) = (leader(&broker, 0), leader(&broker, 1));
            produce(&broker, 0, 1);
            let mut consumer = member(&broker, &[EXPLICIT]).await;
            let stale = poll(&mut consumer).await;
            broker.move_leader("t", 0, new).unwrap();
            let fresh = poll(&mut consumer).await;
            acknowledge(&mut consumer, &stale, Accept);
            commit(&mut consumer).await.unwrap_err();
            assert!(
                requests(&broker)
                    .iter()
                    .all(|(node, request)| *node == old || request.acknowledgements.is_empty())
            );
            acknowledge(&mut consumer, &fresh, Accept);
            commit(&mut consumer).await.unwrap();
            poll(&mut consumer).await;
            let sessions = broker
                .share_sessions("g")
                .into_iter()
                .filter(|session| session.node == old);
            assert_eq!(
                sessions
                    .map(|session| Vec::from_iter(session.partitions))
                    .collect::<Vec<_>>(),
                remaining
            );
        }
    });
}

#[test]
fn a_frozen_leaders_partition_is_read_from_the_next_leader_before_the_request_times_out() {
    run(async {
        let broker = broker_of(2, 2);
        let mut consumer = member(&broker, &[]).await;
        assert!(poll(&mut consumer).await.is_empty());
        let healthy = broker.coordinator("g").unwrap();
        let partition = (0..2)
            .find(|index| leader(&broker, *index) != healthy)
            .unwrap();
        broker.freeze_node(leader(&broker, partition)).unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        broker.move_leader("t", partition, healthy).unwrap();
        produce(&broker, partition, 1);
        assert_eq!(poll(&mut consumer).await.len(), 1);
    });
}

#[test]
fn sg3_a_restart_between_requests_fails_the_acknowledgements() {
    run(async {
        let broker = broker_with(&[2]);
        let node = leader(&broker, 0);
        let mut consumer = member(&broker, &[]).await;
        poll(&mut consumer).await;
        broker.kill_node(node).await.unwrap();
        broker.restart_node(node).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(
            consumer
                .handle()
                .metrics()
                .await
                .unwrap()
                .share
                .unwrap()
                .locks_lost,
            2
        );
        assert!(matches!(
            commit(&mut consumer).await,
            Err(AcknowledgeError::NotHeld)
        ));
        assert_eq!(drain(&mut consumer).await, [0, 1]);
    });
}

#[test]
fn sg5_acknowledging_an_unassigned_partition_does_not_fetch_it() {
    run(async {
        let broker = broker_with(&[5]);
        broker.create_topic("other", 1).unwrap();
        let mut consumer = member(&broker, &[EXPLICIT, ("max.poll.records", "2")]).await;
        let records = poll(&mut consumer).await;
        consumer.subscribe(["other"]).await.unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        consumer
            .acknowledge(&records.iter().next().unwrap(), Accept)
            .unwrap();
        assert!(poll(&mut consumer).await.is_empty());
        commit(&mut consumer).await.unwrap();
        assert_eq!(
            (in_state(&broker, Accepted), attempts(&broker)),
            (vec![0], 2)
        );
        assert!(!broker.share_sessions("g")[0].partitions.contains(&tp(0)));
        consumer.close(SECOND).await.unwrap();
        assert!(in_state(&broker, Acquired).is_empty());
    });
}

#[test]
fn an_idle_connection_keeps_its_locks_and_re_authenticates() {
    run(async {
        let broker = TestBroker::builder()
            .topic("t", 1)
            .sasl(["PLAIN"])
            .connections_max_reauth(SECOND * 5)
            .start_in_memory()
            .unwrap();
        broker.set_user("app", "secret");
        produce(&broker, 0, 1);
        let mut consumer = member(
            &broker,
            &[
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "PLAIN"),
                ("sasl.username", "app"),
                ("sasl.password", "secret"),
                ("connections.max.idle.ms", "1000"),
            ],
        )
        .await;
        poll(&mut consumer).await;
        sleep(SECOND * 20).await;
        commit(&mut consumer).await.unwrap();
    });
}

actor_kit::long_test!(random_faults_lose_nothing_and_redeliver_nothing_that_was_confirmed);
fn random_faults_lose_nothing_and_redeliver_nothing_that_was_confirmed() {
    run(async {
        for seed in 0..25 {
            let mut random = fastrand::Rng::with_seed(seed);
            let broker = broker_of(3, 4);
            produce_each(&broker, 0..4, 60);
            let keys = [("max.poll.records", "6"), ("request.timeout.ms", "2000")];
            let mut members = [member(&broker, &keys).await, member(&broker, &keys).await];
            broker.configure_share_group(
                "g",
                earliest().delivery_limit(100).lock_duration(SECOND * 3),
            );
            let mut delivered = std::collections::BTreeSet::new();
            for step in (0..300).take_while(|_| in_state(&broker, Accepted).len() < 240) {
                let node = random.choice(broker.node_ids()).unwrap();
                let fault = match if step < 50 { random.u8(0..16) } else { u8::MAX } {
                    0 => Some(Fault::close().after_applying()),
                    1 => Some(Fault::silence()),
                    // No client can detect a leader change during a delayed response, so each seed
                    // uses only one of these faults.
                    2 if seed % 2 == 0 => Some(Fault::delay(SECOND).after_applying()),
                    3 => Some(Fault::error(ResponseError::UnknownServerError).after_applying()),
                    4 if seed % 2 == 1 => broker
                        .move_leader("t", random.i32(0..4), node)
                        .map(|()| None)
                        .unwrap(),
                    5 => broker.move_coordinator("g", node).map(|()| None).unwrap(),
                    _ => None,
                };
                if let Some(fault) = fault {
                    let api = random
                        .choice([
                            ApiKey::ShareFetch,
                            ApiKey::ShareAcknowledge,
                            ApiKey::ShareGroupHeartbeat,
                        ])
                        .unwrap();
                    broker.inject(fault.on(api).node(node).times(1));
                }
                let consumer = &mut members[random.usize(0..2)];
                let records = consumer.poll(SECOND).await.unwrap();
                let state = |partition, offset| {
                    broker
                        .share_progress("g", "t", partition)
                        .unwrap()
                        .records
                        .get(&offset)
                        .map(|record| record.state)
                };
                for record in &records {
                    assert_ne!(
                        state(record.partition(), record.offset()),
                        Some(Accepted),
                        "seed {seed}"
                    );
                    delivered.insert((record.partition(), record.offset()));
                }
                if random.bool() {
                    let results = consumer.commit().await.unwrap();
                    for record in &records {
                        match &results[record.topic_partition()] {
                            Ok(()) => assert_eq!(
                                state(record.partition(), record.offset()),
                                Some(Accepted),
                                "seed {seed}"
                            ),
                            Err(error) => assert!(
                                !matches!(
                                    error,
                                    AcknowledgeError::Rejected(
                                        ErrorCode::INVALID_SHARE_SESSION_EPOCH
                                    )
                                ),
                                "seed {seed}"
                            ),
                        }
                    }
                }
            }
            assert_eq!(
                (delivered.len(), in_state(&broker, Accepted).len()),
                (240, 240),
                "seed {seed}"
            );
        }
    });
}
