//! With a backlog, fetches end between producer batches, which the broker tracks more cheaply than split ones.

use super::*;
use crate::support::{broker, produce_batches, run};

/// Appends `batches` batches, each with `count` records of `size` bytes.
fn fill(broker: &TestBroker, partition: i32, batches: usize, count: usize, size: usize) {
    for _ in 0..batches {
        let values = vec![vec![b'x'; size]; count];
        broker.produce("t", partition, values).unwrap();
    }
}

/// Drains the topic, and returns each poll's number of records. Checks that each poll delivers what it acquires.
async fn poll_sizes(broker: &TestBroker, keys: &[(&str, &str)]) -> Vec<usize> {
    let mut consumer = member(broker, keys).await;
    let mut sizes = Vec::new();
    loop {
        match poll(&mut consumer).await.len() {
            0 => return sizes,
            size => sizes.push(size),
        }
        assert_eq!(attempts(broker), sizes.iter().sum::<usize>());
    }
}

#[test]
fn only_the_first_poll_of_a_backlog_splits_a_batch() {
    run(async {
        let broker = broker(1);
        fill(&broker, 0, 15, 137, 100);
        // The second poll takes the 48 records that are left of the fourth batch, and two more batches.
        assert_eq!(poll_sizes(&broker, &[]).await, [500, 322, 411, 411, 411]);
    });
}

#[test]
fn another_partition_fills_the_rest_of_a_poll() {
    run(async {
        let broker = broker(2);
        (0..2).for_each(|partition| fill(&broker, partition, 20, 137, 100));
        let mut consumer = member(&broker, &[]).await;
        poll(&mut consumer).await;
        for _ in 0..6 {
            let records = poll(&mut consumer).await;
            assert_eq!(records.len(), 500);
            let last_offsets: std::collections::BTreeMap<_, _> = records
                .iter()
                .map(|record| (record.partition(), record.offset()))
                .collect();
            let splits = last_offsets.values().filter(|last| (*last + 1) % 137 != 0);
            assert_eq!(last_offsets.len(), 2);
            assert!(splits.count() <= 1, "{last_offsets:?}");
        }
    });
}

#[test]
fn polls_stay_full_where_a_byte_limit_would_not_help() {
    let min_bytes = [("fetch.min.bytes", "60000")];
    for (count, keys) in [(1, &[][..]), (200, &[]), (600, &[]), (120, &min_bytes)] {
        run(async {
            let broker = broker(1);
            fill(&broker, 0, 3000 / count, count, 100);
            assert_eq!(poll_sizes(&broker, keys).await, [500; 6], "{count}");
        });
    }
}

#[test]
fn batch_optimized_is_not_limited() {
    run(async {
        let broker = broker(1);
        fill(&broker, 0, 12, 137, 100);
        let keys = [("share.acquire.mode", "batch_optimized")];
        assert_eq!(poll_sizes(&broker, &keys).await, [548; 3]);
    });
}

#[test]
fn a_change_of_record_size_affects_one_poll() {
    for (before, after, second) in [(10, 1000, 50), (1000, 10, 500)] {
        run(async {
            let broker = broker(1);
            fill(&broker, 0, 10, 50, before);
            fill(&broker, 0, 30, 50, after);
            let sizes = poll_sizes(&broker, &[]).await;
            assert_eq!(sizes[..2], [500, second]);
            assert!((400..=500).contains(&sizes[2]), "{sizes:?}");
            assert_eq!(sizes.iter().sum::<usize>(), 2000);
        });
    }
}

#[test]
fn small_records_do_not_slow_down_a_partition_with_large_ones() {
    run(async {
        let broker = broker(2);
        fill(&broker, 0, 100, 50, 10);
        produce_batches(&broker, 1, 2500, 500);
        let mut consumer = member(&broker, &[]).await;
        let mut large = 0;
        for _ in 0..10 {
            let records = poll(&mut consumer).await;
            large += records.iter().filter(|each| each.partition() == 1).count();
        }
        // It comes first in five polls. The first of them may have a limit that suits only the other partition.
        assert!(large >= 4 * 450, "{large}");
    });
}
