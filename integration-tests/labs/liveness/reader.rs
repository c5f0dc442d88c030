//! Our consumer, in its own process. It prints the same lines as the Java class `LivenessLab` in `read` mode.
//! They are words and not JSON, because `--against` reads the lines of earlier releases.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use clap::Args;
use consumer_app::{Consumer, Records, TopicPartition};
use integration_tests::lab::partitions;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::setting::PollPattern;

const POLL: Duration = Duration::from_millis(500);
const STORM: Duration = Duration::from_millis(1);
const PAUSES: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);

/// The arguments of a consumer process.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    topic: String,
    partitions: i32,
    #[arg(value_enum)]
    pattern: PollPattern,
    /// `KEY=VALUE` of the client's configuration.
    properties: Vec<String>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: &Arguments) -> Result<()> {
    let mut builder = Consumer::builder();
    for property in &arguments.properties {
        let (key, value) = property.split_once('=').context("KEY=VALUE")?;
        builder = builder.set(key, value);
    }
    let consumer = builder.build().await?;
    let all = partitions(&arguments.topic, arguments.partitions);
    consumer.assign(all.clone()).await?;
    let mut reader = Reader {
        consumer,
        all,
        resumed: BTreeMap::new(),
        paused: None,
        last_report: None,
    };
    let mut tick = interval(STORM);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let records = match arguments.pattern {
            PollPattern::Waits => Some(reader.consumer.poll(POLL).await),
            PollPattern::Storms => tokio::select! {
                biased;
                _ = tick.tick() => None,
                records = reader.consumer.poll(POLL) => Some(records),
            },
            PollPattern::Pauses => Some(reader.consumer.poll(PAUSES).await),
        };
        match records {
            Some(Ok(records)) => reader.print_records(&records)?,
            // A frozen broker is reported, while the others keep delivering.
            Some(Err(error)) if error.is_retriable() => eprintln!("{error}"),
            Some(Err(error)) => return Err(error.into()),
            None => {}
        }
        if arguments.pattern == PollPattern::Pauses {
            reader.pause_or_resume().await?;
        }
        reader.print_requests().await?;
    }
}

struct Reader {
    consumer: Consumer,
    all: Vec<TopicPartition>,
    /// When a partition was last resumed.
    resumed: BTreeMap<i32, u128>,
    paused: Option<TopicPartition>,
    /// When the request count was last printed.
    last_report: Option<Instant>,
}

impl Reader {
    /// Prints a line per record: its partition, offset and delivery time, and when its partition was last resumed.
    fn print_records(&self, records: &Records) -> io::Result<()> {
        let now = now();
        let mut out = io::stdout().lock();
        for record in records {
            let resumed = self.resumed.get(&record.partition()).unwrap_or(&0);
            let (partition, offset) = (record.partition(), record.offset());
            writeln!(out, "record {partition} {offset} {now} {resumed}")?;
        }
        Ok(())
    }

    /// Resumes the paused partition if there is one, and otherwise pauses a random one.
    async fn pause_or_resume(&mut self) -> Result<()> {
        match self.paused.take() {
            Some(paused) => {
                self.resumed.insert(paused.partition(), now());
                self.consumer.resume(&[paused]).await?;
            }
            None => {
                let chosen = self.all[fastrand::usize(..self.all.len())].clone();
                self.consumer.pause([&chosen]).await?;
                self.paused = Some(chosen);
            }
        }
        Ok(())
    }

    /// Prints the number of fetch requests so far, at most once per second.
    async fn print_requests(&mut self) -> Result<()> {
        if self
            .last_report
            .is_some_and(|last_report| last_report.elapsed() < SECOND)
        {
            return Ok(());
        }
        self.last_report = Some(Instant::now());
        let requests = self.consumer.metrics().await?.fetch_requests;
        writeln!(io::stdout().lock(), "requests {requests}")?;
        Ok(())
    }
}

/// Returns ns since the Unix epoch. The system clock is used because times are compared across processes.
fn now() -> u128 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_nanos()
}
