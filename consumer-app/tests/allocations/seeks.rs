//! Seeks leak no memory in any component.

use std::time::Duration;

use actor_kit::{Sweep, sweep};
use allocation_counter::measure;
use consumer_app::{Consumer, TopicPartition, testing};
use test_broker::TestBroker;
use tokio::task::LocalSet;

/// The number of single-record batches in each partition.
const RECORDS: i64 = 300;

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

/// Seeks `times` times, near and far in both directions, with polls in between. Then it moves to
/// the end of the log, so that no records remain buffered.
async fn seek(consumer: &mut Consumer, broker: &TestBroker, times: i64) {
    for time in 0..times {
        let partition = tp((time % 2) as i32);
        let to = match time % 3 {
            0 => time % RECORDS,
            1 => (time + 5) % RECORDS,
            _ => (time * 7) % RECORDS,
        };
        consumer.seek(&partition, to).await.unwrap();
        if time % 4 > 0 {
            consumer.poll(Duration::from_secs(5)).await.unwrap();
        }
        // The broker's request log would otherwise count as a leak.
        broker.clear_requests();
    }
    for partition in 0..2 {
        consumer.seek(&tp(partition), RECORDS).await.unwrap();
    }
    for _ in 0..3 {
        let rest = consumer.poll(Duration::from_secs(5)).await.unwrap();
        assert!(rest.is_empty());
    }
    broker.clear_requests();
}

sweep!(many_seeks_leave_no_more_allocated_than_a_hundred);
fn many_seeks_leave_no_more_allocated_than_a_hundred(sweep: &Sweep) {
    let runtime = testing::paused_runtime();
    let local = LocalSet::new();
    let (broker, mut consumer) = local.block_on(&runtime, async {
        let broker = testing::broker("t", 2);
        for partition in 0..2 {
            for _ in 0..RECORDS {
                broker.produce("t", partition, [vec![b'x'; 500]]).unwrap();
            }
        }
        let consumer = testing::builder(&broker)
            .set("max.poll.records", "5")
            .set("max.partition.fetch.bytes", "10000")
            .spawn_local()
            .unwrap();
        consumer
            .assign_at((0..2).map(|partition| (tp(partition), 0)))
            .await
            .unwrap();
        (broker, consumer)
    });
    let mut left_by = |times| {
        let counted = measure(|| {
            local.block_on(&runtime, seek(&mut consumer, &broker, times));
        });
        (counted.count_current, counted.bytes_current)
    };
    // A warm-up run makes the one-time allocations and fills the pools.
    left_by(2_000);
    let few = left_by(100);
    let times = sweep.size(1_000, 10_000);
    let many = left_by(times);
    println!("seeks: {few:?} pieces and bytes are left by 100, {many:?} by {times}");
    assert!(many.0 - few.0 <= 20, "{few:?} {many:?} pieces");
    assert!(many.1 - few.1 <= 64 * 1024, "{few:?} {many:?} bytes");
}
