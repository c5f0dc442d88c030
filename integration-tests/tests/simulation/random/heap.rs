//! A processor's heap stays within `buffer.memory` plus 30 MB while all its records fail.
//!
//! The counter sees only the processor's thread. The broker has its own, so these runs use TCP and
//! the real clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use consumer_app::Consumer;
use consumer_app::processor::{BoxError, Delivery, Outage, Output, Permanent, Processor};
use test_broker::{ApiKey, Fault, ProducerRecord, TestBroker};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::draw::{self, one_in, one_of};
use crate::matrix::world::SECOND;
use crate::seeds;

const ALLOWANCE: usize = 30_000_000;
const MOST_RECORDS: usize = 150_000;

#[derive(Clone, Copy, Debug)]
enum Failure {
    /// Each record has the default attempts.
    Brief,
    /// Each record is retried for an hour.
    Lasting,
    Outage,
    Permanent,
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    memory: usize,
    partitions: usize,
    keys: usize,
    record_bytes: usize,
    write_time: Duration,
    failure: Failure,
    is_exactly_once: bool,
    gives_up_when_full: bool,
}

impl Plan {
    fn draw() -> Self {
        Self {
            memory: one_of([64 << 20, draw::size(4 << 20..=64 << 20)]),
            partitions: draw::size(1..=1_000),
            keys: draw::size(8..=1_000_000),
            record_bytes: draw::size(10..=50_000),
            write_time: draw::millis(1..=100),
            failure: one_of([
                Failure::Brief,
                Failure::Lasting,
                Failure::Outage,
                Failure::Permanent,
            ]),
            is_exactly_once: one_in(3),
            gives_up_when_full: one_in(3),
        }
    }

    /// Twice what the bound allows, unless that takes too many.
    fn records(&self) -> usize {
        MOST_RECORDS.min(2 * (self.memory + ALLOWANCE) / self.record_bytes)
    }

    async fn cluster(&self) -> TestBroker {
        let builder = TestBroker::builder().topic("in", self.partitions as i32);
        let builder = builder.group_initial_rebalance_delay(Duration::ZERO);
        let broker = builder
            .topic("letters", 1)
            .request_log(0)
            .start()
            .await
            .unwrap();
        let batch = (64_000 / self.record_bytes).clamp(1, self.records().div_ceil(self.partitions));
        for partition in (0..self.partitions as i32)
            .cycle()
            .take(self.records() / batch)
        {
            let record = |_| {
                let key = fastrand::usize(..self.keys).to_string();
                ProducerRecord::new(vec![0; self.record_bytes]).key(key)
            };
            broker
                .produce("in", partition, (0..batch).map(record))
                .unwrap();
        }
        broker.inject(Fault::delay(self.write_time).on(ApiKey::Produce));
        broker
    }

    fn processor(&self, broker: &TestBroker) -> Processor {
        let mut processor = Consumer::builder()
            .bootstrap_servers(&broker.bootstrap_servers())
            .group_id("g")
            .set("buffer.memory", &self.memory.to_string())
            .processor(["in"])
            .local()
            .concurrency(64)
            .drain_timeout(SECOND)
            .dead_letter_topic("letters");
        if let Failure::Lasting = self.failure {
            processor = processor.retry_for(3_600 * SECOND);
        }
        if self.is_exactly_once {
            processor = processor.exactly_once();
        }
        if self.gives_up_when_full {
            processor = processor.give_up_when_full();
        }
        processor
    }

    fn error(&self) -> BoxError {
        match self.failure {
            Failure::Brief | Failure::Lasting => "the currency is unknown".into(),
            Failure::Outage => Outage::new("the database is down").into(),
            Failure::Permanent => Permanent::new("the format is unknown").into(),
        }
    }

    /// Runs until the processor takes new records no faster than probes or expiring attempts let
    /// it. Returns their number.
    async fn fail_all(self, broker: &TestBroker) -> usize {
        let tried = Arc::new(AtomicUsize::new(0));
        let (counter, watched) = (Arc::clone(&tried), Arc::clone(&tried));
        let is_full = async move {
            let mut before = 0;
            loop {
                sleep(4 * SECOND).await;
                let now = watched.load(Ordering::Relaxed);
                if now > 0 && now < before + MOST_RECORDS / 100 {
                    return;
                }
                before = now;
            }
        };
        let handler = move |record: Delivery| {
            if record.attempt() == 1 {
                counter.fetch_add(1, Ordering::Relaxed);
            }
            std::future::ready(Err::<[Output; 0], _>(self.error()))
        };
        let processor = self.processor(broker).shutdown_on(is_full);
        processor.run_transform(handler).await.unwrap();
        tried.load(Ordering::Relaxed)
    }
}

#[test]
#[ignore = "long; .ci/full random runs it"]
fn the_heap_stays_within_the_memory_while_all_records_fail() {
    let mut exceeded = Vec::new();
    for seed in seeds::from_environment(24).take(24) {
        fastrand::seed(seed);
        let (plan, brokers) = (Plan::draw(), Runtime::new().unwrap());
        let broker = brokers.block_on(plan.cluster());
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let mut tried = 0;
        let counted = allocation_counter::measure(|| {
            tried = LocalSet::new().block_on(&runtime, plan.fail_all(&broker));
        });
        let excess = counted.bytes_max as i64 - plan.memory as i64;
        println!("seed {seed}: buffer.memory {excess:+} bytes after {tried} calls of {plan:?}");
        if excess > ALLOWANCE as i64 {
            exceeded.push(seed);
        }
    }
    assert!(exceeded.is_empty(), "the seeds {exceeded:?} need too much");
}
