//! Acquired ranges against the batches of a response.

use actor_kit::{Sweep, sweep};
use consumer_app::Error;
use consumer_app::share::AcknowledgeType::{Accept, Release};
use consumer_app::share::ShareError;
use record_batch::Compression;
use test_broker::ShareRecordState::{Accepted, Acquired, Gap, Rejected};
use test_broker::{BatchBuilder, Fault};

use super::*;
use crate::support::log::logged;
use crate::support::{broker, produce_many, run};

/// Appends transactions, compacted and empty batches and holes. Returns the committed offsets,
/// which are also the values.
fn irregular_log(broker: &TestBroker, random: &mut fastrand::Rng) -> Vec<i64> {
    let (mut base, mut committed) = (0, Vec::new());
    for producer in 0..30 {
        let span = random.choice([1, 1, 1, 4, 60]).unwrap();
        let (is_compacted, is_transaction) = (random.bool(), random.bool());
        let is_aborted = is_transaction && random.bool();
        let codec = random
            .choice([Compression::None, Compression::Lz4])
            .unwrap();
        let mut batch = BatchBuilder::new().base_offset(base).compression(codec);
        for delta in (0..span).filter(|_| !is_compacted || random.bool()) {
            let offset = base + i64::from(delta);
            batch = batch.record_at(delta, offset.to_string());
            committed.extend((!is_aborted).then_some(offset));
        }
        if is_transaction {
            batch = batch.producer(producer, 0, 0).transactional();
        }
        broker
            .append_raw("t", 0, &batch.last_offset_delta(span - 1).build())
            .unwrap();
        base += i64::from(span) + random.i64(0..2);
        if is_transaction {
            let marker = BatchBuilder::end_transaction(producer, 0, !is_aborted).base_offset(base);
            broker.append_raw("t", 0, &marker.build()).unwrap();
            base += 1;
        }
    }
    committed
}

#[test]
fn sg7_markers_and_gaps_are_acknowledged_and_leave_nothing_behind() {
    run(async {
        for seed in 0..40 {
            let mut random = fastrand::Rng::with_seed(seed);
            let broker = broker(1);
            let committed = irregular_log(&broker, &mut random);
            let is_explicit = random.bool();
            let mut consumer = member(
                &broker,
                &[
                    (
                        "share.acknowledgement.mode",
                        if is_explicit { "explicit" } else { "implicit" },
                    ),
                    (
                        "share.acquire.mode",
                        random.choice(["record_limit", "batch_optimized"]).unwrap(),
                    ),
                    (
                        "max.poll.records",
                        random.choice(["3", "17", "500"]).unwrap(),
                    ),
                ],
            )
            .await;
            broker.configure_share_group("g", earliest().read_committed(true));
            let mut processed = Vec::new();
            while let records = poll(&mut consumer).await
                && !records.is_empty()
            {
                for record in &records {
                    assert_eq!(
                        record.value_str().unwrap().unwrap(),
                        record.offset().to_string()
                    );
                    let fails = is_explicit && record.delivery_count() < 3 && random.bool();
                    if is_explicit {
                        consumer
                            .acknowledge(&record, if fails { Release } else { Accept })
                            .unwrap();
                    }
                    processed.extend((!fails).then_some(record.offset()));
                }
            }
            consumer.commit().await.unwrap().into_result().unwrap();
            processed.sort_unstable();
            assert_eq!(
                (&processed, &in_state(&broker, Accepted)),
                (&committed, &committed),
                "seed {seed}"
            );
            assert!(
                in_state(&broker, Acquired).is_empty() && !in_state(&broker, Gap).is_empty(),
                "seed {seed}"
            );
            let metrics = consumer.handle().metrics().await.unwrap();
            assert_eq!(
                (metrics.share.unwrap().locks_held, metrics.memory_kept),
                (0, 0),
                "seed {seed}"
            );
        }
    });
}

