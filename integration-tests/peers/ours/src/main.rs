//! Our consumer, with its defaults: CRC on, `max.poll.records` 500, the actors on a thread of their own.
//!
//! The modes are `poll` (borrowed records), `local` (the same, with the actors on the application's thread), `batches`
//! (`poll_batches`, decoded on the polling thread) and `backlog` (polls without waiting, and sleeps when nothing is
//! buffered).

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;
use consumer_app::{Consumer, OffsetReset, Record, TopicPartition};
use contract::{Arguments, Meter, Tally, crate_version};
use tokio::task::LocalSet;

const WAIT: Duration = Duration::from_secs(1);
/// How long the mode `backlog` sleeps after an empty poll.
const AWAY: Duration = Duration::from_millis(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if arguments.mode != "local" {
        return run(arguments).await;
    }
    // The loop is a task beside the actors. Tokio checks for I/O once more before it resumes the future of `run_until`.
    let local = LocalSet::new();
    local.run_until(local.spawn_local(run(arguments))).await?
}

async fn run(arguments: Arguments) -> Result<()> {
    if arguments.group.is_some() {
        for index in 0..arguments.passes {
            let mut consumer = open(&arguments, arguments.group_of(index)).await?;
            pass(&mut consumer, &arguments).await?;
            consumer.close(WAIT).await?;
        }
        return Ok(());
    }
    let mut consumer = open(&arguments, None).await?;
    for _ in 0..arguments.passes {
        pass(&mut consumer, &arguments).await?;
        consumer.assign(Vec::<TopicPartition>::new()).await?;
    }
    Ok(consumer.close(WAIT).await?)
}

async fn open(arguments: &Arguments, group: Option<String>) -> Result<Consumer> {
    let mut builder = Consumer::builder()
        .bootstrap_servers(&arguments.bootstrap_server)
        .auto_offset_reset(OffsetReset::Earliest);
    if let Some(group) = group {
        builder = builder
            .set("group.id", &group)
            .set("enable.auto.commit", "false");
    }
    if let Some(ca) = &arguments.ca {
        builder = builder
            .set("security.protocol", "SSL")
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", ca);
    }
    for (key, value) in &arguments.set {
        builder = builder.set(key, value);
    }
    Ok(if arguments.mode == "local" {
        builder.spawn_local()?
    } else {
        builder.build().await?
    })
}

async fn pass(consumer: &mut Consumer, arguments: &Arguments) -> Result<()> {
    let client = crate_version("consumer-app")?;
    let topic = arguments.topic.as_str();
    let meter = Meter::begin(arguments)?;
    if arguments.group.is_some() {
        consumer.subscribe([topic]).await?;
    } else {
        let all = (0..arguments.partitions).map(|partition| TopicPartition::new(topic, partition));
        consumer.assign(all).await?;
    }
    let mut tally = Tally::default();
    while tally.records() < arguments.records {
        meter.check(&tally)?;
        let before = tally.records();
        read(consumer, &arguments.mode, &mut tally).await?;
        if arguments.group.is_some() && tally.records() > before {
            consumer.commit().await?;
        }
    }
    meter.end(&client, &tally)
}

async fn read(consumer: &mut Consumer, mode: &str, tally: &mut Tally) -> Result<()> {
    tally.polled();
    match mode {
        "poll" | "local" => {
            for record in &consumer.poll(WAIT).await? {
                add(tally, record);
            }
        }
        "batches" => {
            for batches in consumer.poll_batches(WAIT).await?.into_partitions() {
                for record in batches.decode()?.iter() {
                    add(tally, record);
                }
            }
        }
        "backlog" => {
            let records = consumer.poll(Duration::ZERO).await?;
            if records.is_empty() {
                tokio::time::sleep(AWAY).await;
            }
            for record in &records {
                add(tally, record);
            }
        }
        other => bail!("no mode {other:?}: there are poll, local, batches and backlog"),
    }
    Ok(())
}

#[inline]
fn add(tally: &mut Tally, record: Record<'_>) {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    tally.add(
        record.offset(),
        length(record.key()),
        length(record.value()),
    );
}
