//! The command line and output that all peer programs share, with an implementation for those
//! written in Rust.
//!
//! A peer is a program that reads a whole topic several times through one Kafka client's public
//! API, and prints a JSON line for each pass ([`Pass`]). It fails with a message on stderr if a
//! pass does not receive all records within the time limit. With `--write`, it [writes](mod@write)
//! the records instead. With `--timed`, it works for a [fixed time](timed). With `--share-group`,
//! it reads as a [member of a share group](share).

pub mod share;
pub mod timed;
pub mod write;

use std::collections::HashMap;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use serde::Serialize;

/// The command line of a peer.
#[derive(Debug, clap::Parser)]
pub struct Arguments {
    /// Address of a broker.
    #[arg(long)]
    pub bootstrap_server: String,
    /// The topic to read, from the beginning of each partition.
    #[arg(long)]
    pub topic: String,
    /// The number of partitions in the topic.
    #[arg(long)]
    pub partitions: i32,
    /// The number of records in the topic. A pass ends after the last one.
    #[arg(long)]
    pub records: u64,
    /// How many times to read the topic.
    #[arg(long, default_value_t = 1)]
    pub passes: u32,
    /// The client API to read with, if the client has several.
    #[arg(long, default_value = "")]
    pub mode: String,
    /// A property of the client, as KEY=VALUE.
    #[arg(long, value_parser = property)]
    pub set: Vec<(String, String)>,
    /// The time limit of a pass, in seconds.
    #[arg(long, default_value_t = 120)]
    pub limit: u64,
    /// Connects with TLS, and trusts the CA certificate in this PEM file.
    #[arg(long)]
    pub ca: Option<String>,
    /// Each pass joins a new group with this prefix, and commits synchronously after every poll of
    /// up to [`POLL_RECORDS`] records.
    #[arg(long)]
    pub group: Option<String>,
    /// The options for writing.
    #[command(flatten)]
    pub writing: write::Writing,
    /// The options of a timed pass.
    #[command(flatten)]
    pub timing: timed::Timing,
    /// The options of a share group's member.
    #[command(flatten)]
    pub sharing: share::Sharing,
}

/// Java's default `max.poll.records`. A client without such polls commits after this many records.
pub const POLL_RECORDS: u64 = 500;

impl Arguments {
    /// The group to join for a pass.
    pub fn group_of(&self, pass: u32) -> Option<String> {
        self.group.as_ref().map(|prefix| format!("{prefix}-{pass}"))
    }

    /// A client's properties: the broker's address and the peer's `own`, which `--set` overrides.
    pub fn properties(&self, own: &[(&str, &str)]) -> HashMap<String, String> {
        let mut properties = HashMap::new();
        properties.insert("bootstrap.servers".into(), self.bootstrap_server.clone());
        for &(key, value) in own {
            properties.insert(key.into(), value.into());
        }
        properties.extend(self.set.iter().cloned());
        properties
    }

    /// Rejects `--group` and `--ca`, for peers that implement neither.
    ///
    /// # Errors
    /// Fails if one of them was given.
    pub fn without_group_or_tls(&self) -> Result<()> {
        ensure!(
            self.group.is_none() && self.ca.is_none(),
            "this peer has neither groups nor TLS"
        );
        Ok(())
    }

    /// Rejects `--set`, for clients that have no named properties.
    ///
    /// # Errors
    /// Fails if a property was set, because the results would otherwise be attributed to a setting
    /// that had no effect.
    pub fn without_properties(&self) -> Result<()> {
        match self.set.first() {
            Some((key, _)) => anyhow::bail!("this client has no property {key}"),
            None => Ok(()),
        }
    }
}

fn property(text: &str) -> Result<(String, String), String> {
    text.split_once('=')
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .ok_or_else(|| "give it as KEY=VALUE".to_owned())
}

/// The measurements of one pass, printed as one line of a peer's output.
#[derive(Debug, Serialize)]
pub struct Pass {
    /// Name and version of the client.
    pub client: String,
    /// Records read.
    pub records: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
    /// Seconds from the first call of the pass to the last record.
    pub wall_s: f64,
    /// The user and system CPU time of all threads during the pass, in seconds.
    pub cpu_s: f64,
    /// The peak resident memory since the program started, in bytes.
    pub max_rss: u64,
    /// See [`Tally::checksum`]. It is a decimal string, because JSON parsers may round large
    /// numbers.
    pub checksum: String,
    /// The number of poll calls.
    pub polls: u64,
    /// The time of each awaited send, or the latency of each stamped record, in seconds.
    pub latencies_s: Vec<f64>,
    /// The progress of a timed pass. Other passes may omit it.
    pub progress: timed::Progress,
}

/// Counts the records of a pass.
#[derive(Debug, Default)]
pub struct Tally {
    records: u64,
    offsets: u64,
    key_bytes: u64,
    value_bytes: u64,
    polls: u64,
    latencies_s: Vec<f64>,
    progress: timed::Progress,
}

