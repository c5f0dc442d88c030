//! `poll_batches` returns whole batches, which the application decodes on any thread.

use std::time::Duration;

use consumer_app::{Batches, Consumer, Error, PartitionBatches, TopicPartition};
use record_batch::Compression;
use test_broker::TestBroker;

use crate::group::support::{automatic, committed, each};
use crate::support::{broker, configured, consumer, offsets, poll, poll_error, reader_of, run, tp};

async fn poll_batches(consumer: &mut Consumer) -> Batches {
    consumer
        .poll_batches(Duration::from_secs(5))
        .await
        .expect("batches")
}

fn produce_zstd(broker: &TestBroker, partition: i32, count: usize) {
    let values = (0..count).map(|value| format!("value {value}"));
    broker
        .produce_compressed("t", partition, Compression::Zstd, values)
        .expect("appended");
}

/// Appends offsets 0 to 10 to partition 0. The batch at offset 5 is corrupt.
fn produce_one_corrupt(broker: &TestBroker) {
    produce_zstd(broker, 0, 5);
    broker.append_raw("t", 0, &damaged(5).into()).unwrap();
    produce_zstd(broker, 0, 5);
}

/// A batch of one record whose checksum is wrong.
fn damaged(offset: i64) -> Vec<u8> {
    let batch = test_broker::BatchBuilder::new().base_offset(offset);
    let mut batch = batch.record("six").build().to_vec();
    let last = batch.len() - 1;
    batch[last] ^= 1;
    batch
}

#[test]
fn batches_are_decoded_on_other_threads_and_the_position_moves_past_them() {
    fn assert_send<T: Send + 'static>(_: &T) {}
    run(async {
        let broker = broker(2);
        for partition in 0..2 {
            produce_zstd(&broker, partition, 100);
            produce_zstd(&broker, partition, 100);
        }
        // `max.poll.records` does not apply to `poll_batches`.
        let mut consumer = configured(&broker, &[("max.poll.records", "1")]);
        consumer.assign([tp(0), tp(1)]).await.unwrap();
        let mut threads = Vec::new();
        while threads.len() < 2 {
            for batches in poll_batches(&mut consumer).await.into_partitions() {
                assert_send(&batches);
                assert_eq!(batches.next_offset(), 200);
                assert!(batches.bytes() < 200 * "value".len(), "still compressed");
                threads.push(std::thread::spawn(move || batches.decode()));
            }
        }
        for thread in threads {
            let records = thread.join().unwrap().unwrap();
            let read: Vec<i64> = records.iter().map(|record| record.offset()).collect();
            assert_eq!(read, (0..200).collect::<Vec<_>>());
        }
        assert_eq!(consumer.position(&tp(0)), Some(200));
        assert_eq!(consumer.position(&tp(1)), Some(200));
        produce_zstd(&broker, 0, 1);
        assert_eq!(offsets(&poll(&mut consumer).await), [200]);
    });
}

#[test]
fn poll_batches_continues_in_a_batch_that_poll_started() {
    run(async {
        let broker = broker(1);
        produce_zstd(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "4")]).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2, 3]);
        let batches: Vec<PartitionBatches> = poll_batches(&mut consumer)
            .await
            .into_partitions()
            .collect();
        assert_eq!(batches.len(), 1);
        for batches in batches {
            let records = batches.decode().unwrap();
            let read: Vec<i64> = records.iter().map(|record| record.offset()).collect();
            assert_eq!(read, [4, 5, 6, 7, 8, 9]);
        }
    });
}

#[test]
fn a_failed_decode_rewinds_the_position_and_fails_the_next_poll() {
    run(async {
        let broker = broker(2);
        produce_one_corrupt(&broker);
        produce_zstd(&broker, 1, 3);
        let mut consumer = consumer(&broker);
        consumer.assign([tp(0), tp(1)]).await.unwrap();
        let mut failures = 0;
        let mut good = Vec::new();
        while failures == 0 {
            for batches in poll_batches(&mut consumer).await.into_partitions() {
                let partition = batches.topic_partition().partition();
                match batches.decode() {
                    Ok(records) => good.extend(records.iter().map(|r| (partition, r.offset()))),
                    Err(failed) => {
                        failures += 1;
                        let decoded = failed.decoded.iter();
                        good.extend(decoded.map(|r| (partition, r.offset())));
                        assert!(matches!(
                            *failed.source,
                            Error::CorruptBatch { position: 5, .. }
                        ));
                    }
                }
            }
        }
        good.sort_unstable();
        let expected: Vec<_> = (0..5)
            .map(|o| (0, o))
            .chain((0..3).map(|o| (1, o)))
            .collect();
        assert_eq!(good, expected);
        // Each later poll returns the error too, and the position stays at the corrupt batch.
        for _ in 0..2 {
            let error = poll_error(&mut consumer).await;
            assert!(
                matches!(error, Error::CorruptBatch { position: 5, .. }),
                "{error}"
            );
            assert_eq!(consumer.position(&tp(0)), Some(5));
        }
        // The other partition is unaffected, and a seek skips the corrupt batch.
        produce_zstd(&broker, 1, 1);
        assert_eq!(offsets(&poll(&mut consumer).await), [3]);
        consumer.seek(&tp(0), 6).await.unwrap();
        assert_eq!(offsets(&poll(&mut consumer).await), [6, 7, 8, 9, 10]);
    });
}

