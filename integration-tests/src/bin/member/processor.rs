//! The member as a processor or a sink, with uneven handler times and transient failures.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use consumer_app::processor::Delivery;
use consumer_app::{ConsumerBuilder, RebalanceContext, RebalanceListener, TopicPartition};
use tokio::time::sleep;

use crate::events::Events;

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    path: &str,
    is_sink: bool,
    shutdown: impl Future,
) -> Result<()> {
    let events = Events::open(path)?;
    let processor = builder
        .rebalance_listener(events.clone())
        .processor([topic])
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1))
        .commit_interval(Duration::from_millis(200))
        .shutdown_on(shutdown);
    if is_sink {
        // The wait exceeds the commit interval, so most commits and kills happen while records are
        // being collected.
        let write = move |records| write(events.clone(), records);
        return Ok(processor
            .run_sink(1_000, Duration::from_millis(500), write)
            .await?);
    }
    Ok(processor
        .concurrency(64)
        .run(move |record| handle(events.clone(), record))
        .await?)
}

fn subject(record: &Delivery) -> Result<String> {
    let key = record.key_str()?.context("no key")?;
    Ok(format!("{} {} {key}", record.partition(), record.offset()))
}

/// The records take effect at the end of the write. A kill can leave it incomplete.
async fn write(events: Events, records: Vec<Delivery>) -> Result<()> {
    sleep(Duration::from_millis(fastrand::u64(..100))).await;
    if records.len() > 1 && fastrand::u8(..10) == 0 {
        bail!("a transient failure");
    }
    for record in &records {
        let subject = subject(record)?;
        events.append("started", &subject);
        events.append("finished", &subject);
        println!(
            "Partition:{}\tOffset:{}",
            record.partition(),
            record.offset()
        );
    }
    Ok(())
}

async fn handle(events: Events, record: Delivery) -> Result<()> {
    let (partition, offset) = (record.partition(), record.offset());
    let subject = subject(&record)?;
    events.append("started", &subject);
    let mut call = Running {
        events,
        subject,
        outcome: "aborted",
    };
    sleep(Duration::from_millis(fastrand::u64(..10))).await;
    match fastrand::u8(..200) {
        0 if record.attempt() < 3 => bail!("a transient failure"),
        1 => sleep(Duration::from_millis(500)).await,
        _ => {}
    }
    call.outcome = "finished";
    drop(call);
    println!("Partition:{partition}\tOffset:{offset}");
    Ok(())
}

/// Reports the end of a call, even if it is cancelled.
struct Running {
    events: Events,
    subject: String,
    outcome: &'static str,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.events.append(self.outcome, &self.subject);
    }
}

impl RebalanceListener for Events {
    async fn assigned(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.append("assigned", &partition.partition().to_string());
        }
    }

    async fn lost(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        crate::fault(&format!("lost: {partitions:?}"));
    }
}
