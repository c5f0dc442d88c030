//! partitionline's producer.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use contract::write::{BATCH_BYTES, Input, Style};
use contract::{Arguments, Meter, crate_version};
use partitionline::{Compression, Error, ProduceRecord, Producer, ProducerConfig};

use crate::CRATE;

/// The wait before a rejected record is offered again. The client has no call that waits for room,
/// and retrying at once would count as its CPU time.
const BACKOFF: Duration = Duration::from_millis(1);

pub(crate) async fn run(arguments: &Arguments, style: Style) -> Result<()> {
    arguments.without_properties()?;
    let config = ProducerConfig::bootstrap([&arguments.bootstrap_server])
        .idempotent(true)
        .batch_bytes(BATCH_BYTES)
        .compression(Compression::from_name(&arguments.writing.codec)?);
    let config = match style {
        Style::Enqueue => config,
        Style::Single => config.linger(Duration::ZERO),
        Style::Concurrent => bail!("this peer has no concurrent sends"),
    };
    let producer = Producer::new(config).await?;
    let topic = Arc::<str>::from(arguments.topic.as_str());
    let input = Input::read(arguments)?;
    for _ in 0..arguments.passes {
        let meter = Meter::begin(arguments)?;
        let mut tally = input.tally();
        for (key, value) in input.records() {
            let record = || ProduceRecord::to(Arc::clone(&topic)).key(key).value(value);
            if style == Style::Single {
                let stop = tally.stopwatch();
                producer.send(record()).await?;
                stop();
            } else {
                enqueue(&producer, record).await?;
            }
        }
        producer.flush().await?;
        meter.end(&crate_version(CRATE)?, &tally)?;
    }
    Ok(producer.close().await?)
}

/// `try_send` consumes a record that it rejects, so each attempt needs a new one.
async fn enqueue(producer: &Producer, record: impl Fn() -> ProduceRecord) -> Result<()> {
    loop {
        match producer.try_send(record()) {
            Err(Error::QueueFull) => tokio::time::sleep(BACKOFF).await,
            result => return Ok(result?),
        }
    }
}
