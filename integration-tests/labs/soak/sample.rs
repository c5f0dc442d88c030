//! The measurements that a member takes of itself.

use std::fmt;
use std::fs;

use anyhow::Result;
use consumer_app::Metrics;
use integration_tests::lab::process_status;
use serde::{Deserialize, Serialize};

/// One sample of a member's resource use and progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// Seconds since the start of the run. The lab sets this, not the member.
    #[serde(default)]
    pub(crate) at: f64,
    /// Resident memory, in KiB.
    pub(crate) rss: u64,
    /// The live heap memory, in KiB.
    pub(crate) heap: u64,
    /// The number of live allocations. Each task, queued message and buffer accounts for at least
    /// one.
    pub(crate) allocations: u64,
    /// The number of open file descriptors.
    pub(crate) descriptors: u64,
    pub(crate) threads: u64,
    /// The runtime's live tasks, including the actors' if they run in it.
    pub(crate) tasks: u64,
    /// The duration of a metrics request to all actors, in microseconds. It waits behind their
    /// queued messages, so it stands in for the mailbox lengths, which cannot be read.
    pub(crate) echo: u64,
    /// The part of `buffer.memory` in use, in KiB.
    pub(crate) buffered: u64,
    /// The total lag of the member's partitions, in records.
    pub(crate) lag: u64,
    pub(crate) partitions: u64,
    /// The records consumed since the member started.
    pub(crate) records: u64,
    pub(crate) rebalances: u64,
}

impl Sample {
    pub(crate) fn read(metrics: &Metrics, echo_us: u64) -> Result<Self> {
        let counts = stats_alloc::INSTRUMENTED_SYSTEM.stats();
        let live = |allocated: usize, freed: usize| allocated.saturating_sub(freed) as u64;
        let lags = metrics.partitions.values();
        Ok(Self {
            at: 0.0,
            rss: process_status("VmRSS")?,
            heap: live(counts.bytes_allocated, counts.bytes_deallocated) / 1024,
            allocations: live(counts.allocations, counts.deallocations),
            // The descriptor that lists the directory is not counted.
            descriptors: fs::read_dir("/proc/self/fd")?.count() as u64 - 1,
            threads: process_status("Threads")?,
            tasks: tokio::runtime::Handle::current()
                .metrics()
                .num_alive_tasks() as u64,
            echo: echo_us,
            buffered: metrics.memory_used / 1024,
            lag: lags
                .filter_map(|partition| partition.lag)
                .sum::<i64>()
                .unsigned_abs(),
            partitions: metrics.partitions.len() as u64,
            records: metrics
                .topics
                .values()
                .map(|topic| topic.total.records)
                .sum(),
            rebalances: metrics
                .group
                .as_ref()
                .map_or(0, |group| group.rebalances.total),
        })
    }

    pub(crate) const HEADER: &str = "      s member      rss KiB  heap KiB  pieces   fd  threads  tasks  echo us  buffered KiB     lag  partitions   records  rebalances";
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:9} {:9} {:7} {:4} {:8} {:6} {:8} {:13} {:7} {:11} {:9} {:11}",
            self.rss,
            self.heap,
            self.allocations,
            self.descriptors,
            self.threads,
            self.tasks,
            self.echo,
            self.buffered,
            self.lag,
            self.partitions,
            self.records,
            self.rebalances
        )
    }
}
