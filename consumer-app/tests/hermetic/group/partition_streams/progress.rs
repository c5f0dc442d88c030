//! Readiness, the lag and commits agree on which records of a stream are processed.

use consumer_app::ConsumerConfig;
use consumer_app::health::PartitionStatus;
use test_broker::{BatchBuilder, TestBroker};

use super::*;
use crate::support::{broker_of, poll};

/// Appends a transaction of one record. Its marker follows with [`end`].
fn begin(broker: &TestBroker, offset: i64) {
    let batch = BatchBuilder::new().producer(7, 0, 0).transactional();
    let batch = batch.record("a").base_offset(offset).leader_epoch(0);
    broker.append_raw("t", 0, &batch.build()).unwrap();
}

fn end(broker: &TestBroker, offset: i64, commits: bool) {
    let marker = BatchBuilder::end_transaction(7, 0, commits);
    let marker = marker.base_offset(offset).leader_epoch(0);
    broker.append_raw("t", 0, &marker.build()).unwrap();
}

fn storing(broker: &TestBroker) -> ConsumerBuilder {
    automatic(broker, Protocol::Consumer)
        .enable_auto_offset_store(false)
        .set("isolation.level", "read_committed")
}

async fn lag(handle: &ConsumerHandle) -> i64 {
    handle.snapshot().await.unwrap().committed_lag
}

async fn idle(stream: &mut PartitionStream) {
    assert!(timeout(COMMITS, stream.next()).await.is_err());
}

#[test]
fn an_item_counts_for_readiness_and_the_lag_until_the_next_is_requested() {
    for (has_group, stores) in [(true, true), (true, false), (false, true)] {
        run(async {
            let broker = broker_with(&[2]);
            let builder = builder(&broker).ready_when_caught_up(true);
            let mut split = if has_group {
                Split::subscribed(builder.group_id("g").enable_auto_offset_store(stores))
            } else {
                Split::assigned(builder, 1)
            };
            let (mut stream, handle) = (split.stream().await, &split.handle);
            assert_eq!(next(&mut stream).await, [0, 1]);
            if has_group {
                handle.commit().await.unwrap();
            }
            sleep(COMMITS).await;
            let snapshot = handle.snapshot().await.unwrap();
            assert_eq!(snapshot.partitions[0].status, PartitionStatus::Consuming);
            sleep(LONG).await;
            let snapshot = handle.snapshot().await.unwrap();
            assert!(!snapshot.health.is_ready());
            assert_eq!(snapshot.committed_lag, 2);
            assert_eq!(snapshot.partitions[0].status, PartitionStatus::HandlerStuck);
            if !stores {
                stream.store_next_offset(2).unwrap();
                assert!(handle.health().await.is_ready());
            }
            idle(&mut stream).await;
            let snapshot = handle.snapshot().await.unwrap();
            assert!(snapshot.health.is_ready());
            assert_eq!(snapshot.committed_lag, 0);
            assert_eq!(snapshot.partitions[0].status, PartitionStatus::CaughtUp);
        });
    }
}

/// Without a committed offset, a next owner with `auto.offset.reset=latest` would skip the item.
#[test]
fn the_start_of_a_first_item_is_committed() {
    run(async {
        let broker = broker_with(&[2]);
        let mut split = Split::subscribed(automatic(&broker, Protocol::Consumer));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        sleep(COMMITS).await;
        assert_eq!(committed(&broker, 0), Some(0));
    });
}

#[test]
fn stored_offsets_pass_markers_and_aborted_records_but_no_unstored_record() {
    run(async {
        let broker = broker(1);
        let mut split = Split::subscribed(storing(&broker));
        let mut stream = split.stream().await;
        begin(&broker, 0);
        end(&broker, 1, false);
        idle(&mut stream).await;
        assert_eq!(committed(&broker, 0), Some(2));
        begin(&broker, 2);
        end(&broker, 3, true);
        assert_eq!(next(&mut stream).await, [2]);
        begin(&broker, 4);
        end(&broker, 5, false);
        idle(&mut stream).await;
        assert_eq!(committed(&broker, 0), Some(2));
        stream.store_next_offset(3).unwrap();
        idle(&mut stream).await;
        assert_eq!(committed(&broker, 0), Some(6));
        begin(&broker, 6);
        end(&broker, 7, false);
        idle(&mut stream).await;
        assert_eq!(committed(&broker, 0), Some(8));
        assert_eq!(lag(&split.handle).await, 0);
    });
}

#[test]
fn a_poll_loop_commits_the_markers_after_a_stored_or_committed_record() {
    check_the_commit_after_a_transaction(&ConsumerConfig::default(), 2);
}

