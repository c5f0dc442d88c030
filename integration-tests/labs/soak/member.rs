//! A member in its own process, which consumes as its [`Group`] does. It takes commands from stdin,
//! and closes when stdin does.

use std::io::{self, BufRead};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use consumer_app::processor::{BoxError, Delivery, Outage, ProcessorHandle};
use consumer_app::{
    Consumer, ConsumerBuilder, ConsumerHandle, OffsetReset, PartitionStream, TopicPartition,
};
use fastrand::Rng;
use futures_util::StreamExt;
use integration_tests::pipeline;
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::{Instant, sleep};
use tracing_subscriber::EnvFilter;

use super::brokers::CA_FILE;
use super::journal::Journal;
use super::passwords::{MECHANISM, User};
use super::sample::Sample;

pub(crate) const TOPIC: &str = "events";

const POLL: Duration = Duration::from_millis(200);
/// How long a consumer stays out of the group when it rejoins.
const AWAY: Duration = Duration::from_secs(1);
const CLOSE: Duration = Duration::from_secs(30);
/// The mean interval between random seeks, pauses and resumes.
const ACTION_INTERVAL: Duration = Duration::from_secs(5);
/// How far back a seek goes, in records.
const BACK: i64 = 500;

/// A group, and the way in which its members consume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Group {
    /// Poll loops that seek and pause at random.
    Consumers,
    Processor,
    Sink,
    Streams,
    Pipeline,
    /// Processors in a share group.
    Share,
}

impl Group {
    pub(crate) const ALL: [Self; 6] = [
        Self::Consumers,
        Self::Processor,
        Self::Sink,
        Self::Streams,
        Self::Pipeline,
        Self::Share,
    ];
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Consumers => "consumers",
            Self::Processor => "processor",
            Self::Sink => "sink",
            Self::Streams => "streams",
            Self::Pipeline => "pipeline",
            Self::Share => "share",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
}

impl Protocol {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
        }
    }

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Classic => Self::Consumer,
            Self::Consumer => Self::Classic,
        }
    }
}

/// A line on a member's stdin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Print a [`Sample`] as JSON.
    Sample,
    /// Leave the group and join it again. Only for consumers.
    Rejoin,
    /// Resume all partitions, and stop seeking and pausing. Only for consumers.
    Settle,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) servers: String,
    /// The `client.id`.
    pub(crate) name: String,
    pub(crate) group: Group,
    pub(crate) protocol: Protocol,
    pub(crate) user: User,
    /// The directory of the CA certificate, the passwords and the journals.
    pub(crate) folder: PathBuf,
    /// Whether a consumer's actors run in the application's runtime, so that their tasks are
    /// counted.
    pub(crate) one_thread: bool,
}

/// Runs the member until stdin closes.
pub(crate) fn run(task: &Task) -> Result<()> {
    super::allocator::start_counting();
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("info"))?)
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let (sender, commands) = mpsc::unbounded_channel();
    thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        for command in lines.map_while(|line| serde_json::from_str(&line).ok()) {
            // The send fails only if the member has already stopped.
            let _ = sender.send(command);
        }
    });
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build_local(LocalOptions::default())?;
    runtime.block_on(async {
        match task.group {
            Group::Consumers => consume(task, commands).await,
            Group::Processor => process(task, commands).await,
            Group::Sink => write_batches(task, commands).await,
            Group::Streams => split(task, commands).await,
            Group::Pipeline => transform(task, commands).await,
            Group::Share => take_from_queue(task, commands).await,
        }
    })
}

/// The settings of every member.
fn client(task: &Task) -> ConsumerBuilder {
    let user = task.user.name();
    let password = format!("${{directory:{}:{user}}}", task.folder.display());
    Consumer::builder()
        .bootstrap_servers(&task.servers)
        .group_id(&task.group.to_string())
        .set("client.id", &task.name)
        .set("config.providers", "directory")
        .set("security.protocol", "SASL_SSL")
        .set("sasl.mechanism", MECHANISM)
        .set("sasl.username", user)
        .set("sasl.password", &password)
        .set(
            "ssl.ca.location",
            &task.folder.join(CA_FILE).to_string_lossy(),
        )
        .set("buffer.memory", "8388608")
        .set("request.timeout.ms", "5000")
}

