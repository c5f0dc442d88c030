//! One partition's failure, or the size of a commit, does not hold up the other partitions.

use std::time::Duration;

use consumer_app::{Consumer, ConsumerConfig, ErrorCode, GroupError, OffsetAndMetadata};
use test_broker::{ApiKey, Fault, GroupState, ProducerRecord, ResponseError, TestBroker};
use tokio::time::{Instant, timeout};

use super::support::{
    Listener, Protocol, committed, each, group_error, joined, manual, member_id, owns,
    request_count,
};
use crate::support::{broker, partitions, produce, read, run, tp};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_deleted_or_denied_topic_does_not_slow_a_loop_that_commits_after_each_poll() {
    for is_deleted in [true, false] {
        run(async {
            let builder = TestBroker::builder().auto_create_topics(false);
            let broker = builder
                .topic("t", 1)
                .topic("u", 1)
                .start_in_memory()
                .unwrap();
            broker.produce("u", 0, [ProducerRecord::new("u")]).unwrap();
            produce(&broker, 0, 1);
            let mut consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
            let assignment = ["t", "u"].map(|topic| consumer_app::TopicPartition::new(topic, 0));
            consumer.assign(assignment.clone()).await.unwrap();
            read(&mut consumer, 2).await;
            consumer.pause([&assignment[1]]).await.unwrap();
            consumer.poll(SECOND * 2).await.unwrap();
            if is_deleted {
                broker.delete_topic("u").unwrap();
            } else {
                let denied = Fault::error(ResponseError::TopicAuthorizationFailed);
                broker.inject(denied.on(ApiKey::OffsetCommit).partition("u", 0));
            }
            let began = Instant::now();
            for offset in 1..=30 {
                let offsets = [(assignment[0].clone(), offset), (assignment[1].clone(), 1)];
                let error = group_error(consumer.commit_offsets(offsets).await);
                assert!(
                    matches!(&error, GroupError::OffsetRefused { partition, .. } if *partition == assignment[1]),
                    "{error}"
                );
                assert_eq!(committed(&broker, 0), Some(offset));
            }
            assert!(began.elapsed() < SECOND * 5, "{:?}", began.elapsed());
        });
    }
}

#[test]
fn a_loop_that_awaits_its_commits_continues_after_a_topic_is_deleted() {
    let members = Protocol::ALL.map(|protocol| (Some(protocol), 12));
    // Metadata version 10 introduced topic ids.
    for (protocol, metadata) in members.into_iter().chain([(None, 12), (None, 9)]) {
        println!("{protocol:?}, Metadata v{metadata}");
        run(async {
            let builder = TestBroker::builder().auto_create_topics(false);
            let builder = builder.api_versions(ApiKey::Metadata, 0..=metadata);
            let broker = builder
                .topic("t", 1)
                .topic("u", 1)
                .start_in_memory()
                .unwrap();
            broker.produce("u", 0, [ProducerRecord::new("u")]).unwrap();
            let builder = manual(&broker, protocol.unwrap_or(Protocol::Eager));
            let mut consumer = builder.spawn_local().unwrap();
            let assignment = ["t", "u"].map(|topic| consumer_app::TopicPartition::new(topic, 0));
            match protocol {
                Some(_) => consumer.subscribe(["t", "u"]).await.unwrap(),
                None => consumer.assign(assignment).await.unwrap(),
            }
            read(&mut consumer, 1).await;
            broker.delete_topic("u").unwrap();
            let began = Instant::now();
            assert!(consumer.commit().await.is_err());
            for offset in 1..=10 {
                produce(&broker, 0, 1);
                while !(consumer.poll(SECOND).await).is_ok_and(|records| !records.is_empty()) {}
                drop(consumer.commit().await);
                assert_eq!(committed(&broker, 0), Some(offset));
            }
            assert!(began.elapsed() < SECOND * 15, "{:?}", began.elapsed());
        });
    }
}

/// Java retries until its timeout, and librdkafka fails promptly.
#[test]
fn a_commit_for_a_topic_that_never_existed_names_the_partition() {
    for (config, seconds) in [
        (ConsumerConfig::default(), 60..61),
        (ConsumerConfig::librdkafka(), 0..5),
    ] {
        run(async {
            let builder = TestBroker::builder().auto_create_topics(false);
            let broker = builder.topic("t", 1).start_in_memory().unwrap();
            let consumer = manual(&broker, Protocol::Eager)
                .config(&config)
                .spawn_local()
                .unwrap();
            let (absent, began) = (
                consumer_app::TopicPartition::new("absent", 0),
                Instant::now(),
            );
            let error = group_error(
                consumer
                    .commit_offsets([(tp(0), 3), (absent.clone(), 5)])
                    .await,
            );
            assert!(
                matches!(&error, GroupError::OffsetRefused { partition, error: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, .. } if *partition == absent),
                "{error}"
            );
            assert!(seconds.contains(&began.elapsed().as_secs()));
            assert_eq!(committed(&broker, 0), Some(3));
        });
    }
}

