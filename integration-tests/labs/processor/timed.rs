//! One pass of a client with handlers, measured after a warm-up. `java/timed/Timed.java` does the
//! same for Java.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{Delivery, Order, Processor, ProcessorError};
use integration_tests::Program;
use integration_tests::kafka::Jars;
use integration_tests::lab::{FULL_JIT, cpu_time};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

use super::{Run, builder, observe};
use crate::pass::Pass;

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
        }
    }

    pub(crate) fn ours(&self) -> Result<Pass> {
        Run::Timed(self.clone()).measure()
    }

    pub(crate) fn peer(&self, buffer: u32) -> Result<Pass> {
        let jars = Jars::fetch_parallel_consumer()?;
        self.java(&jars, &[&format!("-Dbuffer={buffer}")], "ProcessorLab")
    }

    pub(crate) fn java(&self, jars: &Jars, options: &[&str], class: &str) -> Result<Pass> {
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
        Program::measure(&java, class, Duration::MAX)
    }

    pub(crate) async fn run(self) -> Result<Pass> {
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
    ) -> Result<Pass> {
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
        let processor = builder(&self.servers).processor([&self.topic]);
        let processor = processor.order(Order::Key);
        processor.concurrency(self.concurrency.into())
    }

    async fn measure(
        &self,
        processor: impl Future<Output = Result<(), ProcessorError>>,
    ) -> Result<Pass> {
        let measurement = async {
            until_handled(1, 60_000).await;
            until_handled(self.start_record, self.warmup_ms).await;
            let (began, cpu) = (Instant::now(), cpu_time()?);
            let (before, nanos) = (HANDLED.load(Relaxed), HANDLER_NANOS.load(Relaxed));
            until_handled(self.end_record, self.window_ms).await;
            let records = HANDLED.load(Relaxed) - before;
            ensure!(
                before > 0 && records > 0,
                "the client handled no records in the measured window"
            );
            Ok(Pass {
                records,
                wall_s: began.elapsed().as_secs_f64(),
                cpu_s: (cpu_time()? - cpu).as_secs_f64(),
                handler_s: Some((HANDLER_NANOS.load(Relaxed) - nanos) as f64 / 1e9),
                ..Pass::default()
            })
        };
        observe(processor, measurement).await
    }
}

/// Waits `millis` on average. Tokio's timer oversleeps by about 1 ms and Java's by 0.1 ms, which
/// would decide the comparison, so the handlers of both clients deduct up to 2 ms of recent
/// oversleeping.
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

async fn until_handled(records: u64, limit_ms: u64) {
    let start = Instant::now();
    while HANDLED.load(Relaxed) < records && start.elapsed() < Duration::from_millis(limit_ms) {
        sleep(Duration::from_millis(5)).await;
    }
}
