//! Records that the application keeps count against the budget (KIP-81). They never stop fetching,
//! and the error and the warning name their partition.

use std::time::Duration;

use consumer_app::{Consumer, Error, Metrics, OwnedRecord, Records};
use record_batch::Compression;
use test_broker::TestBroker;
use tokio::time::Instant;

use crate::memory::{ONE_MIB, broker_of_large_batches};
use crate::support::delivered::Delivered;
use crate::support::log::logged;
use crate::support::{
    builder, fill_each, partitions, poll, produce_batches, reader_of, run, settle, tp,
};

const MIB: usize = 1 << 20;

fn consumer_with(broker: &TestBroker, memory: usize) -> Consumer {
    let memory = memory.to_string();
    let builder = builder(broker).set("buffer.memory", &memory);
    builder.spawn_local().unwrap()
}

async fn metrics(consumer: &Consumer) -> Metrics {
    consumer.metrics().await.unwrap()
}

/// Reads `count` records and keeps them all.
async fn hoard(consumer: &mut Consumer, count: usize) -> Vec<Records> {
    let mut kept: Vec<Records> = Vec::new();
    let mut delivered = Delivered::default();
    while delivered.records < count {
        let records = poll(consumer).await;
        assert!(
            !records.is_empty(),
            "only {} records arrived",
            delivered.records
        );
        delivered.take(&records);
        kept.push(records);
    }
    kept
}

#[test]
fn an_empty_poll_reports_the_partition_whose_records_are_kept() {
    run(async {
        let broker = broker_of_large_batches(1, 2);
        produce_batches(&broker, 0, 2, 100_000);
        produce_batches(&broker, 1, 98, 50_000);
        let mut consumer = consumer_with(&broker, MIB);
        consumer.assign(partitions(2)).await.unwrap();
        let mut kept = hoard(&mut consumer, 100).await;
        let begun = Instant::now();
        let error = consumer.poll(Duration::from_secs(60)).await.unwrap_err();
        assert!(begun.elapsed() <= Duration::from_secs(6));
        let held = metrics(&consumer).await.memory_kept;
        assert!(held >= 98 * 50_000, "{held}");
        let Error::MemoryHeld {
            partition,
            kept: reported,
            limit,
        } = &error
        else {
            panic!("{error}");
        };
        assert_eq!(
            (partition.as_ref(), *reported, *limit),
            (Some(&tp(1)), held, MIB as u64)
        );
        assert!(error.is_retriable());
        assert!(error.to_string().contains("t-1"), "{error}");
        // New records are still delivered, without an error.
        produce_batches(&broker, 0, 1, 1000);
        assert_eq!(poll(&mut consumer).await.len(), 1);
        kept.clear();
        assert!(poll(&mut consumer).await.is_empty());
        assert!(poll(&mut consumer).await.is_empty());
        assert_eq!(metrics(&consumer).await.memory_kept, 0);
    });
}

/// With short polls, `MemoryHeld` is returned once every 5 s, not by every poll.
#[test]
fn memory_held_is_reported_every_5_seconds_at_most() {
    run(async {
        let broker = broker_of_large_batches(1, 1);
        produce_batches(&broker, 0, 30, 50_000);
        let mut consumer = consumer_with(&broker, MIB);
        consumer.assign([tp(0)]).await.unwrap();
        let kept = hoard(&mut consumer, 30).await;
        let mut errors = 0;
        for _ in 0..190 {
            let result = consumer.poll(Duration::from_millis(100)).await;
            errors += usize::from(result.is_err());
        }
        assert_eq!(errors, 3, "in 19 s");
        drop(kept);
    });
}

