//! The contract of a peer that writes. Its producer is idempotent, with `acks=all` and batches of
//! up to [`BATCH_BYTES`]. A pass ends when all its records are acknowledged. The runner checks the
//! log, so a pass's checksum is unused.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result};

use crate::{Arguments, Tally};

/// The size of each key.
pub const KEY_BYTES: usize = 10;
/// The default of this client, librdkafka and franz-go.
pub const BATCH_BYTES: usize = 1_000_000;

/// The options for writing.
#[derive(Debug, clap::Args)]
pub struct Writing {
    /// Writes `--records` records in each pass, instead of reading.
    #[arg(long)]
    pub write: Option<Style>,
    /// A file of keys, each followed by its value. A pass repeats it as often as needed.
    #[arg(long)]
    pub input: Option<PathBuf>,
    /// The size of each value.
    #[arg(long, default_value_t = 100)]
    pub size: usize,
    /// `none`, `lz4` or `zstd`.
    #[arg(long, default_value = "none")]
    pub codec: String,
}

/// How the application calls the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Style {
    /// It enqueues all records, and then flushes.
    Enqueue,
    /// It awaits each record before it sends the next, and has no linger.
    Single,
    /// Many tasks await their records. Only this client has it.
    Concurrent,
}

/// The contents of `--input`.
#[derive(Clone, Copy, Debug)]
pub struct Input {
    bytes: &'static [u8],
    stride: usize,
    records: usize,
}

impl Input {
    /// Reads the file, and keeps it until the process exits.
    ///
    /// # Errors
    /// Fails if the file is not named, or cannot be read.
    pub fn read(arguments: &Arguments) -> Result<Self> {
        let path = arguments
            .writing
            .input
            .as_ref()
            .context("--write needs --input")?;
        Ok(Self {
            bytes: fs::read(path)?.leak(),
            stride: KEY_BYTES + arguments.writing.size,
            records: arguments.records.try_into()?,
        })
    }

    /// The key and the value of a pass's record.
    pub fn get(self, index: usize) -> (&'static [u8], &'static [u8]) {
        self.bytes[index * self.stride % self.bytes.len()..][..self.stride].split_at(KEY_BYTES)
    }

    /// The keys and values of one pass.
    pub fn records(self) -> impl ExactSizeIterator<Item = (&'static [u8], &'static [u8])> {
        (0..self.records).map(move |index| self.get(index))
    }

    /// The totals of one pass.
    pub fn tally(self) -> Tally {
        let total = |size: usize| (self.records * size) as u64;
        Tally {
            records: total(1),
            key_bytes: total(KEY_BYTES),
            value_bytes: total(self.stride - KEY_BYTES),
            ..Tally::default()
        }
    }
}

impl Tally {
    /// Begins to time a send. Calling the result ends it.
    pub fn stopwatch(&mut self) -> impl FnOnce() {
        #[expect(
            clippy::disallowed_methods,
            reason = "the real clock is what is measured here"
        )]
        let began = Instant::now();
        move || self.latencies_s.push(began.elapsed().as_secs_f64())
    }
}
