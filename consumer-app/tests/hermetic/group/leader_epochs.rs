//! Commits carry a leader epoch, with which the partition's next owner detects a truncation
//! (KIP-320).

use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, ConsumerConfig};
use test_broker::TestBroker;
use tokio::time::sleep;

use crate::support::{broker_of, builder, poll, produce, produce_many, read, run, tp};

/// Longer than `auto.commit.interval.ms`.
const WHILE: Duration = Duration::from_secs(6);

/// Offsets 0 to 9 have the leader epoch 0, and 10 to 19 the epoch 1.
fn with_two_epochs() -> TestBroker {
    let broker = broker_of(2, 1);
    produce_many(&broker, 0, 10, 1);
    broker.move_leader("t", 0, 2).unwrap();
    produce_many(&broker, 0, 10, 1);
    broker
}

async fn start(builder: ConsumerBuilder) -> Consumer {
    let consumer = builder.group_id("g").spawn_local().unwrap();
    consumer.subscribe(["t"]).await.unwrap();
    consumer
}

async fn next_commit(consumer: &Consumer) -> (i64, Option<i32>) {
    sleep(WHILE).await;
    let mut committed = consumer.committed([&tp(0)]).await.unwrap();
    let next = committed.remove(&tp(0)).flatten().unwrap();
    (next.offset, next.leader_epoch)
}

#[test]
fn an_automatic_commit_during_a_record_has_the_epoch_of_the_record_before() {
    for config in [ConsumerConfig::default(), ConsumerConfig::librdkafka()] {
        run(async {
            let broker = with_two_epochs();
            let builder = builder(&broker).config(&config);
            let mut consumer = start(builder.set("max.poll.records", "5")).await;
            read(&mut consumer, 10).await;
            assert_eq!(next_commit(&consumer).await, (5, Some(0)));
            for expected in [(10, Some(0)), (11, Some(1))] {
                consumer.recv().await.unwrap();
                assert_eq!(next_commit(&consumer).await, expected);
            }
        });
    }
}

/// One poll delivers both epochs, so the commit has the later one. That must not pass for a
/// truncation.
#[test]
fn the_next_owner_finds_exactly_the_truncations_below_an_offset_that_was_stored_without_a_record() {
    for (log_end, reset, expected) in [(3, "latest", 3), (8, "none", 5), (15, "none", 5)] {
        run(async {
            let broker = with_two_epochs();
            let mut first = start(builder(&broker).enable_auto_offset_store(false)).await;
            assert_eq!(poll(&mut first).await.len(), 20);
            first.store_next_offset(&tp(0), 5).unwrap();
            first.close(WHILE).await.unwrap();

            broker.truncate("t", 0, log_end).unwrap();
            broker.move_leader("t", 0, 1).unwrap();
            produce(&broker, 0, 20);
            let mut next = start(builder(&broker).set("auto.offset.reset", reset)).await;
            assert_eq!(next.recv().await.unwrap().offset(), expected);
        });
    }
}

#[test]
fn a_seek_back_keeps_its_epoch_unless_the_leader_has_rejected_that() {
    for (is_truncated, epoch) in [(false, Some(1)), (true, None)] {
        run(async {
            let broker = with_two_epochs();
            broker.set_committed("g", "t", 0, 0).unwrap();
            let mut consumer = start(builder(&broker).set("auto.offset.reset", "none")).await;
            read(&mut consumer, 20).await;
            if is_truncated {
                broker.truncate("t", 0, 3).unwrap();
                broker.move_leader("t", 0, 1).unwrap();
                produce(&broker, 0, 20);
                consumer.recv().await.unwrap_err();
            }
            consumer.seek(&tp(0), 15).await.unwrap();
            assert_eq!(next_commit(&consumer).await, (15, epoch));
        });
    }
}
