//! Stored offsets, commits of single records, and the warning about held records.

use std::sync::Arc;
use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig, Error, GroupError, Records};
use test_broker::{ApiKey, Fault, TestBroker};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::support::{
    Listener, Protocol, automatic, commits_of, committed, each, group_error, manual,
};
use crate::support::log::logged;
use crate::support::{broker, poll, produce, run, tp};

/// Longer than `auto.commit.interval.ms` and than a rebalance.
const WHILE: Duration = Duration::from_secs(20);

fn storing(builder: ConsumerBuilder) -> ConsumerBuilder {
    builder.set("enable.auto.offset.store", "false")
}

async fn with_500_records(broker: &TestBroker, builder: ConsumerBuilder) -> (Consumer, Records) {
    produce(broker, 0, 500);
    let mut consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    let records = poll(&mut consumer).await;
    assert_eq!(records.len(), 500);
    (consumer, records)
}

#[test]
fn every_kind_of_commit_carries_only_stored_offsets() {
    each(|protocol| async move {
        let broker = broker(1);
        let (mut consumer, records) =
            with_500_records(&broker, storing(automatic(&broker, protocol))).await;
        let mut records = records.iter();
        let mut store_ten =
            |consumer: &Consumer| consumer.store_offset(&records.nth(9).unwrap()).unwrap();
        consumer.poll(WHILE).await.unwrap();
        consumer.commit().await.unwrap();
        store_ten(&consumer);
        sleep(WHILE).await;
        store_ten(&consumer);
        consumer.commit().await.unwrap();
        store_ten(&consumer);
        consumer.close(WHILE).await.unwrap();
        let mut commits = commits_of(&broker, 0);
        commits.dedup();
        assert_eq!(commits, [10, 20, 30]);
        assert!(matches!(
            consumer.store_next_offset(&tp(0), 40),
            Err(Error::Closed)
        ));
    });
}

#[test]
fn an_offset_can_be_stored_until_its_partition_is_released() {
    run(async {
        let broker = broker(1);
        let (mut consumer, records) =
            with_500_records(&broker, storing(automatic(&broker, Protocol::Eager))).await;
        consumer.enforce_rebalance("test").unwrap();
        sleep(WHILE).await;
        let record = records.iter().nth(9).unwrap();
        consumer.store_offset(&record).unwrap();
        assert_eq!(poll(&mut consumer).await.len(), 490);
        for stale in [
            consumer.store_offset(&record),
            consumer.commit_record(&record).await,
        ] {
            assert!(matches!(group_error(stale), GroupError::NotAssigned { .. }));
        }
    });
}

#[test]
fn a_stored_offset_never_passes_the_position() {
    run(async {
        let broker = broker(1);
        let (consumer, _) =
            with_500_records(&broker, storing(manual(&broker, Protocol::Eager))).await;
        consumer.store_next_offset(&tp(0), 100).unwrap();
        consumer.seek(&tp(0), 40).await.unwrap();
        let store = |offset| consumer.store_next_offset(&tp(0), offset);
        assert!(matches!(store(41), Err(Error::OffsetBeyondPosition { .. })));
        assert!(matches!(store(-1), Err(Error::NegativeOffset { .. })));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(40));
    });
}

#[test]
fn an_automatic_commit_does_not_undo_the_commit_of_a_record() {
    each(|protocol| async move {
        let broker = broker(1);
        let (consumer, records) = with_500_records(&broker, automatic(&broker, protocol)).await;
        let record = records.iter().nth(9).unwrap();
        assert!(matches!(
            consumer.store_offset(&record),
            Err(Error::AutoOffsetStore)
        ));
        consumer.commit_record(&record).await.unwrap();
        assert_eq!(committed(&broker, 0), Some(10));
        sleep(WHILE).await;
        assert_eq!(committed(&broker, 0), Some(10));
        // An automatic commit also does not undo a commit of explicit offsets that is still queued.
        broker.set_coordinator_loading("g", true);
        let commit = consumer.commit_offsets(records.next_offsets());
        sleep(WHILE).await;
        broker.set_coordinator_loading("g", false);
        commit.await.unwrap();
        sleep(WHILE).await;
        assert_eq!(committed(&broker, 0), Some(500));
    });
}

#[test]
fn one_warning_is_logged_when_automatic_commits_pass_held_records() {
    // Each case lists: auto-commit, auto-store, whether records are held, whether they are
    // committed manually, and the number of further polls.
    for (case, warnings) in [
        ((true, true, true, false, 3), 1),
        ((true, true, true, false, 0), 1),
        ((true, true, true, true, 3), 0),
        ((true, true, false, false, 3), 0),
        ((true, false, true, false, 3), 0),
        ((false, true, true, false, 3), 0),
    ] {
        let (auto_commit, auto_store, holds, commits, polls) = case;
        let service = async {
            let broker = broker(1);
            let mut consumer = automatic(&broker, Protocol::Eager)
                .set("enable.auto.commit", &auto_commit.to_string())
                .set("enable.auto.offset.store", &auto_store.to_string())
                .spawn_local()
                .unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let mut held = Vec::new();
            for _ in 0..=polls {
                produce(&broker, 0, 5);
                held.extend(poll(&mut consumer).await.by_partition().filter(|_| holds));
                if commits {
                    consumer.commit().await.unwrap();
                }
            }
            consumer.close(WHILE).await.unwrap();
        };
        let (log, ()) = logged(|| run(service));
        assert_eq!(
            log.matches("still holds").count(),
            warnings,
            "{case:?}: {log}"
        );
    }
}

