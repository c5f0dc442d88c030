//! The work of a member's commit follows the partitions that have changed.

use std::time::Duration;

use allocation_counter::measure;
use consumer_app::testing;
use tokio::task::LocalSet;

const ROUNDS: usize = 20;

/// Counts the bytes that `ROUNDS` polls of one record allocate, each with a commit of that record
/// and one without changes.
fn allocated(protocol: &str, partitions: i32) -> u64 {
    let runtime = testing::paused_runtime();
    let local = LocalSet::new();
    let (_broker, mut consumer) = local.block_on(&runtime, async {
        let broker = testing::broker("t", partitions);
        let mut consumer = testing::builder(&broker)
            .group_id("g")
            .set("group.protocol", protocol)
            .set("enable.auto.commit", "false")
            .set("max.poll.records", "1")
            .spawn_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        assert!(
            consumer
                .poll(Duration::from_secs(10))
                .await
                .unwrap()
                .is_empty()
        );
        assert_eq!(consumer.assignment().len(), partitions as usize);
        broker.produce("t", 7, ["value"; ROUNDS * 2]).unwrap();
        consumer.poll(Duration::from_secs(5)).await.unwrap();
        consumer.commit().await.unwrap();
        (broker, consumer)
    });
    let counted = measure(|| {
        local.block_on(&runtime, async {
            for _ in 0..ROUNDS {
                assert_eq!(
                    consumer.poll(Duration::from_secs(5)).await.unwrap().len(),
                    1
                );
                consumer.commit().await.unwrap();
                consumer.commit().await.unwrap();
            }
        });
    });
    counted.bytes_total
}

#[test]
fn allocations_of_a_commit_do_not_grow_with_the_assignment() {
    for protocol in ["classic", "consumer"] {
        let (few, many) = (allocated(protocol, 100), allocated(protocol, 1000));
        println!("{protocol}: {few} bytes on 100 partitions, {many} on 1,000");
        assert!(many <= few + few / 10, "{protocol}: {few} and {many} bytes");
    }
}
