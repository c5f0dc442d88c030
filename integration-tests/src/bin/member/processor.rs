//! The member as a processor with uneven handler times and transient failures.

use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use consumer_app::processor::Delivery;
use consumer_app::{ConsumerBuilder, RebalanceContext, RebalanceListener, TopicPartition};
use tokio::time::sleep;

pub(crate) async fn run(
    builder: ConsumerBuilder,
    topic: &str,
    path: &str,
    shutdown: impl Future,
) -> Result<()> {
    let events = Events(Arc::new(
        File::options().append(true).create(true).open(path)?,
    ));
    let processor = builder
        .rebalance_listener(events.clone())
        .processor([topic])
        .concurrency(64)
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1))
        .commit_interval(Duration::from_millis(200))
        .shutdown_on(shutdown);
    Ok(processor
        .run(move |record| handle(events.clone(), record))
        .await?)
}

async fn handle(events: Events, record: Delivery) -> Result<()> {
    let (partition, offset) = (record.partition(), record.offset());
    let subject = format!(
        "{partition} {offset} {}",
        record.key_str()?.context("no key")?
    );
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

/// Lines of `EVENT PID PARTITION [OFFSET KEY]`. All members append to one file, which orders their events without a clock.
#[derive(Clone)]
struct Events(Arc<File>);

impl Events {
    fn append(&self, event: &str, subject: &str) {
        let line = format!("{event} {} {subject}", std::process::id());
        // SIGKILL can cut a write at a page boundary, which 64-byte lines never cross.
        let written = (&*self.0).write_all(format!("{line:63}\n").as_bytes());
        written.expect("the event file is writable");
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