impl Tally {
    /// Counts a record: its offset, and the lengths of key and value, a null counting 0.
    #[inline]
    pub fn add(&mut self, offset: i64, key: usize, value: usize) {
        self.records += 1;
        self.offsets = self.offsets.wrapping_add_signed(offset);
        self.key_bytes += key as u64;
        self.value_bytes += value as u64;
    }

    /// Counts a poll call.
    #[inline]
    pub fn polled(&mut self) {
        self.polls += 1;
    }

    /// The number of poll calls.
    #[inline]
    pub fn polls(&self) -> u64 {
        self.polls
    }

    /// The number of records.
    #[inline]
    pub fn records(&self) -> u64 {
        self.records
    }

    /// The wrapping sum of all offsets + 31 × all key lengths + 1,000,003 × all value lengths.
    pub fn checksum(&self) -> u64 {
        self.offsets
            .wrapping_add(self.key_bytes.wrapping_mul(31))
            .wrapping_add(self.value_bytes.wrapping_mul(1_000_003))
    }
}

/// Measures the elapsed time and CPU time of one pass.
#[derive(Debug)]
pub struct Meter {
    began: Instant,
    cpu: Duration,
    limit: Duration,
}

impl Meter {
    /// Starts measuring a pass.
    ///
    /// # Errors
    /// Fails if the process's resource usage cannot be read.
    pub fn begin(arguments: &Arguments) -> Result<Self> {
        Ok(Self {
            cpu: cpu()?,
            #[expect(
                clippy::disallowed_methods,
                reason = "the real clock is what is measured here"
            )]
            began: Instant::now(),
            limit: Duration::from_secs(arguments.limit),
        })
    }

    /// Enforces the time limit of the pass. It reads the clock, so call it periodically instead of
    /// for each record.
    ///
    /// # Errors
    /// Fails if the pass has exceeded its time limit.
    pub fn check(&self, tally: &Tally) -> Result<()> {
        ensure!(
            self.began.elapsed() < self.limit,
            "no more than {} records came within {} s",
            tally.records,
            self.limit.as_secs()
        );
        Ok(())
    }

    /// Ends the pass and prints its measurements.
    ///
    /// # Errors
    /// Fails if the process's resource usage cannot be read.
    pub fn end(&self, client: &str, tally: &Tally) -> Result<()> {
        let wall = self.began.elapsed();
        let cpu = cpu()?.saturating_sub(self.cpu);
        let pass = Pass {
            client: client.to_owned(),
            records: tally.records,
            bytes: tally.key_bytes + tally.value_bytes,
            wall_s: wall.as_secs_f64(),
            cpu_s: cpu.as_secs_f64(),
            max_rss: max_rss()?,
            checksum: tally.checksum().to_string(),
            polls: tally.polls,
            latencies_s: tally.latencies_s.clone(),
            progress: tally.progress.clone(),
        };
        println!("{}", serde_json::to_string(&pass)?);
        Ok(())
    }
}

/// User and system time of all threads of this process.
fn cpu() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    let of =
        |time: TimeVal| Duration::from_micros(u64::try_from(time.num_microseconds()).unwrap_or(0));
    Ok(of(usage.user_time()) + of(usage.system_time()))
}

/// The peak resident memory. `getrusage` is unsuitable, because its peak includes the process's
/// memory before `exec`.
fn max_rss() -> Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line
        .and_then(|line| line.split_whitespace().next())
        .context("no VmHWM in /proc/self/status")?;
    Ok(kib.parse::<u64>()? * 1024)
}

/// The name of a client crate and its version in `Cargo.lock`, for [`Pass::client`].
///
/// # Errors
/// Fails if the crate is not in this workspace's lock file.
pub fn crate_version(name: &str) -> Result<String> {
    let lock = include_str!("../../Cargo.lock");
    let package = format!("name = \"{name}\"\nversion = \"");
    let version = lock
        .split_once(&package)
        .and_then(|(_, rest)| rest.split_once('"'))
        .with_context(|| format!("{name} is not in Cargo.lock"))?;
    Ok(format!("{name} {}", version.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_follows_its_formula_and_wraps() {
        let mut tally = Tally::default();
        tally.add(7, 10, 100);
        tally.add(9, 0, 3);
        assert_eq!(tally.checksum(), 16 + 31 * 10 + 1_000_003 * 103);
        tally.add(i64::MAX, 0, 0);
        tally.add(i64::MAX, 0, 0);
        assert_eq!(tally.checksum(), 14 + 31 * 10 + 1_000_003 * 103);
    }

    #[test]
    fn cpu_time_and_peak_memory_are_measured() -> Result<()> {
        let before = cpu()?;
        let bytes = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!(cpu()? > before);
        assert!(max_rss()? >= bytes.len() as u64);
        Ok(())
    }

    #[test]
    fn crate_versions_come_from_the_lock_file() -> Result<()> {
        assert!(crate_version("krafka")?.starts_with("krafka 0."));
        assert!(crate_version("no-such-crate").is_err());
        Ok(())
    }
}
