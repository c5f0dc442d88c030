//! The memory budget (`buffer.memory`, KIP-81): it bounds the fetched bytes, and a full buffer
//! never stalls a partition permanently.

mod large_batch;
mod traffic;

use std::collections::BTreeMap;
use std::time::Duration;

use consumer_app::{Consumer, Metrics, Records};
use record_batch::Compression;
use test_broker::TestBroker;

use crate::support::delivered::Delivered;
use crate::support::traffic::{count, wait_for_fetch_at};
use crate::support::{
    broker, builder, fill_each, offsets_of, partitions, poll, produce, read, reader_of, run,
    settle, tp,
};

const MIB: usize = 1 << 20;
pub(crate) const ONE_MIB: (&str, &str) = ("buffer.memory", "1048576");

/// A broker whose topic `t` takes batches of any size.
pub(crate) fn broker_of_large_batches(nodes: i32, partitions: i32) -> TestBroker {
    let broker = TestBroker::builder()
        .nodes(nodes)
        .start_in_memory()
        .unwrap();
    broker
        .create_topic_with("t", partitions, [("max.message.bytes", "100000000")])
        .unwrap();
    broker
}

fn small_consumer(broker: &TestBroker) -> Consumer {
    builder(broker)
        .set("buffer.memory", &MIB.to_string())
        .spawn_local()
        .unwrap()
}

async fn metrics(consumer: &Consumer) -> Metrics {
    consumer.metrics().await.unwrap()
}

/// Returns the allowed memory use: the budget, plus the largest batch and its framing if a response
/// was admitted beyond the budget.
fn allowed(metrics: &Metrics, largest: usize) -> u64 {
    let overdraw = if metrics.overdrawn_replies > 0 {
        largest + 64 * 1024
    } else {
        0
    };
    (MIB + overdraw) as u64
}

#[test]
fn batches_as_large_as_the_budget_and_larger_reach_an_application_that_slept() {
    for size in [MIB, 8 * MIB] {
        run(async {
            let broker = broker_of_large_batches(3, 6);
            fill_each(&broker, 0..6, 4, size);
            let mut consumer = small_consumer(&broker);
            consumer.assign(partitions(6)).await.unwrap();
            let mut delivered = Delivered::default();
            for nap in 0..60 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let now = metrics(&consumer).await;
                assert!(now.memory_used <= allowed(&now, size), "{nap}: {now:?}");
            }
            let asleep = metrics(&consumer).await;
            while delivered.records < 24 {
                delivered.take(&poll(&mut consumer).await);
                let now = metrics(&consumer).await;
                assert!(now.memory_used <= allowed(&now, size), "{now:?}");
            }
            let after = metrics(&consumer).await;
            assert!(after.overdrawn_replies > 0);
            // Each node was connected once, so discarding a response cost neither its connection
            // nor its session.
            assert_eq!(
                (after.fetch_connections, after.sessions_lost),
                (3, 0),
                "{after:?}"
            );
            assert_eq!(asleep.fetch_connections, 3);
        });
    }
}

/// With small batches and a slow application, all records are delivered and the budget is never
/// exceeded.
#[test]
fn small_batches_never_exceed_the_budget() {
    run(async {
        let broker = broker_of_large_batches(3, 30);
        fill_each(&broker, 0..30, 20, 10_000);
        let settings = [ONE_MIB, ("max.poll.records", "3")];
        let mut consumer = reader_of(&broker, 30, &settings).await;
        let mut delivered = Delivered::default();
        while delivered.records < 600 {
            delivered.take(&poll(&mut consumer).await);
            tokio::time::sleep(Duration::from_millis(20)).await;
            let now = metrics(&consumer).await;
            assert!(now.memory_used <= MIB as u64, "{now:?}");
            assert_eq!(now.overdrawn_replies, 0);
        }
        assert_eq!(metrics(&consumer).await.sessions_lost, 0);
    });
}

