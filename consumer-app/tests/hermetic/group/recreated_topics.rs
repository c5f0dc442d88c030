//! No commit carries an offset of a deleted topic to its successor, although no Fetch reveals the
//! new topic id.

use std::future::poll_fn;
use std::mem::take;
use std::task::Poll;
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, Error, TopicPartition};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::task::spawn_local;
use tokio::time::{advance, sleep};

use super::support::{
    Listener, Protocol, Tally, automatic, committed, each_of, manual, request_count,
};
use crate::support::{broker, older_broker, produce, read, tp};

const SECOND: Duration = Duration::from_secs(1);

/// Runs a test under each protocol, with OffsetCommit by topic name (v9) and by topic id (v10). The
/// topic has 10 records.
fn each_broker<F: Future>(test: impl Fn(TestBroker, Protocol) -> F) {
    sweep_brokers(&Sweep::exhaustive(), test);
}

fn sweep_brokers<F: Future>(sweep: &Sweep, test: impl Fn(TestBroker, Protocol) -> F) {
    for version in sweep.one_of([10, 9]) {
        println!("OffsetCommit v{version}");
        each_of(&sweep.one_of(Protocol::ALL), |protocol| {
            let test = &test;
            async move {
                let broker = older_broker(1, ApiKey::OffsetCommit, 2..=version);
                produce(&broker, 0, 10);
                test(broker, protocol).await
            }
        });
    }
}

/// Reads the 10 records, and pauses the partition so that no Fetch names it.
async fn read_and_pause(consumer: &mut Consumer) {
    read(consumer, 10).await;
    consumer.pause([&tp(0)]).await.unwrap();
    consumer.poll(SECOND * 2).await.unwrap();
}

fn recreate(broker: &TestBroker) {
    broker.recreate_topic("t").unwrap();
    produce(broker, 0, 15);
}

#[track_caller]
fn assert_nothing_skipped(broker: &TestBroker) {
    assert_eq!(committed(broker, 0).unwrap_or(0), 0);
}

#[test]
fn commit_drops_the_old_position_and_resets_the_partition() {
    for is_subscribed in [true, false] {
        each_broker(|broker, protocol| async move {
            let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
            if is_subscribed {
                consumer.subscribe(["t"]).await.unwrap();
            } else {
                consumer.assign([tp(0)]).await.unwrap();
            }
            read_and_pause(&mut consumer).await;
            recreate(&broker);
            consumer.commit().await.unwrap();
            assert_nothing_skipped(&broker);
            sleep(SECOND).await;
            assert_ne!(consumer.position(&tp(0)), Some(10));
        });
    }
}

