//! The cost of delivering fetched records to the application. The consumer, its actors and the
//! embedded broker share one thread, and all fetching is complete when the measured poll begins.
//! The measured times are lower quartiles on an AMD EPYC under other load, and each budget is about
//! 1.5 times its measurement.
//!
//! | stage | work | measured | budget |
//! |---|---|---|---|
//! | lease | one poll that leases and returns one record from each of 500 partitions | 640 ns per partition | 960 |
//! | poll | one poll of 500 records from an existing lease, in batches of 625 | 4.6 ns per record | 7 |
//! | iterate | reading the key, value, offset and timestamp of those records | 4.1 ns per record | 6.3 |

use std::cell::{Cell, RefCell};
use std::time::Duration;

use consumer_app::{Consumer, Records, TopicPartition, testing};
use record_batch::Compression;
use stage_bench::{Per, Stages};
use test_broker::{ProducerRecord, TestBroker};
use tokio::runtime::Runtime;
use tokio::task::LocalSet;

/// The number of partitions that have data at the same time.
const PARTITIONS: i32 = 500;

/// The records per poll: `max.poll.records`.
const RECORDS: u64 = 500;

/// A consumer of all partitions of topic `t`, with its broker and runtime.
struct World {
    consumer: Consumer,
    broker: TestBroker,
    local: LocalSet,
    runtime: Runtime,
}

impl World {
    fn new(partitions: i32, max_poll_records: u64) -> Self {
        // A fixed seed makes the jitter repeatable.
        fastrand::seed(1);
        let runtime = testing::paused_runtime();
        let local = LocalSet::new();
        let (broker, consumer) = local.block_on(&runtime, async {
            // The seed determines the broker's port numbers and ids.
            let broker = TestBroker::builder()
                .seed(1)
                .topic("t", partitions)
                .start_in_memory()
                .expect("a broker");
            let consumer = testing::builder(&broker)
                .set("max.poll.records", &max_poll_records.to_string())
                .spawn_local()
                .expect("a consumer");
            let all = (0..partitions).map(|partition| TopicPartition::new("t", partition));
            consumer.assign(all).await.expect("assigned");
            (broker, consumer)
        });
        Self {
            consumer,
            broker,
            local,
            runtime,
        }
    }

    /// Appends `batches` batches of `records` records to each partition, and runs the actors until
    /// they have fetched them and sent the next Fetch request.
    fn fetch(&self, partitions: i32, batches: u64, records: u64) {
        let record = |n| {
            ProducerRecord::new(format!("value {n}"))
                .key("key")
                .timestamp(1_700_000_000_000)
        };
        for _ in 0..batches {
            for partition in 0..partitions {
                let records = (0..records).map(record);
                self.broker
                    .produce("t", partition, records)
                    .expect("appended");
            }
        }
        self.settle();
    }

    fn settle(&self) {
        let wait = async { tokio::time::sleep(Duration::from_secs(2)).await };
        self.local.block_on(&self.runtime, wait);
    }

    fn poll(&mut self) -> Records {
        let poll = self.consumer.poll(Duration::from_secs(1));
        self.local.block_on(&self.runtime, poll).expect("records")
    }
}

/// Reads every field of each record except its headers.
fn read(records: &Records) -> u64 {
    records.iter().fold(0, |sum: u64, record| {
        let lengths = record.key().map_or(0, <[u8]>::len) + record.value().map_or(0, <[u8]>::len);
        let at = record
            .offset()
            .wrapping_add(record.timestamp())
            .cast_unsigned();
        sum.wrapping_add(at).wrapping_add(lengths as u64)
    })
}

/// Measures a poll that leases one completed fetch for each of many partitions, and returns their
/// records.
fn leasing(stages: &mut Stages) {
    let world = RefCell::new(World::new(PARTITIONS, RECORDS));
    let fetch = || world.borrow().fetch(PARTITIONS, 1, 1);
    // The budget is 960 ns per partition.
    stages.add("lease", Per::partition(PARTITIONS as u64), fetch, |()| {
        let records = world.borrow_mut().poll();
        assert_eq!(records.len(), PARTITIONS as usize);
        records
    });
}

/// Measures a poll from an existing lease, and the iteration over its records.
fn polling(stages: &mut Stages) {
    const POLLS: u64 = 100;
    /// This size makes polls end inside a batch.
    const BATCH: u64 = 625;
    let world = RefCell::new(World::new(1, RECORDS));
    let left = Cell::new(0);
    let fetch = || {
        if left.get() == 0 {
            world.borrow().fetch(1, POLLS * RECORDS / BATCH, BATCH);
            // The first poll takes the lease.
            world.borrow_mut().poll();
            left.set(POLLS - 1);
        }
        left.set(left.get() - 1);
    };
    // The budget is 7 ns per record.
    stages.add("poll", Per::record(RECORDS), fetch, |()| {
        let records = world.borrow_mut().poll();
        assert_eq!(records.len() as u64, RECORDS);
        records
    });
    let records = {
        fetch();
        world.borrow_mut().poll()
    };
    // The budget is 6.3 ns per record.
    stages.add("iterate", Per::record(RECORDS), || (), |()| read(&records));
}

/// Measures polling, reading and dropping batches that hold one 200-byte record each.
fn small_batches(stages: &mut Stages, codec: Compression) {
    const POLLS: u64 = 4;
    let world = RefCell::new(World::new(1, RECORDS));
    let left = Cell::new(0);
    let fetch = || {
        if left.get() == 0 {
            let mut world = world.borrow_mut();
            for n in 0..POLLS * RECORDS {
                let record = ProducerRecord::new(format!("value {n:>14}").repeat(10))
                    .key("key")
                    .timestamp(1_700_000_000_000);
                let produced = world.broker.produce_compressed("t", 0, codec, [record]);
                produced.expect("appended");
            }
            world.settle();
            // The first poll takes the lease.
            world.poll();
            left.set(POLLS - 1);
        }
        left.set(left.get() - 1);
    };
    let name = format!("one-record batches, {codec}");
    stages.add(&name, Per::record(RECORDS), fetch, |()| {
        let records = world.borrow_mut().poll();
        assert_eq!(records.len() as u64, RECORDS);
        read(&records)
    });
}

fn main() {
    stage_bench::run("consumer-app", |stages| {
        leasing(stages);
        polling(stages);
        small_batches(stages, Compression::None);
        small_batches(stages, Compression::Lz4);
    });
}