fn assert_corrupt(polled: consumer_app::Result<ShareRecords>) {
    let error = polled.unwrap_err();
    assert!(
        matches!(error, Error::Share(ShareError::CorruptBatch { .. })),
        "{error}"
    );
}

#[test]
fn a_batch_that_was_damaged_in_transit_is_reported_and_delivered_again() {
    run(async {
        let broker = broker(1);
        produce_many(&broker, 0, 2, 2);
        broker.inject(Fault::flip_records(70, 1).on(ApiKey::ShareFetch).times(1));
        let mut consumer = member(&broker, &[]).await;
        assert_eq!(deliveries(&poll(&mut consumer).await), [(2, 1), (3, 1)]);
        assert_corrupt(consumer.poll(SECOND).await);
        assert_eq!(deliveries(&poll(&mut consumer).await), [(0, 2), (1, 2)]);
    });
}

/// A batch of `count` records from `base` on, each of 100 bytes.
fn batch(base: i64, count: usize) -> BatchBuilder {
    let empty = BatchBuilder::new().base_offset(base);
    (0..count).fold(empty, |batch, _| batch.record(vec![0_u8; 100]))
}

fn append_with_wrong_crc(broker: &TestBroker, batch: BatchBuilder) {
    let mut bytes = batch.build().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    broker.append_raw("t", 0, &bytes.into()).unwrap();
}

#[test]
fn a_wrong_crc_is_reported_once_and_its_batch_is_rejected() {
    for limit in ["7", "500"] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker(1);
                append_with_wrong_crc(&broker, batch(0, 50));
                broker.append_raw("t", 0, &batch(50, 3).build()).unwrap();
                let mut consumer = member(&broker, &[("max.poll.records", limit)]).await;
                let mut delivered = 0;
                let mut errors = 0;
                for _ in 0..4 {
                    match consumer.poll(SECOND).await {
                        Ok(records) => delivered += records.len(),
                        Err(_) => errors += 1,
                    }
                }
                assert_eq!((delivered, errors), (3, 1));
                assert_eq!(in_state(&broker, Rejected), Vec::from_iter(0..50));
            })
        });
        assert_eq!(log.matches("rejecting a corrupt").count(), 1, "{log}");
    }
}

/// The error stops a processor, so its successor must not report the same batch.
#[test]
fn the_next_member_rejects_a_wrong_crc_without_an_error() {
    run(async {
        let broker = broker(1);
        append_with_wrong_crc(&broker, batch(0, 50));
        broker.append_raw("t", 0, &batch(50, 1).build()).unwrap();
        let keys = [("max.poll.records", "7")];
        let mut first = member(&broker, &keys).await;
        assert_corrupt(first.poll(SECOND * 5).await);
        first.close(SECOND).await.unwrap();
        assert_eq!(drain(&mut member(&broker, &keys).await).await, [50]);
    });
}

#[test]
fn a_batch_that_another_member_may_read_is_released_with_a_backoff() {
    run(async {
        let broker = broker(1);
        let large = batch(0, 20).compression(Compression::Lz4);
        broker.append_raw("t", 0, &large.build()).unwrap();
        // The rejection of the next batch must not include this one.
        append_with_wrong_crc(&broker, batch(20, 1));
        let mut consumer = member(&broker, &[("max.decompressed.batch.bytes", "1024")]).await;
        assert_corrupt(consumer.poll(SECOND * 5).await);
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(attempts(&broker), 21);
        assert!(!consumer.handle().health().await.is_ready());
        assert_corrupt(consumer.poll(SECOND * 60).await);
        consumer.close(SECOND).await.unwrap();
        let mut other = member(&broker, &[]).await;
        assert_eq!(drain(&mut other).await, Vec::from_iter(0..20));
        assert_eq!(in_state(&broker, Rejected), [20]);
    });
}

