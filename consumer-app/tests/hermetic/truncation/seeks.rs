//! A seek that retries a record does not hide a truncation, whenever the consumer notices it.
//!
//! The old leader has ten records. The new one has the first three, and ten of its own.

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::{ApiKey, Fault, ResponseError, TestBroker};
use tokio::time::sleep;

use super::{ENDS, elect_uncleanly, partition_error, truncated};
use crate::support::traffic::{count, wait_for_fetch_at};
use crate::support::{
    broker_of, builder, offsets, poll, poll_error, produce_many, read, reader_of, run, tp,
};

const DIVERGENCE: i64 = 3;
const END: i64 = 13;

/// Long enough for the consumer to notice an election and to validate its position.
const NOTICE: Duration = Duration::from_secs(5);

/// A consumer that has buffered the old leader's records, and delivers one in each poll.
async fn with_ten_buffered(reset: &str) -> (TestBroker, Consumer) {
    let broker = broker_of(2, 1);
    produce_many(&broker, 0, 10, 1);
    let keys = [
        ("auto.offset.reset", reset),
        ("max.poll.records", "1"),
        ("group.id", "g"),
    ];
    let consumer = reader_of(&broker, 1, &keys).await;
    consumer.seek(&tp(0), 0).await.unwrap();
    wait_for_fetch_at(&broker, &tp(0), 10).await;
    (broker, consumer)
}

fn truncate_and_append(broker: &TestBroker) {
    elect_uncleanly(broker, 2, DIVERGENCE);
    produce_many(broker, 0, 10, 1);
}

async fn assert_reads_from(consumer: &mut Consumer, first: i64) {
    let expected = Vec::from_iter(first..END);
    assert_eq!(read(consumer, 1).await, expected[..1]);
    assert_eq!(read(consumer, expected.len() - 1).await, expected[1..]);
}

#[test]
fn a_seek_back_resumes_no_later_than_a_known_divergence_offset() {
    for reset in ["earliest", "latest"] {
        for target in [1, DIVERGENCE, 7, 8] {
            run(async {
                let (broker, mut consumer) = with_ten_buffered(reset).await;
                truncate_and_append(&broker);
                sleep(NOTICE).await;
                read(&mut consumer, 8).await;
                consumer.seek(&tp(0), target).await.unwrap();
                assert_reads_from(&mut consumer, target.min(DIVERGENCE)).await;
            });
        }
    }
}

#[test]
fn a_seek_back_before_the_election_is_noticed_is_validated() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 8).await;
        truncate_and_append(&broker);
        consumer.seek(&tp(0), 7).await.unwrap();
        assert_reads_from(&mut consumer, DIVERGENCE).await;
    });
}

#[test]
fn a_seek_back_after_another_seek_is_validated() {
    for earlier_target in [1, 6, 9, 10] {
        for is_noticed in [false, true] {
            run(async {
                let (broker, mut consumer) = with_ten_buffered("earliest").await;
                read(&mut consumer, 8).await;
                consumer.seek(&tp(0), earlier_target).await.unwrap();
                truncate_and_append(&broker);
                if is_noticed {
                    sleep(NOTICE).await;
                }
                consumer.seek(&tp(0), 7).await.unwrap();
                assert_reads_from(&mut consumer, DIVERGENCE).await;
            });
        }
    }
}

/// After the forward seek, the position has no leader epoch that the rewind could pass.
#[test]
fn the_rewind_of_an_abort_follows_a_truncation_after_a_forward_seek() {
    run(async {
        let broker = broker_of(2, 1);
        produce_many(&broker, 0, 10, 1);
        let keys = [
            ("group.id", "g"),
            ("enable.auto.commit", "false"),
            ("max.poll.records", "1"),
        ];
        let mut consumer = reader_of(&broker, 1, &keys).await;
        let settings = builder(&broker).set("transactional.id", "x");
        let producer = settings.spawn_producer_local().unwrap();
        read(&mut consumer, 5).await;
        let records = poll(&mut consumer).await;
        let mut transaction = producer.begin().await.unwrap();
        transaction.add_inputs(&consumer, &records);
        consumer.seek(&tp(0), 7).await.unwrap();
        truncate_and_append(&broker);
        sleep(NOTICE).await;
        transaction.abort().await.unwrap();

        for offset in DIVERGENCE..END {
            let records = poll(&mut consumer).await;
            assert_eq!(offsets(&records), [offset]);
            let mut transaction = producer.begin().await.unwrap();
            transaction.add_inputs(&consumer, &records);
            transaction.commit().await.unwrap();
        }
        let committed = consumer.committed([&tp(0)]).await.unwrap();
        assert_eq!(committed[&tp(0)].as_ref().unwrap().offset, END);
    });
}

