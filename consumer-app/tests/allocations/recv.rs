//! What `recv` allocates for each record, and what a kept message retains.

use allocation_counter::{AllocationInfo, measure};
use consumer_app::testing;
use futures_util::FutureExt;
use record_batch::Compression;

const RECORDS: u64 = 2000;
const VALUE: [u8; 100] = [b'x'; 100];

/// Counts the allocations of a group member that receives prefetched records and keeps them all.
fn keeping(codec: Compression, batch_size: u64) -> AllocationInfo {
    testing::run(async {
        let broker = testing::broker("t", 1);
        for _ in 0..=RECORDS / batch_size {
            let values = (0..batch_size).map(|_| VALUE.to_vec());
            broker.produce_compressed("t", 0, codec, values).unwrap();
        }
        let builder = testing::builder(&broker).group_id("g");
        let mut consumer = builder
            .enable_auto_offset_store(false)
            .spawn_local()
            .unwrap();
        consumer.subscribe(["t"]).await.unwrap();
        consumer.recv().await.unwrap();
        let mut kept = Vec::with_capacity(RECORDS as usize);
        measure(|| {
            for _ in 0..RECORDS {
                let message = consumer.recv().now_or_never().unwrap().unwrap();
                consumer.store_offset(&message).unwrap();
                kept.push(message);
            }
        })
    })
}

/// Each message to an actor allocates, so this also rules those out.
#[test]
fn a_message_is_one_allocation_of_its_own_size() {
    let (none, lz4) = (Compression::None, Compression::Lz4);
    for (codec, batch_size) in [(none, 1), (none, 5000), (lz4, 5000)] {
        let counted = keeping(codec, batch_size);
        assert_eq!(counted.count_total, RECORDS, "{codec}, {batch_size}");
        // The header count takes one byte.
        assert_eq!(counted.bytes_total, RECORDS * (VALUE.len() as u64 + 1));
    }
}

/// They are the reference counts of the batch's pooled buffer and of its claim on the budget.
#[test]
fn a_compressed_batch_adds_two_allocations() {
    let counted = keeping(Compression::Lz4, 1);
    assert!(counted.count_total <= 3 * RECORDS, "{counted:?}");
}