#[test]
fn librdkafkas_dialect_leaves_those_markers_uncommitted() {
    check_the_commit_after_a_transaction(&ConsumerConfig::librdkafka(), 1);
}

fn check_the_commit_after_a_transaction(dialect: &ConsumerConfig, expected: i64) {
    for commits in [false, true] {
        run(async {
            let broker = broker(1);
            begin(&broker, 0);
            end(&broker, 1, true);
            let builder = storing(&broker)
                .config(dialect)
                .set("enable.auto.commit", &(!commits).to_string());
            let mut consumer = builder.spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let records = poll(&mut consumer).await;
            let record = records.iter().next().unwrap();
            if commits {
                consumer.commit_record(&record).await.unwrap();
            } else {
                consumer.store_offset(&record).unwrap();
            }
            sleep(COMMITS).await;
            assert_eq!(committed(&broker, 0), Some(expected));
            assert!(
                consumer
                    .poll(Duration::from_secs(600))
                    .await
                    .unwrap()
                    .is_empty()
            );
            assert_eq!(committed(&broker, 0), Some(expected));
            assert!(
                consumer
                    .snapshot()
                    .await
                    .unwrap()
                    .health
                    .problems
                    .is_empty()
            );
        });
    }
}

#[test]
fn a_marker_does_not_commit_a_seek_that_was_not_stored() {
    run(async {
        let broker = broker_with(&[4]);
        let mut split = Split::subscribed(storing(&broker));
        let mut stream = split.stream().await;
        assert_eq!(next(&mut stream).await, [0, 1]);
        stream.store_next_offset(2).unwrap();
        split.handle.seek(&tp(0), 4).await.unwrap();
        begin(&broker, 4);
        end(&broker, 5, false);
        idle(&mut stream).await;
        assert_eq!(committed(&broker, 0), Some(2));
    });
}

#[test]
fn the_lag_of_a_poll_loop_covers_its_records_without_a_commit_and_after_a_seek_back() {
    run(async {
        let broker = broker_with(&[5]);
        let mut consumer = manual(&broker, Protocol::Consumer).spawn_local().unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        for _ in 0..2 {
            read(&mut consumer, 5).await;
            assert_eq!(lag(&consumer).await, 5);
            let metrics = consumer.metrics().await.unwrap();
            assert_eq!(metrics.partitions[&tp(0)].committed_lag, Some(5));
            consumer.commit().await.unwrap();
            assert_eq!(lag(&consumer).await, 0);
            consumer.seek(&tp(0), 0).await.unwrap();
        }
    });
}

/// The position moves to 4 and back to 3 between two reviews of the driver.
#[test]
fn a_replacement_repeats_unstored_records_after_a_truncation_among_markers() {
    for delay in [10, 100, 300, 1000].map(Duration::from_millis) {
        run(async {
            let broker = broker_of(2, 1);
            (0..2).for_each(|offset| begin(&broker, offset));
            let builder = storing(&broker).set("isolation.level", "read_uncommitted");
            let mut split = Split::subscribed(builder);
            let mut stream = split.stream().await;
            assert_eq!(next(&mut stream).await, [0, 1]);
            let wait = Duration::from_millis(5020);
            assert!(timeout(wait, stream.next()).await.is_err());
            (2..4).for_each(|offset| end(&broker, offset, true));
            assert!(timeout(delay, stream.next()).await.is_err());
            broker.truncate("t", 0, 3).unwrap();
            broker.move_leader("t", 0, 2).unwrap();
            idle(&mut stream).await;
            drop(stream);
            produce(&broker, 0, 1);
            assert_eq!(next(&mut split.stream().await).await, [0, 1], "{delay:?}");
        });
    }
}

/// The buffer receives the application's seek after the driver has chosen the replacement's first
/// offset.
#[test]
fn a_replacement_does_not_undo_a_seek_that_is_still_queued() {
    run(async {
        let broker = broker_with(&[4, 0]);
        let consumer = crate::support::reader_of(&broker, 2, &[("max.poll.records", "2")]).await;
        let handle = consumer.handle();
        let mut outer = consumer.into_partition_streams(DRAIN);
        let mut stream = outer.next().await.unwrap().unwrap();
        // The replacement of the other stream suspends the driver outside a poll.
        drop(outer.next().await);
        let reading = async { [next(&mut stream).await, next(&mut stream).await] };
        let (items, _other) = tokio::join!(reading, outer.next());
        assert_eq!(items, [[0, 1], [2, 3]]);
        drop(stream);
        sleep(COMMITS).await;
        drop(handle.seek(&tp(0), 0));
        let mut stream = outer.next().await.unwrap().unwrap();
        spawn_local(outer.count());
        assert_eq!(next(&mut stream).await, [0, 1]);
    });
}
