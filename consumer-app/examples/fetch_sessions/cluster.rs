//! The simulated clock, the topic and the records that the measurements have in common.

use std::time::Duration;

use anyhow::Result;
use consumer_app::testing::test_broker::BatchBuilder;
use consumer_app::testing::{self, TestBroker};
use consumer_app::{Consumer, ConsumerBuilder, TopicPartition};

pub(crate) const TOPIC: &str = "payments";
pub(crate) const VALUE: &[u8] = &[0; 1_000];
pub(crate) const POLL_TIMEOUT: Duration = Duration::from_secs(1);
const RECORDS_PER_BATCH: usize = 10;

/// Runs a measurement on a clock that jumps ahead whenever all tasks wait, and with a fixed seed.
pub(crate) fn simulate<T>(measurement: impl Future<Output = T>) -> T {
    fastrand::seed(1);
    testing::run(measurement)
}

/// Starts a consumer of a topic's first `partitions`. Its actors run on this thread, and so on the
/// simulated clock.
pub(crate) async fn start_consumer(
    builder: ConsumerBuilder,
    topic: &str,
    partitions: i32,
) -> Result<Consumer> {
    let consumer = builder.spawn_local()?;
    let assignment = (0..partitions).map(|index| TopicPartition::new(topic, index));
    consumer.assign(assignment).await?;
    Ok(consumer)
}

/// Appends `records` to each partition of [`TOPIC`].
pub(crate) fn write_backlog(broker: &TestBroker, partitions: i32, records: usize) -> Result<()> {
    let batch = (0..RECORDS_PER_BATCH)
        .fold(BatchBuilder::new(), |batch, _| batch.record(VALUE))
        .build();
    for partition in 0..partitions {
        for _ in 0..records / RECORDS_PER_BATCH {
            broker.append(TOPIC, partition, &batch)?;
        }
    }
    Ok(())
}
