//! Prints the CPU time of each way of consuming, per record and while idle, on three nodes.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration_tests::lab::{Target, print_targets};

use super::IDLE_LIMIT;
use super::lines::RATE_LIMITED;
use super::measure::measure;
use super::meter::Meter;
use super::selection::Selection;
use super::subject::{Measured, Task};
use super::workload::{Activity, Api, Backlog, Layout, Workload};

const PARTITIONS: [i32; 3] = [100, 1_000, 10_000];
const PROCESSOR: Api = Api::Processor { concurrency: 16 };
const BACKLOG: Activity = Activity::Sample {
    backlog: Backlog::even(600_000),
    after: Duration::ZERO,
    records: 500_000,
};
const TRICKLE: Activity = Activity::Trickle {
    records: 50,
    interval: Duration::from_millis(100),
};
/// This covers a whole number of the periodic commits of all offsets, at each size.
const IDLE: Activity = Activity::Idle(Duration::from_secs(20));
/// The most that a record may cost on 10,000 partitions, as a multiple of its cost on 100.
const GROWTH_LIMIT: f64 = 3.0;

#[derive(Clone, Copy)]
enum Goal {
    None,
    Flat,
    Idle,
}

#[rustfmt::skip]
const ROWS: [(&str, Api, Activity, Goal); 11] = [
    ("`poll` and `commit`, backlog", Api::PollAndCommit, BACKLOG, Goal::Flat),
    ("processor, backlog", PROCESSOR, BACKLOG, Goal::None),
    ("processor, backlog at 1,000 calls/s", RATE_LIMITED.0, RATE_LIMITED.1, Goal::Flat),
    ("exactly-once, backlog", Api::ExactlyOnce, BACKLOG, Goal::None),
    ("share group, one active partition", Api::ShareGroup, TRICKLE, Goal::Flat),
    ("`poll` and `commit`, idle", Api::PollAndCommit, IDLE, Goal::Idle),
    ("partition streams, idle", Api::Streams, IDLE, Goal::Idle),
    ("processor, idle", PROCESSOR, IDLE, Goal::Idle),
    ("sink, idle", Api::Sink, IDLE, Goal::Idle),
    ("exactly-once, idle", Api::ExactlyOnce, IDLE, Goal::Idle),
    ("share group, idle", Api::ShareGroup, IDLE, Goal::Idle),
];

pub(crate) fn run(only: &Selection) -> Result<bool> {
    println!("| CPU µs per record, or % of a core | 100 partitions | 1,000 | 10,000 |");
    println!("|---|--:|--:|--:|");
    let mut targets = Vec::new();
    for &(name, api, activity, goal) in only.of(&ROWS, |row| row.0)? {
        let [few, some, many] = PARTITIONS.map(|partitions| cost(partitions, api, activity));
        let (few, some, many) = (few?, some?, many?);
        let unit = if matches!(goal, Goal::Idle) { " %" } else { "" };
        let cells = [few, some, many].map(|cost| three_digits(cost) + unit);
        println!("| {name} | {} |", cells.join(" | "));
        let (what, limit) = match goal {
            Goal::None => continue,
            Goal::Flat => ("at most 3 times the cost on 100", GROWTH_LIMIT * few),
            Goal::Idle => ("at most 1 % of a core", 100.0 * IDLE_LIMIT),
        };
        targets.push(Target {
            description: format!("{name}, on 10,000 partitions: {what}"),
            is_met: many <= limit,
        });
    }
    println!();
    Ok(print_targets(&targets))
}

/// The percentage of a core while idle, and otherwise the microseconds per record.
fn cost(partitions: i32, api: Api, activity: Activity) -> Result<f64> {
    let task = Task {
        workload: Workload::Consume(Layout::one_topic(3, partitions), api, activity),
        meter: Meter::CpuTime,
    };
    let Measured { amount, records } = measure(task, "consumer", u64::MAX)?;
    if let Activity::Idle(duration) = activity {
        return Ok(100.0 * amount as f64 / duration.as_micros() as f64);
    }
    ensure!(records > 0, "the backlog ended before the measurement");
    Ok(amount as f64 / records as f64)
}

fn three_digits(figure: f64) -> String {
    let decimals = (2.0 - figure.log10().floor()).clamp(0.0, 4.0) as usize;
    format!("{figure:.decimals$}")
}
