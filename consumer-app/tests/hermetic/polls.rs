//! Polls that are cancelled, time out or have a zero timeout lose no records.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use consumer_app::{Consumer, Error, Records};
use futures_util::StreamExt;
use test_broker::{ApiKey, BatchBuilder, Fault, TestBroker};

use crate::support::delivered::Delivered;
use crate::support::pipes::{FarPipe, Pipe};
use crate::support::traffic::wait_for_fetch_at;
use crate::support::{
    broker, broker_with, builder, consumer, fill_each, offsets, partitions, poll, produce,
    reader_of, run, settle, tp,
};

/// Returns a consumer whose responses arrive after 20 ms.
fn far_consumer(broker: &TestBroker) -> Consumer {
    let far = FarPipe {
        pipe: Pipe::new(broker),
        delay: Duration::from_millis(20),
    };
    builder(broker)
        .connector(Arc::new(far))
        .spawn_local()
        .unwrap()
}

/// Polls the future of `poll` up to `times` times, yielding to the other tasks in between, and then
/// drops it.
async fn poll_times(consumer: &mut Consumer, times: usize) -> Option<Records> {
    let mut poll = pin!(consumer.poll(Duration::from_secs(1)));
    for _ in 0..times {
        let mut context = Context::from_waker(Waker::noop());
        if let Poll::Ready(records) = poll.as_mut().poll(&mut context) {
            return Some(records.unwrap());
        }
        tokio::task::yield_now().await;
    }
    None
}

/// As with Java's `poll(0)`, polls with a zero timeout eventually return every record.
#[test]
fn polls_with_a_zero_timeout_read_a_whole_topic() {
    for batches in [false, true] {
        run(async {
            let broker = broker(3);
            fill_each(&broker, 0..3, 100, 100);
            let settings = [
                ("max.partition.fetch.bytes", "1000"),
                ("fetch.max.bytes", "2000"),
            ];
            let mut consumer = reader_of(&broker, 3, &settings).await;
            let (mut read, mut polls) = (0, 0);
            while read < 300 {
                read += if batches {
                    let batches = consumer.poll_batches(Duration::ZERO).await.unwrap();
                    let decoded = batches
                        .into_partitions()
                        .map(|one| one.decode().unwrap().len());
                    decoded.sum()
                } else {
                    consumer.poll(Duration::ZERO).await.unwrap().len()
                };
                polls += 1;
                assert!(polls < 300, "{read} records in {polls} polls");
                settle().await;
            }
        });
    }
}

#[test]
fn a_dropped_poll_has_consumed_nothing() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        // This poll is dropped while it waits, before the records exist.
        assert!(poll_times(&mut consumer, 5).await.is_none());
        produce(&broker, 0, 5);
        wait_for_fetch_at(&broker, &tp(0), 5).await;
        // This poll could return records, but its future is never polled.
        drop(consumer.poll(Duration::from_secs(1)));
        assert_eq!(consumer.position(&tp(0)), Some(0));
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2, 3, 4]);
        assert_eq!(consumer.position(&tp(0)), Some(5));
    });
}

#[test]
fn polls_cancelled_faster_than_a_fetch_still_make_progress() {
    run(async {
        let broker = broker(3);
        let mut consumer = far_consumer(&broker);
        consumer.assign(partitions(3)).await.unwrap();
        let mut tick = tokio::time::interval(Duration::from_millis(10));
        let mut delivered = Delivered::default();
        let (mut ticks, mut produced) = (0, 0);
        while delivered.records < 3000 {
            tokio::select! {
                _ = tick.tick() => {
                    ticks += 1;
                    if produced < 3000 {
                        produce(&broker, ticks % 3, 10);
                        produced += 10;
                    }
                }
                records = consumer.poll(Duration::from_secs(5)) => delivered.take(&records.unwrap()),
            }
            assert!(ticks < 1000, "only {} records arrived", delivered.records);
        }
        assert_eq!(consumer.position(&tp(0)), Some(delivered.next(&tp(0))));
    });
}

