//! The partitionline peer. It reads on one thread, which needs the least CPU time, and writes with
//! a thread for each core.

mod write;

use anyhow::{Result, bail};
use clap::Parser;
use contract::{Arguments, Meter, Tally, crate_version};
use partitionline::{Consumer, ConsumerConfig};
use tokio::runtime::Builder;

const CRATE: &str = "partitionline";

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

/// The client has a method for each setting, so `--set` takes Java's name for it.
fn config(arguments: &Arguments) -> Result<ConsumerConfig> {
    let mut config = ConsumerConfig::bootstrap([&arguments.bootstrap_server]);
    for (key, value) in &arguments.set {
        config = match key.as_str() {
            "max.partition.fetch.bytes" => config.max_partition_fetch_bytes(value.parse()?),
            _ => bail!("this peer has no property {key}"),
        };
    }
    Ok(config)
}

/// Makes one pass with a new consumer, which is connected before the pass begins.
async fn read(arguments: &Arguments) -> Result<()> {
    let mut consumer = Consumer::new(config(arguments)?).await?;
    consumer.assign_topic(&arguments.topic, 0).await?;

    let meter = Meter::begin(arguments)?;
    let mut tally = Tally::default();
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        tally.polled();
        for record in consumer.fetch().await?.iter() {
            let key = record.key().map_or(0, <[u8]>::len);
            let value = record.value().map_or(0, <[u8]>::len);
            tally.add(record.offset(), key, value);
        }
    }
    meter.end(&crate_version(CRATE)?, &tally)?;
    Ok(consumer.close().await?)
}
