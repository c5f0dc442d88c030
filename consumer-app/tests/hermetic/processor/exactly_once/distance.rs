//! At a distance, the rate is the size of a transaction divided by its round trips.

use consumer_app::processor::Output;
use test_broker::Link;

use super::*;
use crate::processor::pipeline::start_with;

const BUFFER_MEMORY: usize = 4 << 20;
const RECORDS: i64 = 1_000;
const OUTPUT: usize = 20_000;

#[test]
fn transactions_on_a_backlog_take_most_of_the_memory() {
    run(async {
        let broker = cluster(TestBroker::builder(), 4, 0);
        broker.set_link(Link::default().round_trip(SECOND / 10));
        (0..4).for_each(|partition| append(&broker, partition, 0..RECORDS / 4, 1));
        let builder = member(&broker).set("buffer.memory", &BUFFER_MEMORY.to_string());
        let service = start_with(pipeline(builder), |_| async {
            sleep(SECOND / 200).await;
            Ok(vec![Output::to("out").key("k").value(vec![0; OUTPUT])])
        });
        until(|| (0..4).all(|partition| committed(&broker, partition) == RECORDS / 4)).await;
        // The processor has half of `buffer.memory`.
        let fewest = (RECORDS as usize * OUTPUT).div_ceil(BUFFER_MEMORY / 2) as u64;
        let count = commits(&broker);
        assert!(count <= fewest * 3 / 2, "{count} for {fewest} memories");
        service.stop().await;
    });
}