/// The settings of a consumer group's member.
fn builder(task: &Task) -> ConsumerBuilder {
    let builder = client(task)
        .auto_offset_reset(OffsetReset::Earliest)
        .set("group.protocol", task.protocol.name());
    match task.protocol {
        Protocol::Classic => builder
            .set("session.timeout.ms", "10000")
            .set("heartbeat.interval.ms", "1000"),
        Protocol::Consumer => builder,
    }
}

async fn process(task: &Task, commands: UnboundedReceiver<Command>) -> Result<()> {
    let journal = Arc::new(Journal::open(&task.folder, task.group)?);
    let processor = builder(task)
        .processor([TOPIC])
        .concurrency(64)
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1));
    let closed = serve_samples(processor.handle(), commands);
    let handler = move |record| handle(Arc::clone(&journal), record);
    Ok(processor.shutdown_on(closed).run(handler).await?)
}

async fn take_from_queue(task: &Task, commands: UnboundedReceiver<Command>) -> Result<()> {
    let journal = Arc::new(Journal::open(&task.folder, task.group)?);
    let processor = client(task)
        .processor([TOPIC])
        .share_group()
        .concurrency(64)
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1));
    let closed = serve_samples(processor.handle(), commands);
    let handler = move |record| handle(Arc::clone(&journal), record);
    Ok(processor.shutdown_on(closed).run(handler).await?)
}

async fn handle(journal: Arc<Journal>, record: Delivery) -> Result<()> {
    sleep(Duration::from_millis(fastrand::u64(..10))).await;
    match fastrand::u16(..500) {
        0 if record.attempt() == 1 => bail!("a transient failure"),
        // Later records finish first, so that commits list finished ranges.
        1 => sleep(Duration::from_millis(500)).await,
        _ => {}
    }
    Ok(journal.append([(record.partition(), record.offset())])?)
}

async fn write_batches(task: &Task, commands: UnboundedReceiver<Command>) -> Result<()> {
    let journal = Arc::new(Journal::open(&task.folder, task.group)?);
    let processor = builder(task)
        .processor([TOPIC])
        .retry_backoff(Duration::from_millis(100), Duration::from_secs(1));
    let closed = serve_samples(processor.handle(), commands);
    let handler = move |rows| write(Arc::clone(&journal), rows);
    let sink = (processor.shutdown_on(closed)).run_sink(200, Duration::from_millis(500), handler);
    Ok(sink.await?)
}

async fn write(journal: Arc<Journal>, rows: Vec<Delivery>) -> Result<(), BoxError> {
    sleep(Duration::from_millis(fastrand::u64(..50))).await;
    match fastrand::u8(..100) {
        0 => Err(Outage::new("the store is down").into()),
        1 if rows.len() > 1 => Err("a transient failure".into()),
        _ => Ok(journal.append(rows.iter().map(|row| (row.partition(), row.offset())))?),
    }
}

async fn split(task: &Task, mut commands: UnboundedReceiver<Command>) -> Result<()> {
    let journal = Arc::new(Journal::open(&task.folder, task.group)?);
    let consumer = builder(task).build().await?;
    consumer.subscribe([TOPIC]).await?;
    let handle = consumer.handle();
    let serve = async {
        while let Some(command) = commands.recv().await {
            ensure!(command == Command::Sample, "{command:?} is for consumers");
            print_sample(&handle).await?;
        }
        handle.close(CLOSE).await?;
        Ok(())
    };
    let mut partitions = consumer.into_partition_streams(Duration::from_secs(5));
    let spawn = async {
        while let Some(partition) = partitions.next().await {
            match partition {
                Ok(partition) => drop(tokio::spawn(read(Arc::clone(&journal), partition))),
                Err(error) => tracing::warn!("poll: {error}"),
            }
        }
        Ok(())
    };
    tokio::try_join!(serve, spawn).map(drop)
}

