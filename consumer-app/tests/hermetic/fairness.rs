//! No partition starves another, in Fetch requests or in polls, even if it has an endless backlog.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consumer_app::Records;

use crate::support::pipes::{FarPipe, Pipe};
use crate::support::{
    broker, builder, fill_each, offsets_of, partitions, poll, produce, produce_batches,
    produce_each, reader_of, run, tp,
};

fn count(records: &Records, counts: &mut BTreeMap<i32, usize>) {
    for record in records {
        *counts.entry(record.partition()).or_default() += 1;
    }
}

#[test]
fn small_responses_rotate_through_all_partitions() {
    run(async {
        let broker = broker(8);
        fill_each(&broker, 0..8, 50, 1000);
        let mut consumer = reader_of(&broker, 8, &[("fetch.max.bytes", "1100")]).await;
        let mut counts: BTreeMap<i32, usize> = (0..8).map(|partition| (partition, 0)).collect();
        while counts.values().sum::<usize>() < 400 {
            count(&poll(&mut consumer).await, &mut counts);
            let (most, least) = (counts.values().max(), counts.values().min());
            // A partition may lead by two batches: one prefetched and one that the reader holds.
            assert!(most.unwrap() - least.unwrap() <= 2, "{counts:?}");
        }
    });
}

#[test]
fn polls_rotate_through_the_partitions_that_have_records() {
    run(async {
        let broker = broker(8);
        produce_each(&broker, 0..8, 100);
        let mut consumer = reader_of(&broker, 8, &[("max.poll.records", "10")]).await;
        let mut turns: Vec<Vec<i32>> = Vec::new();
        for _ in 0..10 {
            let mut turn = Vec::new();
            for _ in 0..8 {
                let records = poll(&mut consumer).await;
                assert_eq!(records.len(), 10);
                turn.extend(records.iter().next().map(|record| record.partition()));
            }
            turns.push(turn);
        }
        for turn in turns {
            let mut once = turn.clone();
            once.sort_unstable();
            assert_eq!(once, (0..8).collect::<Vec<_>>(), "{turn:?}");
        }
    });
}

/// The session connection is idle while the hot partition is at its prefetch limit, so the second
/// fetch connection polls for the other partitions.
#[test]
fn a_hot_partition_at_its_prefetch_limit_does_not_delay_a_quiet_one() {
    run(async {
        let broker = broker(3);
        produce_batches(&broker, 0, 200, 50_000);
        let round_trip = Duration::from_millis(50);
        let mut consumer = builder(&broker)
            .set("max.poll.records", "1")
            .connector(Arc::new(FarPipe {
                pipe: Pipe::new(&broker),
                delay: round_trip,
            }))
            .spawn_local()
            .unwrap();
        consumer.assign(partitions(3)).await.unwrap();
        poll(&mut consumer).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let busy = Duration::from_millis(10);
        for round in 0..40 {
            let quiet = 1 + round % 2;
            produce(&broker, quiet, 1);
            let produced = tokio::time::Instant::now();
            loop {
                let records = poll(&mut consumer).await;
                assert!(!records.is_empty());
                tokio::time::sleep(busy).await;
                if !offsets_of(&records, quiet).is_empty() {
                    break;
                }
                // The limit allows for a response in flight, the response with the record, and the
                // poll in progress.
                let waited = produced.elapsed();
                assert!(
                    waited <= 2 * round_trip + 2 * busy,
                    "round {round}: {waited:?}"
                );
            }
        }
    });
}

/// Partition 0 alone could fill every response, but the other partitions' records must still arrive
/// promptly.
#[test]
fn a_partition_with_a_large_backlog_does_not_starve_the_others() {
    run(async {
        let broker = broker(8);
        let settings = [
            ("fetch.max.bytes", "20000"),
            ("max.partition.fetch.bytes", "20000"),
            ("max.poll.records", "10"),
        ];
        let mut consumer = reader_of(&broker, 8, &settings).await;
        produce_batches(&broker, 0, 2000, 1000);
        let mut counts = BTreeMap::new();
        for round in 0..100 {
            produce_each(&broker, 1..8, 1);
            // One poll is for the hot partition, and at most seven are for the others.
            for _ in 0..8 {
                count(&poll(&mut consumer).await, &mut counts);
            }
            if round > 2 {
                let least = (1..8).map(|p| counts.get(&p).copied().unwrap_or(0)).min();
                assert!(least.unwrap() + 3 >= round, "round {round}: {counts:?}");
            }
        }
        let position = consumer.position(&tp(0)).unwrap();
        assert!(position >= 100, "{position}");
    });
}

/// An error waits for the next poll if this one has records already. New records must not get ahead
/// of it again.
#[test]
fn a_partition_that_always_has_records_hides_neither_an_error_nor_the_partitions_after_it() {
    run(async {
        let broker = broker(3);
        produce_each(&broker, 0..3, 1);
        let mut consumer = reader_of(&broker, 3, &[("default.api.timeout.ms", "5000")]).await;
        let second = std::time::Duration::from_secs(1);
        let retried = consumer_app::TopicPartition::new("t", 2);
        tokio::time::sleep(second).await;
        broker.remove_leader("t", 0).unwrap();
        let (mut counts, mut errors) = (BTreeMap::new(), 0);
        for _ in 0..60 {
            produce_each(&broker, 1..2, 1);
            tokio::time::sleep(second / 2).await;
            consumer.seek(&retried, 0).await.unwrap();
            tokio::time::sleep(second / 2).await;
            let records = loop {
                match consumer.poll(second).await {
                    Ok(records) => break records,
                    Err(_) => errors += 1,
                }
            };
            count(&records, &mut counts);
        }
        assert!(errors > 0 && counts[&1] > 40, "{errors} errors, {counts:?}");
    });
}
