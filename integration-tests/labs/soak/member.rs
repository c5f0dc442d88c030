//! A member in its own process. It polls, seeks and pauses at random, and rejoins the group or prints a sample when
//! stdin requests it.

use std::io::{self, BufRead, Write};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use consumer_app::{Consumer, OffsetReset, TopicPartition};
use fastrand::Rng;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing_subscriber::EnvFilter;

use crate::sample::Sample;

/// The command to leave the group and join it again.
pub(crate) const REJOIN: &str = "rejoin";
/// The command to print a [`Sample`] as JSON.
pub(crate) const SAMPLE: &str = "sample";
pub(crate) const GROUP: &str = "soak";
pub(crate) const TOPIC: &str = "soak";

const POLL: Duration = Duration::from_millis(200);
/// How long the member stays out of the group when it rejoins.
const AWAY: Duration = Duration::from_secs(1);
const CLOSE: Duration = Duration::from_secs(10);
/// The mean interval between random seeks, pauses and resumes.
const ACTION_INTERVAL: Duration = Duration::from_secs(5);
/// How far back a seek goes, in records.
const BACK: i64 = 500;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    servers: String,
    protocol: String,
    /// Runs the actors in the application's runtime, so that their tasks are counted.
    #[arg(long)]
    one_thread: bool,
}

/// Runs the member until stdin closes.
pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().or_else(|_| EnvFilter::try_new("warn"))?)
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let (sender, commands) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            // The send fails only if the member has already stopped.
            let _ = sender.send(line);
        }
    });
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build_local(LocalOptions::default())?;
    runtime.block_on(soak(arguments, commands))
}

async fn soak(arguments: &Arguments, mut commands: mpsc::UnboundedReceiver<String>) -> Result<()> {
    let builder = Consumer::builder()
        .bootstrap_servers(&arguments.servers)
        .group_id(GROUP)
        .auto_offset_reset(OffsetReset::Earliest)
        .set("group.protocol", &arguments.protocol)
        .set("buffer.memory", "8388608")
        .set("request.timeout.ms", "5000");
    let mut consumer = if arguments.one_thread {
        builder.spawn_local()?
    } else {
        builder.build().await?
    };
    consumer.subscribe([TOPIC]).await?;
    let mut random = Rng::new();
    let mut next_action = Instant::now() + ACTION_INTERVAL;
    loop {
        let command = tokio::select! {
            biased;
            command = commands.recv() => Some(command),
            polled = consumer.poll(POLL) => {
                match polled {
                    Ok(records) => drop(records),
                    Err(error) => tracing::warn!("poll: {error}"),
                }
                None
            }
        };
        match command.as_ref().map(Option::as_deref) {
            None => {}
            Some(None) => break,
            Some(Some(SAMPLE)) => print_sample(&consumer).await?,
            Some(Some(REJOIN)) => {
                consumer.unsubscribe().await?;
                tokio::time::sleep(AWAY).await;
                consumer.subscribe([TOPIC]).await?;
            }
            Some(Some(other)) => anyhow::bail!("unknown command {other}"),
        }
        if Instant::now() >= next_action {
            random_action(&consumer, &mut random).await;
            next_action = Instant::now() + ACTION_INTERVAL.mul_f64(2.0 * random.f64());
        }
    }
    consumer.close(CLOSE).await?;
    Ok(())
}

async fn print_sample(consumer: &Consumer) -> Result<()> {
    let requested = Instant::now();
    let metrics = consumer.handle().metrics();
    let metrics = metrics.await?;
    let echo = requested.elapsed().as_micros();
    let sample = Sample::read(&metrics, u64::try_from(echo)?)?;
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, &sample)?;
    writeln!(out)?;
    out.flush().context("flush the sample")
}

/// Seeks back in one partition, pauses about half of the partitions, or resumes all. Errors are only logged, because a
/// partition may have been revoked meanwhile.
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
