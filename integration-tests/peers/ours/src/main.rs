//! Our consumer, with its defaults: CRC on, `max.poll.records` 500, the actors on a thread of their
//! own.
//!
//! The modes are `poll` (borrowed records), `local` (the same, with the actors on the application's
//! thread), `batches` (`poll_batches`, decoded on the polling thread), `backlog` (polls without
//! waiting, and sleeps when nothing is buffered), `recv` (one owned record per call) and
//! `processor` (one pass through a handler, in a group). A share group's member also uses the
//! processor.

mod copy_loop;
mod timed;
mod write;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use consumer_app::processor::Delivery;
use consumer_app::{Consumer, ConsumerBuilder, OffsetReset, Record, TopicPartition};
use contract::{Arguments, Meter, Tally, crate_version};
use tokio::sync::Notify;
use tokio::task::LocalSet;

const WAIT: Duration = Duration::from_secs(1);
/// How long the mode `backlog` sleeps after an empty poll.
const AWAY: Duration = Duration::from_millis(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(task) = arguments.timing.timed {
        return timed::run(&arguments, task).await;
    }
    if let Some(style) = arguments.writing.write {
        return write::run(&arguments, style).await;
    }
    if arguments.mode != "local" {
        return run(arguments).await;
    }
    // The loop is a task beside the actors. Tokio checks for I/O once more before it resumes the
    // future of `run_until`.
    let local = LocalSet::new();
    local.run_until(local.spawn_local(run(arguments))).await?
}

async fn run(arguments: Arguments) -> Result<()> {
    if arguments.mode == "processor" || arguments.sharing.share_group.is_some() {
        return process(&arguments).await;
    }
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

fn builder(arguments: &Arguments, group: Option<String>) -> ConsumerBuilder {
    let builder = connected(arguments).auto_offset_reset(OffsetReset::Earliest);
    match group {
        Some(group) => builder.group_id(&group).set("enable.auto.commit", "false"),
        None => builder,
    }
}

/// A builder without the settings that a share group rejects.
fn connected(arguments: &Arguments) -> ConsumerBuilder {
    let mut builder = Consumer::builder().bootstrap_servers(&arguments.bootstrap_server);
    if let Some(ca) = &arguments.ca {
        builder = builder
            .set("security.protocol", "SSL")
            .set("ssl.truststore.type", "PEM")
            .set("ssl.truststore.location", ca);
    }
    for (key, value) in &arguments.set {
        builder = builder.set(key, value);
    }
    builder
}

async fn open(arguments: &Arguments, group: Option<String>) -> Result<Consumer> {
    let builder = builder(arguments, group);
    Ok(if arguments.mode == "local" {
        builder.spawn_local()?
    } else {
        builder.build().await?
    })
}

/// Runs the processor with its default settings, in the share group or else in a group that is
/// named after the topic.
async fn process(arguments: &Arguments) -> Result<()> {
    ensure!(arguments.passes == 1, "the mode processor makes one pass");
    let meter = Meter::begin(arguments)?;
    let shared = Arc::new((Mutex::new(Tally::default()), Notify::new()));
    let (records, counting) = (arguments.records, Arc::clone(&shared));
    let limit = Duration::from_secs(arguments.limit);
    let is_stamped = arguments.sharing.stamped;
    let processor = match &arguments.sharing.share_group {
        Some(group) => (connected(arguments).group_id(group))
            .processor([&arguments.topic])
            .share_group(),
        None => builder(arguments, Some(arguments.topic.clone())).processor([&arguments.topic]),
    };
    processor
        .shutdown_on(tokio::time::timeout(limit, shared.1.notified()))
        .run(move |record: Delivery| {
            let (tally, all_counted) = &*counting;
            let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
            tally.add(
                record.offset(),
                length(record.key()),
                length(record.value()),
            );
            if tally.records() == records {
                all_counted.notify_one();
            }
            std::future::ready(match is_stamped {
                true => tally.add_latency(record.value().unwrap_or_default()),
                false => Ok(()),
            })
        })
        .await?;
    let tally = shared.0.lock().unwrap_or_else(PoisonError::into_inner);
    meter.check(&tally)?;
    meter.end(&crate_version("consumer-app")?, &tally)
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
    if arguments.mode == "recv" {
        ensure!(arguments.group.is_none(), "the mode recv makes no commits");
        let limit = Duration::from_secs(arguments.limit);
        let reading = tokio::time::timeout(limit, receive(consumer, arguments.records));
        let tally = reading
            .await
            .context("the pass exceeded its time limit")??;
        return meter.end(&client, &tally);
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

async fn receive(consumer: &mut Consumer, records: u64) -> Result<Tally> {
    let mut tally = Tally::default();
    while tally.records() < records {
        tally.polled();
        let message = consumer.recv().await?;
        tally.add(
            message.offset(),
            length(message.key()),
            length(message.value()),
        );
    }
    Ok(tally)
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
        other => {
            bail!("no mode {other:?}: there are poll, local, batches, backlog, recv and processor")
        }
    }
    Ok(())
}

#[inline]
fn length(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(0, <[u8]>::len)
}

#[inline]
fn add(tally: &mut Tally, record: Record<'_>) {
    tally.add(
        record.offset(),
        length(record.key()),
        length(record.value()),
    );
}
