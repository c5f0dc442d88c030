//! A group member in its own process, for suites that kill, freeze and terminate members.
//!
//! `member BOOTSTRAP_SERVERS TOPIC GROUP [KEY=VALUE]...`
//!
//! It prints `Partition:P<tab>Offset:O` for each record, the format of Kafka's console consumer,
//! and `fault TEXT` for errors and lost partitions, which clean rebalances never cause. Each poll's
//! records are flushed before the next poll, so no record is committed before it is printed. With
//! `enable.auto.commit=false` it commits on revocation and every [`COMMIT`]. SIGTERM closes the
//! consumer gracefully. `RUST_LOG` controls the log on stderr.
//!
//! With `processor.events=FILE` it runs a processor instead, prints each finished record, and
//! appends its handler calls to that file. With `processor.sink=true` as well, that processor is a
//! sink.
//! With `share.events=FILE` it joins a share group; see [`share`].
//! With `service.delay.ms=MILLISECONDS` it runs the processor of the README; see [`service`]. With
//! `pipeline=exactly-once` it writes outputs in transactions; see [`pipeline`]. With
//! `pipeline.until.end=true` as well it is a job, and `pipeline.rate=N` limits it to N records per
//! second. With `partition.streams=true` it prints each partition's records in a task of its own,
//! and commits only automatically or on revocation. With `follow.partitions=N` it ignores GROUP,
//! assigns N partitions, and sleeps for `follow.pause.ms` after each poll; see [`follow`].

mod events;
mod follow;
mod pipeline;
mod processor;
mod service;
mod share;
mod streams;

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use consumer_app::{
    Consumer, OffsetReset, RebalanceContext, RebalanceListener, Records, TopicPartition,
};
use integration_tests::lab::partitions;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tracing_subscriber::EnvFilter;

const COMMIT: Duration = Duration::from_secs(1);
const CLOSE: Duration = Duration::from_secs(20);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut end = signal(SignalKind::terminate())?;
    let filter = EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("info"))?;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [servers, topic, group, properties @ ..] = arguments.as_slice() else {
        bail!("usage: member BOOTSTRAP_SERVERS TOPIC GROUP [KEY=VALUE]...");
    };
    let mut builder = Consumer::builder().bootstrap_servers(servers);
    let (mut events, mut share_events, mut delay) = (None, None, None);
    let (mut is_sink, mut followed, mut pause) = (false, None, Duration::ZERO);
    for property in properties {
        let (key, value) = property.split_once('=').context("KEY=VALUE")?;
        match key {
            "processor.events" => events = Some(value),
            "processor.sink" => is_sink = value.parse()?,
            "share.events" => share_events = Some(value),
            "service.delay.ms" => delay = Some(Duration::from_millis(value.parse()?)),
            "follow.partitions" => followed = Some(partitions(topic, value.parse()?)),
            "follow.pause.ms" => pause = Duration::from_millis(value.parse()?),
            "pipeline" | "pipeline.until.end" | "pipeline.rate" | "partition.streams" => {}
            _ => builder = builder.set(key, value),
        }
    }
    let setting = |prefix| {
        properties
            .iter()
            .find_map(|property| property.strip_prefix(prefix))
    };
    if followed.is_none() {
        builder = builder.group_id(group);
    }
    if let Some(events) = share_events {
        let mode = setting("share.acknowledgement.mode=");
        return share::run(builder, topic, events, mode, end.recv()).await;
    }
    if setting("auto.offset.reset=").is_none() {
        builder = builder.auto_offset_reset(OffsetReset::Earliest);
    }
    if let Some(partitions) = followed {
        return follow::run(builder, partitions, pause).await;
    }
    if setting("pipeline=") == Some("exactly-once") {
        let is_job = setting("pipeline.until.end=") == Some("true");
        let rate = setting("pipeline.rate=").map(str::parse).transpose()?;
        return pipeline::run(builder, topic, is_job, rate, end.recv()).await;
    }
    if let Some(delay) = delay {
        return service::run(builder, topic, delay, end.recv()).await;
    }
    if let Some(events) = events {
        return processor::run(builder, topic, events, is_sink, end.recv()).await;
    }
    let commits = setting("enable.auto.commit=") == Some("false");
    if commits {
        builder = builder.rebalance_listener(CommitOnRevoke);
    }
    let mut consumer = builder.build().await?;
    consumer.subscribe([topic]).await?;
    if setting("partition.streams=") == Some("true") {
        return streams::run(consumer, end.recv()).await;
    }
    let mut committed = Instant::now();
    loop {
        let polled = tokio::select! {
            polled = consumer.poll(Duration::from_secs(1)) => polled,
            _ = end.recv() => break,
        };
        match polled {
            Ok(records) => print(&records)?,
            Err(error) => fault(&format!("poll: {error}")),
        }
        if commits && committed.elapsed() >= COMMIT {
            // The commit is rejected if the member was removed from the group. The next poll
            // reports the lost partitions.
            if let Err(error) = consumer.commit().await {
                tracing::warn!("not committed: {error}");
            }
            committed = Instant::now();
        }
    }
    if let Err(error) = consumer.close(CLOSE).await {
        fault(&format!("close: {error}"));
    }
    Ok(())
}

fn print(records: &Records) -> io::Result<()> {
    let mut lines = Vec::new();
    for record in records {
        writeln!(
            lines,
            "Partition:{}\tOffset:{}",
            record.partition(),
            record.offset()
        )?;
    }
    let mut out = io::stdout().lock();
    out.write_all(&lines)?;
    out.flush()
}

fn fault(text: &str) {
    println!("fault {text}");
}

struct CommitOnRevoke;

impl RebalanceListener for CommitOnRevoke {
    async fn revoked(&self, context: &RebalanceContext, partitions: &[TopicPartition]) {
        if let Err(error) = context.commit().await {
            fault(&format!("revoked, not committed: {error}: {partitions:?}"));
        }
    }

    async fn lost(&self, _: &RebalanceContext, partitions: &[TopicPartition]) {
        fault(&format!("lost: {partitions:?}"));
    }
}
