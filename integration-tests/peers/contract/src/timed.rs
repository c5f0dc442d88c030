//! The contract of a timed pass, for clients whose rates differ too much to give them the same
//! number of records.
//!
//! The peer makes one pass, and takes no more records once `--seconds` have passed since its first
//! one, or once it has `--records`. It then flushes and commits what it has taken. Its clients have
//! their defaults, except that they do not compress.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::Serialize;

use crate::{Arguments, Meter, POLL_RECORDS, Tally, property};

/// A peer reads the clock and takes a sample at its first record, and then once per this many
/// records.
const SAMPLE_RECORDS: u64 = 100;

/// The options of a timed pass.
#[derive(Debug, clap::Args)]
pub struct Timing {
    /// Makes one timed pass of this task.
    #[arg(long)]
    pub timed: Option<Task>,
    /// The duration of the pass, from its first record.
    #[arg(long, default_value_t = 4)]
    pub seconds: u64,
    /// The topic to write. A copy also joins the group of this name.
    #[arg(long)]
    pub output: Option<String>,
    /// A property of the producer, as KEY=VALUE. `--set` applies only to the consumer.
    #[arg(long, value_parser = property)]
    pub set_producer: Vec<(String, String)>,
    /// The most records that a copy takes before it flushes and commits. franz-go has no limit by
    /// default.
    #[arg(long, default_value_t = POLL_RECORDS)]
    pub poll_records: u64,
    /// The application's work on each record, in nanoseconds. It sleeps, so that it takes no CPU
    /// time from the broker.
    #[arg(long, default_value_t = 0)]
    pub work_ns: u64,
    /// A copy uses transactions. Only this client and franz-go support it.
    #[arg(long)]
    pub exactly_once: bool,
    /// This client copies with a poll loop, as the others do, instead of with its processor.
    #[arg(long)]
    pub poll_loop: bool,
}

impl Timing {
    /// The topic to write.
    ///
    /// # Errors
    /// Fails if the topic is not named.
    pub fn output(&self) -> Result<&str> {
        self.output.as_deref().context("this task needs --output")
    }
}

/// What a timed pass does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Task {
    /// It reads all partitions of `--topic`, without a group.
    Read,
    /// It enqueues the records of `--input` for `--output`.
    Write,
    /// It copies the keys and values of `--topic` to `--output` at least once, and commits.
    Copy,
}

/// What a timed pass adds to its [output](crate::Pass).
#[derive(Clone, Debug, Default, Serialize)]
pub struct Progress {
    /// The records read from each partition, from which the runner calculates the checksum that it
    /// expects.
    pub counts: Vec<u64>,
    /// Pairs of the seconds since the first record, and the number of records until then.
    pub samples: Vec<(f64, u64)>,
}

/// Counts the records of a timed pass, and decides when it is over.
#[derive(Debug)]
pub struct TimedPass {
    meter: Meter,
    tally: Tally,
    first: Option<Instant>,
    elapsed: Duration,
    duration: Duration,
    most: u64,
    /// The work on [`SAMPLE_RECORDS`], and for how long earlier sleeps have exceeded theirs.
    work: Duration,
    overslept: Duration,
}

impl TimedPass {
    /// Starts the pass.
    ///
    /// # Errors
    /// Fails if the number of partitions is negative, or the process's resource usage cannot be
    /// read.
    pub fn begin(arguments: &Arguments) -> Result<Self> {
        let mut tally = Tally::default();
        tally.progress.counts = vec![0; arguments.partitions.try_into()?];
        Ok(Self {
            meter: Meter::begin(arguments)?,
            tally,
            first: None,
            elapsed: Duration::ZERO,
            duration: Duration::from_secs(arguments.timing.seconds),
            most: arguments.records,
            work: Duration::from_nanos(arguments.timing.work_ns * SAMPLE_RECORDS),
            overslept: Duration::ZERO,
        })
    }

    /// Counts a record that was read.
    #[inline]
    pub fn read(&mut self, partition: i32, offset: i64, key: &[u8], value: &[u8]) {
        self.tally.progress.counts[partition as usize] += 1;
        self.add(offset, key, value);
    }

    /// Counts a record of `--input` that was enqueued.
    #[inline]
    pub fn enqueued(&mut self, key: &[u8], value: &[u8]) {
        self.add(0, key, value);
    }

    #[inline]
    #[expect(
        clippy::disallowed_methods,
        reason = "the real clock is what is measured here"
    )]
    fn add(&mut self, offset: i64, key: &[u8], value: &[u8]) {
        if self.tally.records.is_multiple_of(SAMPLE_RECORDS) {
            self.elapsed = self.first.get_or_insert_with(Instant::now).elapsed();
            let sample = (self.elapsed.as_secs_f64(), self.tally.records);
            self.tally.progress.samples.push(sample);
            if !self.work.is_zero() {
                let began = Instant::now();
                std::thread::sleep(self.work.saturating_sub(self.overslept));
                self.overslept = (self.overslept + began.elapsed()).saturating_sub(self.work);
            }
        }
        self.tally.add(offset, key.len(), value.len());
    }

    /// Whether the peer should stop taking records.
    #[inline]
    pub fn is_over(&self) -> bool {
        self.elapsed >= self.duration || self.tally.records >= self.most
    }

    /// Prints the measurements.
    ///
    /// # Errors
    /// Fails if the process's resource usage cannot be read.
    pub fn end(&self, client: &str) -> Result<()> {
        self.meter.end(client, &self.tally)
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn a_pass_counts_each_partition_and_ends_with_the_topic() -> Result<()> {
        let line = "peer --bootstrap-server b --topic t --partitions 3 --records 201 --seconds 999";
        let mut pass = TimedPass::begin(&Arguments::try_parse_from(line.split(' '))?)?;
        for index in 0..201 {
            assert!(!pass.is_over());
            pass.read(index % 2, (index / 2).into(), b"key", b"value");
        }
        assert!(pass.is_over());
        let Progress { counts, samples } = pass.tally.progress;
        assert_eq!(counts, [101, 100, 0]);
        assert!(samples.iter().map(|sample| sample.1).eq([0, 100, 200]));
        Ok(())
    }
}