#[test]
fn a_drained_buffer_is_filled_again_at_once() {
    run(async {
        let broker = broker_of_large_batches(1, 4);
        fill_each(&broker, 0..4, 100, 30_000);
        let mut consumer = small_consumer(&broker);
        consumer.assign(partitions(4)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        let requests = count(&broker, 1, test_broker::ApiKey::Fetch);
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(
            count(&broker, 1, test_broker::ApiKey::Fetch),
            requests,
            "the buffer is full"
        );
        let mut delivered = Delivered::default();
        let begun = tokio::time::Instant::now();
        delivered.read_to(&mut consumer, 400).await;
        assert!(
            begun.elapsed() < Duration::from_millis(10),
            "{:?}",
            begun.elapsed()
        );
    });
}

#[test]
fn a_buffer_full_of_paused_partitions_does_not_block_an_active_one() {
    run(async {
        let broker = broker_of_large_batches(1, 8);
        fill_each(&broker, 0..8, 50, 50_000);
        let mut consumer = small_consumer(&broker);
        consumer.assign(partitions(8)).await.unwrap();
        // These steps fill the buffer with records of partitions 0 to 6, and then pause those
        // partitions.
        consumer.pause([&tp(7)]).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        consumer.pause(&partitions(7)).await.unwrap();
        consumer.resume([&tp(7)]).await.unwrap();
        let mut returned = Vec::new();
        while returned.len() < 50 {
            let records = poll(&mut consumer).await;
            assert!(
                !records.is_empty(),
                "only {} records arrived",
                returned.len()
            );
            let now = metrics(&consumer).await;
            assert!(now.memory_used <= MIB as u64, "{now:?}");
            assert_eq!(offsets_of(&records, 7).len(), records.len());
            returned.extend(offsets_of(&records, 7));
        }
        assert_eq!(returned, (0..50).collect::<Vec<_>>());
        // The other partitions have lost no record when they are resumed.
        consumer.resume(&partitions(7)).await.unwrap();
        let mut delivered = Delivered::default();
        while delivered.records < 350 {
            delivered.take(&poll(&mut consumer).await);
            let now = metrics(&consumer).await;
            assert!(now.memory_used <= MIB as u64, "{now:?}");
        }
    });
}

/// One response holds the records of many partitions. Evicting some of them frees no memory while
/// the others still reference the response.
#[test]
fn evicted_records_count_until_their_response_is_freed() {
    run(async {
        let broker = broker_of_large_batches(1, 16);
        fill_each(&broker, 0..16, 60, 10_000);
        let settings = [ONE_MIB, ("max.partition.fetch.bytes", "30000")];
        let mut consumer = reader_of(&broker, 16, &settings).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        consumer.pause(&partitions(15)).await.unwrap();
        let mut returned = Vec::new();
        while returned.len() < 60 {
            let records = poll(&mut consumer).await;
            assert!(
                !records.is_empty(),
                "only {} records arrived",
                returned.len()
            );
            returned.extend(offsets_of(&records, 15));
            drop(records);
            settle().await;
            let now = metrics(&consumer).await;
            assert!(now.memory_used <= MIB as u64, "{now:?}");
        }
        assert_eq!(returned, (0..60).collect::<Vec<_>>());
        consumer.resume(&partitions(15)).await.unwrap();
        let mut delivered = Delivered::default();
        delivered.read_to(&mut consumer, 900).await;
    });
}

/// Decompressed bytes count too, and exceed the budget by at most one batch.
#[test]
fn decompression_exceeds_the_budget_by_one_batch_at_most() {
    for codec in [Compression::Lz4, Compression::Zstd] {
        run(async {
            let broker = broker_of_large_batches(1, 4);
            let batch = 200_000;
            for partition in 0..4 {
                for _ in 0..40 {
                    let records = (0..20).map(|n| vec![n; batch / 20]);
                    broker
                        .produce_compressed("t", partition, codec, records)
                        .unwrap();
                }
            }
            let settings = [ONE_MIB, ("max.poll.records", "10")];
            let mut consumer = reader_of(&broker, 4, &settings).await;
            let mut delivered = Delivered::default();
            let mut most = 0;
            while delivered.records < 3200 {
                let records = poll(&mut consumer).await;
                most = most.max(metrics(&consumer).await.memory_used);
                delivered.take(&records);
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
            // A recycled buffer can be twice as large as its contents.
            let limit = (MIB + 2 * (batch + 16 * 1024)) as u64;
            assert!(most <= limit, "{codec}: {most}");
        });
    }
}

/// Records that the application keeps count against the budget until they are dropped, but each
/// node can still have one Fetch in flight.
#[test]
fn kept_records_count_against_the_budget_without_stopping_fetches() {
    run(async {
        let broker = broker_of_large_batches(1, 2);
        fill_each(&broker, 0..2, 100, 50_000);
        let mut consumer = small_consumer(&broker);
        consumer.assign(partitions(2)).await.unwrap();
        let mut kept: Vec<Records> = Vec::new();
        let mut delivered = Delivered::default();
        while delivered.records < 200 {
            let records = poll(&mut consumer).await;
            assert!(
                !records.is_empty(),
                "only {} records arrived",
                delivered.records
            );
            delivered.take(&records);
            kept.push(records);
        }
        settle().await;
        assert!(metrics(&consumer).await.memory_used >= 200 * 50_000);
        let again: usize = kept.iter().map(Records::len).sum();
        assert_eq!(again, 200);
        kept.clear();
        assert!(poll(&mut consumer).await.is_empty());
        assert!(metrics(&consumer).await.memory_used <= MIB as u64);
    });
}

/// An owned copy of a record does not keep its Fetch response in memory.
#[test]
fn an_owned_record_holds_its_own_bytes_only() {
    run(async {
        let broker = broker_of_large_batches(1, 1);
        for _ in 0..20 {
            let records = (0..100).map(|n| vec![n; 5000]);
            broker.produce("t", 0, records).unwrap();
        }
        let mut consumer = reader_of(&broker, 1, &[]).await;
        let mut kept = Vec::new();
        let mut read = 0;
        while read < 2000 {
            let records = poll(&mut consumer).await;
            read += records.len();
            kept.extend(records.iter().next().map(|record| record.to_owned()));
        }
        drop(poll(&mut consumer).await);
        consumer.assign(partitions(0)).await.unwrap();
        settle().await;
        assert_eq!(metrics(&consumer).await.memory_used, 0);
        assert!(
            kept.iter()
                .all(|record| record.value().unwrap().len() == 5000)
        );
    });
}

/// After many seeks and an empty assignment, no memory remains in use.
#[test]
fn memory_use_returns_to_zero_after_seeks_and_unassignment() {
    run(async {
        let broker = broker_of_large_batches(2, 4);
        fill_each(&broker, 0..4, 50, 20_000);
        let mut consumer = small_consumer(&broker);
        consumer.assign(partitions(4)).await.unwrap();
        wait_for_fetch_at(&broker, &tp(3), 0).await;
        for round in 0..20 {
            tokio::time::sleep(Duration::from_millis(50)).await;
            for partition in partitions(4) {
                consumer.seek(&partition, round).await.unwrap();
            }
        }
        let mut next: BTreeMap<i32, i64> = (0..4).map(|partition| (partition, 19)).collect();
        while next.values().any(|&next| next < 50) {
            for record in &poll(&mut consumer).await {
                let next = next.get_mut(&record.partition()).unwrap();
                assert_eq!(record.offset(), *next);
                *next += 1;
            }
        }
        consumer.assign(partitions(0)).await.unwrap();
        settle().await;
        assert_eq!(metrics(&consumer).await.memory_used, 0);
    });
}

/// Empty Fetch responses do not accumulate memory.
#[test]
fn the_memory_of_an_idle_consumer_does_not_grow() {
    run(async {
        let broker = broker(4);
        let mut consumer = reader_of(&broker, 4, &[]).await;
        produce(&broker, 0, 1);
        read(&mut consumer, 1).await;
        let before = metrics(&consumer).await.memory_used;
        for _ in 0..2000 {
            assert!(
                consumer
                    .poll(Duration::from_secs(1))
                    .await
                    .unwrap()
                    .is_empty()
            );
        }
        assert!(metrics(&consumer).await.memory_used <= before);
    });
}
