//! What the labs share: their brokers, targets, statistics, CPU time and memory.

#[cfg(feature = "lab")]
mod broker;

use std::cmp::Ordering;
use std::time::Duration;
use std::{fmt, fs};

use anyhow::{Context, Result};
use consumer_app::TopicPartition;

#[cfg(feature = "lab")]
pub use broker::{Broker, Embedded};

/// The JVM option for the optimizing JIT compiler, which production brokers and clients run with.
pub const FULL_JIT: &str = "-XX:TieredStopAtLevel=4";

/// The first `count` partitions of a topic.
pub fn partitions(topic: &str, count: i32) -> Vec<TopicPartition> {
    Vec::from_iter((0..count).map(|index| TopicPartition::new(topic, index)))
}

/// A requirement on a lab's measurements, and whether they meet it.
#[derive(Clone, Debug)]
pub struct Target {
    /// The requirement, usually with the measured value.
    pub description: String,
    /// Whether the measurements meet the requirement.
    pub is_met: bool,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = if self.is_met { "reached" } else { "MISSED" };
        write!(f, "{outcome}: {}", self.description)
    }
}

/// Prints the targets as a Markdown list, and returns whether all are met.
pub fn print_targets(targets: &[Target]) -> bool {
    for target in targets {
        println!("- {target}");
    }
    targets.iter().all(|target| target.is_met)
}

/// The outcome of a target, for a cell of a Markdown table.
pub fn outcome_cell(is_met: bool) -> &'static str {
    if is_met { "met" } else { "**missed**" }
}

/// The median. For an even count it is the greater of the two middle values.
///
/// # Panics
/// Panics if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    median_by(values, f64::total_cmp)
}

/// Like [`median`], for values that `compare` orders.
///
/// # Panics
/// Panics if there are no values.
pub fn median_by<T>(
    values: impl IntoIterator<Item = T>,
    compare: impl FnMut(&T, &T) -> Ordering,
) -> T {
    let mut values: Vec<T> = values.into_iter().collect();
    values.sort_by(compare);
    values.swap_remove(values.len() / 2)
}

/// The nearest-rank percentile of sorted values, for a `fraction` from 0 to 1. It is NaN if there
/// are no values.
pub fn percentile(sorted: &[f64], fraction: f64) -> f64 {
    let rank = (fraction * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.max(1) - 1).copied().unwrap_or(f64::NAN)
}

/// The user and system CPU time of this process, with a resolution of 1 µs.
///
/// # Errors
/// Fails if `getrusage` does.
#[cfg(all(unix, feature = "lab"))]
pub fn cpu_time() -> Result<Duration> {
    use nix::sys::resource::{UsageWho, getrusage};
    use nix::sys::time::TimeValLike;

    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Ok(Duration::from_micros(micros.try_into()?))
}

/// The user and system CPU time of another process, with a resolution of 10 ms.
///
/// # Errors
/// Fails if the process does not exist, or the system is not Linux.
pub fn cpu_time_of(pid: u32) -> Result<Duration> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("read {path}"))?;
    parse_cpu_time(&stat).with_context(|| format!("{path} has no CPU times: {stat:?}"))
}

fn parse_cpu_time(stat: &str) -> Option<Duration> {
    /// The unit of the times in `/proc`, which is 1 / `USER_HZ`.
    const TICK: Duration = Duration::from_millis(10);
    // The process name, in parentheses, may itself contain spaces and parentheses.
    let (_, fields) = stat.rsplit_once(')')?;
    let mut ticks = fields.split_whitespace().skip(11).map(str::parse::<u32>);
    let (user, system) = (ticks.next()?.ok()?, ticks.next()?.ok()?);
    Some(TICK * user + TICK * system)
}

/// A memory size from `/proc/self/status`, such as `VmRSS` or its peak `VmHWM`, in bytes.
///
/// # Errors
/// Fails if the field does not exist, or the system is not Linux.
pub fn rss(field: &str) -> Result<u64> {
    Ok(process_status(field)? * 1024)
}

/// The number in a field of `/proc/self/status`, such as `Threads`. Memory sizes are in KiB.
///
/// # Errors
/// Fails if the field does not exist, or the system is not Linux.
pub fn process_status(field: &str) -> Result<u64> {
    process_status_of(std::process::id(), field)
}

/// Like [`process_status`], for another process.
///
/// # Errors
/// Fails if the process or the field does not exist, or the system is not Linux.
pub fn process_status_of(pid: u32, field: &str) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status =
        fs::read_to_string(&path).with_context(|| format!("read {path}, which requires Linux"))?;
    parse_status(&status, field).with_context(|| format!("{path} has no number {field}"))
}

fn parse_status(status: &str, field: &str) -> Option<u64> {
    let value = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_count_is_the_upper_middle_value() {
        assert_eq!(median([3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median([4.0, 1.0, 2.0, 8.0]), 4.0);
    }

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let sorted = [1.0, 2.0, 3.0, 4.0];
        let found = [0.0, 0.5, 0.51, 1.0].map(|fraction| percentile(&sorted, fraction));
        assert_eq!(found, [1.0, 2.0, 3.0, 4.0]);
        assert!(percentile(&[], 0.5).is_nan());
    }

    #[test]
    fn cpu_time_is_parsed_after_a_process_name_with_spaces() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194304 90 0 0 0 120 30 5 5 20 0 1";
        assert_eq!(parse_cpu_time(stat), Some(Duration::from_millis(1_500)));
        assert_eq!(parse_cpu_time("7 (a) S 1"), None);
    }

    #[test]
    fn a_status_field_is_found_by_its_full_name() {
        let status = "VmRSS:\t    1764 kB\nThreads:\t3\n";
        assert_eq!(parse_status(status, "VmRSS"), Some(1764));
        assert_eq!(parse_status(status, "Threads"), Some(3));
        assert_eq!(parse_status(status, "Vm"), None);
    }
}
