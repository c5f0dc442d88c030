//! Resident memory while the handler of one key never returns.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use consumer_app::processor::{Delivery, ProcessorHandle};
use integration_tests::kafka::Key;
use integration_tests::lab::rss;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{Lab, Run, builder, observe, print_heading};

const MIB: f64 = 1024.0 * 1024.0;
const VALUE_BYTES: usize = 1_000;

#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    servers: String,
    topic: String,
    records: u64,
    budget: u64,
    stuck_key: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Measured {
    peak_mib: f64,
    handled: u64,
    waiting: usize,
    blocking_offset: Option<i64>,
    is_paused: bool,
}

impl Task {
    pub(crate) async fn run(self) -> Result<Measured> {
        let builder = builder(&self.servers).set("buffer.memory", &self.budget.to_string());
        let processor = builder.processor([self.topic]);
        let measurement = at_rest(processor.handle(), self.records);
        let handler = move |record: Delivery| {
            let is_stuck = record.key() == Some(self.stuck_key.as_bytes());
            async move {
                if is_stuck {
                    std::future::pending::<()>().await;
                }
                Ok::<_, Infallible>(())
            }
        };
        observe(processor.run(handler), measurement).await
    }
}

/// Waits until the processor has read the whole topic or has paused the partition for good.
async fn at_rest(processor: ProcessorHandle, records: u64) -> Result<Measured> {
    let (mut handled, mut progressed) = (0, Instant::now());
    loop {
        sleep(Duration::from_secs(1)).await;
        let metrics = processor.metrics();
        let oldest = metrics.oldest_unfinished.first();
        let is_paused = oldest.is_some_and(|record| record.is_partition_full);
        if metrics.succeeded > handled {
            (handled, progressed) = (metrics.succeeded, Instant::now());
        } else if is_paused || handled + (metrics.waiting + metrics.in_flight) as u64 == records {
            return Ok(Measured {
                peak_mib: rss("VmHWM")? as f64 / MIB,
                handled,
                waiting: metrics.waiting,
                blocking_offset: oldest.map(|record| record.offset),
                is_paused,
            });
        }
        ensure!(
            progressed.elapsed() < Duration::from_secs(60),
            "stalled: {metrics:?}"
        );
    }
}

/// With a rare stuck key the whole backlog passes; a frequent one fills the budget.
pub(crate) fn report(lab: &mut Lab) -> Result<()> {
    let (backlog, budget) = (lab.arguments.backlog_mb, lab.arguments.budget_mib);
    let records = backlog * 1_000_000 / VALUE_BYTES as u64;
    let mut keys = vec![Key::Bytes(b"frequent".into())];
    keys.resize(
        10,
        Key::Numbered {
            distinct: 10_000,
            size: 8,
        },
    );
    lab.fill("idle", 1, vec![Key::Null], vec![b'v'; VALUE_BYTES])?;
    lab.fill("backlog", records, keys, vec![b'v'; VALUE_BYTES])?;
    let servers = lab.kafka.bootstrap_servers().to_owned();
    let measure = |topic: &str, records, stuck_key: &str| {
        let task = Task {
            servers: servers.clone(),
            topic: topic.into(),
            records,
            budget: u64::from(budget) << 20,
            stuck_key: stuck_key.into(),
        };
        Run::Stuck(task).measure::<Measured>()
    };
    let idle = measure("idle", 1, "")?.peak_mib;
    let limit = idle + 1.1 * f64::from(budget);
    print_heading(
        &format!(
            "One stuck key before {backlog} MB; buffer.memory {budget} MiB, idle RSS {idle:.1} MiB"
        ),
        "the key's records | handled | waiting | paused | peak RSS MiB | target: idle + 1.1 × budget",
    );
    for (share, key, offset) in [("1 in 10,000", "00000001", 1), ("1 in 10", "frequent", 0)] {
        let Measured {
            peak_mib,
            handled,
            waiting,
            blocking_offset,
            is_paused,
        } = measure("backlog", records, key)?;
        ensure!(
            blocking_offset == Some(offset),
            "offset {offset} is stuck, but {blocking_offset:?} was reported"
        );
        let verdict = lab.verdict(&format!("{limit:.1}"), peak_mib <= limit);
        println!("| {share} | {handled} | {waiting} | {is_paused} | {peak_mib:.1} | {verdict} |");
    }
    Ok(())
}
