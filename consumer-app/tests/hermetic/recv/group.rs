//! Commits of every kind cover only the messages that `recv` has returned.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, Error, GroupError, Message};
use futures_util::FutureExt;
use test_broker::TestBroker;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::{WHILE, next, result, take};
use crate::group::support::{
    Listener, Protocol, automatic, commits_of, committed, each, group_error, joins, leaves, manual,
};
use crate::support::log::logged;
use crate::support::{broker, broker_with, poll, produce, run, settle, tp};

async fn subscribed(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

fn distinct_commits(broker: &TestBroker) -> Vec<i64> {
    let mut commits = commits_of(broker, 0);
    commits.dedup();
    commits
}

#[test]
fn the_position_and_each_kind_of_commit_stop_in_the_middle_of_a_fetch() {
    for is_librdkafka in [false, true] {
        each(|protocol| async move {
            let broker = broker_with(&[500]);
            let mut builder = automatic(&broker, protocol);
            if is_librdkafka {
                builder = builder.config(&ConsumerConfig::librdkafka());
            }
            let mut consumer = subscribed(builder).await;
            take(&mut consumer, 100).await;
            assert_eq!(consumer.position(&tp(0)), Some(100));
            consumer.commit().await.unwrap();
            // Automatic commits omit the message that is being processed, except at a close.
            take(&mut consumer, 10).await;
            sleep(WHILE).await;
            take(&mut consumer, 10).await;
            consumer.unsubscribe().await.unwrap();
            assert!(matches!(
                result(&mut consumer).await,
                Err(Error::NothingAssigned)
            ));
            sleep(WHILE).await;
            consumer.subscribe(["t"]).await.unwrap();
            assert_eq!(take(&mut consumer, 10).await, Vec::from_iter(119..129));
            consumer.close(WHILE).await.unwrap();
            assert_eq!(distinct_commits(&broker), [100, 109, 119, 129]);
        });
    }
}

#[test]
fn a_revocation_commits_what_was_returned_and_the_next_owner_continues_there() {
    each(|protocol| async move {
        let broker = broker_with(&[200, 200]);
        let read = async |mut consumer: Consumer| {
            let mut received = Vec::new();
            while let Ok(message) = tokio::time::timeout(WHILE, consumer.recv()).await {
                let message = message.unwrap();
                received.push((message.partition(), message.offset()));
                // Most calls continue a turn.
                if received.len() % 5 == 0 {
                    sleep(Duration::from_millis(500)).await;
                }
            }
            received
        };
        let first = subscribed(automatic(&broker, protocol)).await;
        let (mut all, second) = tokio::join!(read(first), async {
            sleep(Duration::from_secs(8)).await;
            read(subscribed(automatic(&broker, protocol)).await).await
        });
        assert!((1..200).contains(&second.len()), "{}", second.len());
        all.extend(second);
        all.sort_unstable();
        assert_eq!(
            all,
            Vec::from_iter((0..400).map(|n| ((n / 200) as i32, n % 200)))
        );
    });
}

#[test]
fn no_record_is_returned_while_the_listener_of_a_cancelled_call_runs() {
    run(async {
        let broker = broker_with(&[100]);
        let gate = Arc::new(Semaphore::new(1));
        let mut listener = Listener::default();
        (listener.gate, listener.commits_on_revoke) = (Some(Arc::clone(&gate)), true);
        let builder = manual(&broker, Protocol::Eager).rebalance_listener(listener.clone());
        let mut consumer = subscribed(builder).await;
        take(&mut consumer, 10).await;
        consumer.enforce_rebalance("test").unwrap();
        for _ in 0..10 {
            settle().await;
            assert!(consumer.recv().now_or_never().is_none());
        }
        assert_eq!(
            listener.calls(),
            [("assigned", vec![0]), ("revoked", vec![0])]
        );
        gate.add_permits(2);
        assert_eq!(take(&mut consumer, 1).await, [10]);
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

#[test]
fn a_caller_that_never_waits_joins_its_group_and_receives_every_record() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        let mut consumer = subscribed(automatic(&broker, protocol)).await;
        let mut offsets = Vec::new();
        for _ in 0..200 {
            let received = consumer.recv().now_or_never();
            offsets.extend(received.map(|message| message.unwrap().offset()));
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(offsets, Vec::from_iter(0..10));
    });
}

#[test]
fn each_call_counts_as_a_poll_and_a_lost_partition_restarts_at_its_commit() {
    each(|protocol| async move {
        let broker = broker_with(&[100]);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "6000");
        let mut consumer = subscribed(builder).await;
        for offset in 0..5 {
            assert_eq!(take(&mut consumer, 1).await, [offset]);
            sleep(Duration::from_millis(5900)).await;
        }
        assert_eq!(leaves(&broker), 0);
        consumer.commit().await.unwrap();
        take(&mut consumer, 2).await;
        let lost = next(&mut consumer).await;
        sleep(WHILE).await;
        assert_eq!(leaves(&broker), 1);
        assert_eq!(take(&mut consumer, 5).await, [5, 6, 7, 8, 9]);
        let error = group_error(consumer.commit_record(&lost).await);
        assert!(matches!(error, GroupError::NotAssigned { .. }), "{error}");
    });
}

#[test]
fn a_message_is_stored_and_committed_like_a_record_from_any_task() {
    each(|protocol| async move {
        let broker = broker_with(&[100]);
        let builder = manual(&broker, protocol).enable_auto_offset_store(false);
        let mut consumer = subscribed(builder).await;
        let (first, second) = (next(&mut consumer).await, next(&mut consumer).await);
        let records = poll(&mut consumer).await;
        let handle = consumer.handle();
        let storing = tokio::spawn(async move { handle.store_offset(&Arc::new(first)) });
        storing.await.unwrap().unwrap();
        consumer.commit().await.unwrap();
        let commit = consumer.commit_record(&second);
        drop(second);
        commit.await.unwrap();
        let third = records.iter().next().unwrap();
        consumer.store_offset(&third).unwrap();
        consumer.commit_record(&third).await.unwrap();
        assert_eq!(distinct_commits(&broker), [1, 2, 3]);
        assert_eq!(broker.committed("g", "t", 0).unwrap().leader_epoch, 0);
        let constructed = Message::builder("t", "value").offset(50).build();
        let error = group_error(consumer.store_offset(&constructed));
        assert!(matches!(error, GroupError::NotAssigned { .. }), "{error}");
    });
}

#[test]
fn automatic_commits_warn_about_a_message_that_is_still_held() {
    for holds in [false, true] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker_with(&[10]);
                let mut consumer = subscribed(automatic(&broker, Protocol::Eager)).await;
                take(&mut consumer, 2).await;
                let record = next(&mut consumer).await;
                let _held = holds.then_some(record);
                take(&mut consumer, 2).await;
            });
        });
        assert_eq!(log.matches("still holds").count(), usize::from(holds));
    }
}

