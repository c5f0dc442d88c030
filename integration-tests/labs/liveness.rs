//! Measures the delivery latency of single records and the cost of an idle consumer.
//!
//! Our consumer and the Java client, with both group protocols, read the same records from three
//! nodes, each in its own process. One producer sends the records one at a time. The lab prints a
//! Markdown table and the targets, and fails if a target is missed.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use integration_tests::lab::print_targets;

mod clients;
mod cluster;
mod measure;
pub(crate) mod reader;
mod report;

use clients::Mode;
use measure::Plan;

const TOPIC: &str = "trickle";
/// One partition on each node.
const PARTITIONS: i32 = 3;
/// The time between two records, which go to the partitions in turn.
const PERIOD: Duration = Duration::from_millis(10);

/// Measures the latency of single records and the cost of idling, against Apache Kafka or the
/// embedded broker.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Uses the embedded broker instead of Apache Kafka.
    #[arg(long)]
    embedded: bool,
    /// Measures 2 s of records and 4 s of silence.
    #[arg(long)]
    short: bool,
    /// Measures only our consumer.
    #[arg(long)]
    ours: bool,
}

pub(crate) fn run(arguments: Arguments) -> Result<bool> {
    let mut modes = vec![Mode::Ours];
    if !arguments.ours {
        modes.extend([Mode::JavaClassic, Mode::JavaAsync]);
    }
    let plan = if arguments.short {
        Plan {
            records: 200,
            silence: Duration::from_secs(4),
            modes,
        }
    } else {
        Plan {
            records: 2_000,
            silence: Duration::from_secs(15),
            modes,
        }
    };
    let broker = cluster::start(arguments.embedded)?;
    let measured = measure::run(&plan, &broker)?;
    println!("{}", report::table(&plan, &measured));
    Ok(print_targets(&report::targets(&measured)))
}