/// Returns a cooperative member with one partition, whose JoinGroup request waits for the second
/// member to poll.
async fn waiting_for_a_busy_member(broker: &TestBroker) -> (Consumer, Consumer) {
    let builder = || manual(broker, Protocol::Cooperative);
    let mut waiting = joined(builder(), 2).await;
    let mut busy = builder()
        .rebalance_listener(Listener::default())
        .spawn_local()
        .unwrap();
    busy.subscribe(["t"]).await.unwrap();
    tokio::join!(owns(&mut waiting, 1), owns(&mut busy, 1));
    busy.poll(SECOND).await.unwrap();
    // The member does not join again before its listener has handled this rebalance.
    busy.enforce_rebalance("test").unwrap();
    tokio::time::sleep(SECOND * 10).await;
    waiting.enforce_rebalance("test").unwrap();
    tokio::time::sleep(SECOND).await;
    (waiting, busy)
}

#[test]
fn a_cooperative_member_commits_while_the_group_waits_for_another_member() {
    run(async {
        let broker = broker(2);
        let (mut consumer, _busy) = waiting_for_a_busy_member(&broker).await;
        let (own, began) = (consumer.assignment()[0].partition(), Instant::now());
        for offset in 1..=20 {
            produce(&broker, own, 1);
            read(&mut consumer, 1).await;
            consumer.commit().await.unwrap();
            assert_eq!(committed(&broker, own), Some(offset));
        }
        assert!(began.elapsed() < SECOND * 5, "{:?}", began.elapsed());
        assert_eq!(
            broker.group("g").unwrap().state,
            GroupState::PreparingRebalance
        );
    });
}

#[test]
fn a_commit_that_fails_while_the_group_waits_is_sent_again_and_does_not_disturb_the_join() {
    for fault in [
        Fault::error(ResponseError::IllegalGeneration),
        Fault::error(ResponseError::RebalanceInProgress),
        Fault::error(ResponseError::UnknownServerError),
        Fault::close(),
    ] {
        run(async {
            let broker = broker(2);
            let (mut consumer, mut busy) = waiting_for_a_busy_member(&broker).await;
            let (own, joins) = (
                consumer.assignment(),
                request_count(&broker, ApiKey::JoinGroup),
            );
            produce(&broker, own[0].partition(), 1);
            read(&mut consumer, 1).await;
            let fault = broker.inject(fault.on(ApiKey::OffsetCommit));
            let mut commit = Box::pin(consumer.commit());
            assert!(timeout(SECOND * 15, &mut commit).await.is_err());
            assert!((1..=6).contains(&broker.fault_hits(fault)));
            assert_eq!(request_count(&broker, ApiKey::JoinGroup), joins);
            broker.remove_fault(fault);
            busy.poll(SECOND).await.unwrap();
            commit.await.unwrap();
            assert_eq!(committed(&broker, own[0].partition()), Some(1));
            assert_eq!(consumer.assignment(), own);
        });
    }
}

#[test]
fn a_commit_that_exceeds_the_brokers_batch_size_is_split() {
    for (limit, most_requests) in [(1_048_588, 2), (65_536, 45)] {
        run(async {
            let builder = TestBroker::builder().max_commit_bytes(limit);
            let broker = builder.topic("t", 300).start_in_memory().unwrap();
            let consumer = manual(&broker, Protocol::Eager).spawn_local().unwrap();
            let next = OffsetAndMetadata {
                metadata: "m".repeat(4096),
                ..7.into()
            };
            let offsets = partitions(300).into_iter().map(|name| (name, next.clone()));
            consumer.commit_offsets(offsets).await.unwrap();
            let stored = broker.committed_offsets("g");
            assert_eq!(stored.len(), 300);
            assert!(
                stored
                    .values()
                    .all(|stored| stored.metadata == next.metadata)
            );
            let requests = request_count(&broker, ApiKey::OffsetCommit);
            assert!(requests <= most_requests, "{requests}");
        });
    }
}

#[test]
fn a_commit_that_meets_a_deleted_group_fails_like_that_of_a_removed_member() {
    each(|protocol| async move {
        let broker = broker(1);
        let mut consumer = joined(manual(&broker, protocol), 1).await;
        consumer.poll(SECOND).await.unwrap();
        broker.inject(
            Fault::error(ResponseError::GroupIdNotFound)
                .on(ApiKey::OffsetCommit)
                .times(1),
        );
        assert!(broker.expel_member("g", &member_id(&broker)));
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        consumer.poll(SECOND).await.unwrap();
        owns(&mut consumer, 1).await;
        consumer.commit().await.unwrap();
    });
}
