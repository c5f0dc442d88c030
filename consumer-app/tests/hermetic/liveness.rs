//! Liveness: a slow node, partition or poll does not delay other records, every stall has a
//! reported cause, and an idle consumer does almost no work.

mod fault_matrix;
mod healed;
mod idle;
mod lone_records;
mod nodes;
mod quotas;
mod random;
mod storm;

use std::time::Duration;

use consumer_app::Consumer;
use test_broker::TestBroker;
use tokio::time::{Instant, sleep};

use crate::support::{produce, settle};

/// The limit for an operation that waits for nothing. The clock has a resolution of 1 ms.
const AT_ONCE: Duration = Duration::from_millis(2);

/// Produces one record, and returns the time until a poll delivers it.
async fn delay_of_a_lone_record(
    broker: &TestBroker,
    consumer: &mut Consumer,
    partition: i32,
) -> Duration {
    produce(broker, partition, 1);
    let begun = Instant::now();
    let records = consumer.poll(Duration::from_secs(60)).await.unwrap();
    let delay = begun.elapsed();
    let returned: Vec<i32> = records.iter().map(|record| record.partition()).collect();
    assert_eq!(returned, [partition]);
    delay
}

/// Reads a first record from each partition, so that their long polls are pending.
async fn warm_up(broker: &TestBroker, consumer: &mut Consumer, partitions: &[i32]) {
    for &partition in partitions {
        delay_of_a_lone_record(broker, consumer, partition).await;
    }
    settle().await;
}

/// Produces a record every 10 ms, to these partitions in turn, and returns the longest delivery
/// delay.
async fn longest_delay(
    broker: &TestBroker,
    consumer: &mut Consumer,
    partitions: &[i32],
    records: usize,
) -> Duration {
    let mut longest = Duration::ZERO;
    for partition in partitions.iter().cycle().take(records) {
        longest = longest.max(delay_of_a_lone_record(broker, consumer, *partition).await);
        sleep(Duration::from_millis(10)).await;
    }
    longest
}
