//! The producer of `confluent-kafka`, with the settings of the Java peer.

use anyhow::{Result, bail};
use confluent_kafka::common::serialization::ByteArraySerializer;
use confluent_kafka::producer::{KafkaProducer, Producer, ProducerConfig, ProducerRecord};
use contract::write::{BATCH_BYTES, Input, Style};
use contract::{Arguments, Meter, crate_version};

use crate::CRATE;

pub(crate) async fn run(arguments: &Arguments, style: Style) -> Result<()> {
    let linger = match style {
        Style::Enqueue => "5",
        Style::Single => "0",
        Style::Concurrent => bail!("this peer has no concurrent sends"),
    };
    let own = [
        ("compression.type", arguments.writing.codec.as_str()),
        ("batch.size", &BATCH_BYTES.to_string()),
        ("max.request.size", &(4 << 20).to_string()),
        ("linger.ms", linger),
    ];
    let producer = KafkaProducer::<Vec<u8>, Vec<u8>>::new(
        ProducerConfig::new(&arguments.properties(&own))?,
        ByteArraySerializer::new(),
        ByteArraySerializer::new(),
    )?;
    let (input, client) = (Input::read(arguments)?, crate_version(CRATE)?);
    for _ in 0..arguments.passes {
        let (meter, mut tally) = (Meter::begin(arguments)?, input.tally());
        for (key, value) in input.records() {
            let record = ProducerRecord::with_key(arguments.topic.clone(), Some(key), Some(value));
            if style == Style::Single {
                let stop = tally.stopwatch();
                producer.send(record, None).await?.get().await?;
                stop();
            } else {
                drop(producer.send(record, None).await?);
            }
        }
        producer.flush().await?;
        meter.end(&client, &tally)?;
    }
    Ok(producer.close().await?)
}
