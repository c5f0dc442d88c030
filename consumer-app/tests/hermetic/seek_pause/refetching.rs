//! The bytes that seeks and pauses make the consumer fetch again.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use consumer_app::Consumer;
use test_broker::{BatchBuilder, Fault};

use crate::support::delivered::Delivered;
use crate::support::traffic::fetches;
use crate::support::{
    broker, fill_each, offsets, partitions, poll, produce_many, reader_of, run, settle, tp,
};

async fn received(consumer: &Consumer) -> u64 {
    settle().await;
    consumer.metrics().await.unwrap().bytes_received
}

#[test]
fn forward_seeks_in_buffered_records_fetch_nothing_again() {
    // The first limit fetches the whole log in one response, and the second needs many.
    for fetch_bytes in ["1048576", "8000"] {
        let fetched = |step: i64| {
            run(async {
                let broker = broker(1);
                produce_many(&broker, 0, 400, 10);
                let settings = [
                    ("max.poll.records", "3"),
                    ("max.partition.fetch.bytes", fetch_bytes),
                ];
                let mut consumer = reader_of(&broker, 1, &settings).await;
                let mut delivered = Delivered::default();
                for round in 0..20 {
                    // Every fourth seek directly follows another.
                    if round % 4 != 3 {
                        delivered.take(&poll(&mut consumer).await);
                    }
                    settle().await;
                    if step > 0 {
                        let to = delivered.next(&tp(0)) + step;
                        consumer.seek(&tp(0), to).await.unwrap();
                        assert_eq!(consumer.position(&tp(0)), Some(to));
                        delivered.seek(&tp(0), to);
                    }
                }
                while delivered.next(&tp(0)) < 4000 {
                    delivered.take(&poll(&mut consumer).await);
                }
                assert_eq!(consumer.is_at_end(&tp(0)), Some(true));
                received(&consumer).await
            })
        };
        assert_eq!(fetched(171), fetched(0), "{fetch_bytes}");
    }
}

#[test]
fn a_forward_seek_in_buffered_records_still_omits_aborted_ones() {
    run(async {
        let broker = broker(1);
        // Each transaction has two records and a marker. Every second one is aborted.
        for offset in 0..18 {
            let batch = match offset % 3 {
                2 => BatchBuilder::end_transaction(7, 0, offset % 6 == 2),
                _ => BatchBuilder::new()
                    .producer(7, 0, 0)
                    .transactional()
                    .record("v"),
            };
            let batch = batch.base_offset(offset).build();
            broker.append_raw("t", 0, &batch).unwrap();
        }
        let settings = [
            ("max.poll.records", "1"),
            ("isolation.level", "read_committed"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0]);
        let before = received(&consumer).await;
        for (to, first) in [(4, 6), (13, 13)] {
            consumer.seek(&tp(0), to).await.unwrap();
            assert_eq!(offsets(&poll(&mut consumer).await), [first]);
        }
        assert_eq!(received(&consumer).await, before);
    });
}

sweep!(random_pauses_fetch_little_more_than_is_delivered);
fn random_pauses_fetch_little_more_than_is_delivered(sweep: &Sweep) {
    // Bytes per batch and batches per poll, and whether the consumer has time to prefetch between
    // polls.
    for (size, per_poll, is_slow) in sweep.one_of([
        (16_000, "3", true),
        (16_000, "30", false),
        (64_000, "8", true),
    ]) {
        run(async {
            let broker = broker(10);
            let batches = 8_000_000 / size;
            fill_each(&broker, 0..10, batches, size);
            let settings = [("buffer.memory", "8388608"), ("max.poll.records", per_poll)];
            let mut consumer = reader_of(&broker, 10, &settings).await;
            let mut random = fastrand::Rng::with_seed(9);
            let mut delivered = Delivered::default();
            let mut unfinished = partitions(10);
            while let Some(chosen) = random.choice(&unfinished).cloned() {
                consumer.pause(&partitions(10)).await.unwrap();
                consumer.resume(&[chosen]).await.unwrap();
                delivered.take(&poll(&mut consumer).await);
                if is_slow {
                    settle().await;
                }
                unfinished.retain(|partition| delivered.next(partition) < batches as i64);
            }
            let ratio = received(&consumer).await as f64 / (delivered.records * size) as f64;
            println!("{per_poll} batches of {size} bytes per poll: {ratio:.2}");
            assert!(ratio <= 1.5, "{size}, {per_poll}: {ratio:.2}");
        });
    }
}

