//! A producer that runs in the background until it is stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::cluster::Cluster;
use super::error::Result;
use super::produce::ProduceSpec;
use crate::Tally;

/// Produces the same records repeatedly, through broker failures. It must be the topic's only
/// producer. Dropping it stops it.
#[derive(Debug)]
#[doc(alias = "BackgroundProducer")]
pub struct Production {
    is_over: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    thread: Option<JoinHandle<Result<BTreeMap<i32, Acknowledged>>>>,
}

/// The records that the brokers acknowledged for one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Acknowledged {
    /// All records.
    pub all: Tally,
    /// The offset after the last record.
    pub end: i64,
}

impl Production {
    /// Starts producing `spec` repeatedly, sleeping for `pause` after each round.
    ///
    /// To survive broker failures, the Java producer uses `acks=all`, idempotence, one request in
    /// flight per broker, and a delivery timeout of four minutes.
    pub fn start(kafka: Arc<Cluster>, spec: ProduceSpec, pause: Duration) -> Self {
        let mut spec = spec.surviving_new_leaders();
        let settings = [
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("request.timeout.ms", "2000"),
            ("delivery.timeout.ms", "240000"),
            ("max.block.ms", "240000"),
        ];
        for (key, value) in settings {
            spec.properties.insert(key.into(), value.into());
        }
        let is_over = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let (over, count) = (Arc::clone(&is_over), Arc::clone(&acknowledged));
        let thread = thread::spawn(move || {
            let mut partitions: BTreeMap<i32, Acknowledged> = BTreeMap::new();
            while !over.load(Ordering::Relaxed) {
                let produced = kafka.produce(spec.clone())?;
                for (partition, written) in produced.partitions {
                    let so_far = partitions.entry(partition).or_default();
                    so_far.all.merge(&written.all);
                    so_far.end = so_far.end.max(written.last_offset + 1);
                }
                count.fetch_add(produced.all.records, Ordering::Relaxed);
                thread::sleep(pause);
            }
            Ok(partitions)
        });
        Self {
            is_over,
            acknowledged,
            thread: Some(thread),
        }
    }

    /// How many records were acknowledged so far.
    pub fn records(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits for the records in flight, stops, and returns the acknowledged records of each
    /// partition.
    ///
    /// # Errors
    ///
    /// Returns the producer's first failure. The log may then contain unacknowledged records.
    pub fn end(mut self) -> Result<BTreeMap<i32, Acknowledged>> {
        self.is_over.store(true, Ordering::Relaxed);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(acknowledged)) => acknowledged,
            Some(Err(panic)) => std::panic::resume_unwind(panic),
            None => Ok(BTreeMap::new()),
        }
    }
}

impl Drop for Production {
    fn drop(&mut self) {
        // This stops the thread if the test fails before it calls `end`.
        self.is_over.store(true, Ordering::Relaxed);
    }
}