#[test]
fn a_chosen_offset_of_the_old_topic_is_rejected_before_and_after_the_reset() {
    each_broker(|broker, protocol| async move {
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        read_and_pause(&mut consumer).await;
        recreate(&broker);
        for _ in 0..2 {
            let error = consumer.commit_offsets([(tp(0), 10)]).await.unwrap_err();
            assert!(error.to_string().contains("recreated"), "{error}");
            assert_nothing_skipped(&broker);
            sleep(SECOND * 5).await;
        }
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(read(&mut consumer, 15).await, Vec::from_iter(0..15));
        consumer.commit_offsets([(tp(0), 10)]).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

#[test]
fn a_chosen_offset_of_the_old_topic_is_rejected_under_later_assignments() {
    for (leaves_before, leaves_after) in [(false, false), (true, false), (false, true)] {
        each_broker(|broker, protocol| async move {
            let builder = manual(&broker, protocol).set("max.poll.records", "1");
            let mut consumer = builder.spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            read(&mut consumer, 10).await;
            if leaves_before {
                consumer.unsubscribe().await.unwrap();
            }
            recreate(&broker);
            consumer.subscribe(["t"]).await.unwrap();
            assert_eq!(read(&mut consumer, 1).await, [0]);
            if leaves_after {
                consumer.unsubscribe().await.unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                assert_eq!(read(&mut consumer, 1).await, [0]);
            }
            let error = consumer.commit_offsets([(tp(0), 10)]).await.unwrap_err();
            assert!(error.to_string().contains("recreated"), "{error}");
            assert_nothing_skipped(&broker);
            assert_eq!(read(&mut consumer, 9).await, Vec::from_iter(1..10));
            consumer.commit_offsets([(tp(0), 10)]).await.unwrap();
            assert_eq!(committed(&broker, 0), Some(10));
        });
    }
}

sweep!(
    long,
    a_chosen_offset_of_the_old_topic_is_rejected_at_every_step_of_a_new_assignment
);
fn a_chosen_offset_of_the_old_topic_is_rejected_at_every_step_of_a_new_assignment(sweep: &Sweep) {
    sweep_brokers(sweep, |broker, protocol| async move {
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        consumer.unsubscribe().await.unwrap();
        recreate(&broker);
        consumer.subscribe(["t"]).await.unwrap();
        let mut last = String::new();
        for result in commit_at_every_step(&consumer, 10).await {
            last = result.unwrap_err().to_string();
        }
        assert!(last.contains("recreated"), "{last}");
        assert_nothing_skipped(&broker);
        assert_eq!(read(&mut consumer, 15).await, Vec::from_iter(0..15));
    });
}

sweep!(
    long,
    a_chosen_offset_of_the_same_topic_is_rejected_only_as_unassigned_during_a_new_assignment
);
fn a_chosen_offset_of_the_same_topic_is_rejected_only_as_unassigned_during_a_new_assignment(
    sweep: &Sweep,
) {
    sweep_brokers(sweep, |broker, protocol| async move {
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        consumer.unsubscribe().await.unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        let results = commit_at_every_step(&consumer, 10).await;
        let is_unassigned = |result: &&Result<(), Error>| {
            (result.as_ref()).is_err_and(|error| error.to_string().contains("not assigned"))
        };
        let unassigned = results.iter().take_while(is_unassigned).count();
        assert!(unassigned > 0, "{:?}", results[0]);
        for result in &results[unassigned..] {
            result.as_ref().unwrap();
        }
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

/// Commits from a task that is always runnable, so it also runs between the coordinator's
/// assignment and the buffer's.
async fn commit_at_every_step(consumer: &Consumer, offset: i64) -> Vec<Result<(), Error>> {
    let (handle, mut calls) = (consumer.handle(), Vec::new());
    let caller = spawn_local(poll_fn(move |cx| {
        calls.push(handle.commit_offsets([(tp(0), offset)]));
        cx.waker().wake_by_ref();
        if calls.len() == 10_000 {
            Poll::Ready(take(&mut calls))
        } else {
            Poll::Pending
        }
    }));
    while !caller.is_finished() {
        advance(SECOND / 100).await;
    }
    let mut results = Vec::new();
    for call in caller.await.unwrap() {
        results.push(call.await);
    }
    results
}

#[test]
fn a_position_in_the_old_topic_is_remembered_for_ten_minutes_without_an_assignment() {
    each_broker(|broker, protocol| async move {
        let builder = manual(&broker, protocol).set("max.poll.records", "1");
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        consumer.unsubscribe().await.unwrap();
        recreate(&broker);
        sleep(SECOND * 590).await;
        // Only another unassignment removes expired positions.
        broker.create_topic("u", 1).unwrap();
        let other = TopicPartition::new("u", 0);
        consumer.assign([other.clone()]).await.unwrap();
        consumer.seek(&other, 0).await.unwrap();
        consumer.poll(SECOND).await.unwrap();
        consumer.unsubscribe().await.unwrap();

        consumer.subscribe(["t"]).await.unwrap();
        assert_eq!(read(&mut consumer, 1).await, [0]);
        let error = consumer.commit_offsets([(tp(0), 10)]).await.unwrap_err();
        assert!(error.to_string().contains("recreated"), "{error}");
        // The deleted topic has never reached this offset.
        consumer.commit_offsets([(tp(0), 11)]).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(11));
    });
}

#[test]
fn a_chosen_offset_of_an_earlier_assignment_is_committed_to_the_same_topic() {
    each_broker(|broker, protocol| async move {
        let builder = manual(&broker, protocol).set("max.poll.records", "1");
        let mut consumer = builder.spawn_local().unwrap();
        for count in [10, 1] {
            consumer.unsubscribe().await.unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            read(&mut consumer, count).await;
        }
        consumer.commit_offsets([(tp(0), 10)]).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

#[test]
fn automatic_commits_drop_old_positions_and_stored_offsets() {
    for auto_store in ["true", "false"] {
        for closes in [true, false] {
            each_broker(|broker, protocol| async move {
                let builder =
                    automatic(&broker, protocol).set("enable.auto.offset.store", auto_store);
                let mut consumer = builder.spawn_local().unwrap();
                consumer.subscribe(["t"]).await.unwrap();
                read_and_pause(&mut consumer).await;
                recreate(&broker);
                if auto_store == "false" {
                    consumer.store_next_offset(&tp(0), 10).unwrap();
                }
                if closes {
                    consumer.close(SECOND * 30).await.unwrap();
                }
                for _ in 0..200 {
                    assert_nothing_skipped(&broker);
                    sleep(SECOND / 20).await;
                }
            });
        }
    }
}

#[test]
fn a_commit_on_revocation_drops_the_old_position() {
    each_broker(|broker, protocol| async move {
        let listener = Listener {
            commits_on_revoke: true,
            ..Listener::default()
        };
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read_and_pause(&mut consumer).await;
        recreate(&broker);
        consumer.close(SECOND * 30).await.unwrap();
        assert_eq!(listener.commits().len(), 1);
        assert_nothing_skipped(&broker);
    });
}

#[test]
fn a_retried_commit_does_not_reach_the_recreated_topic() {
    each_broker(|broker, protocol| async move {
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.assign([tp(0)]).await.unwrap();
        read_and_pause(&mut consumer).await;
        let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
        broker.inject(loading.on(ApiKey::OffsetCommit).times(3));
        let commit = consumer.commit();
        sleep(SECOND / 20).await;
        assert_eq!(request_count(&broker, ApiKey::OffsetCommit), 1);
        recreate(&broker);
        commit.await.unwrap();
        assert_nothing_skipped(&broker);
    });
}

#[test]
fn only_a_commit_by_name_costs_a_metadata_request() {
    each_broker(|broker, protocol| async move {
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read_and_pause(&mut consumer).await;
        broker.clear_requests();
        for _ in 0..20 {
            consumer.commit().await.unwrap();
        }
        let commits = broker.requests_of(ApiKey::OffsetCommit);
        let checks = if commits[0].api_version == 10 { 0 } else { 20 };
        assert_eq!(
            (commits.len(), request_count(&broker, ApiKey::Metadata)),
            (20, checks)
        );
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

/// Under KIP-848 the coordinator assigns the new topic at once, because no member owns a partition
/// with its id.
#[test]
fn a_member_neither_reads_nor_commits_a_recreated_topic_before_it_is_assigned() {
    for (reset, is_pattern) in [("earliest", false), ("earliest", true), ("latest", false)] {
        println!("{reset}, pattern: {is_pattern}");
        each_of(&[Protocol::Consumer], async |protocol| {
            let broker = broker(1);
            let listener = Listener {
                commits_on_revoke: true,
                ..Listener::default()
            };
            let builder = manual(&broker, protocol).set("auto.offset.reset", reset);
            let builder = builder.rebalance_listener(listener.clone());
            let mut consumer = builder.spawn_local().unwrap();
            if is_pattern {
                consumer.subscribe_pattern("t").await.unwrap();
            } else {
                consumer.subscribe(["t"]).await.unwrap();
            }
            consumer.poll(SECOND * 10).await.unwrap();
            produce(&broker, 0, 10);
            read(&mut consumer, 10).await;
            listener.calls();
            let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
            broker.inject(loading.on(ApiKey::ConsumerGroupHeartbeat));
            recreate(&broker);
            for _ in 0..10 {
                assert!(consumer.poll(SECOND).await.unwrap().is_empty());
            }
            assert_eq!(listener.calls(), [("lost", vec![0])]);
            assert_eq!(committed(&broker, 0), None);

            broker.clear_faults();
            consumer.poll(Duration::ZERO).await.unwrap();
            let mut tally = Tally::default();
            for _ in 0..20 {
                tally.take(&consumer.poll(SECOND).await.unwrap());
            }
            produce(&broker, 0, 1);
            tally.take(&consumer.poll(SECOND * 5).await.unwrap());
            assert_eq!((tally.different(), tally.repeated()), (16, vec![]));
        });
    }
}

/// A transaction in `revoked` would commit the old position by topic name, and the new topic's
/// owner would skip records.
#[test]
fn a_recreated_topic_is_lost_also_if_the_assignment_changes_before_the_metadata() {
    each_of(&[Protocol::Consumer], async |protocol| {
        let broker = broker(1);
        produce(&broker, 0, 10);
        let listener = Listener::default();
        let builder = manual(&broker, protocol).rebalance_listener(listener.clone());
        let mut consumer = builder.spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read_and_pause(&mut consumer).await;
        listener.calls();
        recreate(&broker);
        assert_eq!(read(&mut consumer, 15).await, Vec::from_iter(0..15));
        let mut calls = listener.calls();
        calls.retain(|(_, partitions)| !partitions.is_empty());
        assert_eq!(calls, [("lost", vec![0]), ("assigned", vec![0])]);
    });
}

#[test]
fn a_commit_succeeds_after_a_recreated_topic_was_lost_with_uncommitted_records() {
    each_of(&[Protocol::Consumer], async |protocol| {
        let broker = broker(1);
        produce(&broker, 0, 10);
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read_and_pause(&mut consumer).await;
        recreate(&broker);
        sleep(SECOND * 20).await;
        consumer.commit().await.unwrap();
        assert_nothing_skipped(&broker);
    });
}

/// The request has passed the check of the topic id, and reaches the coordinator after the member
/// has seen the new id.
#[test]
fn a_commit_by_name_that_a_recreation_overtakes_does_not_undo_the_reset() {
    each_of(&[Protocol::Eager, Protocol::Consumer], async |protocol| {
        let broker = older_broker(1, ApiKey::OffsetCommit, 2..=9);
        produce(&broker, 0, 10);
        let mut consumer = manual(&broker, protocol).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        read(&mut consumer, 10).await;
        broker.inject(Fault::delay(SECOND * 4).on(ApiKey::OffsetCommit).times(1));
        let commit = consumer.commit();
        sleep(SECOND / 2).await;
        recreate(&broker);
        drop(commit.await);
        assert_eq!(committed(&broker, 0), Some(10));
        consumer.enforce_rebalance("test").unwrap();
        sleep(SECOND * 10).await;
        assert_eq!(read(&mut consumer, 15).await, Vec::from_iter(0..15));
    });
}
