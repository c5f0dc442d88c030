//! `perf`: reads a topic and reports the throughput, CPU time and memory.

mod cost;
mod share;

use std::fmt;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use clap::builder::NonEmptyStringValueParser;
use consumer_app::{Consumer, ConsumerHandle};
use serde::Serialize;
use tokio::time::Instant;

use self::cost::Cost;
use super::connect::{CommandSettings, Connection};
use super::interrupt::Interrupt;
use super::output::Reader;
use super::stdout;
use super::tally::{Rate, Tally};
use super::throttle::Throttle;

/// A pass fails when no position has moved for this long, unless a quota is the reason.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(500);
/// The timeout for closing the consumer.
const CLOSE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    connection: Connection,
    /// The topic to read: all partitions, from the beginning.
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    topic: String,
    /// Read as a member of this group, which must have no committed offsets. Commits nothing.
    #[arg(short, long, value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Read as a member of this share group, and accept the records: each pass continues after the
    /// previous one. Timing starts with the assignment.
    #[arg(long, value_name = "GROUP", conflicts_with = "group", value_parser = NonEmptyStringValueParser::new())]
    share_group: Option<String>,
    /// Number of records to read per pass.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    records: u64,
    /// Number of passes, each with a new consumer.
    #[arg(long, value_name = "K", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    passes: u32,
    /// Print one JSON object per pass.
    #[arg(long)]
    json: bool,
}

/// The measurements of one pass. The field names are those of the JSON output.
#[derive(Debug, Serialize)]
struct Pass {
    records: u64,
    /// The bytes of keys and values.
    bytes: u64,
    /// The seconds from the assignment or subscription to the last record.
    wall_s: f64,
    /// The user and system CPU seconds of all threads during `wall_s`.
    cpu_s: f64,
    /// The peak resident memory since the program started, in bytes.
    max_rss: u64,
    fetch_requests: u64,
    /// Bytes of fetch responses.
    bytes_received: u64,
    /// The checksum as a decimal string, because JSON parsers would round such a large number to a
    /// float.
    checksum: String,
}

/// The human-readable form.
impl fmt::Display for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} records in {:.3} s ({}), {:.3} s of CPU ({:.0} ns a record), {:.0} MB of memory, {} fetch requests, checksum {}",
            self.records,
            self.wall_s,
            Rate::of(self.records, self.bytes, self.wall_s),
            self.cpu_s,
            self.cpu_s * 1e9 / self.records as f64,
            self.max_rss as f64 / 1e6,
            self.fetch_requests,
            self.checksum
        )
    }
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut interrupt = Interrupt::listen()?;
    for _ in 0..arguments.passes {
        let pass = match &arguments.share_group {
            Some(group) => share::run_pass(&arguments, group, &mut interrupt).await?,
            None => run_pass(&arguments, &mut interrupt).await?,
        };
        let reader = if arguments.json {
            stdout::print(serde_json::to_string(&pass)?)?
        } else {
            stdout::print(&pass)?
        };
        if reader == Reader::Gone {
            break;
        }
    }
    Ok(())
}

async fn run_pass(arguments: &Arguments, interrupt: &mut Interrupt) -> anyhow::Result<Pass> {
    let mut overrides = vec![
        ("auto.offset.reset", "earliest"),
        // Without commits, every pass reads the same records.
        ("enable.auto.commit", "false"),
    ];
    if let Some(group) = &arguments.group {
        overrides.push(("group.id", group));
    }
    let command = CommandSettings {
        overrides,
        ..CommandSettings::default()
    };
    let mut consumer = arguments.connection.open(&command).await?;
    let pass = tokio::select! {
        biased;
        () = interrupt.wait() => Err(anyhow!("interrupted")),
        pass = pass(&mut consumer, arguments) => pass,
    };
    let closed = consumer.close(CLOSE).await;
    let pass = pass?;
    closed?;
    Ok(pass)
}

async fn pass(consumer: &mut Consumer, arguments: &Arguments) -> anyhow::Result<Pass> {
    // A group member needs no partition list, but the lookup reports a missing topic.
    let partitions = consumer.partitions_for(&arguments.topic).await?;
    let begin = Instant::now();
    let before = Cost::so_far()?;
    if arguments.group.is_some() {
        consumer.subscribe([&arguments.topic]).await?;
    } else {
        consumer.assign(partitions).await?;
    }
    let tally = read(consumer, arguments.records).await?;
    measure(consumer, tally, begin, &before).await
}

async fn measure(
    consumer: &ConsumerHandle,
    tally: Tally,
    begin: Instant,
    before: &Cost,
) -> anyhow::Result<Pass> {
    let wall = begin.elapsed();
    let after = Cost::so_far()?;
    let metrics = consumer.metrics().await?;
    Ok(Pass {
        records: tally.records,
        bytes: tally.bytes,
        wall_s: wall.as_secs_f64(),
        cpu_s: after.cpu.saturating_sub(before.cpu).as_secs_f64(),
        max_rss: after.max_rss_bytes,
        fetch_requests: metrics.fetch_requests,
        bytes_received: metrics.bytes_received,
        checksum: tally.checksum.to_string(),
    })
}

async fn read(consumer: &mut Consumer, records: u64) -> anyhow::Result<Tally> {
    let mut tally = Tally::default();
    let mut throttle = Throttle::default();
    let mut idle_since = None;
    while tally.records < records {
        let polled = consumer.poll(POLL).await?;
        let has_moved = !polled.is_empty() || !polled.next_offsets().is_empty();
        if has_moved || (throttle.is_active(consumer).await? && !is_at_end(consumer)) {
            idle_since = None;
        } else {
            ensure!(
                idle_since.get_or_insert_with(Instant::now).elapsed() < STALL_TIMEOUT,
                "received {} of {records} records, then none for {} s; {}",
                tally.records,
                STALL_TIMEOUT.as_secs(),
                if is_at_end(consumer) {
                    "check that the topic has that many"
                } else {
                    "the end of the topic was not reached"
                }
            );
        }
        let left = usize::try_from(records - tally.records).unwrap_or(usize::MAX);
        for record in polled.iter().take(left) {
            tally.add(&record);
        }
    }
    Ok(tally)
}

fn is_at_end(consumer: &Consumer) -> bool {
    let assigned = consumer.assignment();
    !assigned.is_empty()
        && assigned
            .iter()
            .all(|partition| consumer.is_at_end(partition) == Some(true))
}