sweep!(no_damaged_byte_turns_a_record_into_a_gap);
fn no_damaged_byte_turns_a_record_into_a_gap(sweep: &Sweep) {
    run(async {
        // Two batches of 75 bytes. No checksum covers their base offsets.
        for (at, mask) in sweep.one_in(
            7,
            (8..75).chain(83..150).flat_map(|at| [(at, 1), (at, 0x20)]),
        ) {
            let broker = broker(1);
            produce_many(&broker, 0, 2, 1);
            broker.inject(
                Fault::flip_records(at, mask)
                    .on(ApiKey::ShareFetch)
                    .times(1),
            );
            let mut consumer = member(&broker, &[]).await;
            let mut delivered = 0;
            for _ in 0..3 {
                if delivered < 2 {
                    delivered += consumer
                        .poll(SECOND * 40)
                        .await
                        .map_or(0, |records| records.len());
                }
            }
            commit(&mut consumer).await.unwrap();
            assert_eq!(
                (delivered, in_state(&broker, Accepted)),
                (2, vec![0, 1]),
                "byte {at}, mask {mask}"
            );
        }
    });
}

#[test]
fn a_damaged_last_offset_turns_no_record_of_a_partly_acquired_batch_into_a_gap() {
    run(async {
        // Bytes 23 to 26 are the last offset delta, which these masks make negative and zero.
        for (at, mask) in [(23, 0x80), (26, 4)] {
            let broker = broker(1);
            broker.append_raw("t", 0, &batch(0, 5).build()).unwrap();
            let mut consumer = member(&broker, &[]).await;
            let first = consumer.poll_at_most(2, SECOND * 10).await.unwrap();
            assert_eq!(deliveries(&first), [(0, 1), (1, 1)]);
            let damage = Fault::flip_records(at, mask).on(ApiKey::ShareFetch);
            broker.inject(damage.times(1));
            assert_corrupt(consumer.poll(SECOND).await);
            let rest = poll(&mut consumer).await;
            assert_eq!(deliveries(&rest), [(2, 2), (3, 2), (4, 2)]);
        }
    });
}

#[test]
fn offsets_without_a_record_before_a_partial_batch_are_gaps() {
    run(async {
        let broker = broker(1);
        let large = || BatchBuilder::new().record_at(0, vec![0_u8; 3000]);
        // A marker, a batch whose last records were compacted, and an empty one. Each is read with
        // the start of a large batch.
        for batch in [
            large().producer(1, 0, 0).transactional(),
            BatchBuilder::end_transaction(1, 0, true).base_offset(1),
            large().base_offset(2),
            BatchBuilder::new()
                .base_offset(3)
                .record_at(0, "kept")
                .last_offset_delta(2),
            large().base_offset(6),
            BatchBuilder::new().base_offset(7).last_offset_delta(1),
            large().base_offset(9),
        ] {
            broker.append_raw("t", 0, &batch.build()).unwrap();
        }
        let mut consumer = member(&broker, &[("max.partition.fetch.bytes", "1000")]).await;
        assert_eq!(drain(&mut consumer).await, [0, 2, 3, 6, 9]);
        assert_eq!(
            (in_state(&broker, Gap), attempts(&broker)),
            (vec![1, 4, 5, 7, 8], 10)
        );
    });
}

#[test]
fn repeated_downloads_of_a_batch_are_logged_once() {
    for (mode, warnings) in [("record_limit", 1), ("batch_optimized", 0)] {
        let (log, ()) = logged(|| {
            run(async {
                let broker = broker(1);
                let large = (0..50).fold(BatchBuilder::new(), |batch, _| {
                    batch.record(vec![0_u8; 18_000])
                });
                broker.append_raw("t", 0, &large.build()).unwrap();
                let keys = [("share.acquire.mode", mode), ("max.poll.records", "1")];
                assert_eq!(drain(&mut member(&broker, &keys).await).await.len(), 50);
            })
        });
        assert_eq!(log.matches("batch_optimized").count(), warnings, "{log}");
    }
}