async fn read(journal: Arc<Journal>, mut partition: PartitionStream) {
    while let Some(records) = partition.next().await {
        sleep(Duration::from_millis(fastrand::u64(..50))).await;
        let entries = records
            .iter()
            .map(|record| (record.partition(), record.offset()));
        // The panic drops the stream without a commit.
        journal.append(entries).expect("the journal is writable");
    }
}

async fn transform(task: &Task, commands: UnboundedReceiver<Command>) -> Result<()> {
    let builder = builder(task).set("transaction.timeout.ms", "10000");
    let processor = pipeline::processor(builder, TOPIC);
    let closed = serve_samples(processor.handle(), commands);
    Ok(processor
        .shutdown_on(closed)
        .run_transform(pipeline::transform)
        .await?)
}

/// Returns when stdin closes, or when a command fails. The lab then finds that the member has
/// stopped.
async fn serve_samples(processor: ProcessorHandle, mut commands: UnboundedReceiver<Command>) {
    let served = async {
        while let Some(command) = commands.recv().await {
            ensure!(command == Command::Sample, "{command:?} is for consumers");
            print_sample(&processor.consumer().await.context("not started")?).await?;
        }
        Ok(())
    };
    if let Err(error) = served.await {
        tracing::error!("{error:#}");
    }
}

async fn consume(task: &Task, mut commands: UnboundedReceiver<Command>) -> Result<()> {
    let journal = Journal::open(&task.folder, task.group)?;
    let mut consumer = if task.one_thread {
        builder(task).spawn_local()?
    } else {
        builder(task).build().await?
    };
    consumer.subscribe([TOPIC]).await?;
    let mut random = Rng::new();
    let mut next_action = Some(Instant::now() + ACTION_INTERVAL);
    loop {
        tokio::select! {
            biased;
            command = commands.recv() => match command {
                None => break,
                Some(Command::Sample) => print_sample(&consumer.handle()).await?,
                Some(Command::Rejoin) => {
                    consumer.unsubscribe().await?;
                    sleep(AWAY).await;
                    consumer.subscribe([TOPIC]).await?;
                }
                Some(Command::Settle) => {
                    next_action = None;
                    consumer.resume(&consumer.assignment()).await?;
                }
            },
            polled = consumer.poll(POLL) => match polled {
                Ok(records) => {
                    journal.append(records.iter().map(|record| (record.partition(), record.offset())))?;
                }
                Err(error) => tracing::warn!("poll: {error}"),
            },
        }
        if next_action.is_some_and(|next| Instant::now() >= next) {
            random_action(&consumer, &mut random).await;
            next_action = Some(Instant::now() + ACTION_INTERVAL.mul_f64(2.0 * random.f64()));
        }
    }
    consumer.close(CLOSE).await?;
    Ok(())
}

async fn print_sample(consumer: &ConsumerHandle) -> Result<()> {
    let requested = Instant::now();
    let metrics = consumer.metrics().await?;
    let echo = requested.elapsed().as_micros();
    let sample = Sample::read(&metrics, u64::try_from(echo)?)?;
    println!("{}", serde_json::to_string(&sample)?);
    Ok(())
}

/// Seeks back in one partition, pauses about half of the partitions, or resumes all. Errors are
/// only logged, because a partition may have been revoked meanwhile.
async fn random_action(consumer: &Consumer, random: &mut Rng) {
    let handle = consumer.handle();
    let all = handle.assignment();
    let some: Vec<&TopicPartition> = all.iter().filter(|_| random.bool()).collect();
    let done = match random.u8(..3) {
        0 => handle.pause(some).await,
        1 => handle.resume(&all).await,
        _ => {
            let Some(partition) = random.choice(&all) else {
                return;
            };
            let Some(position) = handle.position(partition) else {
                return;
            };
            handle.seek(partition, (position - BACK).max(0)).await
        }
    };
    if let Err(error) = done {
        tracing::info!("{error}");
    }
}
