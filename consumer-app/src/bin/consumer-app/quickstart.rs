//! `quickstart`: consumes a million records from an embedded broker, and verifies them.

mod check;
mod embedded;
mod live;
mod processing;
mod progress;

use std::time::Duration;

use anyhow::{anyhow, ensure};
use consumer_app::Consumer;
use tracing::info;

use self::check::Check;
use self::embedded::{Embedded, NODES, PARTITIONS, TOPIC};
use self::progress::Progress;
use super::inspect::Inspect;
use super::interrupt::Interrupt;
use super::stdout;
use super::tally::Rate;

/// The released tracing target, which log filters depend on.
const LOG: &str = "consumer_app::cli::quickstart";

const POLL: Duration = Duration::from_millis(500);
/// The run fails after this many consecutive empty polls.
const MAX_EMPTY_POLLS: u32 = 20;
/// The timeout for closing the consumer.
const CLOSE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// How many records to produce and read. They are kept in memory, about 100 bytes each.
    #[arg(long, value_name = "N", conflicts_with = "inspect", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    records: u64,
    #[command(flatten)]
    inspect: Inspect,
    /// With --inspect, show a processor with failing handlers instead of a poll loop.
    #[arg(long, requires = "inspect")]
    processor: bool,
}

pub(super) async fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut interrupt = Interrupt::listen()?;
    if arguments.processor {
        return processing::run(&arguments.inspect, interrupt).await;
    }
    if arguments.inspect.is_requested() {
        return live::run(&arguments.inspect, interrupt).await;
    }
    tokio::select! {
        biased;
        () = interrupt.wait() => Err(anyhow!("interrupted")),
        done = fill_and_read(arguments.records) => done,
    }
}

async fn fill_and_read(records: u64) -> anyhow::Result<()> {
    info!(target: LOG, records, "producing to the embedded broker");
    let progress = Progress::new("producing", records);
    let (broker, mut check) = Embedded::filled(records, progress).await?;

    let progress = Progress::new("consuming", records);
    let begin = tokio::time::Instant::now();
    let mut consumer = Consumer::builder()
        .bootstrap_servers(broker.bootstrap_servers())
        .group_id("quickstart")
        .build()
        .await?;
    let read = read(&mut consumer, &mut check, &progress).await;
    let seconds = begin.elapsed().as_secs_f64();
    consumer.close(CLOSE).await?;
    drop(progress);
    read?;
    let seen = check.finish()?;

    let rate = Rate::of(seen.records, seen.bytes, seconds);
    let program = std::env::args()
        .next()
        .unwrap_or_else(|| "consumer-app".to_owned());
    // A closed pipe is not a failure.
    let _ = stdout::print(format_args!(
        "\
records    {}
partitions {PARTITIONS}
brokers    {NODES}
seconds    {seconds:.3} ({rate})
checksum ok

Next, a broker for any Kafka client, and what is produced to it:
  {program} broker --topic orders:6
  {program} consume --bootstrap-server localhost:9092 --topic orders --from beginning",
        seen.records
    ))?;
    Ok(())
}

/// Polls until all produced records have arrived.
async fn read(
    consumer: &mut Consumer,
    check: &mut Check,
    progress: &Progress,
) -> anyhow::Result<()> {
    consumer.subscribe([TOPIC]).await?;
    let mut empty_polls = 0;
    while !check.is_complete() {
        let records = consumer.poll(POLL).await?;
        empty_polls = if records.is_empty() {
            empty_polls + 1
        } else {
            0
        };
        ensure!(
            empty_polls < MAX_EMPTY_POLLS,
            "the consumer stalled after {} records",
            check.seen().records
        );
        for record in &records {
            let key = record.key().map_or(0, <[u8]>::len);
            let value = record.value().map_or(0, <[u8]>::len);
            check.record(record.partition(), record.offset(), key, value)?;
        }
        progress.set_position(check.seen().records);
    }
    Ok(())
}
