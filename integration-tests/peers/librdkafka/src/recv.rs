//! Reads one record per call through the crate's `StreamConsumer`, on the same kind of runtime as
//! our program.

use std::time::Duration;

use anyhow::{Context, Result};
use contract::{Arguments, Meter, Tally};
use rdkafka::Message;
use rdkafka::consumer::{Consumer, StreamConsumer};

use crate::poll::{beginnings, config};

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> Result<()> {
    let consumer: StreamConsumer = config(arguments).create()?;
    let all = beginnings(arguments)?;
    let limit = Duration::from_secs(arguments.limit);
    for _ in 0..arguments.passes {
        let meter = Meter::begin(arguments)?;
        consumer.assign(&all)?;
        let reading = tokio::time::timeout(limit, read(&consumer, arguments.records));
        let tally = reading
            .await
            .context("the pass exceeded its time limit")??;
        meter.end(&crate::client(), &tally)?;
        consumer.unassign()?;
    }
    Ok(())
}

async fn read(consumer: &StreamConsumer, records: u64) -> Result<Tally> {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let mut tally = Tally::default();
    while tally.records() < records {
        tally.polled();
        let message = consumer.recv().await?;
        tally.add(
            message.offset(),
            length(message.key()),
            length(message.payload()),
        );
    }
    Ok(tally)
}