#[test]
fn a_seek_back_during_the_validation_is_validated() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 8).await;
        broker.inject(Fault::delay(2 * NOTICE).on(ENDS).times(1));
        truncate_and_append(&broker);
        sleep(NOTICE).await;
        assert_eq!(count(&broker, 2, ENDS), 1);
        consumer.seek(&tp(0), 7).await.unwrap();
        assert_reads_from(&mut consumer, DIVERGENCE).await;
    });
}

/// The loop keeps polling while it waits to retry a record.
#[test]
fn a_seek_to_a_removed_record_after_the_position_has_moved_skips_nothing() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 10).await;
        elect_uncleanly(&broker, 2, DIVERGENCE);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(consumer.position(&tp(0)), Some(DIVERGENCE));
        produce_many(&broker, 0, 10, 1);

        for target in [9, 8] {
            consumer.seek(&tp(0), target).await.unwrap();
        }
        assert_eq!(read(&mut consumer, 1).await, [DIVERGENCE]);
        // After a record of the new leader, the same offset is an ordinary target.
        consumer.seek(&tp(0), 9).await.unwrap();
        assert_reads_from(&mut consumer, 9).await;
    });
}

/// A task that polls ahead has received records of the new leader before the retry.
#[test]
fn a_seek_with_the_epoch_of_a_removed_record_skips_nothing_at_any_time() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 8).await;
        let failed = consumer.recv().await.unwrap();
        truncate_and_append(&broker);
        assert_eq!(read(&mut consumer, 2).await, [9, DIVERGENCE]);
        let epoch = failed.leader_epoch().unwrap();
        let sought = consumer.seek_with_epoch(&tp(0), failed.offset(), epoch);
        sought.await.unwrap();
        assert_reads_from(&mut consumer, DIVERGENCE).await;
    });
}

#[test]
fn an_unreadable_batch_at_the_divergence_offset_can_be_skipped() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 10).await;
        let corrupt = Fault::error(ResponseError::CorruptMessage).on(ApiKey::Fetch);
        broker.inject(corrupt.node(2).partition("t", 0).times(1));
        truncate_and_append(&broker);
        poll_error(&mut consumer).await;
        consumer.seek(&tp(0), DIVERGENCE + 1).await.unwrap();
        assert_reads_from(&mut consumer, DIVERGENCE + 1).await;
    });
}

#[test]
fn without_a_reset_policy_a_seek_back_does_not_discard_the_error() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("none").await;
        truncate_and_append(&broker);
        sleep(NOTICE).await;
        read(&mut consumer, 8).await;
        consumer.seek(&tp(0), 7).await.unwrap();
        let error = partition_error(poll_error(&mut consumer).await);
        assert_eq!(error, truncated(7, Some((0, DIVERGENCE))));
        // After the error, the application chooses the position.
        consumer.seek(&tp(0), 5).await.unwrap();
        assert_reads_from(&mut consumer, 5).await;
    });
}

/// The offset may come from a database, in which another worker has stored its progress.
#[test]
fn a_seek_is_trusted_after_the_application_has_assigned_the_partition_again() {
    for subscribes in [false, true] {
        run(async {
            let broker = broker_of(2, 1);
            produce_many(&broker, 0, 10, 1);
            let settings = builder(&broker).group_id("g");
            let mut consumer = settings.set("max.poll.records", "1").spawn_local().unwrap();
            if subscribes {
                consumer.subscribe(["t"]).await.unwrap();
            } else {
                consumer.assign([tp(0)]).await.unwrap();
            }
            read(&mut consumer, 10).await;
            consumer.unsubscribe().await.unwrap();
            truncate_and_append(&broker);
            consumer.assign([tp(0)]).await.unwrap();
            consumer.seek(&tp(0), 8).await.unwrap();
            assert_reads_from(&mut consumer, 8).await;
        });
    }
}

#[test]
fn a_forward_seek_passes_a_known_truncation() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        truncate_and_append(&broker);
        sleep(NOTICE).await;
        read(&mut consumer, 5).await;
        consumer.seek(&tp(0), 8).await.unwrap();
        assert_reads_from(&mut consumer, 8).await;
    });
}

#[test]
fn a_seek_back_under_the_same_leader_needs_no_validation() {
    run(async {
        let (broker, mut consumer) = with_ten_buffered("earliest").await;
        read(&mut consumer, 8).await;
        consumer.seek(&tp(0), 7).await.unwrap();
        assert_eq!(read(&mut consumer, 3).await, [7, 8, 9]);
        assert_eq!(count(&broker, 1, ENDS), 0);
    });
}
