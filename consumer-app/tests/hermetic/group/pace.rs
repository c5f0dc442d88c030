//! `max.poll.interval.ms` and heartbeats, with applications that are slow, asleep or working
//! through a large fetch.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, GroupError};
use futures_util::FutureExt;
use test_broker::{ApiKey, TestBroker};

use super::support::{
    Listener, Protocol, automatic, committed, each, each_of, group_error, heartbeats, joined,
    joins, leaves, manual, member_id, members, owns, read, request_count,
};
use crate::support::{broker, broker_with, offsets_of, produce_batches, tp};

#[test]
fn a_member_that_exceeds_the_poll_interval_leaves_until_its_next_poll() {
    each(|protocol| async move {
        let broker = broker_with(&[10]);
        let listener = Listener::default();
        let builder = manual(&broker, protocol)
            .set("max.poll.interval.ms", "6000")
            .rebalance_listener(listener.clone());
        let mut consumer = joined(builder, 1).await;
        read(&mut consumer, 2).await;
        consumer.commit().await.unwrap();
        read(&mut consumer, 1).await;
        listener.calls();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(members(&broker), 1);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(members(&broker), 0);
        assert_eq!(leaves(&broker), 1);
        let error = group_error(consumer.commit().await);
        assert!(matches!(error, GroupError::CommitFailed { .. }), "{error}");
        assert!(error.to_string().contains("max.poll.interval.ms"));
        assert_eq!(committed(&broker, 0), Some(2));
        // The member resumes at the committed offset, so the uncommitted record is redelivered.
        assert_eq!(read(&mut consumer, 2).await, [(tp(0), 2), (tp(0), 3)]);
        assert_eq!(listener.calls(), [("lost", vec![0]), ("assigned", vec![0])]);
        assert_eq!(members(&broker), 1);
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(4));
    });
}

#[test]
fn waiting_inside_a_poll_does_not_exceed_the_poll_interval() {
    each(|protocol| async move {
        let broker = broker(1);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "6000");
        let mut consumer = joined(builder, 1).await;
        let id = member_id(&broker);
        broker.clear_requests();
        assert!(
            consumer
                .poll(Duration::from_secs(60))
                .await
                .unwrap()
                .is_empty()
        );
        assert_eq!(member_id(&broker), id);
        assert_eq!(joins(&broker), 0);
    });
}

#[test]
fn the_poll_interval_starts_when_a_poll_is_cancelled() {
    each(|protocol| async move {
        let broker = broker(1);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "6000");
        let mut consumer = joined(builder, 1).await;
        let poll = consumer.poll(Duration::from_secs(60));
        let dropped = tokio::time::timeout(Duration::from_secs(30), poll).await;
        assert!(dropped.is_err());
        tokio::time::sleep(Duration::from_millis(5500)).await;
        assert_eq!((leaves(&broker), members(&broker)), (0, 1));
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((leaves(&broker), members(&broker)), (1, 0));
    });
}

#[test]
fn polls_that_are_cancelled_at_their_first_wait_complete_a_rebalance() {
    each(|protocol| async move {
        let (broker, listener) = (broker_with(&[10]), Listener::default());
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let mut received = 0;
        for _ in 0..200 {
            let polled = consumer.poll(Duration::from_secs(60)).now_or_never();
            received += polled.map_or(0, |records| records.unwrap().len());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(
            (listener.calls(), received),
            (vec![("assigned", vec![0])], 10)
        );
    });
}

/// The poll's future is neither dropped nor polled again. The application is stuck, so the member
/// must give up its partitions.
#[test]
fn the_poll_interval_starts_at_the_timeout_of_an_abandoned_poll() {
    each(|protocol| async move {
        let broker = broker(1);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "6000");
        let mut consumer = joined(builder, 1).await;
        let mut poll = std::pin::pin!(consumer.poll(Duration::from_millis(500)));
        let driven = tokio::time::timeout(Duration::from_millis(10), &mut poll).await;
        assert!(driven.is_err());
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((leaves(&broker), members(&broker)), (0, 1));
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!((leaves(&broker), members(&broker)), (1, 0));
    });
}

/// KIP-447: the broker must reject a transactional commit for a partition that has moved to another
/// member. The group metadata therefore keeps the generation of the last poll.
#[test]
fn group_metadata_changes_only_during_a_poll() {
    each(|protocol| async move {
        let broker = broker_with(&[5, 5]);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "20000");
        let mut one = joined(builder, 2).await;
        read(&mut one, 1).await;
        one.commit().await.unwrap();
        let mut two = manual(&broker, protocol).spawn_local().unwrap();
        two.subscribe(["t"]).await.unwrap();
        owns(&mut two, 1).await;
        let before = one.group_metadata().await.unwrap();
        let generation = broker.group("g").unwrap().generation;
        assert!(
            before.generation_id < generation,
            "the generation changed without a poll: {before:?}"
        );
        one.poll(Duration::ZERO).await.unwrap();
        let after = one.group_metadata().await.unwrap();
        assert!(after.generation_id > before.generation_id, "{after:?}");
        // The member exceeds `max.poll.interval.ms`, but its group metadata does not change without
        // a poll.
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(one.group_metadata().await.unwrap(), after);
    });
}

