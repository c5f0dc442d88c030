//! The heap of a processor whose outputs are spread thinly over many partitions.

use std::time::Duration;

use allocation_counter::measure;
use consumer_app::processor::{BoxError, Delivery, Output};
use consumer_app::testing::{self, Link};

const PARTITIONS: i32 = 200;
const INPUTS: usize = 8;

/// The peak while each partition has several batches in flight, with this many records of 100 bytes
/// each.
fn peak_heap(records_per_batch: i32) -> u64 {
    let handler = move |_: Delivery| async move {
        testing::sleep(Duration::from_millis(210)).await;
        let output = |index| (Output::to("out").partition(index % PARTITIONS)).value(vec![0; 100]);
        let outputs = (0..records_per_batch * PARTITIONS).map(output);
        Ok::<_, BoxError>(Vec::from_iter(outputs))
    };
    let counted = measure(|| {
        testing::run(async {
            let broker = testing::broker("t", 1);
            broker.create_topic("out", PARTITIONS).unwrap();
            broker.produce("t", 0, [("k", "v"); INPUTS]).unwrap();
            broker.set_link(Link::default().round_trip(Duration::from_secs(1)));
            let processor = testing::builder(&broker).group_id("g").processor(["t"]);
            let job = processor.local().until_end();
            job.run_transform(handler).await.unwrap();
        });
    });
    counted.bytes_max
}

/// The budget counts an output by its size, and not by the buffer that the second record of a batch
/// opens.
#[test]
fn small_batches_in_flight_keep_no_spare_room() {
    let [one, two] = [1, 2].map(peak_heap);
    let per_partition = two.saturating_sub(one) / PARTITIONS as u64;
    assert!(per_partition < 8 << 10, "{one} and {two} bytes");
}
