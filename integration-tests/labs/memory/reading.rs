//! Our consumer, in its own process. It prints a JSON object of measurements after each phase.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use consumer_app::{Consumer, ConsumerHandle, Error, OffsetReset, Records};
use integration_tests::lab::{partitions, rss};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::case::{Application, IDLE, PARTITIONS};

const REST: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(500);
const SAMPLE: Duration = Duration::from_millis(20);
/// The run fails if no record arrives for this long.
const STALLED: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) servers: String,
    pub(crate) topic: String,
    /// Records to read.
    pub(crate) records: u64,
    pub(crate) memory: u32,
    pub(crate) application: Application,
    pub(crate) stop: Duration,
}

#[derive(Default)]
struct Peaks {
    /// The peak bytes of the budget in use, excluding those that the application keeps.
    held: AtomicU64,
    kept: AtomicU64,
    over: AtomicBool,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(task: Task) -> Result<()> {
    let mut consumer = Consumer::builder()
        .bootstrap_servers(&task.servers)
        .auto_offset_reset(OffsetReset::Earliest)
        .set("buffer.memory", &task.memory.to_string())
        .build()
        .await?;
    consumer.assign(partitions(IDLE, PARTITIONS)).await?;
    let mut read = 0;
    while read < PARTITIONS.unsigned_abs() as usize {
        read += consumer.poll(POLL).await?.len();
    }
    let all = partitions(IDLE, PARTITIONS);
    consumer.pause(&all).await?;
    consumer.resume(&all).await?;
    let begun = Instant::now();
    while begun.elapsed() < REST {
        consumer.poll(POLL).await?;
    }
    println!("{}", json!({"idle": rss("VmRSS")?}));
    let before = consumer.metrics().await?.fetch_connections;
    let peaks = Arc::new(Peaks::default());
    let sampler = tokio::spawn(sample(consumer.handle(), Arc::clone(&peaks)));
    consumer.assign(partitions(&task.topic, PARTITIONS)).await?;
    let mut application = Reader {
        task: &task,
        next: BTreeMap::new(),
        records: 0,
        memory_held: 0,
        kept: Vec::new(),
    };
    application.run(&mut consumer).await?;
    let Reader {
        records,
        memory_held,
        kept,
        ..
    } = application;
    peaks.over.store(true, Ordering::Relaxed);
    sampler.await??;
    // The kept memory peaks at the last record, which the periodic samples can miss.
    peaks.sample(&consumer.handle()).await?;
    drop(kept);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let after = consumer.metrics().await?;
    let (end, peak) = (rss("VmRSS")?, rss("VmHWM")?);
    let measured = json!({
        "end": end,
        "peak": peak,
        "records": records,
        "held": peaks.held.load(Ordering::Relaxed),
        "kept": peaks.kept.load(Ordering::Relaxed),
        // The idle topic's connections are not counted. They close on reassignment, because no node
        // has a partition until the new leaders are known.
        "connections": after.fetch_connections - before,
        "sessions_lost": after.sessions_lost,
        "overdrawn": after.overdrawn_replies,
        "discarded": after.discarded_replies,
        "dropped": after.paused_fetches_dropped,
        "memory_held": memory_held,
        "received": after.bytes_received,
        "consumed": after.bytes_consumed(),
    });
    println!("{measured}");
    consumer.close(Duration::from_secs(5)).await?;
    Ok(())
}

struct Reader<'a> {
    task: &'a Task,
    next: BTreeMap<i32, i64>,
    records: u64,
    /// The number of polls that failed with `MemoryHeld`.
    memory_held: u64,
    kept: Vec<Bytes>,
}

impl Reader<'_> {
    async fn run(&mut self, consumer: &mut Consumer) -> Result<()> {
        match self.task.application {
            Application::Keep => {}
            Application::Stop => {
                // One poll precedes the stop, to make sure that fetching has started.
                self.poll(consumer).await?;
                tokio::time::sleep(self.task.stop).await;
                println!("{}", json!({"stopped": rss("VmRSS")?}));
            }
            Application::One => {
                tokio::time::sleep(self.task.stop).await;
                println!("{}", json!({"stopped": rss("VmRSS")?}));
                let all = partitions(&self.task.topic, PARTITIONS);
                consumer.handle().pause(&all[1..]).await?;
            }
        }
        let mut last = Instant::now();
        while self.records < self.task.records {
            let records = self.poll(consumer).await?;
            if records.is_empty() {
                ensure!(
                    last.elapsed() < STALLED,
                    "stalled at {} records",
                    self.records
                );
                continue;
            }
            last = Instant::now();
            if self.task.application == Application::Keep {
                self.kept.extend(
                    records
                        .iter()
                        .next()
                        .and_then(|record| record.value_bytes()),
                );
            }
        }
        Ok(())
    }

    async fn poll(&mut self, consumer: &mut Consumer) -> Result<Records> {
        let records = match consumer.poll(POLL).await {
            Err(Error::MemoryHeld { .. }) => {
                self.memory_held += 1;
                return Ok(Records::default());
            }
            other => other?,
        };
        for record in &records {
            let next = self.next.entry(record.partition()).or_insert(0);
            if record.offset() != *next {
                bail!(
                    "{} gave offset {} for {next}",
                    record.topic_partition(),
                    record.offset()
                );
            }
            *next += 1;
        }
        self.records += records.len() as u64;
        Ok(records)
    }
}

impl Peaks {
    /// Updates the peaks from the lower of two readings. The used and the kept bytes are not read
    /// atomically, so memory freed between the two would count as held.
    async fn sample(&self, consumer: &ConsumerHandle) -> Result<()> {
        let mut held = u64::MAX;
        for _ in 0..2 {
            let metrics = consumer.metrics().await?;
            held = held.min(metrics.memory_used.saturating_sub(metrics.memory_kept));
            self.kept.fetch_max(metrics.memory_kept, Ordering::Relaxed);
        }
        self.held.fetch_max(held, Ordering::Relaxed);
        Ok(())
    }
}

async fn sample(consumer: ConsumerHandle, peaks: Arc<Peaks>) -> Result<()> {
    while !peaks.over.load(Ordering::Relaxed) {
        peaks.sample(&consumer).await?;
        tokio::time::sleep(SAMPLE).await;
    }
    Ok(())
}