#[test]
fn the_poll_interval_starts_at_the_subscription() {
    each(|protocol| async move {
        let broker = broker(1);
        let builder = manual(&broker, protocol).set("max.poll.interval.ms", "6000");
        let consumer = builder.spawn_local().unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        consumer.subscribe(["t"]).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!((leaves(&broker), members(&broker)), (0, 1));
    });
}

sweep!(a_large_prefetch_delays_neither_a_rebalance_nor_a_seek);
/// The application reads 50,000 prefetched records, one per 10 ms, which takes far longer than
/// `max.poll.interval.ms`. It stays in the group, and still notices a rebalance and a seek.
fn a_large_prefetch_delays_neither_a_rebalance_nor_a_seek(sweep: &Sweep) {
    each_of(
        &sweep.one_of(Protocol::INCREMENTAL),
        |protocol| async move {
            let broker = broker(2);
            let values = |count: usize| (0..count).map(|_| "v");
            broker.produce("t", 0, values(25_000)).unwrap();
            broker.produce("t", 1, values(25_000)).unwrap();
            let builder = manual(&broker, protocol).set("max.poll.interval.ms", "5000");
            let mut one = joined(builder, 2).await;
            let id = member_id(&broker);
            let fetches = request_count(&broker, ApiKey::Fetch);
            for _ in 0..40_000 {
                assert_eq!(one.poll(Duration::from_secs(1)).await.unwrap().len(), 1);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(member_id(&broker), id, "the member rejoined");
            one.commit().await.unwrap();
            // The first response contained all records, so the later requests are only idle long
            // polls.
            let more = request_count(&broker, ApiKey::Fetch) - fetches;
            assert!(more <= 802, "{more}");
            let mut two = manual(&broker, protocol).spawn_local().unwrap();
            two.subscribe(["t"]).await.unwrap();
            let others = tokio::task::spawn_local(async move {
                owns(&mut two, 1).await;
                two
            });
            let mut polls = 0;
            while one.assignment().len() == 2 {
                let records = one.poll(Duration::from_secs(1)).await.unwrap();
                // A poll returns only records of partitions that are still assigned when it
                // returns.
                let own = one.assignment();
                for record in &records {
                    assert!(own.contains(record.topic_partition()));
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
                polls += 1;
                assert!(polls < 500, "the rebalance is not seen");
            }
            one.commit().await.unwrap();
            let two = others.await.unwrap();
            let kept = one.assignment()[0].clone();
            assert!(!two.assignment().contains(&kept));
            for _ in 0..500 {
                let records = one.poll(Duration::from_secs(1)).await.unwrap();
                assert!(
                    records
                        .iter()
                        .all(|record| *record.topic_partition() == kept)
                );
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let handle = one.handle();
            let to = kept.clone();
            tokio::task::spawn_local(async move { handle.seek(&to, 20_000).await })
                .await
                .unwrap()
                .unwrap();
            for expected in 20_000..20_100 {
                let records = one.poll(Duration::from_secs(1)).await.unwrap();
                assert_eq!(offsets_of(&records, kept.partition()), [expected]);
            }
            assert_eq!(members(&broker), 2);
        },
    );
}

async fn asleep(consumer: &Consumer, broker: &TestBroker, protocol: Protocol) {
    let id = member_id(broker);
    broker.clear_requests();
    tokio::time::sleep(Duration::from_secs(120)).await;
    let expected = match protocol {
        // `heartbeat.interval.ms` is 3 s.
        Protocol::Eager => 38..=41,
        // Its first interval has twelve heartbeats instead of one.
        Protocol::Cooperative => 49..=52,
        // The broker sets an interval of 5 s.
        Protocol::Consumer => 23..=25,
    };
    let heartbeats = heartbeats(broker);
    assert!(expected.contains(&heartbeats), "{heartbeats}");
    assert_eq!(member_id(broker), id);
    assert_eq!(joins(broker), 0);
    assert!(!consumer.assignment().is_empty());
}

#[test]
fn heartbeats_continue_while_the_buffer_is_full_and_the_application_sleeps() {
    each(|protocol| async move {
        let broker = broker(2);
        produce_batches(&broker, 0, 400, 10_000);
        produce_batches(&broker, 1, 400, 10_000);
        let builder = automatic(&broker, protocol)
            .set("buffer.memory", "1048576")
            .set("fetch.max.bytes", "1048576")
            .set("max.partition.fetch.bytes", "1048576");
        let mut consumer = joined(builder, 2).await;
        let first = read(&mut consumer, 1).await;
        asleep(&consumer, &broker, protocol).await;
        assert_eq!(first.len(), 1);
        assert_eq!(crate::support::read(&mut consumer, 799).await.len(), 799);
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(400));
    });
}
