//! Measures the cost of many partitions. Our consumer runs in its own process and reads 1, 100, 1,000 and 10,000
//! partitions from 1, 3 and 6 nodes of the embedded broker.
//!
//! The lab prints a Markdown table of the consumer's CPU time: at startup, per record of a backlog, per fetch request
//! when records arrive one at a time, and while idle. It fails if a consumer of 10,000 idle partitions uses 1 % of a
//! core.
//!
//! The subcommands measure the other ways of consuming, and the growth with members, topics, calls and brokers.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use integration_tests::lab::{Target, print_targets};

mod assignment;
mod case;
mod client;
mod clock;
mod costs;
mod lines;
mod measure;
mod meter;
#[cfg(feature = "real-kafka")]
mod racks;
pub(crate) mod reader;
mod selection;
mod steps;
pub(crate) mod subject;
mod verdict;
mod workload;

use case::{Case, Measured};
use selection::Selection;

const PARTITIONS: [i32; 4] = [1, 100, 1_000, 10_000];
const NODES: [i32; 3] = [1, 3, 6];

/// Share of a core that a consumer of 10,000 idle partitions may take.
const IDLE_LIMIT: f64 = 0.01;

/// Measures what many partitions cost, against the embedded broker.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    part: Option<Part>,
    /// Numbers of partitions.
    #[arg(long, value_delimiter = ',', default_values_t = PARTITIONS)]
    partitions: Vec<i32>,
    /// Numbers of nodes.
    #[arg(long, value_delimiter = ',', default_values_t = NODES)]
    nodes: Vec<i32>,
    /// The length of the idle phase, in seconds.
    #[arg(long, default_value_t = 20)]
    idle: u64,
}

#[derive(Debug, Subcommand)]
enum Part {
    Verdict(verdict::Arguments),
    /// Prints the CPU time of each way of consuming, at 100, 1,000 and 10,000 partitions.
    Costs(Selection),
    /// Checks that no step blocks the actors' thread for more than 50 ms, on 10,000 partitions or 20,000 topics.
    Steps(Selection),
    #[cfg(feature = "real-kafka")]
    Racks(racks::Arguments),
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    ensure!(
        arguments.part.is_none() || !cfg!(debug_assertions),
        "debug assertions visit every partition after each event; use `--profile dist`"
    );
    match &arguments.part {
        None => measure_poll_loop(&arguments),
        Some(Part::Verdict(arguments)) => verdict::run(arguments),
        Some(Part::Costs(only)) => costs::run(only),
        Some(Part::Steps(only)) => steps::run(only),
        #[cfg(feature = "real-kafka")]
        Some(Part::Racks(arguments)) => racks::run(arguments),
    }
}

fn measure_poll_loop(arguments: &Arguments) -> Result<bool> {
    println!(
        "| nodes | partitions | beginning, ms CPU | backlog, ns CPU per record | records per fetch | one at a time, µs CPU per fetch | idle, % of a core | idle, fetches per s |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    let mut missed = false;
    for &nodes in &arguments.nodes {
        for &partitions in &arguments.partitions {
            let case = Case {
                nodes,
                partitions,
                idle: Duration::from_secs(arguments.idle),
            };
            let measured = case.measure()?;
            print(&case, &measured);
            missed |= partitions >= 10_000 && measured.idle.share() >= IDLE_LIMIT;
        }
    }
    let target = Target {
        description: "less than 1 % of a core for 10,000 idle partitions".to_owned(),
        is_met: !missed,
    };
    println!();
    Ok(print_targets(&[target]))
}

fn print(case: &Case, measured: &Measured) {
    let Measured {
        beginning,
        backlog,
        one_at_a_time,
        idle,
    } = measured;
    println!(
        "| {} | {} | {:.1} | {:.0} | {:.0} | {:.1} | {:.2} | {:.1} |",
        case.nodes,
        case.partitions,
        beginning.cpu.as_secs_f64() * 1e3,
        backlog.cpu.as_nanos() as f64 / backlog.records as f64,
        backlog.records as f64 / backlog.fetches as f64,
        one_at_a_time.cpu.as_secs_f64() * 1e6 / one_at_a_time.fetches as f64,
        idle.share() * 100.0,
        idle.fetches as f64 / idle.wall.as_secs_f64(),
    );
}
