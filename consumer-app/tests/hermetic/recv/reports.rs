//! Public bug reports about reading one record at a time in other clients.

use std::time::Duration;

use tokio::time::sleep;

use super::group::subscribed;
use super::{WHILE, assert_nothing_arrives, end, next, take};
use crate::group::support::{automatic, committed, each, joins, leaves, manual};
use crate::support::{broker, broker_with, produce, reader_of, run, tp};

/// fede1024/rust-rdkafka#490 asks whether `select!` loses records, and in #665 a later call was never woken.
#[test]
fn a_call_that_is_cancelled_as_its_record_arrives_loses_nothing() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        for round in 0..20 {
            tokio::select! {
                biased;
                () = async {
                    sleep(Duration::from_millis(round)).await;
                    produce(&broker, 0, 2);
                } => {}
                received = consumer.recv() => panic!("{received:?}"),
            }
            sleep(Duration::from_millis(round % 3)).await;
            let first = 2 * round as i64;
            assert_eq!(take(&mut consumer, 2).await, [first, first + 1]);
        }
    });
}

/// confluentinc/confluent-kafka-python#618, fede1024/rust-rdkafka#276: one call that waited on an empty topic exceeded
/// `max.poll.interval.ms`.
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

/// apache/kafka#206: the iterator let an automatic commit pass the record that was being processed, so a crash lost it.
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

/// tulios/kafkajs#367: after a seek, `eachMessage` continued with the rest of its batch. confluentinc/librdkafka#3471: a
/// pause after the seek undid it.
#[test]
fn a_seek_discards_the_rest_of_the_batch_even_across_a_pause() {
    run(async {
        let broker = broker_with(&[10]);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        take(&mut consumer, 3).await;
        drop(consumer.seek(&tp(0), 7));
        assert_eq!(take(&mut consumer, 2).await, [7, 8]);
        consumer.seek(&tp(0), 0).await.unwrap();
        consumer.pause([&tp(0)]).await.unwrap();
        assert_nothing_arrives(&mut consumer).await;
        consumer.resume([&tp(0)]).await.unwrap();
        assert_eq!(take(&mut consumer, 10).await, Vec::from_iter(0..10));
    });
}

/// confluentinc/confluent-kafka-dotnet#672: after a pause and a resume, the end of the partition arrived without its record.
#[test]
fn a_resumed_partition_returns_its_records_before_its_end() {
    for read_before in [0, 2] {
        run(async {
            let broker = broker_with(&[3]);
            let mut consumer = reader_of(&broker, 1, &[("enable.partition.eof", "true")]).await;
            let mut offsets = take(&mut consumer, read_before).await;
            consumer.pause([&tp(0)]).await.unwrap();
            assert_nothing_arrives(&mut consumer).await;
            consumer.resume([&tp(0)]).await.unwrap();
            offsets.extend(take(&mut consumer, 3 - read_before).await);
            assert_eq!((offsets, end(&mut consumer).await), (vec![0, 1, 2], (0, 3)));
        });
    }
}

/// dpkp/kafka-python#675: consumers that stopped after a fixed number of records left the partitions' lags uneven.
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