#[test]
fn polls_cancelled_at_random_times_lose_no_record() {
    for seed in 0..10 {
        run(async {
            let broker = broker(2);
            let mut random = fastrand::Rng::with_seed(seed);
            broker.inject(Fault::delay(Duration::from_micros(700)).on(ApiKey::Fetch));
            let settings = [
                ("max.poll.records", &*random.u16(1..2000).to_string()),
                ("max.partition.fetch.bytes", "20000"),
            ];
            let mut consumer = reader_of(&broker, 2, &settings).await;
            for _ in 0..50 {
                produce(&broker, 0, 100);
                produce(&broker, 1, 100);
            }
            let mut delivered = Delivered::default();
            let mut dropped = 0;
            while delivered.records < 10_000 {
                let records = if random.bool() {
                    let timer = Duration::from_micros(random.u64(0..2000));
                    tokio::select! {
                        biased;
                        () = tokio::time::sleep(timer) => None,
                        records = consumer.poll(Duration::from_secs(5)) => Some(records.unwrap()),
                    }
                } else {
                    poll_times(&mut consumer, random.usize(0..4)).await
                };
                match records {
                    Some(records) => delivered.take(&records),
                    None => dropped += 1,
                }
                for partition in partitions(2) {
                    let position = consumer.position(&partition).unwrap_or(0);
                    assert_eq!(position, delivered.next(&partition), "seed {seed}");
                }
                assert!(dropped < 100_000, "seed {seed}");
            }
            assert!(dropped > 0);
        });
    }
}

/// A cancelled poll leaves a request for records with a long deadline. The next poll must still
/// keep its own timeout.
#[test]
fn a_poll_keeps_its_timeout_after_a_longer_poll_was_cancelled() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        assert!(poll_times(&mut consumer, 5).await.is_none());
        for wait in [0, 1, 7, 30] {
            let begun = tokio::time::Instant::now();
            let records = consumer.poll(Duration::from_millis(wait)).await.unwrap();
            assert!(records.is_empty());
            let waited = begun.elapsed();
            let wait = Duration::from_millis(wait);
            // Tokio's timers have a resolution of 1 ms.
            assert!(
                wait <= waited && waited <= wait + Duration::from_millis(2),
                "{waited:?}"
            );
        }
    });
}

#[test]
fn a_poll_with_a_zero_timeout_returns_the_buffered_records() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        produce(&broker, 0, 5);
        wait_for_fetch_at(&broker, &tp(0), 5).await;
        settle().await;
        let records = consumer.poll(Duration::ZERO).await.unwrap();
        assert_eq!(offsets(&records), [0, 1, 2, 3, 4]);
        assert!(consumer.poll(Duration::ZERO).await.unwrap().is_empty());
        let longest = consumer.poll(Duration::MAX);
        produce(&broker, 0, 1);
        assert_eq!(offsets(&longest.await.unwrap()), [5]);
    });
}

#[test]
fn a_consumer_is_a_stream_of_records_and_errors_that_ends_when_it_is_closed() {
    run(async {
        let broker = broker_with(&[3]);
        let consumer = consumer(&broker);
        let handle = consumer.handle();
        let mut stream = std::pin::pin!(consumer.into_stream());
        let error = stream.next().await.unwrap().unwrap_err();
        assert!(matches!(error, Error::NothingAssigned), "{error}");
        handle.assign([tp(0)]).await.unwrap();
        assert_eq!(offsets(&stream.next().await.unwrap().unwrap()), [0, 1, 2]);
        // Cancelling `next` loses no record.
        let waited = tokio::time::timeout(Duration::from_secs(90), stream.next()).await;
        assert!(waited.is_err());
        produce(&broker, 0, 2);
        assert_eq!(offsets(&stream.next().await.unwrap().unwrap()), [3, 4]);
        let closed = tokio::task::spawn_local(handle.close(Duration::from_secs(1)));
        assert!(stream.next().await.is_none());
        assert!(stream.next().await.is_none());
        closed.await.unwrap().unwrap();
    });
}

#[test]
fn a_loop_that_polls_less_often_than_records_arrive_keeps_up() {
    run(async {
        let broker = broker(1);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        for round in 0..5 {
            for _ in 0..20 {
                produce(&broker, 0, 1);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let expected = Vec::from_iter(20 * round..20 * (round + 1));
            assert_eq!(offsets(&poll(&mut consumer).await), expected);
        }
    });
}

#[test]
fn queued_fetches_that_are_cut_off_or_overlap_deliver_each_record_once() {
    run(async {
        let broker = broker_with(&[5]);
        let batch = |offset| {
            BatchBuilder::new()
                .base_offset(offset)
                .record("a")
                .record("b")
                .build()
        };
        for response in [
            [batch(0), batch(2).slice(..70)].concat(),
            batch(2).to_vec(),
            batch(3).to_vec(),
        ] {
            broker.inject(Fault::records(response).times(1));
        }
        let mut consumer = reader_of(&broker, 1, &[]).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0, 1, 2, 3, 4]);
    });
}