#[test]
fn an_offset_that_is_stored_during_revoked_is_committed() {
    each(|protocol| async move {
        let broker = broker(1);
        let gate = Arc::new(Semaphore::new(1));
        let listener = Listener {
            gate: Some(Arc::clone(&gate)),
            ..Listener::default()
        };
        let builder = storing(automatic(&broker, protocol)).rebalance_listener(listener);
        let (mut consumer, _) = with_500_records(&broker, builder).await;
        let handle = consumer.handle();
        let worker = async {
            sleep(WHILE / 2).await;
            handle.store_next_offset(&tp(0), 10).unwrap();
            gate.add_permits(1);
        };
        tokio::join!(consumer.close(WHILE), worker).0.unwrap();
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

/// Runs a test with both kinds of consumer whose commits carry only new offsets. It calls `finish`
/// after each record.
fn with_new_offsets_only(test: impl AsyncFn(&TestBroker, Consumer, fn(&Consumer, i64))) {
    run(async {
        let broker = broker(1);
        let builder = storing(manual(&broker, Protocol::Consumer));
        let (consumer, _) = with_500_records(&broker, builder.set("max.poll.records", "500")).await;
        let store = |consumer: &Consumer, next| consumer.store_next_offset(&tp(0), next).unwrap();
        test(&broker, consumer, store).await;
    });
    run(async {
        let broker = broker(1);
        let builder = manual(&broker, Protocol::Consumer).config(&ConsumerConfig::librdkafka());
        let (consumer, _) = with_500_records(&broker, builder.set("max.poll.records", "500")).await;
        test(&broker, consumer, |_, _| {}).await;
    });
}

#[test]
fn the_response_to_an_earlier_commit_keeps_the_progress_of_a_replay() {
    with_new_offsets_only(async |broker, mut consumer, finish| {
        finish(&consumer, 500);
        broker.inject(Fault::delay(WHILE / 4).on(ApiKey::OffsetCommit).times(1));
        let earlier = consumer.commit();
        consumer.seek(&tp(0), 10).await.unwrap();
        consumer.recv().await.unwrap();
        finish(&consumer, 11);
        earlier.await.unwrap();
        consumer.commit().await.unwrap();
        assert_eq!(committed(broker, 0), Some(11));
    });
}

#[test]
fn a_seek_to_the_end_keeps_the_offset_for_the_next_commit() {
    for lookup in [Duration::ZERO, WHILE] {
        with_new_offsets_only(async |broker, consumer, finish| {
            finish(&consumer, 500);
            produce(broker, 0, 100);
            broker.inject(Fault::delay(lookup).on(ApiKey::ListOffsets));
            consumer.seek_to_end(&tp(0)).await.unwrap();
            sleep(WHILE / 4).await;
            consumer.commit().await.unwrap();
            assert_eq!(committed(broker, 0), Some(500));
        });
    }
}

#[test]
fn of_a_store_and_an_explicit_commit_the_later_call_wins() {
    run(async {
        let broker = broker(1);
        let builder = storing(automatic(&broker, Protocol::Consumer));
        let (consumer, _) = with_500_records(&broker, builder).await;
        let earlier = consumer.commit_offsets([(tp(0), 100)]);
        consumer.store_next_offset(&tp(0), 120).unwrap();
        earlier.await.unwrap();
        sleep(WHILE).await;
        assert_eq!(committed(&broker, 0), Some(120));

        for explicit in [50, 900] {
            consumer.store_next_offset(&tp(0), 130).unwrap();
            consumer.commit_offsets([(tp(0), explicit)]).await.unwrap();
            sleep(WHILE).await;
            assert_eq!(committed(&broker, 0), Some(explicit));
        }
    });
}

#[test]
fn under_librdkafkas_rules_a_lower_explicit_commit_replaces_only_a_successful_one() {
    for (is_rejected, expected) in [(true, 500), (false, 40)] {
        run(async {
            let broker = broker(1);
            let builder = manual(&broker, Protocol::Consumer).config(&ConsumerConfig::librdkafka());
            let (consumer, _) = with_500_records(&broker, builder).await;
            let fault = match is_rejected {
                true => Fault::error(test_broker::ResponseError::GroupAuthorizationFailed),
                false => Fault::delay(WHILE / 4),
            };
            broker.inject(fault.on(ApiKey::OffsetCommit).times(1));
            let first = consumer.commit();
            sleep(WHILE / 8).await;
            consumer.commit_offsets([(tp(0), 40)]).await.unwrap();
            assert_eq!(first.await.is_err(), is_rejected);
            consumer.commit().await.unwrap();
            assert_eq!(committed(&broker, 0), Some(expected));
        });
    }
}
