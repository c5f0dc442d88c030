//! The krafka peer. Its limits on buffered records are lifted, because with them it fetches a topic
//! about twenty times over.

mod write;

use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use contract::{Arguments, Meter, POLL_RECORDS, Tally, crate_version};
use krafka::Kafka;
use krafka::auth::{AuthConfig, TlsConfig};
use krafka::consumer::{AutoOffsetReset, Consumer};

const WAIT: Duration = Duration::from_secs(1);

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(style) = arguments.writing.write {
        return write::run(&arguments, style).await;
    }
    arguments.without_properties()?;
    let mut builder = Kafka::builder(arguments.bootstrap_server.clone());
    if let Some(ca) = &arguments.ca {
        builder = builder.security(AuthConfig::ssl(TlsConfig::new().with_ca_cert(ca)));
    }
    let kafka = builder.connect().await?;
    if arguments.group.is_some() {
        for group in (0..arguments.passes).filter_map(|pass| arguments.group_of(pass)) {
            let consumer = kafka
                .consumer(group)
                .auto_offset_reset(AutoOffsetReset::Earliest)
                .enable_auto_commit(false)
                .max_poll_records(POLL_RECORDS.try_into()?)
                // With a poll limit, 0 keeps only two polls of a response and fetches the rest
                // again.
                .max_buffered_records(arguments.records.try_into()?)
                .build()
                .await?;
            let meter = Meter::begin(&arguments)?;
            consumer.subscribe([&arguments.topic]).await?;
            read(&consumer, &arguments, meter).await?;
            consumer.close().await?;
        }
        return Ok(());
    }
    let consumer = kafka
        .consumer_without_group()
        .auto_offset_reset(AutoOffsetReset::Earliest)
        .enable_auto_commit(false)
        .max_poll_records(-1)
        .max_buffered_records(0)
        .build()
        .await?;
    let partitions: Vec<i32> = (0..arguments.partitions).collect();
    consumer
        .assign(&arguments.topic, partitions.clone())
        .await?;
    for _ in 0..arguments.passes {
        let meter = Meter::begin(&arguments)?;
        for &partition in &partitions {
            consumer.seek(&arguments.topic, partition, 0).await?;
        }
        read(&consumer, &arguments, meter).await?;
    }
    Ok(())
}

async fn read(consumer: &Consumer, arguments: &Arguments, meter: Meter) -> Result<()> {
    let client = crate_version("krafka")?;
    let mut tally = Tally::default();
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        tally.polled();
        let before = tally.records();
        for record in consumer.poll(WAIT).await? {
            let length = |bytes: Option<usize>| bytes.unwrap_or(0);
            tally.add(
                record.offset,
                length(record.key.as_ref().map(|key| key.len())),
                length(record.value.as_ref().map(|value| value.len())),
            );
        }
        if arguments.group.is_some() && tally.records() > before {
            consumer.commit().await?;
        }
    }
    meter.end(&client, &tally)
}