#[test]
fn fetches_regain_their_size_when_the_pauses_end() {
    run(async {
        let broker = broker(10);
        fill_each(&broker, 0..10, 400, 4000);
        let settings = [
            ("buffer.memory", "1048576"),
            ("max.partition.fetch.bytes", "200000"),
            ("max.poll.records", "1"),
        ];
        let mut consumer = reader_of(&broker, 10, &settings).await;
        let mut delivered = Delivered::default();
        for turn in 0..=20 {
            consumer.pause(&partitions(10)).await.unwrap();
            consumer.resume(&[tp(turn % 10)]).await.unwrap();
            delivered.take(&poll(&mut consumer).await);
            settle().await;
        }
        broker.clear_requests();
        while delivered.next(&tp(0)) < 400 {
            delivered.take(&poll(&mut consumer).await);
        }
        let named = fetches(&broker)
            .into_iter()
            .flat_map(|(_, fetch)| fetch.partitions);
        let limits: Vec<_> = named
            .map(|partition| partition.max_bytes)
            .filter(|&bytes| bytes > 0)
            .collect();
        assert!(limits[0] < 40_000, "{limits:?}");
        assert_eq!(limits.last(), Some(&200_000), "{limits:?}");
    });
}

#[test]
fn a_forward_seek_passes_a_corrupt_abort_marker() {
    run(async {
        let broker = broker(1);
        let data = || {
            BatchBuilder::new()
                .producer(7, 0, 0)
                .transactional()
                .record("v")
        };
        let batches = [
            BatchBuilder::new().record("v"),
            data(),
            BatchBuilder::end_transaction(7, 0, false),
            data(),
            BatchBuilder::end_transaction(7, 0, true),
        ];
        let mut end = 0;
        for (offset, batch) in (0..).zip(batches) {
            let batch = batch.base_offset(offset).build();
            end += batch.len();
            if offset == 2 {
                broker.inject(Fault::flip_records(end - 1, 1));
            }
            broker.append_raw("t", 0, &batch).unwrap();
        }
        let settings = [
            ("max.poll.records", "1"),
            ("isolation.level", "read_committed"),
        ];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        assert_eq!(offsets(&poll(&mut consumer).await), [0]);
        consumer.seek(&tp(0), 3).await.unwrap();
        assert_eq!(offsets(&poll(&mut consumer).await), [3]);
    });
}

#[test]
fn batches_count_as_consumed_once_despite_seeks_and_pauses() {
    let consumed = |seeks: bool, pauses: bool| {
        run(async {
            let broker = broker(1);
            produce_many(&broker, 0, 5, 10);
            let mut consumer = reader_of(&broker, 1, &[("max.poll.records", "3")]).await;
            while let Some(last @ ..49) = offsets(&poll(&mut consumer).await).pop() {
                if seeks {
                    consumer.seek(&tp(0), last + 2).await.unwrap();
                }
                if pauses {
                    consumer.pause(&[tp(0)]).await.unwrap();
                    assert!(consumer.poll(Duration::ZERO).await.unwrap().is_empty());
                    consumer.resume(&[tp(0)]).await.unwrap();
                }
            }
            let metrics = consumer.metrics().await.unwrap();
            metrics
                .topics
                .values()
                .map(|topic| topic.total.fetched_bytes)
                .sum::<u64>()
        })
    };
    let once = consumed(false, false);
    assert_eq!([consumed(true, false), consumed(false, true)], [once; 2]);
}