/// confluentinc/confluent-kafka-python#618, fede1024/rust-rdkafka#276: one call that waited on an
/// empty topic exceeded `max.poll.interval.ms`.
#[test]
fn one_long_wait_on_an_empty_topic_keeps_the_membership() {
    each(|protocol| async move {
        let broker = broker(1);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "10000");
        let mut consumer = subscribed(builder).await;
        let (received, joined) = tokio::join!(consumer.recv(), async {
            sleep(WHILE).await;
            let joined = joins(&broker);
            sleep(Duration::from_secs(120)).await;
            produce(&broker, 0, 1);
            joined
        });
        assert_eq!(received.unwrap().offset(), 0);
        assert_eq!((joins(&broker), leaves(&broker)), (joined, 0));
    });
}

/// apache/kafka#206: the iterator let an automatic commit pass the record that was being processed,
/// so a crash lost it.
#[test]
fn a_crash_during_a_message_leaves_it_uncommitted() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        let mut consumer = subscribed(automatic(&broker, protocol)).await;
        take(&mut consumer, 3).await;
        let unfinished = next(&mut consumer).await;
        sleep(WHILE).await;
        drop(consumer);
        sleep(WHILE).await;
        assert_eq!(committed(&broker, 0), Some(unfinished.offset()));
    });
}

/// dpkp/kafka-python#675: consumers that stopped after a fixed number of records left the
/// partitions' lags uneven.
#[test]
fn a_consumer_that_stops_early_has_read_its_partitions_evenly() {
    each(|protocol| async move {
        let broker = broker_with(&[2000; 3]);
        let mut consumer = subscribed(automatic(&broker, protocol)).await;
        take(&mut consumer, 3000).await;
        consumer.close(WHILE).await.unwrap();
        let offsets = [0, 1, 2].map(|partition| committed(&broker, partition).unwrap());
        assert_eq!(offsets.iter().sum::<i64>(), 3000);
        assert!(
            offsets.iter().all(|it| (500..=1500).contains(it)),
            "{offsets:?}"
        );
    });
}
