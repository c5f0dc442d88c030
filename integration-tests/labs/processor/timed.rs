//! One timed run of any client. `java/timed/Timed.java` and `java/avro/AvroLab.java` measure in the same way.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::Consumer;
use consumer_app::processor::{Delivery, Order, Processor, ProcessorError};
use integration_tests::Program;
use integration_tests::kafka::Jars;
use integration_tests::lab::{FULL_JIT, cpu_time};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

use super::{Run, builder, observe};

static HANDLED: AtomicU64 = AtomicU64::new(0);
static HANDLER_NANOS: AtomicU64 = AtomicU64::new(0);
static OVERSLEPT_NANOS: AtomicU64 = AtomicU64::new(0);

/// The measurement starts and ends at a record count or after a time, whichever comes first.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) servers: String,
    pub(crate) topic: String,
    pub(crate) concurrency: u16,
    pub(crate) handler_ms: u64,
    pub(crate) start_record: u64,
    pub(crate) warmup_ms: u64,
    pub(crate) end_record: u64,
    pub(crate) window_ms: u64,
    /// The share group that our processor joins instead of a new consumer group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) share_group: Option<String>,
}

/// Running totals; times are in seconds.
#[derive(Serialize, Deserialize)]
pub(crate) struct Sample {
    records: u64,
    handler: f64,
    wall: f64,
    cpu: f64,
}

pub(crate) struct Measured {
    /// Records per second.
    pub(crate) rate: f64,
    /// The mean seconds in a handler.
    pub(crate) handler: f64,
    /// The process's CPU seconds per record.
    pub(crate) cpu: f64,
}

impl Measured {
    pub(crate) fn between([start, end]: [Sample; 2]) -> Result<Self> {
        ensure!(
            start.records > 0 && end.records > start.records,
            "the client handled no records in the measured window"
        );
        let records = (end.records - start.records) as f64;
        Ok(Self {
            rate: records / (end.wall - start.wall),
            handler: (end.handler - start.handler) / records,
            cpu: (end.cpu - start.cpu) / records,
        })
    }
}

impl Task {
    /// An empty handler, measured from the first of a topic's records to the last.
    pub(crate) fn whole(servers: &str, topic: String, records: u64) -> Self {
        Self {
            servers: servers.to_owned(),
            topic,
            concurrency: 16,
            handler_ms: 0,
            start_record: 1,
            warmup_ms: 0,
            end_record: records,
            window_ms: 120_000,

            share_group: None,
        }
    }

    pub(crate) fn ours(&self) -> Result<Measured> {
        Measured::between(Run::Timed(self.clone()).measure()?)
    }

    pub(crate) fn peer(&self, buffer: u32) -> Result<Measured> {
        let jars = Jars::fetch_parallel_consumer()?;
        self.java(&jars, &[&format!("-Dbuffer={buffer}")], "ProcessorLab")
    }

    pub(crate) fn java(&self, jars: &Jars, options: &[&str], class: &str) -> Result<Measured> {
        let mut java = jars.java();
        java.args([
            FULL_JIT,
            "-Xms2g",
            "-Xmx2g",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        ]);
        for (name, value) in Map::deserialize(json!(self))? {
            java.arg(match value {
                Value::String(text) => format!("-D{name}={text}"),
                number => format!("-D{name}={number}"),
            });
        }
        java.args(options).arg(class);
        Measured::between(Program::measure(&java, class, Duration::MAX)?)
    }

    pub(crate) async fn run(self) -> Result<[Sample; 2]> {
        let millis = self.handler_ms;
        self.run_with(move |_| async move {
            if millis > 0 {
                wait(millis).await;
            }
            Ok(())
        })
        .await
    }

    pub(crate) async fn run_with<F: Future<Output = Result<()>> + Send + 'static>(
        self,
        handle: impl Fn(Delivery) -> F + Send + Sync + 'static,
    ) -> Result<[Sample; 2]> {
        let handler = move |record: Delivery| {
            let handled = handle(record);
            async move {
                handled.await?;
                HANDLED.fetch_add(1, Relaxed);
                anyhow::Ok(())
            }
        };
        self.measure(self.processor().run(handler)).await
    }

    fn processor(&self) -> Processor {
        let processor = match &self.share_group {
            Some(group) => (Consumer::builder().bootstrap_servers(&self.servers))
                .group_id(group)
                .processor([&self.topic])
                .share_group(),
            None => (builder(&self.servers).processor([&self.topic])).order(Order::Key),
        };
        processor.concurrency(self.concurrency.into())
    }

    async fn measure(
        &self,
        processor: impl Future<Output = Result<(), ProcessorError>>,
    ) -> Result<[Sample; 2]> {
        let origin = Instant::now();
        let measurement = async {
            sample_at(origin, 1, 60_000).await?;
            let start = sample_at(origin, self.start_record, self.warmup_ms).await?;
            let end = sample_at(origin, self.end_record, self.window_ms).await?;
            Ok([start, end])
        };
        observe(processor, measurement).await
    }
}

/// Waits `millis` on average. Tokio's timer oversleeps by about 1 ms and Java's by 0.1 ms, which would decide the comparison, so
/// the handlers of both clients deduct up to 2 ms of recent oversleeping.
async fn wait(millis: u64) {
    const MS: u64 = 1_000_000;
    let deduction = |overslept: u64| (overslept / MS).min(2) * MS;
    let start = Instant::now();
    let overslept = OVERSLEPT_NANOS.update(Relaxed, Relaxed, |nanos| nanos - deduction(nanos));
    let requested = millis * MS - deduction(overslept);
    sleep(Duration::from_nanos(requested)).await;
    let elapsed = start.elapsed().as_nanos() as u64;
    OVERSLEPT_NANOS.update(Relaxed, Relaxed, |nanos| {
        (nanos + elapsed - requested).min(32 * MS)
    });
    HANDLER_NANOS.fetch_add(elapsed, Relaxed);
}

async fn sample_at(origin: Instant, records: u64, limit_ms: u64) -> Result<Sample> {
    let start = Instant::now();
    while HANDLED.load(Relaxed) < records && start.elapsed() < Duration::from_millis(limit_ms) {
        sleep(Duration::from_millis(5)).await;
    }
    Ok(Sample {
        records: HANDLED.load(Relaxed),
        handler: HANDLER_NANOS.load(Relaxed) as f64 / 1e9,
        wall: origin.elapsed().as_secs_f64(),
        cpu: cpu_time()?.as_secs_f64(),
    })
}
