//! krafka's producer.

use std::time::Duration;

use anyhow::{Result, bail};
use contract::write::{BATCH_BYTES, Input, Style};
use contract::{Arguments, Meter, crate_version};
use krafka::producer::Record;
use krafka::{Compression, Kafka};

pub(crate) async fn run(arguments: &Arguments, style: Style) -> Result<()> {
    let kafka = Kafka::builder(arguments.bootstrap_server.clone())
        .connect()
        .await?;
    let builder = kafka.producer().batch_size(BATCH_BYTES).compression(
        match arguments.writing.codec.as_str() {
            "none" => Compression::None,
            "lz4" => Compression::Lz4,
            "zstd" => Compression::Zstd,
            other => bail!("no codec {other:?}: there are none, lz4 and zstd"),
        },
    );
    let producer = match style {
        Style::Enqueue => builder.build().await?,
        Style::Single => builder.linger(Duration::ZERO).build().await?,
        Style::Concurrent => bail!("this peer has no concurrent sends"),
    };
    let (input, client) = (Input::read(arguments)?, crate_version("krafka")?);
    for _ in 0..arguments.passes {
        let (meter, mut tally) = (Meter::begin(arguments)?, input.tally());
        for (key, value) in input.records() {
            let record = Record::new(&arguments.topic, value).key(key);
            if style == Style::Single {
                let stop = tally.stopwatch();
                drop(producer.send(record).await?);
                stop();
            } else {
                drop(producer.enqueue(record).await?);
            }
        }
        producer.flush().await?;
        meter.end(&client, &tally)?;
    }
    Ok(())
}
