//! The poll, process, commit loop through rebalances.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::{Consumer, ConsumerBuilder, GroupError};
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::support::{
    Listener, Protocol, Tally, committed, each, each_of, group_error, manual, member_id, read,
    request_count,
};
use crate::support::{broker, produce, run, tp};

const SECOND: Duration = Duration::from_secs(1);
/// Longer than a rebalance in which no member is waited for.
const REBALANCE: Duration = Duration::from_secs(20);

async fn subscribed(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder.spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

/// A member that has been delivered 10 records of each of two partitions and has committed none.
async fn working(broker: &TestBroker, builder: ConsumerBuilder) -> Consumer {
    produce(broker, 0, 10);
    produce(broker, 1, 10);
    let mut consumer = subscribed(builder).await;
    read(&mut consumer, 20).await;
    consumer
}

/// Returns a second member that has subscribed, and has received no partition within the time of a
/// rebalance.
async fn waiting(broker: &TestBroker, protocol: Protocol) -> Consumer {
    let second = subscribed(manual(broker, protocol)).await;
    sleep(REBALANCE).await;
    assert_eq!(second.assignment(), []);
    second
}

sweep!(the_commit_loop_delivers_each_record_once_whenever_a_member_joins);
fn the_commit_loop_delivers_each_record_once_whenever_a_member_joins(sweep: &Sweep) {
    for join_at in sweep.one_in(
        4,
        (0..10).map(|step| Duration::from_millis(4_000 + 370 * step)),
    ) {
        for has_listener in [false, true] {
            each_of(&sweep.one_of(Protocol::ALL), |protocol| async move {
                let broker = broker(4);
                (0..4).for_each(|partition| produce(&broker, partition, 500));
                let tally = RefCell::new(Tally::default());
                let member = async |start, polls| {
                    sleep(start).await;
                    let mut builder = manual(&broker, protocol).set("max.poll.records", "50");
                    if has_listener {
                        builder = builder.rebalance_listener(Listener::default());
                    }
                    let mut consumer = subscribed(builder).await;
                    let mut delivered = 0;
                    for _ in 0..polls {
                        let records = consumer.poll(SECOND / 2).await.unwrap();
                        tally.borrow_mut().take(&records);
                        delivered += records.len();
                        sleep(SECOND).await;
                        consumer.commit().await.unwrap();
                        for (name, next) in records.next_offsets() {
                            assert!(committed(&broker, name.partition()) >= Some(next.offset));
                        }
                    }
                    consumer.close(5 * SECOND).await.unwrap();
                    assert!(delivered > 0);
                };
                tokio::join!(member(Duration::ZERO, 55), member(join_at, 15));
                assert_eq!(tally.borrow().repeated(), []);
                assert_eq!(tally.borrow().different(), 2_000);
            });
        }
    }
}

#[test]
fn a_commit_releases_revoked_partitions_without_a_poll() {
    each(|protocol| async move {
        let broker = broker(2);
        let first = working(&broker, manual(&broker, protocol)).await;
        let mut second = waiting(&broker, protocol).await;
        let partial = first.commit_offsets([(tp(0), 5), (tp(1), 5)]);
        partial.await.unwrap();
        sleep(REBALANCE).await;
        assert_eq!(second.assignment(), []);
        first.commit().await.unwrap();
        assert!(second.poll(REBALANCE).await.unwrap().is_empty());
        assert_eq!(second.assignment().len(), 1);
    });
}

#[test]
fn a_poll_releases_revoked_partitions_and_the_next_commit_names_them() {
    each(|protocol| async move {
        let broker = broker(2);
        let mut first = working(&broker, manual(&broker, protocol)).await;
        let mut second = waiting(&broker, protocol).await;
        first.poll(Duration::ZERO).await.unwrap();
        let (moved, offset) = read(&mut second, 10).await.remove(0);
        assert_eq!(offset, 0);
        first.poll(SECOND).await.unwrap();
        let kept = 1 - moved.partition();
        let error = first.commit().await.unwrap_err().to_string();
        assert!(error.contains(&moved.to_string()), "{error}");
        assert!(!error.contains(&tp(kept).to_string()), "{error}");
        assert_eq!(committed(&broker, kept), Some(10));
        first.poll(Duration::ZERO).await.unwrap();
        first.commit().await.unwrap();
    });
}

#[test]
fn partitions_are_held_for_max_poll_interval_at_most() {
    for has_listener in [false, true] {
        each(|protocol| async move {
            let broker = broker(2);
            let mut builder = manual(&broker, protocol).set("max.poll.interval.ms", "30000");
            if has_listener {
                builder = builder.rebalance_listener(Listener::default());
            }
            let first = working(&broker, builder).await;
            let second = waiting(&broker, protocol).await;
            sleep(REBALANCE).await;
            assert_eq!(second.assignment().len(), 2);
            match group_error(first.commit().await) {
                GroupError::PartitionsRevoked { partitions, .. } => {
                    assert_eq!(partitions, [tp(0), tp(1)])
                }
                // A member with a listener rejoins only after a poll has called it.
                GroupError::CommitFailed { .. } if has_listener => {}
                error => panic!("{error}"),
            }
            assert_eq!(committed(&broker, 0), None);
        });
    }
}

#[test]
fn a_commit_that_is_not_awaited_completes_before_the_partitions_move() {
    each(|protocol| async move {
        let broker = broker(2);
        let mut first = working(&broker, manual(&broker, protocol)).await;
        let mut second = waiting(&broker, protocol).await;
        let loading = Fault::error(ResponseError::CoordinatorLoadInProgress);
        broker.inject(loading.on(ApiKey::OffsetCommit).times(3));
        let commit = first.commit();
        first.poll(Duration::ZERO).await.unwrap();
        first.commit().await.unwrap();
        commit.await.unwrap();
        assert!(second.poll(REBALANCE).await.unwrap().is_empty());
        assert_eq!(second.assignment().len(), 1);
    });
}

#[test]
fn a_seek_in_a_revoked_partition_moves_the_offset_that_is_committed() {
    each(|protocol| async move {
        let broker = broker(2);
        let first = working(&broker, manual(&broker, protocol)).await;
        let mut second = waiting(&broker, protocol).await;
        for partition in [tp(0), tp(1)] {
            first.seek(&partition, 4).await.unwrap();
            assert_eq!(first.position(&partition), Some(4));
        }
        first.commit().await.unwrap();
        assert_eq!(read(&mut second, 6).await[0].1, 4);
    });
}

#[test]
fn a_commit_that_is_rejected_during_a_rebalance_is_retried() {
    each(|protocol| async move {
        let broker = broker(2);
        let consumer = working(&broker, manual(&broker, protocol)).await;
        let error = match protocol {
            Protocol::Consumer => ResponseError::StaleMemberEpoch,
            Protocol::Eager | Protocol::Cooperative => ResponseError::RebalanceInProgress,
        };
        broker.inject(Fault::error(error).on(ApiKey::OffsetCommit).times(2));
        consumer.commit().await.unwrap();
        assert_eq!(committed(&broker, 0), Some(10));
    });
}

#[test]
fn a_cooperative_member_rejoins_only_after_assigned_has_returned() {
    run(async {
        let broker = broker(2);
        let gate = Arc::new(Semaphore::new(0));
        let listener = Listener {
            gate: Some(Arc::clone(&gate)),
            ..Listener::default()
        };
        let builder = manual(&broker, Protocol::Cooperative).rebalance_listener(listener);
        let mut consumer = subscribed(builder).await;
        let blocked = tokio::time::timeout(REBALANCE, consumer.poll(REBALANCE / 2)).await;
        assert!(blocked.is_err());
        broker.clear_requests();
        consumer.enforce_rebalance("test").unwrap();
        sleep(REBALANCE).await;
        assert_eq!(request_count(&broker, ApiKey::JoinGroup), 0);
        gate.add_permits(2);
        consumer.poll(SECOND).await.unwrap();
        assert_eq!(request_count(&broker, ApiKey::JoinGroup), 1);
    });
}

#[test]
fn a_commit_that_is_not_awaited_leaves_its_error_to_the_next_one() {
    each(|protocol| async move {
        let broker = broker(2);
        let mut first = working(&broker, manual(&broker, protocol)).await;
        let _second = waiting(&broker, protocol).await;
        first.poll(REBALANCE).await.unwrap();
        drop(first.commit());
        assert!(matches!(
            group_error(first.commit().await),
            GroupError::PartitionsRevoked { .. }
        ));
    });
}

#[test]
fn a_commit_after_another_task_has_begun_to_close_fails() {
    each(|protocol| async move {
        let broker = broker(2);
        let consumer = working(&broker, manual(&broker, protocol)).await;
        drop(consumer.handle().close(SECOND));
        consumer.commit().await.unwrap_err();
    });
}

#[test]
fn a_member_that_was_fenced_does_not_move_the_offset_back() {
    each(|protocol| async move {
        let broker = broker(2);
        let consumer = working(&broker, manual(&broker, protocol)).await;
        assert!(broker.expel_member("g", &member_id(&broker)));
        produce(&broker, 0, 10);
        broker.set_committed("g", "t", 0, 20).unwrap();
        sleep(REBALANCE).await;
        consumer.commit_offsets([(tp(0), 10)]).await.unwrap_err();
        assert_eq!(committed(&broker, 0), Some(20));
    });
}

#[test]
fn a_fenced_member_that_waits_for_its_listener_reports_no_timeout() {
    each(|protocol| async move {
        let broker = broker(2);
        let builder = manual(&broker, protocol).rebalance_listener(Listener::default());
        let mut consumer = working(&broker, builder).await;
        assert!(broker.expel_member("g", &member_id(&broker)));
        broker.inject(Fault::delay(SECOND / 100));
        sleep(100 * SECOND).await;
        read(&mut consumer, 20).await;
    });
}

#[test]
fn a_cooperative_commit_survives_a_slow_or_lost_join_response() {
    for fault in [Fault::delay(REBALANCE), Fault::close().after_applying()] {
        run(async {
            let broker = broker(2);
            let builder =
                manual(&broker, Protocol::Cooperative).set("max.poll.interval.ms", "15000");
            let consumer = working(&broker, builder).await;
            broker.inject(fault.on(ApiKey::JoinGroup).times(1));
            consumer.enforce_rebalance("test").unwrap();
            consumer.commit().await.unwrap();
            assert_eq!(committed(&broker, 0), Some(10));
        });
    }
}