/// The application keeps the first value of each poll and never drops it.
#[test]
fn keeping_records_logs_one_warning_that_names_the_partition() {
    let (log, ()) = logged(|| {
        run(async {
            let broker = broker_of_large_batches(1, 2);
            produce_batches(&broker, 1, 200, 20_000);
            let settings = [ONE_MIB, ("max.poll.records", "5")];
            let mut consumer = reader_of(&broker, 2, &settings).await;
            let begun = Instant::now();
            let mut kept = Vec::new();
            let mut read = 0;
            while read < 200 {
                let records = poll(&mut consumer).await;
                assert!(!records.is_empty(), "only {read} records arrived");
                read += records.len();
                kept.extend(
                    records
                        .iter()
                        .next()
                        .and_then(|record| record.value_bytes()),
                );
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            assert!(begun.elapsed() >= Duration::from_secs(2));
        });
    });
    let warning = log
        .lines()
        .find(|line| line.contains("holds more than half"));
    let warning = warning.expect("a warning");
    assert!(
        warning.contains("WARN") && warning.contains("partition=t-1"),
        "{warning}"
    );
    assert_eq!(log.matches("holds more than half").count(), 1, "{log}");
}

/// Once the application keeps much of the budget, batches are copied, so a kept record pins only
/// its own batch.
#[test]
fn a_record_that_is_kept_does_not_pin_its_response_when_memory_is_short() {
    run(async {
        let broker = broker_of_large_batches(1, 1);
        produce_batches(&broker, 0, 4000, 1000);
        let settings = [ONE_MIB, ("max.poll.records", "100")];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        let mut kept = Vec::new();
        let mut read = 0;
        while read < 4000 {
            let records = poll(&mut consumer).await;
            assert!(!records.is_empty(), "only {read} records arrived");
            read += records.len();
            kept.extend(
                records
                    .iter()
                    .next()
                    .and_then(|record| record.value_bytes()),
            );
        }
        drop(poll(&mut consumer).await);
        let held = metrics(&consumer).await.memory_kept;
        // The limit is a quarter of the budget, plus one response of at most half the budget, plus
        // one batch per kept record.
        assert!(
            held <= (MIB / 4 + MIB / 2 + kept.len() * 1200) as u64,
            "{held}"
        );
        let values = kept
            .iter()
            .all(|value| value.iter().all(|&byte| byte == b'x'));
        assert!(values && kept.len() >= 40);
    });
}

/// One poll may return the whole budget. The application has not kept those records yet, so they
/// are not copied.
#[test]
fn a_poll_that_returns_the_whole_budget_copies_nothing() {
    run(async {
        // Six nodes put six responses into the buffer.
        let broker = TestBroker::builder().nodes(6).start_in_memory().unwrap();
        broker.create_topic("t", 6).unwrap();
        fill_each(&broker, 0..6, 1000, 1000);
        let settings = [ONE_MIB, ("max.poll.records", "6000")];
        let mut consumer = reader_of(&broker, 6, &settings).await;
        let (mut read, mut pieces) = (0, 0);
        while read < 6000 {
            settle().await;
            let records = poll(&mut consumer).await;
            assert!(!records.is_empty(), "only {read} records arrived");
            read += records.len();
            let places: Vec<usize> = records
                .iter()
                .map(|record| record.value().unwrap().as_ptr() as usize)
                .collect();
            // The batches of one response are adjacent in memory unless they were copied.
            let jumps = places
                .windows(2)
                .filter(|pair| pair[1].abs_diff(pair[0]) > 1200);
            pieces += 1 + jumps.count();
        }
        let replies = metrics(&consumer).await.fetch_responses as usize;
        assert!(pieces <= replies, "{pieces} pieces of {replies} replies");
    });
}

/// Copies made with `to_owned` do not count against the budget, whether or not the batch was
/// compressed.
#[test]
fn owned_copies_do_not_count_as_kept_memory() {
    for codec in [Compression::None, Compression::Lz4] {
        run(async {
            let broker = broker_of_large_batches(1, 1);
            for _ in 0..40 {
                let records = (0..50).map(|n| vec![n; 20_000]);
                broker.produce_compressed("t", 0, codec, records).unwrap();
            }
            let mut consumer = consumer_with(&broker, 4 * MIB);
            consumer.assign([tp(0)]).await.unwrap();
            let mut kept: Vec<OwnedRecord> = Vec::new();
            let mut read = 0;
            while read < 2_000 {
                let records = poll(&mut consumer).await;
                assert!(!records.is_empty(), "only {read} records arrived");
                read += records.len();
                kept.extend(records.iter().next().map(|record| record.to_owned()));
            }
            drop(poll(&mut consumer).await);
            settle().await;
            assert_eq!(metrics(&consumer).await.memory_kept, 0);
            assert!(
                kept.iter()
                    .all(|record| record.value().unwrap().len() == 20_000)
            );
        });
    }
}

/// A large decompressed batch that takes many polls to deliver does not count as kept by the
/// application.
#[test]
fn a_partly_delivered_batch_does_not_count_as_kept_memory() {
    run(async {
        let broker = broker_of_large_batches(1, 1);
        let records = (0..400).map(|n| vec![n as u8; 20_000]);
        broker
            .produce_compressed("t", 0, Compression::Zstd, records)
            .unwrap();
        let settings = [ONE_MIB, ("max.poll.records", "10")];
        let mut consumer = reader_of(&broker, 1, &settings).await;
        for _ in 0..39 {
            let records = poll(&mut consumer).await;
            assert_eq!(records.len(), 10);
            assert_eq!(metrics(&consumer).await.memory_kept, 0);
        }
    });
}
