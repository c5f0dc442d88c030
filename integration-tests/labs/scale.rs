//! Bounds the cost of many partitions, topics, members, calls and brokers. Each subcommand fails if
//! it exceeds a bound.

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};

mod assignment;
mod client;
mod clock;
mod lines;
mod measure;
mod meter;
mod metrics;
mod producing;
#[cfg(feature = "real-kafka")]
mod racks;
mod selection;
mod steps;
pub(crate) mod subject;
mod verdict;
mod workload;

use selection::Selection;

/// Checks the bounds on the cost of many partitions, topics and members.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    part: Part,
}

#[derive(Debug, Subcommand)]
enum Part {
    Verdict(verdict::Arguments),
    /// Checks that no step blocks the actors' thread for more than 50 ms, on 10,000 partitions or
    /// 20,000 topics.
    Steps(Selection),
    /// Checks that a producer keeps 97 % of its rate with the metrics of 1,000 topics. Needs
    /// valgrind.
    Metrics,
    #[cfg(feature = "real-kafka")]
    Racks(racks::Arguments),
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    ensure!(
        !cfg!(debug_assertions) || matches!(arguments.part, Part::Metrics),
        "a consumer's debug assertions visit every partition after each event; use `--profile dist`"
    );
    match &arguments.part {
        Part::Verdict(arguments) => verdict::run(arguments),
        Part::Steps(only) => steps::run(only),
        Part::Metrics => metrics::run(),
        #[cfg(feature = "real-kafka")]
        Part::Racks(arguments) => racks::run(arguments),
    }
}
