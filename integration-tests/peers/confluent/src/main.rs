//! The crate `confluent-kafka`, a translation of the Java client. It reads on one thread, which
//! needs the least CPU time, and writes with a thread for each core.

mod write;

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use confluent_kafka::common::TopicPartition;
use confluent_kafka::common::serialization::BytesDeserializer;
use confluent_kafka::consumer::{Consumer, ConsumerConfig, KafkaConsumer};
use contract::{Arguments, Meter, Tally, crate_version};
use tokio::runtime::Builder;

const CRATE: &str = "confluent-kafka";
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
        ("group.protocol", "consumer"),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "earliest"),
    ];
    let config = ConsumerConfig::new(&arguments.properties(&own))?;
    let mut consumer =
        KafkaConsumer::new(config, BytesDeserializer::new(), BytesDeserializer::new())?;
    let topic = arguments.topic.as_str();
    consumer.partitions_for(topic).await?;
    let (meter, mut tally) = (Meter::begin(arguments)?, Tally::default());
    let all = (0..arguments.partitions).map(|partition| TopicPartition::new(topic, partition));
    consumer.assign(Vec::from_iter(all)).await?;
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        tally.polled();
        for record in &consumer.poll(WAIT).await? {
            let [key, value] = [record.key(), record.value()].map(|it| it.map_or(0, |it| it.len()));
            tally.add(record.offset(), key, value);
        }
    }
    meter.end(&crate_version(CRATE)?, &tally)?;
    Ok(consumer.close().await?)
}
