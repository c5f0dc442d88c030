//! Truncated and evicted batches are transferred again, which must remain a small part of the
//! traffic.

use super::*;

/// Appends `rounds` times `small` batches of 2 KB and one of `large` bytes to each partition.
/// Returns the number of records and their bytes.
fn bursts(
    broker: &TestBroker,
    count: i32,
    rounds: usize,
    small: usize,
    large: usize,
) -> (usize, u64) {
    for _ in 0..rounds {
        fill_each(broker, 0..count, small, 2000);
        fill_each(broker, 0..count, 1, large);
    }
    let repeats = count as usize * rounds;
    (
        repeats * (small + 1),
        (repeats * (small * 2000 + large)) as u64,
    )
}

#[test]
fn large_batches_are_transferred_about_once_whatever_precedes_them() {
    // The memory, the partitions, the rounds, the small batches before each large one, and its
    // size.
    for (memory, count, rounds, small, large) in [
        (MIB, 1, 20, 2, 300_000),
        (MIB, 4, 10, 40, 400_000),
        (64 * MIB, 1, 20, 0, 600_000),
        (64 * MIB, 4, 10, 2, 1_100_000),
        (4 * MIB, 16, 1, 2, 1_100_000),
    ] {
        run(async {
            let broker = broker_of_large_batches(1, count);
            let (records, bytes) = bursts(&broker, count, rounds, small, large);
            let settings = [("buffer.memory", &*memory.to_string())];
            let mut consumer = reader_of(&broker, count, &settings).await;
            assert_eq!(read(&mut consumer, records).await.len(), records);
            let fetched = broker.counters().record_bytes_sent;
            let requests = broker.counters().fetches_with_records;
            println!("{fetched} for {bytes} in batches of {large}, in {requests} responses");
            assert!(
                fetched <= bytes * 3 / 2,
                "{fetched} for {bytes} in batches of {large}"
            );
        });
    }
}

#[test]
fn fetches_regain_their_size_after_a_burst() {
    run(async {
        let broker = broker_of_large_batches(1, 1);
        let (records, _) = bursts(&broker, 1, 2, 2, 1_100_000);
        fill_each(&broker, 0..1, 2000, 10_000);
        let mut consumer = reader_of(&broker, 1, &[]).await;
        read(&mut consumer, records + 2000).await;
        let fetches = broker.counters().fetches_with_records;
        assert!(fetches <= 40, "{fetches} for 22 MB");
    });
}

#[test]
fn a_partition_that_is_paused_after_each_batch_prefetches_nothing_that_would_be_evicted() {
    run(async {
        let broker = broker(4);
        fill_each(&broker, 0..1, 20, 400_000);
        let mut consumer = reader_of(&broker, 4, &[ONE_MIB, ("max.poll.records", "1")]).await;
        for offset in 0..20 {
            assert_eq!(read(&mut consumer, 1).await, [offset]);
            settle().await;
            consumer.pause([&tp(0)]).await.unwrap();
            produce(&broker, 1, 1);
            assert_eq!(read(&mut consumer, 1).await, [offset]);
            consumer.resume([&tp(0)]).await.unwrap();
        }
        let fetched = broker.counters().record_bytes_sent;
        assert!(fetched <= 20 * 400_000 * 3 / 2, "{fetched}");
    });
}
