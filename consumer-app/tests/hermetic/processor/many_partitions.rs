//! A large assignment, of which rounds, reviews and commits visit only a part.

use actor_kit::{Sweep, sweep};
use record_batch::Compression;

use super::*;
use crate::support::{run, tp};

/// This is more than the reader serves before it suspends a round.
const PARTITIONS: i32 = 1_100;
const RECORDS: i64 = 8;
const TOTAL: usize = PARTITIONS as usize * RECORDS as usize;

fn small(broker: &TestBroker) -> Processor {
    member(broker)
        .set("buffer.memory", "4194304")
        .processor(["t"])
}

async fn slowly(_: Delivery) -> Handled {
    sleep(SECOND / 50).await;
    Ok(())
}

async fn until_committed(broker: &TestBroker) {
    until(|| (0..PARTITIONS).all(|partition| committed(broker, partition) == RECORDS)).await;
}

sweep!(
    long,
    waiting_partitions_continue_after_a_pause_and_a_rebalance
);
fn waiting_partitions_continue_after_a_pause_and_a_rebalance(sweep: &Sweep) {
    // The records fit a partition's share, need the pool, or exceed the buffer once they are
    // decompressed.
    for (size, codec) in sweep.one_of([(1, Compression::None), (1000, Compression::Lz4)]) {
        run(async {
            let (broker, journal) = (broker(PARTITIONS), Journal::default());
            for partition in 0..PARTITIONS {
                let records = (0..RECORDS).map(|_| ProducerRecord::new(vec![0_u8; size]));
                (broker.produce_compressed("t", partition, codec, records)).unwrap();
            }
            let first = Service::sharing(&journal, small(&broker), slowly);
            until(|| journal.len() >= 100).await;
            first.handle.pause().unwrap();
            sleep(SECOND * 10).await;
            first.handle.resume().unwrap();
            until(|| journal.len() >= 500).await;
            let second = Service::sharing(&journal, small(&broker), slowly);
            until_committed(&broker).await;
            first.stop().await;
            second.stop().await;
            journal.assert_once_and_in_key_order(PARTITIONS, RECORDS, 1);
        });
    }
}

#[test]
fn a_seek_applies_to_a_waiting_partition_and_is_committed_for_an_idle_one() {
    run(async {
        let broker = keyed(PARTITIONS, RECORDS, 1);
        let service = Service::start(small(&broker), slowly);
        until(|| service.journal.len() >= 10).await;
        let consumer = service.handle.consumer().await.unwrap();
        let last = tp(PARTITIONS - 1);
        consumer.seek(&last, RECORDS - 1).await.unwrap();
        until_committed(&broker).await;
        assert!(service.journal.len() < TOTAL);

        consumer.pause([&last]).await.unwrap();
        consumer.seek(&last, 2).await.unwrap();
        until(|| committed(&broker, PARTITIONS - 1) == 2).await;
        service.stop().await;
    });
}

actor_kit::long_test!(a_job_ends_when_its_last_partition_has);
fn a_job_ends_when_its_last_partition_has() {
    run(async {
        let broker = keyed(PARTITIONS, RECORDS, 1);
        let service = Service::start(small(&broker).until_end(), slowly);
        until_committed(&broker).await;
        timeout(SECOND * 5, service.task)
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        assert_eq!(service.journal.len(), TOTAL);
    });
}