/// Neither the next poll, which marks delivered records as processed, nor a close commits past the
/// corrupt batch.
#[test]
fn auto_commit_does_not_pass_a_failed_decode() {
    for polls_again in [false, true] {
        each(|protocol| async move {
            let broker = broker(1);
            produce_one_corrupt(&broker);
            let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let mut failures = 0;
            while failures == 0 {
                let batches = poll_batches(&mut consumer).await.into_partitions();
                failures += batches.filter_map(|batches| batches.decode().err()).count();
            }
            if polls_again {
                poll_error(&mut consumer).await;
            }
            consumer.close(Duration::from_secs(5)).await.unwrap();
            assert_eq!(committed(&broker, 0), Some(5));
        });
    }
}

#[test]
fn a_close_that_races_a_failure_to_decode_does_not_commit_past_it() {
    // The failure comes before, between and after the steps of the close.
    for steps in 0..10 {
        each(|protocol| async move {
            let broker = broker(1);
            produce_one_corrupt(&broker);
            let mut consumer = automatic(&broker, protocol).spawn_local().unwrap();
            consumer.subscribe(["t"]).await.unwrap();
            let batches = poll_batches(&mut consumer).await.into_partitions().next();
            consumer.poll_batches(Duration::ZERO).await.unwrap();
            let closed = consumer.handle().close(Duration::from_secs(5));
            for _ in 0..steps {
                tokio::task::yield_now().await;
            }
            batches.unwrap().decode().unwrap_err();
            let closed = closed.await;
            let committed = committed(&broker, 0);
            assert!(matches!(committed, Some(0 | 5)), "{committed:?}");
            // The close fails if the records before the corrupt batch come too late for its commit.
            assert!(closed.is_ok() || committed == Some(0), "{closed:?}");
        });
    }
}

/// After the partition is unassigned, only the result of `decode` can show that records are
/// missing.
#[test]
fn decode_reports_a_corrupt_batch_of_an_unassigned_partition() {
    run(async {
        let broker = broker(1);
        produce_one_corrupt(&broker);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let batches = poll_batches(&mut consumer).await;
        consumer.assign(None::<TopicPartition>).await.unwrap();
        for batches in batches.into_partitions() {
            let failed = batches.decode().unwrap_err();
            assert_eq!(failed.decoded.len(), 5);
        }
    });
}

/// The position moves to the lower offset, whichever batch is decoded first.
#[test]
fn two_failed_decodes_rewind_to_the_lower_offset() {
    for later_first in [false, true] {
        run(async {
            let broker = broker(1);
            produce_one_corrupt(&broker);
            let mut consumer = reader_of(&broker, 1, &[]).await;
            let mut fetched = Vec::from_iter(poll_batches(&mut consumer).await.into_partitions());
            let bad = damaged(11);
            broker.append_raw("t", 0, &bad.into()).unwrap();
            fetched.extend(poll_batches(&mut consumer).await.into_partitions());
            assert_eq!(fetched.len(), 2);
            if later_first {
                fetched.reverse();
            }
            for batches in fetched {
                batches.decode().unwrap_err();
            }
            assert_eq!(consumer.position(&tp(0)), Some(5));
            let error = poll_error(&mut consumer).await;
            assert!(
                matches!(error, Error::CorruptBatch { position: 5, .. }),
                "{error}"
            );
            assert_eq!(consumer.position(&tp(0)), Some(5));
        });
    }
}

#[test]
fn a_later_decode_does_not_undo_a_seek() {
    run(async {
        let broker = broker(1);
        produce_zstd(&broker, 0, 10);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let batches = poll_batches(&mut consumer).await;
        consumer.seek(&tp(0), 3).await.unwrap();
        for batches in batches.into_partitions() {
            batches.decode().unwrap();
        }
        assert_eq!(consumer.position(&tp(0)), Some(3));
        assert_eq!(offsets(&poll(&mut consumer).await)[0], 3);
    });
}
