//! A producer's memory, as the allocator sees it.

use std::sync::Arc;

use allocation_counter::measure;
use consumer_app::producer::Output;
use consumer_app::testing;

#[test]
fn a_full_producer_holds_no_more_than_its_memory_and_allocates_per_batch() {
    static VALUE: [u8; 5_000] = [0; _];
    for (partitions, size) in [(1, 0), (1, 100), (50, 100), (50, 5_000)] {
        testing::run(async {
            let broker = testing::broker("t", partitions);
            let producer = testing::builder(&broker)
                .set("buffer.memory", "1048576")
                .spawn_producer_local()
                .unwrap();
            producer.send(Output::to("t")).await.unwrap();
            let (topic, mut records) = (Arc::<str>::from("t"), 0);
            let output = |index: i32| {
                Output::to(Arc::clone(&topic))
                    .partition(index % partitions)
                    .value(&VALUE[..size])
            };
            let counted = measure(|| {
                records = (0..)
                    .take_while(|index| producer.try_enqueue(output(*index)).is_ok())
                    .count() as u64
            });
            assert!(
                (400_000..1_048_576).contains(&counted.bytes_current),
                "{counted:?}"
            );
            assert!(
                partitions > 1 || counted.count_total < records / 10,
                "{counted:?} for {records} records"
            );
        });
    }
}
