//! Shared helpers that run a consumer and the test broker on one paused clock, connected by
//! in-memory pipes.

pub(crate) mod crafted;
pub(crate) mod delivered;
pub(crate) mod log;
pub(crate) mod pipes;
pub(crate) mod serving;
pub(crate) mod traffic;
pub(crate) mod vectors;

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use consumer_app::{Consumer, ConsumerBuilder, Error, Records, TopicPartition, testing};
use test_broker::{ApiKey, Fault, ShareAssignor, TestBroker};

/// A builder that is set up for `broker`.
pub(crate) fn builder(broker: &TestBroker) -> ConsumerBuilder {
    // A generated id depends on the other tests of the process, and members are sorted by it.
    testing::builder(broker).client_id("test")
}

/// A consumer with the defaults, reading from the beginning.
pub(crate) fn consumer(broker: &TestBroker) -> Consumer {
    builder(broker).spawn_local().expect("a consumer")
}

/// A consumer with these settings.
pub(crate) fn configured(broker: &TestBroker, keys: &[(&str, &str)]) -> Consumer {
    let set = |builder: ConsumerBuilder, &(key, value)| builder.set(key, value);
    let builder = keys.iter().fold(builder(broker), set);
    builder.spawn_local().expect("a consumer")
}

/// A consumer with these settings that is assigned the first `count` partitions of topic `t`.
pub(crate) async fn reader_of(broker: &TestBroker, count: i32, keys: &[(&str, &str)]) -> Consumer {
    let consumer = configured(broker, keys);
    consumer.assign(partitions(count)).await.unwrap();
    consumer
}

/// A broker whose topic `t` has one partition per element, holding a batch of that many records.
pub(crate) fn broker_with(records: &[usize]) -> TestBroker {
    let broker = broker(records.len() as i32);
    for (partition, &count) in (0..).zip(records).filter(|(_, count)| **count > 0) {
        produce(&broker, partition, count);
    }
    broker
}

/// Calls [`produce`] for each listed partition.
pub(crate) fn produce_each(broker: &TestBroker, partitions: Range<i32>, count: usize) {
    partitions.for_each(|partition| produce(broker, partition, count));
}

/// Calls [`produce_batches`] for each listed partition.
pub(crate) fn fill_each(broker: &TestBroker, partitions: Range<i32>, batches: usize, size: usize) {
    partitions.for_each(|partition| produce_batches(broker, partition, batches, size));
}

/// Appends `batches` batches of `count` records each.
pub(crate) fn produce_many(broker: &TestBroker, partition: i32, batches: usize, count: usize) {
    (0..batches).for_each(|_| produce(broker, partition, count));
}

/// A [`broker`] that supports only these versions of `api`.
pub(crate) fn older_broker(count: i32, api: ApiKey, versions: RangeInclusive<i16>) -> TestBroker {
    let builder = TestBroker::builder().api_versions(api, versions);
    builder.topic("t", count).start_in_memory().unwrap()
}

/// Delays the next Fetch response after the broker has built it.
pub(crate) fn delay_next_fetch(broker: &TestBroker, delay: Duration) {
    let fault = Fault::delay(delay).on(ApiKey::Fetch);
    broker.inject(fault.after_applying().times(1));
}

/// Returns a broker with one node, whose topic `t` has this many partitions.
pub(crate) fn broker(partitions: i32) -> TestBroker {
    broker_of(1, partitions)
}

/// Returns a cluster of `nodes` nodes, over which the leaders of topic `t` are spread round-robin.
pub(crate) fn broker_of(nodes: i32, partitions: i32) -> TestBroker {
    TestBroker::builder()
        .nodes(nodes)
        .share_assignor(ShareAssignor::Simple)
        .topic("t", partitions)
        .start_in_memory()
        .expect("a broker")
}

/// Runs a test in a `LocalSet` on one thread. The clock is paused, so time advances only when all
/// tasks wait. The environment variable `SEED` (default 1) determines the jitter, which makes runs
/// repeatable.
pub(crate) fn run<F: Future>(test: F) -> F::Output {
    let seed = std::env::var("SEED").ok();
    fastrand::seed(seed.map_or(1, |seed| seed.parse().expect("SEED is a number")));
    let output = testing::run(test);
    test_broker::assert_no_reused_sequences();
    output
}

/// Runs all tasks until they wait, and advances the clock by one millisecond.
pub(crate) async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Partition `partition` of topic `t`.
pub(crate) fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

/// Returns the first `count` partitions of topic `t`.
pub(crate) fn partitions(count: i32) -> Vec<TopicPartition> {
    (0..count).map(tp).collect()
}

/// Appends one batch of `count` small records to a partition of topic `t`.
pub(crate) fn produce(broker: &TestBroker, partition: i32, count: usize) {
    let values = (0..count).map(|value| format!("value {value}"));
    broker.produce("t", partition, values).expect("appended");
}

/// Appends `batches` batches, each with one record of `size` bytes, to a partition of topic `t`.
pub(crate) fn produce_batches(broker: &TestBroker, partition: i32, batches: usize, size: usize) {
    for _ in 0..batches {
        broker
            .produce("t", partition, [vec![b'x'; size]])
            .expect("appended");
    }
}

/// Returns the offsets of the records, in delivery order.
pub(crate) fn offsets(records: &Records) -> Vec<i64> {
    records.iter().map(|record| record.offset()).collect()
}

/// Offsets of the records of one partition of topic `t`.
pub(crate) fn offsets_of(records: &Records, partition: i32) -> Vec<i64> {
    let own = records.iter().filter(|r| r.partition() == partition);
    own.map(|record| record.offset()).collect()
}

/// Polls once with a timeout of 5 s, and panics on an error.
pub(crate) async fn poll(consumer: &mut Consumer) -> Records {
    consumer
        .poll(Duration::from_secs(5))
        .await
        .expect("records")
}

/// Polls until an error is returned. Panics if a record is delivered first, or after 20 polls.
pub(crate) async fn poll_error(consumer: &mut Consumer) -> Error {
    for _ in 0..20 {
        match consumer.poll(Duration::from_secs(5)).await {
            Err(error) => return error,
            Ok(records) => assert!(records.is_empty(), "records in place of an error"),
        }
    }
    panic!("no poll returned an error");
}

/// Polls until `count` records have been delivered, and returns their offsets. Panics after 40
/// consecutive empty polls.
pub(crate) async fn read(consumer: &mut Consumer, count: usize) -> Vec<i64> {
    let mut read = Vec::new();
    let mut empty = 0;
    while read.len() < count {
        let records = poll(consumer).await;
        empty = if records.is_empty() { empty + 1 } else { 0 };
        assert!(empty < 40, "only {} of {count} records arrived", read.len());
        read.extend(offsets(&records));
    }
    read
}
