//! Measures which clients keep their fetch sessions (KIP-227) when a broker has fewer slots than
//! consumers and the application spends time on each poll's records.
//!
//! Each mode has its own Apache Kafka cluster, and all clusters receive the same records. The
//! measurements come from the brokers' counters and logs. A broker protects a new session from
//! eviction for 120 s, so a run takes minutes. The lab prints a Markdown table and the targets for
//! each setting, and fails if a target is missed.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::Args;
use integration_tests::kafka::Cluster;

mod broker;
mod java;
mod lane;
mod mode;
mod ours;
mod report;
mod runs;
mod setting;

use java::Clients;
use lane::{Measured, Plan};
use mode::Mode;
use setting::{Load, PARTITIONS, Setting};

const TOPIC: &str = "lab";

/// Compares how consumers keep their fetch sessions, on real brokers with few session slots.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The settings to run, in order.
    #[arg(value_enum, ignore_case = true, default_value = "c")]
    settings: Vec<Setting>,
    /// The modes, which run concurrently: ours by the policy's name (read-ahead, omit, stop,
    /// max-bytes-1, skip-node), Java's as classic-4.4.0, async-4.4.0 and async-3.9.1.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "read-ahead,omit,classic-4.4.0,async-4.4.0"
    )]
    modes: Vec<Mode>,
    /// Measures for 35 s (85 s for `f`; `c` and `d` are not shortened). There are fewer evictions
    /// then, and their initial burst weighs more.
    #[arg(long, conflicts_with = "measure")]
    short: bool,
    /// Overrides the seconds before the measurement starts.
    #[arg(long)]
    skip: Option<u64>,
    /// Overrides the seconds that are measured.
    #[arg(long)]
    measure: Option<u64>,
    /// Overrides the number of consumers per mode.
    #[arg(long)]
    readers: Option<u32>,
    /// The number of short-lived Java consumers that compete for session slots.
    #[arg(long, default_value_t = 4)]
    newcomers: u32,
    /// Overrides each broker's `max.incremental.fetch.session.cache.slots`. Use a multiple of 8,
    /// the number of cache shards.
    #[arg(long)]
    slots: Option<u32>,
    /// The number of concurrent runs of each setting. The table shows the medians, and each run
    /// must meet the targets.
    #[arg(long, default_value_t = 1)]
    runs: usize,
}

impl Arguments {
    fn plan(&self, setting: Setting) -> Plan {
        let measure = if self.short {
            setting.short()
        } else {
            self.measure.map(Duration::from_secs)
        };
        let mut load = setting.load();
        load.skip = self.skip.map_or(load.skip, Duration::from_secs);
        load.measure = measure.unwrap_or(load.measure);
        load.readers = self.readers.unwrap_or(load.readers);
        load.slots = self.slots.unwrap_or(load.slots);
        Plan {
            load,
            newcomers: self.newcomers,
        }
    }
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let mut all_met = true;
    for &setting in &arguments.settings {
        let plan = arguments.plan(setting);
        let runs = run_all(&plan, &arguments.modes, arguments.runs)
            .with_context(|| format!("setting {setting:?}"))?;
        println!("{}", report::table(setting, &plan, &runs::medians(&runs)));
        for (index, measured) in (1..).zip(&runs) {
            for target in report::targets(setting, measured) {
                println!("- run {index}, {target}");
                all_met &= target.is_met;
            }
        }
        println!();
    }
    Ok(all_met)
}

/// Runs each mode `runs` times, all concurrently, and returns the measurements by run.
fn run_all(plan: &Plan, modes: &[Mode], runs: usize) -> Result<Vec<Vec<Measured>>> {
    let modes: Vec<Mode> = modes.repeat(runs.max(1));
    let clusters = in_parallel(&modes, |_| start(&plan.load))?;
    let all: Vec<&Cluster> = clusters.iter().collect();
    let mut writer = Clients::write(&plan.load, &all)?;
    let lanes: Vec<(Mode, &Cluster)> = modes.iter().copied().zip(all).collect();
    let measured = in_parallel(&lanes, |&(mode, kafka)| lane::run(mode, plan, kafka))?;
    writer.check()?;
    let each = measured.len() / runs.max(1);
    Ok(measured.chunks(each.max(1)).map(<[_]>::to_vec).collect())
}

fn start(load: &Load) -> Result<Cluster> {
    let kafka = broker::start(load)?;
    // Short retention limits the disk use of long runs; no record is read twice.
    let configs = [("retention.ms", "120000"), ("segment.bytes", "8388608")];
    kafka.create_topic(TOPIC, PARTITIONS, 1, &configs)?;
    Ok(kafka)
}

/// Calls `each` for every item on its own thread, and returns the results in order.
fn in_parallel<T: Sync, R: Send>(
    all: &[T],
    each: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    thread::scope(|scope| {
        let each = &each;
        let threads: Vec<_> = all
            .iter()
            .map(|one| scope.spawn(move || each(one)))
            .collect();
        let ended = threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?);
        ended.collect()
    })
}
