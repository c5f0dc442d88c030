//! The kacrab peer. It reads on one thread, which needs the least CPU time, and writes with a
//! thread for each core.

mod write;

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use contract::{Arguments, Meter, Tally, crate_version};
use kacrab::common::TopicPartition;
use kacrab::consumer::Consumer;
use tokio::runtime::Builder;

const CRATE: &str = "kacrab";
const WAIT: Duration = Duration::from_secs(1);

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    arguments.without_group_or_tls()?;
    if let Some(style) = arguments.writing.write {
        let runtime = Builder::new_multi_thread().enable_all().build()?;
        return runtime.block_on(write::run(&arguments, style));
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    (0..arguments.passes).try_for_each(|_| runtime.block_on(read(&arguments)))
}

/// Makes one pass with a new consumer, which is connected before the pass begins.
async fn read(arguments: &Arguments) -> Result<()> {
    let own = [
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
    ];
    let mut consumer = Consumer::from_map(arguments.properties(&own)).await?;
    let partition = |index| TopicPartition::new(&arguments.topic, index);
    let partitions = Vec::from_iter((0..arguments.partitions).map(partition));
    consumer.beginning_offsets(&partitions).await?;

    let meter = Meter::begin(arguments)?;
    let mut tally = Tally::default();
    consumer.assign(partitions)?;
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        tally.polled();
        for record in consumer.poll(WAIT).await?.iter() {
            let key = record.key.as_deref().map_or(0, <[u8]>::len);
            let value = record.value.as_deref().map_or(0, <[u8]>::len);
            tally.add(record.offset, key, value);
        }
    }
    meter.end(&crate_version(CRATE)?, &tally)?;
    consumer.close().await;
    Ok(())
}
